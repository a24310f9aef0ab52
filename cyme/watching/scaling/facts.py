"""Gathers what the scaler's rules need: the groups of an app, their queues and their workers."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from math import inf
from typing import Final

from cyme.base.greenlets.cooperation import cooperatively
from cyme.brokers.interfaces import LoadProbe
from cyme.brokers.keys import shares_queues
from cyme.controller.application.specs import effective_spec, explicit_spec
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerUnavailable, CymeError, InvalidRequest
from cyme.models.application import Application
from cyme.models.groups import GROUP, Group, Queues, sorted_queues
from cyme.models.names import direct_queue, group_name, is_stand_in
from cyme.models.policies import value_of
from cyme.models.pools import pool_named
from cyme.models.records import App, Instance, ReleaseState, WorkerSpec
from cyme.models.releases import OPEN, is_admitted
from cyme.models.running_workers import RunningWorker
from cyme.models.scaling import Bounds, WorkerLoad, concurrency_max
from cyme.models.status import InstanceState
from cyme.store.scaling import group_policy_name, mark_of, mark_record
from cyme.values import replace
from cyme.watching.accounts.evidence import Count
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.scaling.question import Question
from cyme.watching.scaling.rules.inputs import GroupLoad, Outcome, Phase, Worker
from cyme.watching.scaling.rules.queues import Claim, Remembered, scaled_to_zero, shares
from cyme.watching.scaling.unmanaged import (
    as_workers,
    group_of,
    namesakes_among,
    queues_of,
    unmanaged_by_group,
    works_for,
)
from cyme.watching.schedules.rules.timetable import recurrence
from cyme.watching.schedules.runs import queue_of
from cyme.watching.tasks.accounts import AccountReports
from cyme.watching.workers.use_cases import Workers

#: The broker and the workers each have this long to answer, in seconds.
QUEUES_TIMEOUT_S: Final = 4.0
WORKERS_S: Final = 1.0

#: The workers list their ETA tasks this often at most, in seconds, because the list can be long.
SCHEDULED_S: Final = 60.0

#: Unmanaged workers are surveyed this often, in seconds.
SURVEY_PERIOD_S: Final = 15.0

#: A survey finds a new unmanaged worker within this many seconds, also if it misses the first ones.
FOUND_WITHIN_S: Final = 4 * SURVEY_PERIOD_S

#: A worker is started this long before a scheduled run, in seconds.
WAKE_AHEAD_S: Final = 30.0

#: An instance counts as failing after this long without an answer, or after this many starts
#: without one.
FAILING_AFTER_S: Final = 120.0
RESTARTS_MAX: Final = 2

#: A size is judged by the runs of at most this many seconds.
OUTCOMES_S: Final = 300.0

_STARTING: Final = frozenset({InstanceState.PENDING, InstanceState.STARTING})
_UP: Final = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE, InstanceState.STOPPING})


class ScalingFacts(UseCases):
    """Looks at one app again and again."""

    def __init__(
        self,
        context: Context,
        limits: AppLimits,
        statuses: InstanceStatuses,
        account_reports: AccountReports,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._limits = limits
        self._statuses = statuses
        self._account_reports = account_reports
        self._workers = workers
        self._loads: Mapping[str, WorkerLoad] = {}
        self._restarts: dict[str, int] = {}  # of each instance, when it was last seen running
        self._scheduled_at = -inf
        self._unmanaged: Sequence[RunningWorker] = ()
        self._namesakes: Set[str] = frozenset()  # the ids of the workers that share a node name
        self._surveyed_at = -inf
        self._backlog_at: Mapping[str, float] = {}  # the last one of each group without a worker

    def members(self, app: App) -> dict[Queues, list[Instance]]:
        """Return the instances by their queues on the app's broker, the oldest first."""
        find = self._find
        groups = dict[Queues, list[Instance]]()
        broker = find.broker_of(app)
        namespace_of = self._namespace_of
        for each in sorted(find.instances_of(app.name), key=lambda each: each.created_at):
            if is_stand_in(each.name, each.queues):
                continue  # it belongs to a release, and takes no task of a queue
            is_there = shares_queues(find.broker_of(each), broker, namespace_of)
            queues = sorted_queues(find.queues_consumed(each)) if is_there else ()
            groups.setdefault(queues, []).append(each)
        return groups

    def model(self, app: App, queues: Queues) -> Instance | None:
        """Return the instance that a new worker of a group copies; None for the app's defaults.

        A group without instances copies one that consumes from its queues among others.
        """
        records = self._records
        members = self.members(app)
        candidates = members.get(queues, [])
        if not candidates and records.policy(app.name, group_policy_name(queues)):
            wider = sorted((each for each in members if set(queues) < set(each)), key=len)
            candidates = [each for group in wider for each in members[group]]
        return min(candidates, key=lambda each: mark_of(records, each).is_transient, default=None)

    def is_releasing(self, app: App) -> bool:
        release = self._records.release(app.name)
        return release is not None and release.state in OPEN

    def usual_queues(self, app: App) -> Queues:
        """Return the queues of an app's workers if no instance names any."""
        records = self._records
        if app.spec.application_name is None:
            return tuple(each.name for each in records.queues_of(app.name))
        return tuple(sorted((self._find_application(None, app) or Application()).consumed))

    def groups(
        self, app: App, question: Question, probe: LoadProbe, *, with_outcomes: Collection[str]
    ) -> list[GroupLoad]:
        """Return the groups of an app. The one without queues has the instances that do not scale.

        Raises:
            BrokerUnavailable: The broker does not answer.
        """
        surveyed_at = self._surveyed_at
        groups = self._measure(app, question, probe, with_outcomes)
        # A platform may have replaced a worker since the last survey.
        silent = {it.name for each in groups for it in each.workers if it.load is None}
        has_lost = any(it.id in silent for it in self._unmanaged if self._shows_load(it))
        if question.is_advice and has_lost and surveyed_at == self._surveyed_at:
            self._surveyed_at = -inf
            groups = self._measure(app, question, probe, with_outcomes)
        waking = self._waking(each for each in groups if question.advises(each.queues))
        return [replace(it, stays_awake=True) if it.name in waking else it for it in groups]

    def _waking(self, groups: Iterable[GroupLoad]) -> set[str]:
        """Return the groups without a known worker whose backlog has just gone.

        The worker that a platform has started for a backlog may take it before the next survey.
        """
        now = self._clock.monotonic()
        empty = [each for each in groups if not each.workers]
        earlier = self._backlog_at
        self._backlog_at = {
            it.name: now if it.depth else earlier.get(it.name, -inf) for it in empty
        }
        drained = (each.name for each in empty if not each.depth)
        return {name for name in drained if now - self._backlog_at[name] < FOUND_WITHIN_S}

    def _measure(
        self, app: App, question: Question, probe: LoadProbe, with_outcomes: Collection[str]
    ) -> list[GroupLoad]:
        members = self.members(app)
        instances = [each for group in members.values() for each in group]
        self._restarts = {each.name: self._restarts.get(each.name, 0) for each in instances}
        surveyed = self._unmanaged_of(app) if question.is_advice else ()
        unmanaged = [each for each in surveyed if question.advises(queues_of(each))]
        elsewhere = self._groups_elsewhere(app, unmanaged, question)
        claims = self._claims(app, members, elsewhere, unmanaged, question)
        names = [each.queues for each in claims]
        unpaused = {name for group in names for name in group} - set(app.paused_queues)

        depths = self._depths(probe, unpaused, instances)
        calm_s = min(question.bounds_of(each).calm_s for each in [(), *names])
        loads, by_id = self._loads_of(app, probe, instances, unmanaged, calm_s)
        due = self._due_queues(app, names)
        try:
            limited = self._limits.usage(app.name, timeout_s=QUEUES_TIMEOUT_S)
        except CymeError:  # the event leader is away or older, so such tasks may wait unseen
            limited = ()
            due = due | unpaused
        # Tasks that wait for a limit need one worker. Only those that may start are a backlog.
        due = due.union(*(each.waiting for each in limited))

        parts = shares(claims, {queue: depths[queue] for queue in unpaused})
        groups = []
        by_group = unmanaged_by_group(unmanaged)
        for claim in cooperatively(claims):
            queues = claim.queues
            own = parts[claim.name]
            is_named = claim.name != group_name(queues)
            asked = question.about(queues)
            of_instances = () if is_named else members.get(queues, ())
            workers = [self._worker(app, each, loads, depths, asked) for each in of_instances]
            workers += as_workers(by_group[claim.name], by_id, sum(own.values()))
            new_slots = None
            if claim.name in elsewhere:  # another program adds workers like its own
                new_slots = workers[-1].slots_max if workers else elsewhere[claim.name].slots
            if not new_slots:
                _, new_slots = self._slots(app, self.model(app, queues), asked)
            has_outcomes = claim.name in with_outcomes and claim.is_scaled
            groups.append(
                GroupLoad(
                    queues=queues,
                    announced=claim.name if is_named else "",
                    policy=question.policies.get(queues),
                    workers=tuple(workers),
                    depth=sum(own.values()) + sum(each.ready_in(own) for each in limited),
                    new_slots=new_slots,
                    stays_awake=not due.isdisjoint(own),
                    outcomes=self._outcomes(app, queues) if has_outcomes else (),
                )
            )
        return groups

    def _depths(
        self, probe: LoadProbe, queues: set[str], instances: Iterable[Instance]
    ) -> Mapping[str, int]:
        """Return the depths of some queues, and of the direct queues of workers that may retire."""
        transient = (each for each in instances if mark_of(self._records, each).is_transient)
        direct = {direct_queue(each.name) for each in transient}
        depths = probe.depths(sorted(queues | direct), timeout_s=QUEUES_TIMEOUT_S)
        if missed := queues - depths.keys():
            raise BrokerUnavailable(f"The broker does not report the queue {min(missed)!r}.")
        return depths

    def _groups_elsewhere(
        self, app: App, unmanaged: Sequence[RunningWorker], question: Question
    ) -> dict[str, Group]:
        """Return the groups that another program scales, also those that have no worker now."""
        running = {}
        for each in sorted(unmanaged, key=lambda each: each.began_at or 0.0):
            name = group_of(each)
            running[name] = Group(name=name, queues=queues_of(each), slots=each.slots)
        remembered = [
            Remembered(group, record.created_at)
            for record in self._records.policies_of(app.name, GROUP)
            if (group := value_of(record, Group))
        ]
        empty = scaled_to_zero(remembered, running, question.groups)
        return running | {each.name: each for each in empty if question.advises(each.queues)}

    def _claims(
        self,
        app: App,
        members: Mapping[Queues, Sequence[Instance]],
        elsewhere: Mapping[str, Group],
        unmanaged: Iterable[RunningWorker],
        question: Question,
    ) -> list[Claim]:
        """Return the groups of an app: those that exist, and those that its queues call for."""
        records = self._records
        known = {group_name(queues): queues for queues in members}
        known |= {name: group.queues for name, group in elsewhere.items()}
        in_groups = (each for queues, group in members.items() if queues for each in group)
        has_model = any(not mark_of(records, each).is_transient for each in in_groups)
        # A group may only seem to be empty, because its instances are not recognized for a moment.
        if not any(self._is_in_transit(app, each) for each in members.get((), ())):
            usual = () if has_model else self._without_group(app, elsewhere.values(), question)
            known |= {group_name(it): it for it in (usual, *question.policies) if it}
        covered = {queue for queues in known.values() for queue in queues}
        for queue in sorted(question.queues - covered):
            known.setdefault(queue, (queue,))
        unattended = elsewhere.keys() - map(group_of, unmanaged) - question.groups
        return [
            Claim(name, queues, not question.advises(queues), name not in unattended)
            for name, queues in known.items()
        ]

    def _without_group(self, app: App, elsewhere: Iterable[Group], question: Question) -> Queues:
        """Return the usual queues that are left to a group with the app's defaults."""
        taken = {name for group in elsewhere for name in group.queues}
        if question.is_advice:  # each queue that a caller asks for may have workers of its own
            taken |= question.queues
        if app.spec.application_name is None:
            taken |= {name for queues in question.policies for name in queues}
        return tuple(each for each in self.usual_queues(app) if each not in taken)

    def _is_in_transit(self, app: App, instance: Instance) -> bool:
        """Return whether an instance outside all groups may belong to one soon."""
        # Its application may be loading, or a release may have moved it to the next broker.
        has_queues = bool(instance.queues or explicit_spec(instance, app).application_name)
        if not has_queues:
            return False
        return self.is_releasing(app) or self._phase(instance) is Phase.STARTING

    # --- workers --------------------------------------------------------------------------------

    def _loads_of(
        self,
        app: App,
        probe: LoadProbe,
        instances: Sequence[Instance],
        unmanaged: Sequence[RunningWorker],
        calm_s: float,
    ) -> tuple[Mapping[str, WorkerLoad], Mapping[str, WorkerLoad]]:
        """Return the loads of workers by their node names, and those of unmanaged ones by ids."""
        # An answer under a shared node name may be from any worker, even one of another app.
        namesakes = [each for each in unmanaged if each.id in self._namesakes]
        unique = [each for each in unmanaged if each.id not in self._namesakes]
        by_node = self._ask(probe, instances, unique, calm_s)
        by_id = {each.id: by_node[each.node] for each in unique if each.node in by_node}
        by_id |= self._workers.loads(self._find.broker_of(app), namesakes)
        return by_node, by_id

    def _ask(
        self,
        probe: LoadProbe,
        instances: Sequence[Instance],
        unmanaged: Iterable[RunningWorker],
        calm_s: float,
    ) -> Mapping[str, WorkerLoad]:
        find = self._find
        now = self._clock.monotonic()
        # Waiting for a worker that cannot answer would delay every look.
        asked = [each for each in instances if self._phase(each) in (Phase.RUNNING, None)]
        with_scheduled = now - self._scheduled_at >= min(SCHEDULED_S, calm_s / 3)
        if with_scheduled:
            self._scheduled_at = now
        nodes = [each.node for each in asked] + [each.node for each in unmanaged]
        loads = dict(probe.loads(nodes, with_scheduled=with_scheduled, timeout_s=WORKERS_S))
        # One missed answer of a pool that answers when it is busy shows nothing about its load.
        kept = {
            each.node: self._loads[each.node]
            for each in asked
            if each.node in self._loads and pool_named(find.effective(each).pool).answers_when_busy
        }
        for node, load in loads.items():
            if load.scheduled is None and node in self._loads:
                loads[node] = replace(load, scheduled=self._loads[node].scheduled)
        self._loads = loads
        return kept | loads

    def _shows_load(self, worker: RunningWorker) -> bool:
        """Return whether the load of a worker was to be had at the last survey."""
        return worker.active is not None if worker.id in self._namesakes else worker.answers

    def _phase(self, instance: Instance) -> Phase | None:
        """Return the phase of an instance; None if its branch does not know."""
        if not self._find.effective(instance).is_enabled:
            return Phase.STOPPED
        status = self._statuses.of(instance).status
        if status.state in (InstanceState.BACKOFF, InstanceState.DISABLED):
            return Phase.FAILING
        if status.state in _STARTING:
            took_s = self._clock.wall() - max(status.since, instance.updated_at)
            restarts = status.restarts - self._restarts.get(instance.name, 0)
            is_failing = took_s > FAILING_AFTER_S or restarts >= RESTARTS_MAX
            return Phase.FAILING if is_failing else Phase.STARTING
        if status.state in (InstanceState.STOPPING, InstanceState.STOPPED):
            return Phase.STARTING
        if status.state is InstanceState.RUNNING:
            self._restarts[instance.name] = status.restarts
        return None if status.state is InstanceState.UNKNOWN else Phase.RUNNING

    def _is_released(self, instance: Instance) -> bool:
        """Return whether an open release restarts an instance, or has done so."""
        release = self._records.release(instance.app)
        if release is None or release.state not in OPEN:
            return False
        return release.state is ReleaseState.REVERTING or is_admitted(release, instance.name)

    def _worker(
        self,
        app: App,
        instance: Instance,
        loads: Mapping[str, WorkerLoad],
        depths: Mapping[str, int],
        question: Question,
    ) -> Worker:
        records = self._records
        now = self._clock.wall()
        mark = mark_of(records, instance)
        record = mark_record(records, instance)
        load = loads.get(instance.node)
        phase = self._phase(instance)
        if phase is None and load:
            phase = Phase.RUNNING  # it outlives its branch
        elif phase is None:  # another branch takes the instance over, unless it is pinned
            phase = Phase.FAILING if instance.pinned else Phase.STARTING
        slots_min, slots_max = self._slots(app, instance, question)
        return Worker(
            name=instance.name,
            phase=phase,
            slots_min=slots_min,
            slots_max=slots_max,
            is_raised=mark.concurrency is not None,
            is_added=mark.is_added or question.is_advice,
            has_expired=mark.until is not None and mark.until <= now,
            is_released=self._is_released(instance),
            is_up=self._statuses.of(instance).status.state in _UP,
            is_retiring=mark.is_retiring,
            retiring_s=now - record.updated_at if record and mark.is_retiring else 0.0,
            load=load,
            direct_depth=depths.get(direct_queue(instance.name), 0),
        )

    def raised(self, app: App, instance: Instance | None, bounds: Bounds) -> int | None:
        """Return the limit to which the scaler raises a pool; None if it cannot be raised."""
        own, most = self._slots(app, instance, Question(bounds))
        return most if most > own else None

    def _slots(self, app: App, instance: Instance | None, question: Question) -> tuple[int, int]:
        """Return the concurrency of an instance, and the limit to which it may be raised."""
        spec = effective_spec(instance, app, self._default_broker, self._find_application)
        own = spec.max_concurrency or 1
        given = explicit_spec(instance, app)
        if question.is_advice:
            return own, own
        is_set = _sets_concurrency(given, self._find_application(instance, app) or Application())
        return own, concurrency_max(question.bounds, spec, is_set=is_set)

    def _unmanaged_of(self, app: App) -> Sequence[RunningWorker]:
        now = self._clock.monotonic()
        if now - self._surveyed_at >= SURVEY_PERIOD_S:
            of_all = [each for each in self._workers.unsupervised() if each.runs]
            live = [each for each in of_all if works_for(each, app)]
            self._namesakes = namesakes_among(of_all)
            shared = {each.node for each in of_all if each.id in self._namesakes}
            # A busy worker can miss a survey, so it stays while it answers the scaler.
            missed = self._loads.keys() - {each.node for each in live} - shared
            self._unmanaged = [*(each for each in self._unmanaged if each.node in missed), *live]
            self._surveyed_at = now
        return self._unmanaged

    # --- tasks ----------------------------------------------------------------------------------

    def _due_queues(self, app: App, names: Iterable[Queues]) -> set[str]:
        """Return the queues that need a worker although they may be empty."""
        records = self._records
        now = self._clock.wall()
        application = self._find_application(None, app) or Application()
        due = {each.name for each in application.queues if each.is_broadcast}
        for schedule in records.schedules_of(app.name):
            with suppress(InvalidRequest):  # a newer Cyme may have written it
                run = recurrence(schedule).after(now) if schedule.is_enabled else None
                if run is not None and run - now <= WAKE_AHEAD_S:
                    queue = queue_of(schedule)  # without one, the task may be routed to any
                    due |= {queue} if queue else {name for group in names for name in group}
        return due

    def _outcomes(self, app: App, queues: Queues) -> tuple[Outcome, ...]:
        """Return the runs of the tasks that come through some queues, or through an unknown one."""
        since = self._clock.wall() - OUTCOMES_S
        offset_s = self._clock.monotonic() - self._clock.wall()
        return tuple(
            Outcome(each.first_at + offset_s, Count(each.runs - each.succeeded, each.runs))
            for record in self._account_reports.of_app(app.name, since=since) or ()
            if not record.queues.isdisjoint(queues) or not any(record.queues)
            for each in record.periods
            if each.runs and each.first_at >= since
        )


def _sets_concurrency(given: WorkerSpec, application: Application) -> bool:
    return any((given.max_concurrency, application.concurrency, *application.autoscale))
