"""Gathers the attached workers of an app, and the tasks of their releases."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from math import inf

from msgspec import Struct, field

from cyme.base.greenlets.threads import in_thread
from cyme.brokers.keys import broker_key
from cyme.brokers.monitors import Brokers
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.records import Release
from cyme.models.releases.groups import GroupRelease, group_title, on_trial_in
from cyme.models.releases.outages import Outages, ages_s
from cyme.models.running_workers import RunningWorker
from cyme.store.group_releases import stored_histories
from cyme.store.groups import stored_groups
from cyme.values import replace
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.missing_periods import within
from cyme.watching.ledger.heard_workers import DEPARTED_AFTER_S
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.releases.rules import errors
from cyme.watching.releases.rules.attached_trial import (
    START_MARGIN_S,
    answers_when_busy,
    workers_of,
)
from cyme.watching.releases.rules.dropped_events import despite
from cyme.watching.releases.rules.group_errors import (
    GroupRuns,
    earlier_code,
    judged_in_group,
    sides_in_group,
)
from cyme.watching.releases.rules.noticing import REPLACED_S, RESTARTED_S
from cyme.watching.releases.rules.task_comparison import Comparison, TrialWork, compare
from cyme.watching.releases.rules.task_sides import EARLIER_S
from cyme.watching.releases.running import (
    CONFIRM_TIMEOUT_S,
    RUNNING_MAX,
    ended_silently,
    run_of,
    running_tasks,
    tasks_hang,
)
from cyme.watching.releases.trial_lengths import DETAILED_S
from cyme.watching.tasks.accounts import AccountReports
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.use_cases import Workers

#: A search names at most this many workers, the latest.
NODES_MAX = 200

#: A new worker has this many seconds to name its group. Its runs wait for that (``UNNUMBERED_S``).
FIRST_ANSWER_S = 10.0


class _Memory(Struct):
    """What a branch remembers of a trial between two steps."""

    trial: tuple[str, float]  # its name and its start
    known_to_end: set[str] = field(default_factory=set)


class AttachedFacts(UseCases):
    def __init__(
        self,
        context: Context,
        workers: Workers,
        account_reports: AccountReports,
        task_reports: TaskReports,
        missing_periods: MissingPeriods,
        brokers: Brokers,
        telemetry: TaskMonitor,
    ) -> None:
        super().__init__(context)
        self._workers = workers
        self._account_reports = account_reports
        self._task_reports = task_reports
        self._missing_periods = missing_periods
        self._brokers = brokers
        self._telemetry = telemetry
        self._memories: dict[tuple[str, str], _Memory] = {}  # by app and group
        self._occupied: Mapping[str, Collection[str]] = {}  # the groups with workers, by app
        self._started_at = self._clock.monotonic()

    def workers(self, apps: Collection[str]) -> Mapping[str, list[RunningWorker]]:
        """Return the workers of all watched apps, the oldest first. Never waits.

        They have shown whether they name a release. One that has left is there only for a short
        time, or while its group is on trial.
        """
        now = self._clock.wall()
        began_at = {
            (app, trial.group): trial.began_at
            for app in apps
            for trial in on_trial_in(stored_histories(self._records, app))
        }
        self._memories = {key: it for key, it in self._memories.items() if key in began_at}
        forgotten_at = min([now - RESTARTED_S, now - DEPARTED_AFTER_S, *began_at.values()])
        # The events of a worker may lack its app, and it then seems to be of the watch's own.
        uncertain = self._workers.app_of("") if len(apps) > 1 else ""
        by_app: dict[str, list[RunningWorker]] = {app: [] for app in apps}
        for each in self._workers.watched(since=forgotten_at if began_at else None):
            trial_began_at = began_at.get((each.app, each.group), inf)
            matters = each.runs or _matters(each, trial_began_at, now)
            if matters and each.app in by_app and _is_known(each, uncertain, now):
                is_own = each.announced_app in ("", each.app)
                by_app[each.app].append(each if is_own else replace(each, release=""))
        self._occupied = {app: {it.group for it in own} for app, own in by_app.items()}
        return {app: sorted(own, key=lambda each: each.started_at) for app, own in by_app.items()}

    def groups(self, app: str) -> dict[str, bool]:
        """Return whether each group of an app has a worker, or had one a moment ago."""
        stored = stored_groups(self._records, app)
        is_leader = self._leaders.is_here(self._workers.watched_broker)
        has_looked = self._clock.monotonic() - self._started_at >= REPLACED_S
        # A branch that cannot know the workers assumes that they run.
        occupied = self._occupied.get(app, ()) if is_leader and has_looked else stored
        return {name: name in occupied for name in (*stored, *occupied) if name}

    def broker_back_s(self) -> float:
        """Return the time since the broker's last outage: 0 during one, infinity without any."""
        broker = self._workers.watched_broker
        if self._brokers.view_of(broker).up is False:
            return 0.0
        back_s = self._brokers.back_s(broker)
        # An outage may fall between two polls, but it ends the connection for events.
        ledger = self._telemetry.collecting.ledgers().get(broker_key(broker))
        listened_s = inf if ledger is None else max(0.0, self._clock.wall() - ledger.back_at)
        return listened_s if back_s is None else min(back_s, listened_s)

    def _outages_s(self, now: float) -> Outages:
        broker = self._workers.watched_broker
        ledger = self._telemetry.collecting.ledgers().get(broker_key(broker))
        of_events = () if ledger is None else ages_s(ledger.outages, now)
        return (*self._brokers.outages_s(broker), *of_events)

    def accounts(self, app: str, trials: Sequence[GroupRelease]) -> list[Account] | None:
        """Return the accounts for some trials of an app; None if no branch answers."""
        since = min(each.began_at for each in trials) - DETAILED_S
        return self._account_reports.with_workers(app, since=since)

    def all_running(self, app: str, trials: Sequence[GroupRelease]) -> list[TaskSnapshot] | None:
        """Return the running tasks for all trials at once; None if each needs its own search."""
        if len(trials) == 1:
            return None
        since = min(each.began_at for each in trials) - EARLIER_S
        wanted = TaskFilter(apps=(app,), since=since)
        tasks = running_tasks(self._task_reports, wanted, self._clock.wall())
        return tasks if len(tasks) < RUNNING_MAX else None

    def compared(
        self,
        trial: GroupRelease,
        record: Release,
        workers: Sequence[RunningWorker],
        accounts: Sequence[Account] | None,
        all_running: Sequence[TaskSnapshot] | None = None,
    ) -> Comparison:
        """Compare the tasks of a group's new workers with the earlier tasks of that group."""
        app = record.app
        if accounts is None:
            return Comparison(errors=errors.UNKNOWN)
        memory = self._memory_of(app, trial)
        now = self._clock.wall()
        since = now - self.broker_back_s() + errors.RECONNECT_S
        title = group_title(trial.group)
        new = workers_of(trial, workers)
        runs = self._group_runs(app, trial, new)
        running = self._running(app, trial, new, all_running)
        work = TrialWork(
            tasks=sides_in_group(accounts, runs, since),
            now=now,
            watch_s=trial.watch_s,
            running=[run_of(each, title, now, since=since) for each in running],
            known_to_end=memory.known_to_end,
        )
        if work.slow_tasks():
            nodes = tuple(each.node for each in new[-NODES_MAX:])
            of_trial = TaskFilter(apps=(app,), workers=nodes, since=trial.began_at)
            memory.known_to_end.update(ended_silently(self._task_reports, of_trial))
            old = self._old_workers(app, trial, workers)
            beside = self._running(app, trial, old, all_running)
            runs_beside = [run_of(each, title, now) for each in beside]
            work = replace(work, beside=runs_beside, known_to_end=memory.known_to_end)

        runs = replace(runs, names={each.name for each in work.tasks if each.old})
        sides = Sides(
            release=record.number,
            since=since,
            outages=errors.excused_times(self._outages_s(now), now),
            expects_success=_has_past(accounts, runs),
            title=record.title,
        )
        # The accounts are this trial's own copies, so a thread may read them.
        verdict = in_thread(partial(judged_in_group, accounts, runs, sides, now))
        tasks = replace(
            self._confirmed(compare(work), running, new, memory),
            errors=verdict,
            has_baseline=bool(runs.names),
        )
        drops = self._missing_periods.recent_drops(app, since=trial.began_at)
        return despite(tasks, within(drops, trial.began_at, inf), now)

    def _earlier_code(self, app: str, trial: GroupRelease) -> list[Release]:
        history = stored_histories(self._records, app).get(trial.group, ())
        return earlier_code(trial.label, history, self._records.releases_of(app))

    def _memory_of(self, app: str, trial: GroupRelease) -> _Memory:
        identity = trial.label, trial.began_at
        memory = self._memories.get((app, trial.group))
        if memory is None or memory.trial != identity:
            memory = self._memories[app, trial.group] = _Memory(identity)
        return memory

    def _group_runs(self, app: str, trial: GroupRelease, new: Sequence[RunningWorker]) -> GroupRuns:
        stored = self._records.releases_of(app)
        return GroupRuns(
            group=trial.group,
            new={each.number for each in stored if each.label == trial.label},
            earlier={each.number for each in self._earlier_code(app, trial)},
            since=trial.began_at - START_MARGIN_S,
            nodes={each.node for each in new},
            queues=trial.queues,
        )

    def _old_workers(
        self, app: str, trial: GroupRelease, workers: Sequence[RunningWorker]
    ) -> list[RunningWorker]:
        labels = {"", *(each.label for each in self._earlier_code(app, trial))}
        return [each for each in workers if each.group == trial.group and each.release in labels]

    def _running(
        self,
        app: str,
        trial: GroupRelease,
        workers: Sequence[RunningWorker],
        all_running: Sequence[TaskSnapshot] | None,
    ) -> list[TaskSnapshot]:
        """Return the running tasks, without those that only seem to go on in an ended process."""
        by_node: dict[str, list[RunningWorker]] = {}
        for each in workers[-NODES_MAX:]:
            by_node.setdefault(each.node, []).append(each)
        since = trial.began_at - EARLIER_S
        if all_running is None:
            wanted = TaskFilter(apps=(app,), workers=tuple(by_node), since=since)
            tasks = running_tasks(self._task_reports, wanted, self._clock.wall())
        else:
            tasks = [each for each in all_running if each.worker in by_node and each.at >= since]
        return [it for it in tasks if any(_may_run(each, it) for each in by_node[it.worker])]

    def _confirmed(
        self,
        tasks: Comparison,
        running: Sequence[TaskSnapshot],
        new: Sequence[RunningWorker],
        memory: _Memory,
    ) -> Comparison:
        """Report tasks as hung only if their worker confirms it. Until then they are undecided."""
        if not tasks.hung:
            return tasks
        begun = [each for each in running if each.name == tasks.hung_task]
        worker = next(each for task in begun for each in new if _may_run(each, task))
        hangs = None
        with suppress(CymeError):
            hangs = tasks_hang(
                self._brokers.control(self._workers.watched_broker),
                worker.node,
                tasks.hung_task,
                self._clock,
                answers_when_busy=answers_when_busy(worker),
                timeout_s=CONFIRM_TIMEOUT_S,
            )
        if hangs is False:
            memory.known_to_end.add(tasks.hung_task)
        return tasks.confirmed(hangs)


def _has_past(accounts: Sequence[Account], runs: GroupRuns) -> bool:
    """A watch that began during the rollout does not know how often the tasks usually fail."""
    own = (each for each in accounts if not each.queues.isdisjoint(runs.queues))
    periods = (it for each in own for it in each.periods)
    return bool(runs.names) or any(each.runs and each.release in runs.earlier for each in periods)


def _matters(ended: RunningWorker, trial_began_at: float, now: float) -> bool:
    """Return whether a worker that has ended may return, or was there during its group's trial."""
    kept_s = max(RESTARTED_S, DEPARTED_AFTER_S) if ended.is_lost else DEPARTED_AFTER_S
    return ended.seen_at >= min(trial_began_at, now - kept_s)


def _may_run(worker: RunningWorker, task: TaskSnapshot) -> bool:
    is_own = worker.node == task.worker and task.at >= worker.started_at - START_MARGIN_S
    # A platform may give a new worker the node name of the one that it replaces.
    return is_own and worker.runs and task.release in (None, worker.release)


def _is_known(worker: RunningWorker, uncertain_app: str, now: float) -> bool:
    """Return whether a worker has shown its group and its release, or will not do so any more."""
    if worker.has_answered or worker.is_identified:
        return True
    # A worker that crashes or blocks at once never answers.
    has_had_time = now - worker.online_since > FIRST_ANSWER_S or worker.deaths
    return bool(worker.release and has_had_time) and worker.app != uncertain_app
