"""Gathers the facts about branches and instances; no broker is asked for them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from typing import Final

from cyme.controller.results import FreshStatus
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.branches import BranchState
from cyme.models.latest import Latest
from cyme.models.records import BranchId, Instance
from cyme.models.releases import needs_attention
from cyme.models.status import InstanceState
from cyme.peers.remote import remote
from cyme.store.group_releases import foremost_releases
from cyme.store.journal.event import EventFilter
from cyme.store.journal.feed import Feed
from cyme.values import replace
from cyme.watching.diagnosis.rules.case import MINUTE_S
from cyme.watching.diagnosis.rules.cluster import STARTING, ClusterFacts, refuses_tokens
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.inputs import RecentMemory, WorkerFacts
from cyme.watching.diagnosis.rules.memory import MINUTES
from cyme.watching.diagnosis.rules.observations import failed_release, observed
from cyme.watching.tokens.shared import SharedTokens
from cyme.watching.vitals.use_cases import BRANCHES_TIMEOUT_S, Vitals
from cyme.watching.workers.use_cases import Workers

#: The events that show why an instance is being started again.
FAILED: Final = ("instance.failed", "instance.disabled")
_ANSWERED: Final = ("instance.started", "instance.adopted", "instance.answers")
_STOPPED: Final = "instance.stopped"

#: The asked branch finds these itself, because a user must not wait for their alerts.
_FRESH: Final = frozenset({Cause.RELEASE_FAILED, Cause.BRANCH_NOT_JOINED, Cause.BRANCH_FAILED})

#: Maximum number of its own findings that a branch reports. They must fit into one message.
OBSERVED_MAX: Final = 300

#: Maximum number of those events to read, and the timeout for branches to send them, in seconds.
EVENTS_MAX: Final = 1_000
EVENTS_S: Final = 0.8

FLOORS_MAX: Final = 20_000

#: A start may load its application this often: for the settings, and in the worker.
LOADS_OF_START: Final = 2


class ClusterFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        statuses: InstanceStatuses,
        workers: Workers,
        vitals: Vitals,
        feed: Feed,
        tokens: SharedTokens,
        not_joined: Callable[[], str],
        lasting_findings: Callable[[], Sequence[Finding]],
        clock_behind_s: Callable[[BranchId], float],
    ) -> None:
        super().__init__(context)
        self._statuses = statuses
        self._workers = workers
        self._vitals = vitals
        self._feed = feed
        self._tokens = tokens
        self._not_joined = not_joined
        self._lasting_findings = lasting_findings
        self._clock_behind_s = clock_behind_s
        self._floors: Latest[tuple[str, int, int], int] = Latest(FLOORS_MAX)

    def recent_memory(self, instances: Collection[Instance]) -> dict[str, RecentMemory]:
        """Note the memory of some workers, and return the least of each of their last minutes."""
        minute = int(self._clock.monotonic() // MINUTE_S)
        by_instance = {}
        with suppress(CymeError):
            vitals = self._vitals.cluster().instances if instances else {}
            for name in vitals.keys() & {each.name for each in instances}:
                worker = vitals[name]
                used = worker.proportional_bytes or 0
                floors = self._floors_after(name, worker.processes, minute, used)
                by_instance[name] = RecentMemory(floors, worker.keeper)
        return by_instance

    def _floors_after(self, name: str, processes: int, minute: int, used: int) -> tuple[int, ...]:
        # A pool that gains processes does not leak, so it begins another series.
        keys = [(name, processes, minute - back) for back in reversed(range(MINUTES))]
        this_minute = keys[-1]
        self._floors[this_minute] = min(used, self._floors.get(this_minute, used))
        return tuple(self._floors[key] for key in keys if key in self._floors)

    def gather(self) -> ClusterFacts:
        """Return the facts about the cluster, as this branch sees it."""
        here = self._records.branch_id
        of_branches, silent = self.ask_branches()
        view = self._members.view()
        has_left = any(each.id == here and each.state is BranchState.LEFT for each in view.branches)
        down = self._not_running()
        records = filter(None, (self._records.instance(each.instance) for each in down))
        return ClusterFacts(
            now=self._clock.wall(),
            here=here,
            branches=view.branches,
            instances=down,
            instance_brokers={it.name: self._find.broker_of(it).masked_url for it in records},
            owners={each.name: each.owner for each in self._records.instances()},
            brokers={it.name: self._find.broker_of(it).masked_url for it in self._records.apps()},
            observed=(*self._fresh(), *(it for it in of_branches if it.cause not in _FRESH)),
            fenced=here if view.fenced and not has_left else "",
            expiries=tuple(self._tokens.expiries()),
            silent=silent,
        )

    @remote(writes=False)
    def observed_here(self) -> Diagnosis:
        """Return the lasting findings that this branch has made from its own observations."""
        own = [each for each in self._lasting_findings() if each.observation is not None]
        if refusal := self._tokens.refusal(only_lasting=True):
            own.insert(0, refuses_tokens(self._peers.here, refusal))
        return Diagnosis(findings=tuple(own)[:OBSERVED_MAX])

    def ask_branches(self) -> tuple[list[Finding], tuple[str, ...]]:
        """Return the own findings of all branches, the oldest first, and the silent branches."""
        asked = [each.id for each in self._members.view().branches if not each.is_absent]
        answers = self._peers.ask_all(asked, self.observed_here, timeout_s=BRANCHES_TIMEOUT_S)
        findings = [it for each in answers.values() for it in each.findings]
        silent = set(asked) - answers.keys()
        return sorted(findings, key=lambda each: each.since or 0.0), tuple(sorted(silent))

    def _fresh(self) -> Iterator[Finding]:
        if (here := self._peers.info(self._peers.here)) and (reason := self._not_joined()):
            yield observed(Cause.BRANCH_NOT_JOINED, here.id, reason, since=here.since)
        for each in foremost_releases(self._records):
            if needs_attention(each, self._clock.wall()):
                yield failed_release(each)

    def worker(self, instance: Instance, fresh: FreshStatus) -> WorkerFacts:
        """Return the facts of a worker that come from its record and its supervisor."""
        # The times of the record and of the status are those of the owner's clock.
        now = self._clock.wall() - self._clock_behind_s(instance.owner)
        status = fresh.status
        application = self._find_application(instance, self._records.app(instance.app))
        owner = self._peers.info(instance.owner)
        return WorkerFacts(
            model=self._workers.of_instance(instance, fresh),
            is_enabled=self._find.effective(instance).is_enabled is not False,
            state=status.state,
            reason=status.reason,
            is_silent=bool(status.is_blocked),
            state_s=max(0.0, now - status.since) if status.since else 0.0,
            loading_s=LOADS_OF_START * application.load_took_s if application else 0.0,
            lost_branch=instance.owner if self._peers.is_absent(instance.owner) else "",
            has_branch_left=owner is not None and owner.state is BranchState.LEFT,
            is_reported=status.state is not InstanceState.UNKNOWN or bool(status.since),
            heard_s=fresh.age_s or 0.0,
            changed_s=max(0.0, now - instance.updated_at),
        )

    def _not_running(self) -> tuple[WorkerFacts, ...]:
        down = [
            (each, fresh)
            for each in self._records.instances()
            if (fresh := self._statuses.of(each)).status.state is not InstanceState.RUNNING
        ]
        restarting = {
            each.name
            for each, fresh in down
            if fresh.status.state in STARTING and fresh.status.restarts
        }
        failed = self._failures(restarting)
        return tuple(
            replace(
                self.worker(each, fresh),
                failures=int(each.name in failed),
                failure=failed.get(each.name, ""),
            )
            for each, fresh in down
        )

    def _failures(self, names: Collection[str]) -> dict[str, str]:
        """Return why instances that start again have failed; the reason is empty if it is unknown.

        An instance is left out if it was stopped, and has not failed since it last answered.
        """
        if not names:
            return {}
        ups_and_downs = EventFilter(kinds=(_STOPPED, *FAILED, *_ANSWERED))
        reasons: dict[str | None, str | None] = {}
        for event in self._feed.history(ups_and_downs, EVENTS_MAX, timeout_s=EVENTS_S).events:
            if event.kind in FAILED:
                reasons[event.instance] = event.reason
            elif event.kind == _STOPPED:
                reasons.setdefault(event.instance, None)  # a stop does not clear a failure
            else:
                reasons[event.instance] = None  # it has answered
        return {name: why for name in names if (why := reasons.get(name, "")) is not None}
