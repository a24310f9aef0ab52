"""Placement: chooses the branch for an instance.

The candidates are the branches that have all labels of the instance and are not drained. Placement
prefers those that have its interpreter and working directory. Among them it chooses the branch with
the most free capacity: processors, memory, and the limit on instances. A hash of the instance's
name breaks ties, so every branch makes the same choice.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from hashlib import blake2b

from cyme.errors import Conflict, NotFound, Remedy, TooLarge
from cyme.lazy_dataclasses import dataclass
from cyme.models.labels import Labels, labels_told
from cyme.models.records import BranchId, Instance, InstanceName, WorkerSpec

#: So many branches are named where none has what an instance needs.
LACKING_TOLD_MAX = 3

#: The memory that a worker is expected to take, in bytes.
WORKER_BYTES = 200 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class Needs:
    """What a worker needs of the machine that it runs on."""

    python: str | None = None  # absolute path of its interpreter, None for the branch's own
    #: Absolute path of the directory that it runs in, None for one of its own.
    workdir: str | None = None


def needs_of(spec: WorkerSpec) -> Needs:
    return Needs(spec.python, spec.workdir)


@dataclass(frozen=True, slots=True, kw_only=True)
class Resources:
    """What the machine of a branch has for workers, as the branch tells."""

    processors: int = 1
    #: How many processes wanted a processor lately, rounded: what differs by less is the same.
    load: int = 0
    memory_bytes: int | None = None
    instances: int = 0  # how many instances the branch owned when it answered
    slots: int = 0  # how many tasks their workers can do at a time
    #: For each of the ``Needs`` that it was asked for, what the machine lacks of them, in words;
    #: empty if nothing.
    missing: tuple[str, ...] = ()


NOTHING = Needs()

#: What is assumed of a branch that does not tell.
UNKNOWN = Resources()


@dataclass(frozen=True, slots=True)
class Candidate:
    """A branch that could take an instance."""

    branch: BranchId
    instances: int
    instances_max: int
    labels: Labels = ()
    drained: bool = False
    resources: Resources = UNKNOWN
    #: What its machine lacks, in words, by the needs that it does not meet.
    missing: Mapping[Needs, str] = field(default_factory=dict)

    @property
    def free(self) -> int:
        return max(0, self.instances_max - self.instances)

    def fullness(self, more: int = 0) -> float:
        """Return the fraction of its capacity that is used, with so many instances more.

        It is over 1 where there are more than there may be.
        """
        instances = self.instances + more
        return instances / self.instances_max if self.instances_max else math.inf

    @property
    def left(self) -> float:
        """What is left with one more worker of all that workers share, from 0 to 1."""
        told = self.resources
        more = max(0, self.instances - told.instances) + 1
        processors = told.processors / (told.processors + told.load + told.slots + more)
        memory = 1.0
        if told.memory_bytes is not None:
            memory = told.memory_bytes / (told.memory_bytes + more * WORKER_BYTES)
        return processors * memory * (1.0 - min(1.0, self.fullness()))

    def with_more(self, more: int) -> Candidate:
        return replace(self, instances=self.instances + more)

    def lacks(self, labels: Labels) -> Labels:
        """Return which of the labels it does not have, or has with another value."""
        return tuple(label for label in labels if label not in self.labels)

    def suits(self, labels: Labels) -> bool:
        """Tell whether instances with these labels may come to it, if there is room."""
        return not self.drained and not self.lacks(labels)


def place(
    candidates: Sequence[Candidate],
    *,
    wanted: str | None,
    labels: Labels = (),
    needs: Needs = NOTHING,
    seed: str,
) -> BranchId:
    """Return the branch that an instance is to be on.

    Where none has what it needs of a machine, the worker says so itself. Where branches are as
    good, the seed decides: the instance's name.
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
    candidates: Sequence[Candidate], wanted: str | None, labels: Labels
) -> Conflict | TooLarge:
    """Return why none of the candidates can take an instance."""
    labelled = [candidate for candidate in candidates if not candidate.lacks(labels)]
    if labels and not labelled:
        return Conflict(_unlabelled(candidates, wanted, labels))
    suiting = [candidate for candidate in labelled if not candidate.drained]
    if labelled and not suiting:
        return Conflict(_drained(wanted, labels))
    return TooLarge(_full(suiting, wanted, labels))


def _unlabelled(candidates: Sequence[Candidate], wanted: str | None, labels: Labels) -> str:
    missing = [label for label in labels if all(c.lacks((label,)) for c in candidates)]
    if wanted is not None:
        return (
            f"Branch {wanted!r} lacks {_labels(missing)}, which the instance needs. Choose another "
            "branch, or let Cyme choose."
        )
    together, them = ("", "it") if missing else (" together", "all of them")
    return (
        f"No available branch has {_labels(missing or labels)}{together}, which the instance "
        f"needs. Start one with {them}, or change the labels of the instance or its app."
    )


def _drained(wanted: str | None, labels: Labels) -> str:
    if wanted is not None:
        return (
            f"Branch {wanted!r} is drained and accepts no instances. Choose another branch, or let "
            "Cyme choose."
        )
    return (
        f"{_all_branches(labels)} are drained and accept no instances. Undrain one, or start "
        "another branch."
    )


def _full(suiting: Sequence[Candidate], wanted: str | None, labels: Labels) -> str:
    if wanted is not None:
        return f"Branch {wanted!r} is full. Delete some of its instances, or choose another branch."
    room = sum(candidate.instances_max for candidate in suiting)
    return (
        f"{_all_branches(labels)} are full ({room} instances). Delete instances, or start "
        "another branch."
    )


def _all_branches(labels: Labels) -> str:
    return f"All branches with {_labels(labels)}" if labels else "All branches"


def _labels(labels: Sequence[tuple[str, str]]) -> str:
    return f"the label{'s' if len(labels) > 1 else ''} {labels_told(labels)}"


def _chance(candidate: Candidate, seed: str) -> bytes:
    return blake2b(f"{seed}\0{candidate.branch}".encode(), digest_size=8).digest()


# --- moving what is placed already --------------------------------------------------------------


#: What tells where an instance can go: its labels, and what it needs of a machine.
_Kind = tuple[Labels, Needs]

#: Whose turn it is to move: less those that stay behind for the same queues, and a name.
_Turn = tuple[int, InstanceName]


@dataclass(frozen=True, slots=True)
class PlannedMove:
    """An instance that is to go to another branch."""

    instance: InstanceName
    source: BranchId
    target: BranchId | None  # the branch that is to own it, None if there is none
    reason: str = ""  # why there is none


def rebalance(
    instances: Sequence[Instance], candidates: Sequence[Candidate], moves_max: int
) -> list[PlannedMove]:
    """Return moves after which the branches are about equally full, in order.

    An instance moves while that leaves its new branch less full than the one that it leaves was,
    by the fraction of the capacity that is used; so the branches differ by one instance's worth at
    the end. Whoever is fullest gives, and whoever is emptiest takes, so no move is in vain. Of
    what it has most of for the same queues it gives first, so that no queue is left to one machine.
    Pinned instances stay, and drained branches neither give nor take. Specs are effective ones.
    """
    branches = {each.branch: each for each in candidates if not each.drained}
    alike_left: Counter[object] = Counter()
    turns: list[tuple[int, InstanceName, Instance]] = []
    for each in sorted(instances, key=lambda instance: instance.name, reverse=True):
        if not (each.pinned or each.deleted) and each.owner in branches:
            work = (each.owner, each.app, each.queues)
            turns.append((-alike_left[work], each.name, each))
            alike_left[work] += 1
    movable: dict[BranchId, dict[_Kind, deque[_Turn]]] = {}
    for left, name, each in sorted(turns, key=lambda turn: turn[:2]):
        by_kind = movable.setdefault(each.owner, {})
        by_kind.setdefault(_kind_of(each), deque()).append((left, name))
    moves: list[PlannedMove] = []
    while len(moves) < moves_max and (found := _next_move(branches, movable)) is not None:
        source, target, alike = found
        _, name = movable[source][alike].popleft()
        branches[source] = branches[source].with_more(-1)
        branches[target] = branches[target].with_more(1)
        moves.append(PlannedMove(name, source, target))
    return moves


def _next_move(
    branches: Mapping[BranchId, Candidate],
    movable: Mapping[BranchId, Mapping[_Kind, Sequence[_Turn]]],
) -> tuple[BranchId, BranchId, _Kind] | None:
    """Return who gives, who takes, and the kind of what goes; None if all is even."""
    givers = sorted(movable, key=lambda branch: (-branches[branch].fullness(), branch))
    takers = sorted(
        (each for each in branches.values() if each.free > 0),
        key=lambda each: (each.fullness(1), each.branch),
    )
    for giver in givers:
        for taker in takers:
            if taker.fullness(1) >= branches[giver].fullness():
                break
            able = [(turns[0], kind) for kind, turns in movable[giver].items()
                    if turns and _fits(taker, kind)]  # fmt: skip
            if able:
                return giver, taker.branch, min(able, key=lambda each: each[0])[1]
    return None


def evacuate(instances: Sequence[Instance], candidates: Sequence[Candidate]) -> list[PlannedMove]:
    """Return where the instances of a branch go that is to own none, sorted by name.

    Each goes where most is left with it; those that suit the fewest branches choose first. What can
    go nowhere has no target but a reason. Of the living branches no owner of an instance takes any.
    """
    sources = {instance.owner for instance in instances}
    others = {each.branch: each for each in candidates if each.branch not in sources}
    # A thousand instances may have fifty branches to choose from: what stays is worked out once.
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
    return instance.spec.labels or (), needs_of(instance.spec)


def _fits(candidate: Candidate, kind: _Kind) -> bool:
    """Tell whether instances of a kind can run on a branch, if there is room."""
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
    """Return what branches lack that an instance needs, in words; of many the first ones."""
    told = [f"{each.branch}: {each.missing[needs]}" for each in candidates if needs in each.missing]
    more = f"; and {len(told) - LACKING_TOLD_MAX} more" if len(told) > LACKING_TOLD_MAX else ""
    return f"no other branch can run it ({'; '.join(told[:LACKING_TOLD_MAX])}{more})"
