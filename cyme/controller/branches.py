"""Use cases of the cluster: list the branches and their health, and place instances on them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from cyme.brokers.keys import broker_key
from cyme.brokers.monitors import BROKERS_MAX
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.specs import effective_spec
from cyme.controller.embedded import only_on
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import (
    Conflict,
    DeadlineExceeded,
    NotFound,
    Remedy,
    TooLarge,
    Unavailable,
)
from cyme.interpreter import homes
from cyme.models.branches import INSTANCES_MAX, BranchInfo, BranchVitals, ClusterView
from cyme.models.labels import Labels
from cyme.models.placement import UNKNOWN, Candidate, Needs, Resources, needs_of, place
from cyme.models.records import App, BranchId, Instance, WorkerSpec
from cyme.peers.remote import remote
from cyme.values import replace

#: Placement asks at most this many branches for their resources, the emptiest first, and waits this
#: many seconds.
ASKED_MAX: Final = 32

#: The timeout for a branch to report its vitals or its resources, in seconds.
BRANCH_FIGURES_TIMEOUT_S: Final = 1.0
#: The missing resource that is reported for a branch that does not answer in time.
SILENT: Final = "it does not answer"


class Branches(UseCases):
    """The branches that this branch knows, and their capacity."""

    def __init__(
        self,
        context: Context,
        supervisor: Supervision,
        machine: Machine,
        load: Callable[[], float],
        hub_lag_s: Callable[[], float],
        memory_bytes: Callable[[], int],
        takes: Callable[[BranchInfo], bool],  # whether a branch may be given instances
        cut_off: Callable[[str], Collection[BranchId]],  # from the broker of a key
    ) -> None:
        super().__init__(context)
        self._supervisor = supervisor
        self._machine = machine
        self._load = load
        self._hub_lag_s = hub_lag_s
        self._memory_bytes = memory_bytes
        self._takes = takes
        self._cut_off = cut_off
        self.taking: set[str] = set()  # instances on their way to this branch

    @property
    def branch_id(self) -> BranchId:
        return self._records.branch_id

    def view(self) -> ClusterView:
        return self._members.view()

    def ids(self) -> list[str]:
        return sorted(self._members.ids())

    def get(self, branch: str) -> BranchInfo:
        info = self._members.info(branch)
        if info is None:
            raise NotFound.of("branch", branch, Remedy("list", name="branches"))
        return info

    def count_owned(self, branch: str) -> int:
        return self._records.count_owned(branch)

    def vitals(self, branch: str) -> BranchVitals | None:
        """Return the current vitals of a branch; None if it is unreachable."""
        id_ = self.get(branch).id
        try:
            return self._peers.ask(id_, self.vitals_here, timeout_s=BRANCH_FIGURES_TIMEOUT_S)
        except (Unavailable, DeadlineExceeded):
            return None

    @remote(writes=False)
    def vitals_here(self) -> BranchVitals:
        is_drained = self.get(self.branch_id).drained
        return BranchVitals(
            load=self._load(),
            hub_lag_s=self._hub_lag_s(),
            instances=self._records.count_owned(self.branch_id),
            as_of=self._clock.wall(),
            memory_bytes=self._memory_bytes(),
            leaving=tuple(self._supervisor.wait_left(0.0)) if is_drained else None,
        )

    def is_fenced(self) -> bool:
        """Return whether this branch leaves its workers alone until it learns what it owns."""
        return not self._members.is_unfenced()

    # --- placement -------------------------------------------------------------------------------

    def place(
        self,
        name: str,
        spec: WorkerSpec,
        *,
        wanted: str | None,
        without: Iterable[str] = (),
        app: App | None = None,
    ) -> BranchId:
        """Choose the branch for an instance.

        ``wanted`` is the branch that the caller named. None allows any branch not in ``without``.
        ``app`` provides the broker if the spec names none.
        """
        if wanted is not None and not self._takes(info := self.get(wanted)):
            raise Conflict(
                f"Branch {wanted!r} is not alive, but {info.state}. Choose another branch, or let "
                "Cyme choose."
            )
        left_out = frozenset(without)
        candidates = [
            each
            for each in self._candidates()
            if each.branch not in left_out and wanted in (None, each.branch)
        ]
        if not candidates:
            raise Conflict("No other branch is alive that could run the instance. Start one.")
        if app is not None and self._embedded.is_embedded(replace(app, spec=spec)):
            candidates = self._beside_broker(candidates, app, spec.labels or ())
        if spec.broker is None and app is not None:
            spec = replace(spec, broker=self._find.broker_of(app))
        labels = spec.labels or ()
        needs = needs_of(spec)
        if sum(each.free > 0 and each.suits(labels) for each in candidates) > 1:
            candidates = self._with_resources(candidates, {needs})
        return place(candidates, wanted=wanted, labels=labels, needs=needs, seed=name)

    def _beside_broker(
        self, candidates: list[Candidate], app: App, labels: Labels
    ) -> list[Candidate]:
        """Return the candidates on the machine of an app's embedded broker."""
        if not self._embedded.has_other_machines():
            return candidates
        able = sorted(each.branch for each in candidates if each.free and each.suits(labels))
        bound = self._embedded.bound_to(app)
        # The load must not decide, or two first instances could choose two machines.
        hosts = [bound] if bound else [self._embedded.last_used(app), self.branch_id, *able]
        for host in filter(None, hosts):
            if beside := {each for each in able if self._peers.share_machine(each, host)}:
                return [each for each in candidates if each.branch in beside]
        if bound and able:
            raise Conflict(only_on(bound, app.name))
        return candidates  # none is able, and placement names the reason

    def _unreached_by(self, branch: BranchId, needs: Needs) -> str:
        """Return that a branch is cut off from the needed broker; empty if it is not."""
        if needs.beside and not self._peers.share_machine(branch, needs.beside):
            return f"it cannot reach the embedded broker of branch {needs.beside!r}"
        if needs.broker is None or branch not in self._cut_off(broker_key(needs.broker)):
            return ""
        return f"it cannot reach the broker {needs.broker.masked_url}"

    def _candidates(self) -> list[Candidate]:
        """Return the live branches, described only by the records and their profiles."""
        return [
            Candidate(
                branch=info.id,
                instances=self._count_bound(info.id),
                instances_max=info.instances_max,
                labels=info.labels,
                drained=info.drained,
            )
            for info in self._peers.infos()
            if self._takes(info)
        ]

    def candidates_for(self, instances: Iterable[Instance]) -> list[Candidate]:
        """Return the live branches, with the resources that their machines have for instances.

        Each instance must carry its effective spec.
        """
        needs = {needs_of(each.spec, each.owner) for each in instances}
        return self._with_resources(self._candidates(), needs)

    def _with_resources(
        self, candidates: list[Candidate], needs: Iterable[Needs]
    ) -> list[Candidate]:
        """Return the candidates with their resources. Only branches with room are asked."""
        open_ = [each for each in candidates if each.free > 0 and not each.drained]
        asked = sorted(open_, key=lambda each: (each.fullness(), each.branch))[:ASKED_MAX]
        all_needs = tuple(needs)
        sent = tuple(replace(each, broker=None) for each in all_needs)  # it may have a password
        branches = [each.branch for each in asked]
        resources_by_branch = self._peers.ask_all(
            branches, self.resources_here, needs=sent, timeout_s=BRANCH_FIGURES_TIMEOUT_S
        )
        # A branch that reports nothing must not look better than the branches that report.
        worst = min(
            resources_by_branch.values(),
            key=lambda each: each.processors / (1 + each.load),
            default=UNKNOWN,
        )
        assumed = replace(worst, instances=0, slots=0, missing=())
        for branch in branches:
            resources_by_branch.setdefault(branch, Resources(missing=(SILENT,) * len(all_needs)))
        return [
            self._equipped(each, resources_by_branch.get(each.branch, assumed), all_needs)
            for each in candidates
        ]

    def _equipped(self, each: Candidate, resources: Resources, needs: Sequence[Needs]) -> Candidate:
        """Return a candidate with its resources, and with what it lacks for each need."""
        reported = dict(zip(needs, resources.missing, strict=False))
        missing = {
            need: lacks
            for need in needs
            if (lacks := reported.get(need) or self._unreached_by(each.branch, need))
        }
        return replace(each, resources=resources, missing=missing)

    @remote(writes=False)
    def resources_here(self, needs: tuple[Needs, ...]) -> Resources:
        instances = self._records.count_owned(self._records.branch_id)
        return Resources(
            processors=self._machine.processors(),
            load=round(self._load()),
            memory_bytes=self._machine.memory_bytes(),
            instances=instances,
            # An instance that was just created has no worker yet.
            slots=max(instances, sum(each.slots or 1 for each in self._supervisor.vitals())),
            missing=tuple(map(self._missing_here, needs)),
        )

    def _missing_here(self, needs: Needs) -> str:
        named = WorkerSpec(python=needs.python, workdir=needs.workdir, bundle=needs.bundle)
        spec = homes.localized(named, self._records.branch_dir, app="")
        return self._machine.lacks(spec.python, spec.workdir)

    def _count_bound(self, branch: BranchId) -> int:
        """Return how many instances a branch owns. For this branch, count incoming ones too."""
        owned = self._records.count_owned(branch)
        return owned + len(self.taking) if branch == self._records.branch_id else owned

    @contextmanager
    def room_for(self, instance: str) -> Iterator[None]:
        here = self._records.branch_id
        info = self._members.info(here)
        most = info.instances_max if info is not None else INSTANCES_MAX
        if self._count_bound(here) >= most:
            raise TooLarge(f"Branch {here!r} has {most} instances already. Delete one first.")
        if info is not None and info.drained:
            raise Conflict(f"Branch {here!r} is drained and accepts no instances. Try again.")
        self.taking.add(instance)
        try:
            yield
        finally:
            self.taking.discard(instance)

    def check_room_for_broker(self, instance: Instance, app: App) -> None:
        """Raise ``TooLarge`` if the instance's broker exceeds this branch's limit of brokers."""
        broker = effective_spec(instance, app, self._default_broker, self._find_application).broker
        if broker == self._default_broker:
            return
        owned = [each for each in self._records.instances_owned() if each.name != instance.name]
        if any(self._find.effective(other).broker == broker for other in owned):
            return  # the usual case: the first instance already uses this broker
        others = {self._find.effective(other).broker for other in owned}
        if len(others | {self._default_broker}) >= BROKERS_MAX:
            raise TooLarge(
                f"The instances of this branch use {BROKERS_MAX} brokers already. Use one of "
                "them, or another branch."
            )
