"""Use cases that cancel waiting tasks, on whichever worker receives them, and running tasks.

The event leader of each broker finds the tasks (``run``). It sends their ids to all workers
that listen (``revoke``) and to every branch, whose workers read them before they begin a task.
It also stores them at the broker, for attached workers.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Final
from uuid import uuid4

from cyme.base.greenlets.gather import for_all
from cyme.base.text.words import counted, listed
from cyme.brokers.keys import broker_key
from cyme.brokers.monitors import Brokers
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, InvalidRequest, NotFound
from cyme.models.access import Caller, Role, require
from cyme.models.latest import Latest
from cyme.models.records import App, BranchId, Broker
from cyme.models.tasks import TaskState
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.cancelling.outcomes import with_outcome
from cyme.watching.cancelling.report import Cancelled, Outcome, combined, shortfall
from cyme.watching.cancelling.run import UNDER_WAY, CancelRun
from cyme.watching.cancelling.search import CancelRequest, is_of_apps, is_task_id
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.sending.use_cases import TASK_ID_CHARS_MAX
from cyme.watching.tasks.use_cases import SELECTED_MAX, TaskReports
from cyme.watching.workers.broker_plans import BrokerPlan, broker_plans
from cyme.worker_protocol.cancelled_ids import is_reusable
from cyme.worker_protocol.commands import CANCELLED_AT, FROM_BRANCH

logger = logging.getLogger(__name__)

#: A cancel may take this long, in seconds: it reads queues, and waits for tasks to end.
CANCEL_TIMEOUT_S: Final = 90.0

#: The fraction of that time that applications have to load.
LOADING_PART: Final = 0.15

#: Number of ids in one page of cancelled tasks, and in one command to workers.
IDS_A_CALL: Final = 2_000
IDS_A_COMMAND: Final = 1_000

#: Approximate limit on the characters of the ids in one call to another branch.
CHARS_A_CALL: Final = 150_000

#: Timeout for all branches to store ids, in seconds.
SHARE_TIMEOUT_S: Final = 10.0

#: How long a broker may take for one command, in seconds.
COMMAND_TIMEOUT_S: Final = 2.0

#: A shorter id may be a part of another one, so a search for its text is not exact.
UNIQUE_ID_CHARS_MIN: Final = 32

#: A branch remembers the tasks of this many dry runs.
SELECTIONS_MAX: Final = 20

_ENDS: Final = frozenset({TaskState.SUCCESS, TaskState.FAILURE, TaskState.REVOKED})

#: Pools that cannot end a running task.
_UNSTOPPABLE: Final = frozenset({"threads", "solo"})


class TaskCancelling(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        task_reports: TaskReports,
        brokers: Brokers,
        surveys: WorkerSurveys,
        cancelled: CancelledTasks,
        new_run: Callable[..., CancelRun],  # takes the plan, the request and ``publish``
        store_at: Callable[[Broker], str],  # for attached workers; returns a warning
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._task_reports = task_reports
        self._brokers = brokers
        self._surveys = surveys
        self._cancelled = cancelled
        self._new_run = new_run
        self._store_at = store_at
        #: The ids that each dry run has counted on a broker; None if it could not read them all.
        self._selections: Latest[tuple[str, str], frozenset[str] | None] = Latest(SELECTIONS_MAX)

    def cancel(
        self,
        uuid: str,
        *,
        app: str | None = None,
        terminate: bool = False,
        caller: Caller,
        timeout_s: float,
    ) -> Cancelled:
        """Cancel an unfinished task, or the unfinished tasks of a group.

        A running task continues, unless ``terminate`` is set. ``app`` is for an id that is no
        random UUID, which several apps may use.
        """
        require(caller, Role.OPERATOR, "cancel tasks")
        _check_id("uuid", uuid)
        seen = self._task_reports.snapshot(uuid)
        if caller.app is not None and (seen is None or seen.app != caller.app):
            return self._cancel_within(caller.app, uuid, terminate, caller, timeout_s)
        app = caller.app or app
        apps = (self._find.app(app).name,) if app and is_reusable(uuid) else None
        request = CancelRequest(uuid=uuid, wanted=TaskFilter(apps=apps), terminate=terminate)
        if seen is None or not is_of_apps(seen, apps):
            members = TaskFilter(group=uuid, apps=apps, limit=SELECTED_MAX)
            if self._is_group(members, caller, timeout_s):
                request = CancelRequest(wanted=members, terminate=terminate)
                return replace(self._cancel(request, caller, timeout_s), outcome=Outcome.GROUP)
        else:
            # A rejected task may be back in its queue, and so may one that has replaced itself.
            may_wait = seen.state in {*UNDER_WAY, TaskState.REJECTED, TaskState.UNKNOWN}
            if not (may_wait or self._will_run_again(seen)):
                raise Conflict(f"The task {uuid!r} has already ended: it is {seen.state}.")
            if terminate and seen.state == TaskState.STARTED and seen.instance is not None:
                self._check_can_end(seen.instance)
        return self._cancel(request, caller, timeout_s)

    def _cancel_within(
        self, app: str, uuid: str, terminate: bool, caller: Caller, timeout_s: float
    ) -> Cancelled:
        """Cancel a group or a task only where it is found, because the id may be another app's."""
        deadline = self._deadlines.after(timeout_s)
        of_app = TaskFilter(apps=(app,))

        def cancel(wanted: TaskFilter) -> Cancelled:
            request = CancelRequest(wanted=replace(wanted, limit=SELECTED_MAX), terminate=terminate)
            return self._cancel(request, caller, self._deadlines.left_s(deadline))

        group = cancel(replace(of_app, group=uuid))
        if group.count or group.running:
            return replace(group, outcome=Outcome.GROUP)
        if len(uuid) >= UNIQUE_ID_CHARS_MIN:
            task = cancel(replace(of_app, text=uuid))
            if task.count or task.running or task.warnings:
                return with_outcome(task)
        raise NotFound.of("task", uuid, f"This token sees only the tasks of {app}.")

    def cancel_all(
        self,
        task_filter: TaskFilter,
        *,
        terminate: bool = False,
        dry_run: bool = False,
        selection: str | None = None,
        caller: Caller,
        timeout_s: float,
    ) -> Cancelled:
        """Cancel all unfinished tasks that match, including those that wait in queues.

        ``terminate`` also ends running tasks, if their pools can. ``dry_run`` only counts. That of
        a search returns a ``selection``, with which a cancel leaves later matches alone.
        """
        require(caller, Role.OPERATOR, "cancel tasks")
        if task_filter.group is not None:
            _check_id("group", task_filter.group)
        if task_filter.states is not None and set(UNDER_WAY).isdisjoint(task_filter.states):
            return Cancelled()
        if not task_filter.text and selection:
            raise InvalidRequest.of("selection", "needs the search q of its dry run")
        if task_filter.text and dry_run:
            selection = uuid4().hex
        request = CancelRequest(
            wanted=task_filter, terminate=terminate, dry_run=dry_run, selection=selection or ""
        )
        return replace(self._cancel(request, caller, timeout_s), selection=selection)

    def _will_run_again(self, task: TaskSnapshot) -> bool:
        """Return whether a task has failed, and its broker will deliver it again."""
        return task.state == TaskState.FAILURE and any(
            task.uuid in self._surveys.rejected(each, timeout_s=COMMAND_TIMEOUT_S)
            for each in self._in_use()
        )

    def _is_group(self, members: TaskFilter, caller: Caller, timeout_s: float) -> bool:
        """Return whether the events or a worker know tasks of a group; no queue is read."""
        if self._task_reports.recent(replace(members, limit=1)):
            return True
        held = replace(members, states=(TaskState.RECEIVED,))
        return self._cancel(CancelRequest(wanted=held, dry_run=True), caller, timeout_s).count > 0

    def _cancel(self, request: CancelRequest, caller: Caller, timeout_s: float) -> Cancelled:
        has_new_id = request.lasting_id is not None and request.lasting_id not in self._cancelled
        at = self._cancelled.next_moment()
        request = replace(request, is_confined=caller.app is not None, has_new_id=has_new_id, at=at)
        unloaded = self.learn_queues(request, timeout_s)
        parts = [*self._ask_leaders(request, caller, timeout_s), unloaded]
        if request.dry_run:
            return combined(parts)
        # If no leader has stored the id, it still has to reach the workers of this cluster.
        if request.lasting_id is not None and request.lasting_id not in self._cancelled:
            parts.append(self._keep([request.lasting_id], at, caller))
        done = combined(parts)
        what = f"{counted(done.count, 'task')} cancelled"
        if request.uuid is not None:
            is_found = done.count or done.running or done.missed or done.outcome == Outcome.ENDED
            done = with_outcome(done, None if is_found else self._end_of(request.uuid, request))
            what = f"task {request.uuid} cancelled"
            if not done.count:
                what = f"cancel of task {request.uuid} ({done.outcome}) stored"
        if request.uuid is not None or done.count or done.running:
            self._writes.record("tasks.cancelled", caller, what, app=caller.app)
        return done

    def _end_of(self, uuid: str, request: CancelRequest) -> str | None:
        """Return the state of a task that has ended while its cancel was under way."""
        seen = self._task_reports.snapshot(uuid)
        if seen is None or not is_of_apps(seen, request.wanted.apps):
            return None
        return seen.state if seen.state in _ENDS and not self._will_run_again(seen) else None

    def brokers_of(self, apps: Collection[str] | None) -> list[Broker]:
        return [
            plan.broker
            for plan in broker_plans(self._context)
            if apps is None or not plan.tasks.keys().isdisjoint(apps)
        ]

    def _ask_leaders(
        self, request: CancelRequest, caller: Caller, timeout_s: float
    ) -> list[Cancelled]:
        """Return the result of each broker that has one, and a warning for each other broker."""
        brokers = self.brokers_of(request.wanted.apps)

        def ask(broker: Broker) -> Cancelled:
            return self._leaders.ask(
                broker,
                self.cancel_on_broker_here,
                broker=broker,
                request=request,
                caller=caller,
                timeout_s=timeout_s,
            )

        results = for_all(brokers, ask, timeout_s=timeout_s)
        failures = []
        for broker in brokers:
            if broker not in results:
                error = results.errors.get(broker)
                why = "took too long." if error is None else f"failed. {error.detail}"
                failures.append(shortfall(f"The cancel on {broker.masked_url} {why}"))
        return [*results.values(), *failures]

    @remote(writes=True, is_idempotent=True)
    def cancel_on_broker_here(
        self, broker: Broker, request: CancelRequest, *, caller: Caller, timeout_s: float
    ) -> Cancelled:
        """Cancel the tasks on one broker, or count them."""
        require(caller, Role.OPERATOR, "cancel tasks")
        unloaded = self.learn_queues(request, timeout_s)
        plans = broker_plans(self._context)
        plan = next((each for each in plans if each.is_of(broker)), None)
        if plan is None:
            raise Conflict(f"The branch {self._records.branch_id} does not know that broker yet.")
        at = request.at or self._cancelled.next_moment()  # a branch of 0.7 gives none
        publish = partial(self._publish, plan, request.terminate, at, caller)
        run = self._new_run(plan, request, publish)
        return combined([self._run_selected(run, request, plan.broker, timeout_s), unloaded])

    def _run_selected(
        self, run: CancelRun, request: CancelRequest, broker: Broker, timeout_s: float
    ) -> Cancelled:
        """Remember which tasks a dry run counts, or cancel only those."""
        if not request.selection:
            return run.run(timeout_s)
        key = request.selection, broker_key(broker)
        if request.dry_run:
            forecast = run.run(timeout_s)
            self._selections[key] = None if forecast.unread else run.found
            return forecast
        if key not in self._selections:
            raise Conflict("Cyme no longer knows which tasks were counted. Count them again.")
        return run.run(timeout_s, only=self._selections[key])

    def learn_queues(self, request: CancelRequest, timeout_s: float) -> Cancelled:
        """Wait for applications that are not loaded yet; they name their brokers and queues."""
        apps = [
            app
            for app in self._records.apps()
            if request.wanted.apps is None or app.name in request.wanted.apps
            if app.spec.application_name and request.lasting_id is None
        ]

        def unloaded() -> list[App]:
            return [app for app in apps if self._find_application(None, app) is None]

        load_s = LOADING_PART * timeout_s
        for_all(unloaded(), lambda app: self._applications.insist_on(app, load_s), timeout_s=load_s)
        return combined(
            shortfall(f"The application of {app.name} does not load, so its queues are not known.")
            for app in unloaded()
        )

    def _publish(
        self,
        plan: BrokerPlan,
        terminate: bool,
        at: float,
        caller: Caller,
        uuids: Sequence[str],
        further: Sequence[str],
    ) -> Cancelled:
        if not uuids:
            return Cancelled()
        kept = self._keep([*further, *uuids], at, caller)
        # A worker understands only the serializers that its application accepts.
        ways = {each.options.accepts: each for each in plan.variants}.values()
        reached = [self._revoke(broker, uuids, terminate) for broker in ways]
        if all(reached):
            if warning := self._store_at(plan.broker):
                return combined([kept, shortfall(warning)])
            return kept
        url = plan.broker.masked_url
        warning = f"The broker {url} does not answer. Only Cyme's own workers know of the cancel."
        return combined([kept, replace(shortfall(warning), unreached=(url,))])

    def _keep(self, uuids: Sequence[str], at: float, caller: Caller) -> Cancelled:
        """Store ids on all branches, this one first, so that others can fetch them later."""
        others = self._peers.others()
        self._cancelled.add(dict.fromkeys(uuids, at), renews=True)
        missing: set[str] = set()
        for some in _in_calls(uuids):
            kept = self._peers.ask_all(
                [each for each in others if each not in missing],
                self.keep_cancelled_here,
                uuids=some,
                at=at,
                caller=caller,
                timeout_s=SHARE_TIMEOUT_S,
            )
            missing |= set(others) - kept.keys()
        if not missing:
            return Cancelled()
        return shortfall(
            f"These branches did not store the cancel: {listed(sorted(missing))}. They fetch "
            "cancels once a minute; until then, a worker that starts there may run the tasks."
        )

    @remote(writes=True)
    def keep_cancelled_here(self, uuids: tuple[str, ...], at: float, *, caller: Caller) -> None:
        require(caller, Role.OPERATOR, "cancel tasks")
        self._cancelled.add(dict.fromkeys(uuids, at), renews=True)

    # --- catching up on missed cancels -----------------------------------------------------------

    def learn(self) -> None:
        """Fetch missed cancels from a random branch, and revoke them on this branch's brokers.

        Expired cancels are dropped first, so that the digests of the branches agree.
        """
        try:
            self._cancelled.expire()
        except CymeError as exc:
            logger.debug("cannot drop the expired cancels: %s", exc.detail)
        others = self._peers.others()
        if not others:
            return
        branch = random.choice(others)  # noqa: S311 - spreads load, not for security
        digest = self._cancelled.digest
        after = (0.0, "")
        learnt: list[str] = []
        try:
            while page := self._peers.ask(
                branch,
                self.cancelled_tasks_here,
                digest=digest,
                after=after,
                timeout_s=SHARE_TIMEOUT_S,
            ):
                learnt += self._cancelled.add({uuid: at for at, uuid in page})
                digest = ""  # only the first page depends on the digests
                after = page[-1]
        except CymeError as exc:
            logger.debug("cannot fetch the cancelled tasks from %s: %s", branch, exc.detail)
        if learnt := [each for each in learnt if each in self._cancelled]:
            for broker in self._in_use(self._records.branch_id):
                self._revoke(broker, learnt, terminate=False)

    @remote(writes=False)
    def cancelled_tasks_here(
        self, digest: str, after: tuple[float, str]
    ) -> tuple[tuple[float, str], ...]:
        """Return a page of cancelled tasks, as pairs of the time of the cancel and the id.

        Args:
            digest: The digest of the caller's ids. Nothing is returned if it equals this branch's.
            after: The last pair of the previous page.
        """
        if digest == self._cancelled.digest:
            return ()
        return tuple(self._cancelled.page(after, IDS_A_CALL))

    # --- workers ---------------------------------------------------------------------------------

    def _revoke(self, broker: Broker, uuids: Sequence[str], terminate: bool) -> bool:
        """Broadcast ``revoke`` on a broker; return whether the broker was reachable."""
        try:
            control = self._brokers.control(broker)
            for start in range(0, len(uuids), IDS_A_COMMAND):
                some = list(uuids[start : start + IDS_A_COMMAND])
                arguments = {"task_id": some, "terminate": terminate, "signal": "SIGTERM"}
                arguments[FROM_BRANCH] = True
                if times := self._cancelled.times_of_reusable(some):
                    arguments[CANCELLED_AT] = times
                control.tell_all("revoke", arguments, timeout_s=COMMAND_TIMEOUT_S)
        except CymeError as exc:
            logger.warning("workers will learn of the cancelled tasks later: %s", exc.detail)
            return False
        return True

    def _in_use(self, owner: BranchId | None = None) -> Sequence[Broker]:
        """Return the brokers in use, or those of the instances of a branch."""
        brokers, owners = self._find.brokers_in_use()
        return [
            broker
            for (key, _), broker in brokers.items()
            if owner is None or owner in owners.get(key, ())
        ]

    def _check_can_end(self, instance: str) -> None:
        record = self._records.instance(instance)
        pool = None if record is None else self._find.effective(record).pool
        if pool in _UNSTOPPABLE:
            raise Conflict(
                f"The task runs on {instance!r}, whose pool {pool!r} cannot end it. Stop the "
                f"instance with a stop_timeout, or cancel the task without terminate."
            )


def _check_id(parameter: str, uuid: str) -> None:
    if not is_task_id(uuid):
        raise InvalidRequest.of(parameter, f"must be 1 to {TASK_ID_CHARS_MAX} characters")


def _in_calls(uuids: Sequence[str]) -> Iterator[tuple[str, ...]]:
    """Divide ids into parts that fit into one call each."""
    longest = max(map(len, uuids))
    step = min(CHARS_A_CALL // longest, 5 * IDS_A_CALL)
    return (tuple(uuids[start : start + step]) for start in range(0, len(uuids), step))
