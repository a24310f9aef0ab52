"""Placement: chooses the branch for an instance.

The candidates are the branches that have all labels of the instance and are not drained. Placement
prefers those that have its interpreter and working directory, and are not cut off from its broker.
Among them it chooses the branch with the most free capacity: processors, memory, and the limit on
instances. A hash of the instance's name breaks ties, so every branch makes the same choice.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from hashlib import blake2b

from msgspec import Struct, field

from cyme.errors import Conflict, NotFound, Remedy, TooLarge
from cyme.models.labels import Labels, labels_text
from cyme.models.records import BranchId, Broker, Instance, InstanceName, WorkerSpec
from cyme.values import replace

#: Maximum number of branches that a message names if no branch meets an instance's needs.
LACKING_SHOWN_MAX = 3

#: The memory that a worker is expected to take, in bytes.
WORKER_BYTES = 200 * 1024 * 1024


class Needs(Struct, frozen=True):
    """A worker's requirements for its machine."""

    python: str | None = None  # absolute path of its interpreter, None for the branch's own
    #: Absolute path of its working directory, or None for a directory of its own.
    workdir: str | None = None
    broker: Broker | None = None
    bundle: str | None = None
    beside: BranchId | None = None  # a branch on the machine of its embedded broker


def needs_of(spec: WorkerSpec, owner: BranchId | None = None) -> Needs:
    beside = owner if spec.broker is not None and spec.broker.is_embedded else None
    return Needs(spec.python, spec.workdir, spec.broker, spec.bundle, beside)


class Resources(Struct, frozen=True, kw_only=True):
    """The resources of a branch's machine, as the branch reports them."""

    processors: int = 1
    #: The load average, rounded so that small differences do not count.
    load: int = 0
    memory_bytes: int | None = None
    instances: int = 0  # how many instances the branch owned when it answered
    slots: int = 0  # how many tasks their workers can run at a time
    #: For each of the requested ``Needs``, a description of what the machine lacks; empty if it
    #: lacks nothing.
    missing: tuple[str, ...] = ()


NOTHING = Needs()

#: The resources that are assumed for a branch that does not report them.
UNKNOWN = Resources()


class Candidate(Struct, frozen=True):
    """A branch that could take an instance."""

    branch: BranchId
    instances: int
    instances_max: int
    labels: Labels = ()
    drained: bool = False
    resources: Resources = UNKNOWN
    #: For each of the needs that its machine does not meet, a description of what is missing.
    missing: Mapping[Needs, str] = field(default_factory=dict)

    @property
    def free(self) -> int:
        return max(0, self.instances_max - self.instances)

    def fullness(self, more: int = 0) -> float:
        """Return the fraction of its capacity that would be used with ``more`` extra instances.

        The result is over 1 if the branch exceeds its limit.
        """
        instances = self.instances + more
        return instances / self.instances_max if self.instances_max else math.inf

    @property
    def left(self) -> float:
        """A score from 0 to 1 for the shared resources that remain with one more worker."""
        own = self.resources
        more = max(0, self.instances - own.instances) + 1
        processors = own.processors / (own.processors + own.load + own.slots + more)
        memory = 1.0
        if own.memory_bytes is not None:
            memory = own.memory_bytes / (own.memory_bytes + more * WORKER_BYTES)
        return processors * memory * (1.0 - min(1.0, self.fullness()))

    def with_more(self, more: int) -> Candidate:
        return replace(self, instances=self.instances + more)

    def lacks(self, labels: Labels) -> Labels:
        """Return the given labels that it lacks or has with another value."""
        return tuple(label for label in labels if label not in self.labels)

    def suits(self, labels: Labels) -> bool:
        """Return whether it accepts instances with these labels, if it has room."""
        return not self.drained and not self.lacks(labels)


def place(
    candidates: Sequence[Candidate],
    *,
    wanted: str | None,
    labels: Labels = (),
    needs: Needs = NOTHING,
    seed: str,
) -> BranchId:
    """Return the branch for an instance.

    If no branch meets ``needs``, one is still chosen, and the worker reports the problem. ``seed``,
    the instance's name, breaks ties.
    """
    if wanted is not None:
        candidates = [candidate for candidate in candidates if candidate.branch == wanted]
        if not candidates:
            raise NotFound.of("branch", wanted, Remedy("list", name="branches"))
    able = [each for each in candidates if each.suits(labels) and each.free > 0]
    if not able:
        raise _refusal(candidates, wanted, labels)
    return max(
        able, key=lambda each: (needs not in each.missing, each.left, _chance(each, seed))
    ).branch


def _refusal(
    candidates: Sequence[Candidate], branch: str | None, labels: Labels
) -> Conflict | TooLarge:
    """Return the error that explains why no candidate can take an instance."""
    labelled = [candidate for candidate in candidates if not candidate.lacks(labels)]
    if labels and not labelled:
        return Conflict(_unlabelled(candidates, branch, labels))
    suiting = [candidate for candidate in labelled if not candidate.drained]
    if labelled and not suiting:
        return Conflict(_drained(branch, labels))
    return TooLarge(_full(suiting, branch, labels))


def _unlabelled(candidates: Sequence[Candidate], branch: str | None, labels: Labels) -> str:
    missing = [label for label in labels if all(c.lacks((label,)) for c in candidates)]
    if branch is not None:
        return (
            f"Branch {branch!r} lacks {_labels(missing)}, which the instance needs. Choose another "
            "branch, or let Cyme choose."
        )
    together, them = ("", "it") if missing else (" together", "all of them")
    return (
        f"No available branch has {_labels(missing or labels)}{together}, which the instance "
        f"needs. Start one with {them}, or change the labels of the instance or its app."
    )


def _drained(branch: str | None, labels: Labels) -> str:
    if branch is not None:
        return (
            f"Branch {branch!r} is drained and accepts no instances. Choose another branch, or let "
            "Cyme choose."
        )
    return (
        f"{_all_branches(labels)} are drained and accept no instances. Undrain one, or start "
        "another branch."
    )


def _full(suiting: Sequence[Candidate], branch: str | None, labels: Labels) -> str:
    if branch is not None:
        return f"Branch {branch!r} is full. Delete some of its instances, or choose another branch."
    room = sum(candidate.instances_max for candidate in suiting)
    return (
        f"{_all_branches(labels)} are full ({room} instances). Delete instances, or start "
        "another branch."
    )


def _all_branches(labels: Labels) -> str:
    return f"All branches with {_labels(labels)}" if labels else "All branches"


def _labels(labels: Sequence[tuple[str, str]]) -> str:
    return f"the label{'s' if len(labels) > 1 else ''} {labels_text(labels)}"


def _chance(candidate: Candidate, seed: str) -> bytes:
    return blake2b(f"{seed}\0{candidate.branch}".encode(), digest_size=8).digest()


# --- moving placed instances --------------------------------------------------------------------


#: The labels and the needs of an instance, which determine where it can run.
_Kind = tuple[Labels, Needs]

#: The order in which instances move: the negated number of instances that stay behind for the same
#: queues, then the name.
_Ranked = tuple[int, InstanceName]


class PlannedMove(Struct, frozen=True):
    """A planned move of an instance to another branch."""

    instance: InstanceName
    source: BranchId
    target: BranchId | None  # the new owner, or None if no branch can take it
    reason: str = ""  # why there is none


def rebalance(
    instances: Sequence[Instance], candidates: Sequence[Candidate], moves_max: int
) -> list[PlannedMove]:
    """Return the moves, in order, that make the branches about equally full.

    Fullness is the fraction of the capacity that is used. An instance moves if its new branch is
    then less full than its old branch was, so in the end branches differ by about one instance.
    Instances move from the fullest branch to the emptiest, so no move is wasted. A branch first
    gives up instances of which it has most for the same queues, so that no queue depends on one
    machine. Pinned instances stay, and drained branches take no part. The instances must have their
    effective specs.
    """
    branches = {each.branch: each for each in candidates if not each.drained}
    alike_left: Counter[object] = Counter()
    ranked: list[tuple[int, InstanceName, Instance]] = []
    for each in sorted(instances, key=lambda instance: instance.name, reverse=True):
        if not (each.pinned or each.deleted) and each.owner in branches:
            work = (each.owner, each.app, each.queues)
            ranked.append((-alike_left[work], each.name, each))
            alike_left[work] += 1
    movable: dict[BranchId, dict[_Kind, deque[_Ranked]]] = {}
    for left, name, each in sorted(ranked, key=lambda entry: entry[:2]):
        by_kind = movable.setdefault(each.owner, {})
        by_kind.setdefault(_kind_of(each), deque()).append((left, name))
    moves: list[PlannedMove] = []
    while len(moves) < moves_max and (next_move := _next_move(branches, movable)) is not None:
        source, target, alike = next_move
        _, name = movable[source][alike].popleft()
        branches[source] = branches[source].with_more(-1)
        branches[target] = branches[target].with_more(1)
        moves.append(PlannedMove(name, source, target))
    return moves


def _next_move(
    branches: Mapping[BranchId, Candidate],
    movable: Mapping[BranchId, Mapping[_Kind, Sequence[_Ranked]]],
) -> tuple[BranchId, BranchId, _Kind] | None:
    """Return the source, the target and the kind of the next move, or None if balanced."""
    givers = sorted(movable, key=lambda branch: (-branches[branch].fullness(), branch))
    takers = sorted(
        (each for each in branches.values() if each.free > 0),
        key=lambda each: (each.fullness(1), each.branch),
    )
    for giver in givers:
        for taker in takers:
            if taker.fullness(1) >= branches[giver].fullness():
                break
            able = [(ranked[0], kind) for kind, ranked in movable[giver].items()
                    if ranked and _fits(taker, kind)]  # fmt: skip
            if able:
                return giver, taker.branch, min(able, key=lambda each: each[0])[1]
    return None


def evacuate(instances: Sequence[Instance], candidates: Sequence[Candidate]) -> list[PlannedMove]:
    """Return the moves that take all instances off their branch, sorted by name.

    Each instance goes to the branch with the most resources left. Instances that fit the fewest
    branches choose first. An instance that cannot move gets a reason instead of a target. A branch
    that owns any of the instances is never a target.
    """
    sources = {instance.owner for instance in instances}
    others = {each.branch: each for each in candidates if each.branch not in sources}
    # A thousand instances may choose among fifty branches, so compute the invariant parts once.
    left = {branch: each.left for branch, each in others.items()}
    fitting = {
        kind: [branch for branch, each in others.items() if _fits(each, kind)]
        for kind in {_kind_of(instance) for instance in instances}
    }
    moves = []
    for each in sorted(instances, key=lambda each: (len(fitting[_kind_of(each)]), each.name)):
        able = [branch for branch in fitting[_kind_of(each)] if others[branch].free]
        if each.pinned or not able:
            reason = _why_it_stays(each, list(others.values()))
            moves.append(PlannedMove(each.name, each.owner, None, reason))
            continue
        target = min(able, key=lambda branch: (-left[branch], branch))
        others[target] = others[target].with_more(1)
        left[target] = others[target].left
        moves.append(PlannedMove(each.name, each.owner, target))
    return sorted(moves, key=lambda move: move.instance)


def _kind_of(instance: Instance) -> _Kind:
    return instance.spec.labels or (), needs_of(instance.spec, instance.owner)


def _fits(candidate: Candidate, kind: _Kind) -> bool:
    """Return whether instances of a kind can run on a branch, if it has room."""
    labels, needs = kind
    return needs not in candidate.missing and candidate.suits(labels)


def _why_it_stays(instance: Instance, others: Sequence[Candidate]) -> str:
    """Return why no other branch takes an instance, in words."""
    if instance.pinned:
        return f"it is pinned to branch {instance.home!r}"
    labels, needs = _kind_of(instance)
    labelled = [candidate for candidate in others if not candidate.lacks(labels)]
    suiting = [candidate for candidate in labelled if not candidate.drained]
    equipped = [candidate for candidate in suiting if needs not in candidate.missing]
    reasons = (
        (others, "there is no other living branch"),
        (labelled, f"no other living branch has {_labels(labels)}"),
        (suiting, "all other suitable branches are drained"),
        (equipped, _lacking(suiting, needs)),
    )
    full = "all other suitable branches are full"
    return next((why for left, why in reasons if not left), full)


def _lacking(candidates: Sequence[Candidate], needs: Needs) -> str:
    """Describe what the branches lack of an instance's needs. Only the first few are named."""
    gaps = [f"{each.branch}: {each.missing[needs]}" for each in candidates if needs in each.missing]
    more = f"; and {len(gaps) - LACKING_SHOWN_MAX} more" if len(gaps) > LACKING_SHOWN_MAX else ""
    return f"no other branch can run it ({'; '.join(gaps[:LACKING_SHOWN_MAX])}{more})"
