"""Use cases that run failed tasks again, from their original messages.

Workers keep the messages of failed tasks at their broker. The event leader of a broker processes
them, one retry at a time, and selects the tasks by their events.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import chain
from typing import Any, Final
from uuid import uuid4

import gevent
from gevent.event import AsyncResult
from gevent.pool import Group

from cyme.brokers.keys import broker_key, queues_at, shares_queues
from cyme.brokers.task_interfaces import FailedTask, TaskGateway
from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict, CymeError, DeadlineExceeded, NotFound
from cyme.features.cancelling.file import CancelledTasks
from cyme.features.retrying.run import RetryRun, RetryState, TaskRetry
from cyme.models.access import Caller, Role, require
from cyme.models.records import BranchId, Broker
from cyme.models.tasks import KeptDetails, TaskState
from cyme.monitoring.task_filter import TaskFilter, matcher
from cyme.monitoring.tasks import TaskMonitor
from cyme.monitoring.vitals import TaskSighting
from cyme.peers.remote import remote
from cyme.reports.broker_plans import BrokerPlan, broker_plans
from cyme.reports.tasks import SELECTED_MAX, TaskReports
from cyme.text.words import counted
from cyme.worker_protocol.workflows import UNLOCK_TASK

logger = logging.getLogger(__name__)

#: How long a request waits for a short retry, so that the reply has its result, in seconds.
WAIT_S: Final = 5.0

#: Number of its own retries that a branch remembers.
REMEMBERED_MAX: Final = 20

#: Timeout for all branches to report their retries, in seconds.
ASK_S: Final = 2.0

RATE_DEFAULT: Final = 50.0

#: Takes the details of kept tasks by their ids, and returns the ids of those to send.
Choice = Callable[[Mapping[str, KeptDetails]], Collection[str]]

#: The fraction of a request's time that such a choice may take.
CHOICE_PART: Final = 0.8

#: The states of tasks that may be retried. No message is kept for a lost task.
_FAILED: Final = (TaskState.FAILURE, TaskState.LOST, TaskState.REJECTED)
_UNDER_WAY: Final = frozenset(state for state in TaskState if not state.is_final)

#: A retry names this many of the tasks that may have run again.
NAMED_MAX: Final = 10

_NOT_KEPT_BY_WATCHED: Final = (
    "A worker that Cyme did not start keeps the messages of failed tasks only if the application's "
    "settings have the line 'import cyme.inside.keep_failed_tasks'."
)


def _in_doubt(uuids: Sequence[str]) -> str:
    if not uuids:
        return ""
    named = ", ".join(uuids[:NAMED_MAX]) + (", ..." if uuids[NAMED_MAX:] else "")
    return (
        f"Failed tasks left out because they may have succeeded since: {len(uuids)}. A branch did "
        "not answer, or its task history does not reach back to their failure. To send one anyway, "
        f"retry it by its id: {named}"
    )


class TaskRetries(UseCases):
    _task_reports: TaskReports
    _telemetry: TaskMonitor
    _gateway: TaskGateway
    _cancelled: CancelledTasks
    _watched_app: str | None = None

    def __post_init__(self) -> None:
        super().__post_init__()
        self._retries: dict[str, TaskRetry] = {}
        self._running: dict[str, RetryRun] = {}
        self._greenlets = Group()

    def stop(self, timeout_s: float) -> None:
        """Stop all retries because this branch stops. Unsent tasks stay at the broker."""
        self._greenlets.kill(timeout=timeout_s)

    def retry(self, uuid: str, *, caller: Caller, timeout_s: float) -> Sequence[TaskRetry]:
        """Run a failed task again if its message was kept, or the failed tasks of a group."""
        require(caller, Role.OPERATOR, "run tasks again")
        if uuid in self._cancelled:
            raise Conflict(
                f"The task {uuid!r} was cancelled, and workers discard it. Send it as a new task."
            )
        wanted, other_state = TaskFilter(), ""
        try:
            seen = self._task_reports.find(uuid)
        except NotFound:
            members = TaskFilter(group=uuid, limit=SELECTED_MAX)
            if self._task_reports.recent(replace(members, limit=1)):
                return self.retry_all(
                    members, rate=RATE_DEFAULT, dry_run=False, caller=caller, timeout_s=timeout_s
                )
            # A task's message may be kept for longer than its events.
        else:
            if seen.group in self._cancelled:
                raise Conflict(
                    f"The group of the task {uuid!r} was cancelled. Send it as a new task."
                )
            wanted = TaskFilter(apps=None if seen.app is None else (seen.app,))
            if seen.state not in _FAILED:  # it may have failed since, while no branch listened
                wanted, other_state = replace(wanted, since=seen.at), seen.state
        retries = self._begin(
            wanted, uuid=uuid, rate=RATE_DEFAULT, caller=caller, timeout_s=timeout_s
        )
        failure = next((each for each in retries if each.state is RetryState.FAILED), None)
        if any(each.sent or each.state is RetryState.RUNNING for each in retries):
            return retries
        if any(each.refused for each in retries):
            raise Conflict(f"The queue of the task {uuid!r} no longer exists. Its message is kept.")
        if other_state:
            raise Conflict(f"The task {uuid!r} has not failed: it is {other_state}.")
        raise Conflict(
            f"The message of the task {uuid!r} was not kept, so it cannot run "
            f"again{'' if failure is None else f': {failure.reason}'}. Send it as a new task. "
            f"{self._why_not_kept(wanted)}".strip()
        )

    def _why_not_kept(self, wanted: TaskFilter) -> str:
        apps = wanted.apps or [each.name for each in self._records.apps()]
        if self._watched_app in apps:
            return _NOT_KEPT_BY_WATCHED
        return self._find.missing_addition("failed-tasks", apps)

    def retry_all(
        self, wanted: TaskFilter, *, rate: float, dry_run: bool, caller: Caller, timeout_s: float
    ) -> Sequence[TaskRetry]:
        """Run all matching failed tasks again, or count them.

        At most ``rate`` tasks are sent per second. Returns the progress on each broker. The retry
        continues in the background, and a broker has only one retry at a time.
        """
        require(caller, Role.OPERATOR, "run tasks again")
        if not dry_run:  # the sending branch records the end, but it may die first
            self._writes.record("tasks.retry-asked", caller, "retry of failed tasks requested")
        return self._begin(
            wanted, rate=0.0 if dry_run else rate, caller=caller, timeout_s=timeout_s
        )

    def _begin(
        self,
        wanted: TaskFilter,
        *,
        uuid: str | None = None,
        rate: float,
        caller: Caller,
        timeout_s: float,
    ) -> Sequence[TaskRetry]:
        found: dict[tuple[str, str], TaskRetry] = {}
        for broker in self._brokers_of(wanted):
            _, scope = queues_at((broker_key(broker), broker.options))  # a key prefix, or an app
            if (broker.masked_url, scope) not in found:  # an older leader answers for several
                retries = self._leaders.ask(
                    broker,
                    self.retry_on_broker_here,
                    self._retry_at_old_branch,
                    broker=broker,
                    wanted=wanted,
                    uuid=uuid,
                    rate=rate,
                    caller=caller,
                    timeout_s=timeout_s,
                )
                found |= {(each.broker, scope): each for each in retries}
        return list(found.values())

    def _retry_at_old_branch(
        self, branch: BranchId, *, broker: Broker, wanted: TaskFilter, **arguments: Any
    ) -> tuple[TaskRetry, ...]:
        """Ask an earlier Cyme, which skips a broker unless it sees itself as the leader."""
        # A branch of release 0.1 would ignore the failure, and send all failed tasks.
        call = self.retry_tasks_here if wanted.failure is None else self.retry_failure_here
        narrowed = self._of_broker(broker, wanted)
        retries = self._peers.ask(branch, call, wanted=narrowed, **arguments)
        return retries or self.retry_on_broker_here(broker, wanted, **arguments)

    @remote(writes=True)
    def retry_on_broker_here(
        self,
        broker: Broker,
        wanted: TaskFilter,
        uuid: str | None,
        rate: float,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> tuple[TaskRetry, ...]:
        """Run the failed tasks of one broker again.

        With ``uuid``, only that task is retried, whatever its events show, unless it failed before
        ``wanted.since``. A ``rate`` of 0 only counts.
        """
        namespace_of = self._namespace_of
        known = [
            each for each in self._brokers_of(wanted) if shares_queues(each, broker, namespace_of)
        ]
        return self._retry_on(known or [broker], wanted, uuid, rate, caller, timeout_s)

    @remote(writes=True)
    def retry_tasks_here(
        self, wanted: TaskFilter, uuid: str | None, rate: float, *, caller: Caller, timeout_s: float
    ) -> tuple[TaskRetry, ...]:
        """Like ``retry_on_broker_here``, for earlier releases, which do not name the broker."""
        brokers = self._leaders.asked_about(self._brokers_of(wanted))
        return self._retry_on(brokers, wanted, uuid, rate, caller, timeout_s)

    @remote(writes=True)
    def retry_failure_here(
        self, wanted: TaskFilter, uuid: str | None, rate: float, *, caller: Caller, timeout_s: float
    ) -> tuple[TaskRetry, ...]:
        """Like ``retry_tasks_here``, for a filter that names a group of failures."""
        return self.retry_tasks_here(wanted, uuid, rate, caller=caller, timeout_s=timeout_s)

    def _retry_on(
        self,
        brokers: Sequence[Broker],
        wanted: TaskFilter,
        uuid: str | None,
        rate: float,
        caller: Caller,
        timeout_s: float,
    ) -> tuple[TaskRetry, ...]:
        self._check_free(brokers, caller)
        begun = [self._start(broker, wanted, uuid, rate, caller) for broker in brokers]
        greenlets = [greenlet for _, greenlet in begun]
        # Wait for a single task or a count. A longer retry is reported while it runs.
        if uuid is not None or not rate:
            gevent.joinall(greenlets, timeout=min(WAIT_S, timeout_s / 2))
        return tuple(self._as_it_is(retry) for retry, _ in begun)

    def retry_chosen(
        self,
        broker: Broker,
        uuids: Collection[str],
        choose: Choice,
        *,
        rate: float,
        caller: Caller,
        timeout_s: float,
    ) -> TaskRetry:
        """Retry on this branch the tasks that ``choose`` takes from those that are kept.

        No other retry runs between the choice and the sending. ``choose`` must make the chords of
        its tasks wait for them. If it raises, so does this, and nothing is sent.
        """
        self._check_free([broker], caller)
        chosen = AsyncResult()

        def select(run: RetryRun) -> None:
            run.wanted, run.unreported, run.are_chords_open = set(uuids), None, True
            late = DeadlineExceeded("The check took too long, so nothing was sent. Try again.")
            try:
                with gevent.Timeout(timeout_s * CHOICE_PART, late):
                    run.wanted = set(choose(run.details()))
            except CymeError as exc:
                chosen.set_exception(exc)
                raise
            chosen.set()

        retry_id, greenlet = self._start(broker, TaskFilter(), None, rate, caller, select)
        gevent.wait([chosen, greenlet], timeout=timeout_s, count=1)
        if not chosen.ready():
            reason = self._as_it_is(retry_id).reason or "the retry was stopped"
            raise Conflict(f"Nothing was sent: {reason}.")
        chosen.get()
        greenlet.join(timeout=min(WAIT_S, timeout_s * (1 - CHOICE_PART) / 2))
        return self._as_it_is(retry_id)

    def _check_free(self, brokers: Sequence[Broker], caller: Caller) -> None:
        require(caller, Role.OPERATOR, "run tasks again")
        for run in self._running.values():
            if any(shares_queues(run.broker, each, self._namespace_of) for each in brokers):
                raise Conflict(
                    f"A retry is already under way on the broker {run.broker.masked_url}. Wait "
                    "until it ends (GET /cluster/tasks/retry/)."
                )

    def retries(self) -> Sequence[TaskRetry]:
        """Return the latest retries of all branches, the newest first."""
        found = self._peers.ask_all(self._peers.present(), self.task_retries_here, timeout_s=ASK_S)
        return sorted(chain(*found.values()), key=lambda each: each.began_at, reverse=True)

    @remote(writes=False)
    def task_retries_here(self) -> tuple[TaskRetry, ...]:
        return tuple(self._as_it_is(retry) for retry in self._retries)

    def stop_all(self, *, caller: Caller, timeout_s: float) -> Sequence[TaskRetry]:
        """Stop the running retries on all branches. Unsent tasks stay at the broker."""
        require(caller, Role.OPERATOR, "run tasks again")
        branches = {each.branch for each in self.retries() if each.state is RetryState.RUNNING}
        return [
            stopped
            for branch in sorted(branches)
            for stopped in self._peers.ask(
                BranchId(branch), self.stop_retries_here, caller=caller, timeout_s=timeout_s
            )
        ]

    @remote(writes=True)
    def stop_retries_here(self, *, caller: Caller, timeout_s: float) -> tuple[TaskRetry, ...]:
        require(caller, Role.OPERATOR, "run tasks again")
        ids = list(self._running)
        self._greenlets.kill(timeout=timeout_s / 2)
        return tuple(self._as_it_is(each) for each in ids)

    # --- one retry -------------------------------------------------------------------------------

    def _start(
        self,
        broker: Broker,
        wanted: TaskFilter,
        uuid: str | None,
        rate: float,
        caller: Caller,
        select: Callable[[RetryRun], None] | None = None,
    ) -> tuple[str, gevent.Greenlet]:
        retry = TaskRetry(
            id=str(uuid4()),
            branch=self._records.branch_id,
            broker=broker.masked_url,
            by=caller.name,
            dry_run=not rate,
            rate=rate,
            began_at=self._clock.wall(),
        )
        ended = [each for each in self._retries if each not in self._running]
        for old in ended[: max(0, len(self._retries) - REMEMBERED_MAX + 1)]:
            del self._retries[old]
        self._retries[retry.id] = retry
        wanted = self._of_broker(broker, wanted)
        everywhere = broker_plans(
            self._records, self._default_broker, self._find_application, self._namespace_of
        )
        namespace_of = self._namespace_of
        plans = [each for each in everywhere if shares_queues(each.broker, broker, namespace_of)]
        run = self._running[retry.id] = RetryRun(
            tasks=self._gateway,
            broker=broker,
            clock=self._clock,
            wanted=set() if uuid is None else {uuid},
            unreported=partial(self._unreported, retry.began_at) if uuid is None else None,
            is_wanted=partial(self._is_wanted, wanted, plans),
            since=0.0 if uuid is None else wanted.since or 0.0,
            has_succeeded=self._has_succeeded,
            rate=rate,
            on_sent=self._note_resent,
        )
        return retry.id, self._greenlets.spawn(self._run, retry, run, wanted, caller, select)

    def _run(
        self,
        retry: TaskRetry,
        run: RetryRun,
        wanted: TaskFilter,
        caller: Caller,
        select: Callable[[RetryRun], None] | None,
    ) -> None:
        state, reason = RetryState.STOPPED, ""
        try:
            if select is not None:
                select(run)
            elif not run.wanted:
                reason = self._select(retry, run, wanted)
            run.run()
            in_doubt = _in_doubt(sorted(run.in_doubt - run.wanted))
            state, reason = RetryState.DONE, f"{reason} {in_doubt}".strip()
        except CymeError as exc:
            state, reason = RetryState.FAILED, exc.detail
        except Exception:  # the top of a greenlet
            logger.exception("running tasks again failed")
            state, reason = RetryState.FAILED, "an internal error; see the branch's log"
        finally:
            ended = replace(
                self._as_it_is(retry.id), state=state, reason=reason, ended_at=self._clock.wall()
            )
            if state is RetryState.DONE:
                ended = replace(ended, not_kept=ended.matched - ended.kept)
            if ended.not_kept:
                ended = replace(ended, reason=f"{reason} {self._why_not_kept(wanted)}".strip())
            self._retries[retry.id] = ended
            del self._running[retry.id]
            if ended.sent:
                action = f"{counted(ended.sent, 'failed task')} run again"
                self._writes.record("tasks.retried", caller, action)

    def _as_it_is(self, retry_id: str) -> TaskRetry:
        retry, run = self._retries[retry_id], self._running.get(retry_id)
        if run is None:
            return retry
        return replace(
            retry,
            matched=len(run.wanted),
            kept=run.kept,
            sent=run.sent,
            succeeded=len(run.succeeded),
            refused=len(run.refused),
            unsure=len(run.unsure),
            in_chord=len(run.in_chord),
        )

    # --- selecting tasks -------------------------------------------------------------------------

    def _select(self, retry: TaskRetry, run: RetryRun, wanted: TaskFilter) -> str:
        """Give a run the tasks whose events match; return a sentence if the limit cut them off."""
        states = (TaskState.FAILURE,) if wanted.states is None else wanted.states
        states = tuple(str(state) for state in states if state in _FAILED)
        reports = self._task_reports
        found = list(reports.matching(replace(wanted, states=states))) if states else []
        cancelled = {each.uuid for each in found if self._is_cancelled(each.uuid, each.group)}
        run.wanted = {each.uuid for each in found} - cancelled
        self._retries[retry.id] = replace(retry, cancelled=len(cancelled))
        if len(found) < min(wanted.limit, SELECTED_MAX):
            return ""
        return f"A retry takes the newest {len(found)} tasks; more may match. Retry again."

    def _is_cancelled(self, uuid: str, group: str | None) -> bool:
        return uuid in self._cancelled or group in self._cancelled

    def _unreported(self, began_at: float, tasks: Sequence[FailedTask]) -> Mapping[str, bool]:
        """Return the kept tasks whose failure no event reports, and whether they are still failed.

        False means that the task may have run again since: a branch is silent, or its history does
        not reach back to the failure.
        """
        earlier = [each for each in tasks if each.failed_at < began_at]
        known = self._task_reports.sightings([each.id for each in earlier])
        failed_at = {
            each.id: each.failed_at
            for each in earlier
            if (seen := known.get(each.id)) is None
            or (seen.state in _UNDER_WAY and seen.at <= each.failed_at)
        }
        certain = self._task_reports.without_news(failed_at) if failed_at else set()
        return {uuid: uuid in certain for uuid in failed_at}

    def _is_wanted(
        self,
        wanted: TaskFilter,
        plans: Sequence[BrokerPlan],
        task: FailedTask,
        details: KeptDetails,
    ) -> bool:
        if wanted.failure is not None or self._is_cancelled(task.id, details.group):
            return False
        if details.name == UNLOCK_TASK:
            return False  # only a continue may send it
        if not details.name or wanted.limit < SELECTED_MAX:
            return False  # it cannot be compared, or only the newest tasks are wanted
        apps = {
            app
            for plan in plans
            if not details.queue or details.queue in plan.queues
            for app in plan.apps_of(details.queue, details.name)
        }
        if apps.isdisjoint(wanted.apps or apps):
            return False  # workers of another cluster may keep their tasks there too
        sighting = TaskSighting(
            uuid=task.id,
            name=details.name,
            queue=details.queue,
            group=details.group,
            worker=details.worker,
            state=TaskState.FAILURE,
            at=task.failed_at,
        )
        return matcher(replace(wanted, apps=None), self._telemetry.locate)(sighting)

    def _note_resent(self, uuid: str, is_sent: bool) -> None:
        at = self._clock.wall() if is_sent else None
        for ledger in self._telemetry.collecting.ledgers().values():
            ledger.recents.set_resent(uuid, at)

    def _has_succeeded(self, uuid: str) -> bool:
        ledgers = self._telemetry.collecting.ledgers().values()
        seen = (ledger.recents.find(uuid) for ledger in ledgers)
        return any(task is not None and task.state == TaskState.SUCCESS for task in seen)

    # --- selecting brokers -----------------------------------------------------------------------

    def _brokers_of(self, wanted: TaskFilter) -> list[Broker]:
        """Return the distinct brokers of the filter's apps, or of all apps."""
        apps = [
            app for app in self._records.apps() if wanted.apps is None or app.name in wanted.apps
        ]
        names = {app.name for app in apps}
        instances = [each for each in self._records.instances() if each.app in names]
        in_use, _ = self._find.brokers_in_use(apps, instances)
        found: list[Broker] = []
        for broker in in_use.values():
            if not any(shares_queues(broker, each, self._namespace_of) for each in found):
                found.append(broker)
        return found

    def _of_broker(self, broker: Broker, wanted: TaskFilter) -> TaskFilter:
        """Narrow a filter to one broker, by restricting it to the apps on that broker."""
        if len(self._brokers_of(wanted)) == 1:
            return wanted

        @cache
        def is_it(other: Broker) -> bool:
            return shares_queues(broker, other, self._namespace_of)

        names = {app.name for app in self._records.apps() if is_it(self._find.broker_of(app))}
        for instance in self._records.instances():
            if is_it(self._find.broker_of(instance)):
                names.add(instance.app)
        return replace(wanted, apps=tuple(names.intersection(wanted.apps or names)))
