"""One cancel on one broker: finds the tasks, cancels them, and asks the workers what happened.

Laws:

* a dry run changes nothing, so it takes no message from RabbitMQ;
* RabbitMQ's messages go back only when the workers know the ids, unless they could expire by then;
* a task is counted once: as cancelled, as running, as missed, or as out of reach.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import islice
from typing import Final, TypeVar

import gevent

from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.gather import for_all
from cyme.base.text.words import counted, listed
from cyme.brokers.surveys import LimitReader, QueueBrowser, WorkerSurveys
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.workers import ASKABLE
from cyme.errors import CymeError
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.running_workers import Presence
from cyme.models.tasks import TaskState
from cyme.peers.late_branches import late_branches
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling import file as cancelled_tasks
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.cancelling.report import Cancelled, Outcome, combined, remark, shortfall
from cyme.watching.cancelling.search import (
    CancelRequest,
    CancelSearch,
    Finds,
    Match,
    is_of_apps,
    is_task_id,
    timeless,
)
from cyme.watching.cancelling.tally import caveats, left_out, tally, unlisted_match
from cyme.watching.cancelling.waiting import WaitingTasks, with_unrecorded_queues
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.tasks.reach import LISTED_MAX
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.broker_plans import BrokerPlan
from cyme.watching.workers.interfaces import SMALL_FLEET_MAX
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.additions import RULES_ADDITION
from cyme.worker_protocol.cancelled_ids import is_reusable, scope_entries
from cyme.worker_protocol.commands import KILL_AFTER_S

T = TypeVar("T")

UNDER_WAY: Final = tuple(str(state) for state in TaskState if not state.is_final)


#: Timeout for a worker's answer, in seconds.
CANCEL_REPLY_TIMEOUT_S: Final = 3.0

#: Interval and total time of polling workers until terminated tasks have ended, in seconds.
ENDING_POLL_S: Final = 0.25
ENDING_S: Final = KILL_AFTER_S + 2.0

#: An event or a question reaches its receiver within this time, in seconds.
EVENT_S: Final = 0.5

#: Celery's default of ``worker_prefetch_multiplier``.
PREFETCH_MULTIPLIER: Final = 4


class CancelRun(UseCases):
    """One cancel on one broker.

    Args:
        publish: Sends ids to all branches and to the broker's workers, and returns the problems.
            Its second argument lists further entries that the branches must keep.
    """

    def __init__(
        self,
        context: Context,
        limits: AppLimits,
        statuses: InstanceStatuses,
        task_reports: TaskReports,
        workers: Workers,
        telemetry: TaskMonitor,
        cancelled: CancelledTasks,
        surveys: WorkerSurveys,
        browser: QueueBrowser,
        limit_reader: LimitReader,
        plan: BrokerPlan,
        request: CancelRequest,
        publish: Callable[[Sequence[str], Sequence[str]], Cancelled],
    ) -> None:
        super().__init__(context)
        self._limits = limits
        self._statuses = statuses
        self._task_reports = task_reports
        self._workers = workers
        self._telemetry = telemetry
        self._cancelled = cancelled
        self._surveys = surveys
        self._browser = browser
        self._limit_reader = limit_reader
        self._plan = with_unrecorded_queues(plan, request, workers, self._find)
        self._request = request
        self._publish = publish
        self._began_at = self._clock.monotonic()
        self.found: frozenset[str] = frozenset()
        self._reports: list[Cancelled] = []
        #: The workers that are expected to answer, and the answers of those that did.
        self._nodes: dict[str, Broker] = {}
        self._plain: set[str] = set()  # those that lack Cyme's commands for a cancel
        self._forgetful: set[str] = set()  # those that read no stored ids when they start
        self._holdings: Mapping[str, Holdings] = {}
        self._waiting = WaitingTasks(
            request=self._request,
            plan=self._plan,
            find=self._find,
            clock=self._clock,
            limits=self._limits,
            browser=self._browser,
            limit_reader=self._limit_reader,
            cancelled=self._cancelled,
        )

    def run(self, timeout_s: float, only: Container[str] | None = None) -> Cancelled:
        """Cancel the matching tasks, or those of them that are in ``only``."""
        request = self._request
        began_at = self._clock.wall()
        with ExitStack() as passes:
            search = self._search(passes, timeout_s)
            matches, doubtful = self._chosen(search)
            if only is not None:
                matches = {uuid: match for uuid, match in matches.items() if uuid in only}
                doubtful = [each for each in doubtful if each in only]
            self.found = frozenset([*matches, *doubtful])
            if not request.dry_run:
                self._cancel(search, [*matches, *doubtful])
            outcomes = self._outcomes(matches)
            with suppress(CymeError):  # RabbitMQ requeues the messages when a connection ends
                passes.close()
        if request.uuid is not None and request.uuid not in search.still_waiting:
            matches = unlisted_match(request.uuid, outcomes) | matches
        outcomes = self._await_terminations(matches, outcomes)
        heard = self._heard(matches, outcomes, began_at)
        counts = tally(self._request, matches, self._holdings, outcomes, heard)
        ending = (each for each in matches.values() if request.terminate or not each.task.runs)
        counts = replace(counts, tasks=tuple(map(search.described, islice(ending, LISTED_MAX))))
        self._report_left_out(search)
        if not self.found and self._workers.is_watched(self._plan.broker):
            self._reports.append(self._waiting.queues_report())
        unread = self._waiting.unread_report()
        return combined([counts, unread, *self._reports, *self._of_workers()])

    def look(self, timeout_s: float) -> Finds:
        """Find the matching tasks, and cancel none."""
        with ExitStack() as passes:
            search = self._search(passes, timeout_s, is_list=True)
            matches, _ = self._matches(search)
        problems = [warning for each in self._reports for warning in each.warnings]
        read = self._waiting
        unlisting = [] if read.shows_taken else self._unlisting()
        problems += read.problems
        return Finds(search, matches, read.counted, read.unread, unlisting, problems, read.queues)

    def _cancel(self, search: CancelSearch, uuids: Sequence[str]) -> None:
        # A group's id covers its tasks. So it comes first, and is sent even if there is no room.
        lasting = filter(None, [self._request.lasting_id])
        ids = list(dict.fromkeys([*lasting, *uuids]))[: max(1, search.room)]
        scopes = self._scopes(search, ids)
        renewed = self._to_renew(search, [*scopes, *ids])
        self._reports.append(self._publish(ids, [*renewed, *scopes]))

    def _scopes(self, search: CancelSearch, ids: Sequence[str]) -> list[str]:
        """Return the entries that spare the tasks of other apps with the same ids."""
        # A worker that is no instance knows no app, so it could not end a cancel with a scope.
        if len(self._records.apps()) == 1 or not self._nodes.keys() <= self._plan.instances.keys():
            return []
        entries = [
            entry
            for each in filter(is_reusable, ids)
            if (apps := search.scope_of(each))
            for entry in scope_entries(each, apps)
        ]
        return entries if len(entries) + len(ids) <= search.room else []

    # --- finding ---------------------------------------------------------------------------------

    def _search(
        self, passes: ExitStack, timeout_s: float, *, is_list: bool = False
    ) -> CancelSearch:
        with late_branches() as late:
            search = self._new_search()
        if late and self._request.lasting_id is None:
            why = f"The task history of {listed(sorted(late))} did not answer in time."
            self._reports.append(shortfall(f"{why} Tasks that only it shows are missing."))
        # Tasks keep starting until they are cancelled, so ping workers while reading queues.
        finding = gevent.spawn(self._find_workers, {each.worker for each in search.unseen()})
        passes.callback(finding.kill)
        try:
            if self._request.includes_queues:
                self._waiting.read(search, passes, timeout_s, is_list=is_list)
        except CymeError as exc:
            warning = f"The tasks that wait in queues are not known. {exc.detail}"
            self._reports.append(shortfall(warning))
        finding.get()
        self._ask_workers(search)
        return search

    def _new_search(self) -> CancelSearch:
        task_filter = self._request.wanted
        if self._request.uuid is None:
            states = tuple(each for each in task_filter.states or UNDER_WAY if each in UNDER_WAY)
            snapshots = list(
                self._task_reports.matching(replace(timeless(task_filter), states=states))
            )
        else:
            found = self._task_reports.snapshots([self._request.uuid]).values()
            snapshots = [each for each in found if is_of_apps(each, task_filter.apps)]
        snapshots += self._failed_and_returning()

        def heard_of(uuid: str) -> TaskSnapshot | None:
            seen = self._telemetry.known.seen(uuid)
            return None if seen is None else self._telemetry.snapshot(seen)

        return CancelSearch(
            self._request,
            self._plan,
            by_events={each.uuid: each for each in snapshots if each.state in UNDER_WAY},
            cancelled=self._cancelled,
            heard_of=heard_of,
            locate=self._telemetry.locate,
            values=self._telemetry.values,
        )

    def _failed_and_returning(self) -> list[TaskSnapshot]:
        """Return the matching tasks that have failed, and wait for the broker to repeat them."""
        uuid = self._request.uuid
        task_filter = self._request.wanted
        if task_filter.states is not None and TaskState.RETRY not in task_filter.states:
            return []
        rejected = {
            each
            for broker in {self._plan.broker, *self._plan.variants}
            for each in self._surveys.rejected(broker, timeout_s=CANCEL_REPLY_TIMEOUT_S)
        }
        if not rejected:
            return []
        if uuid is None:
            failed = replace(timeless(task_filter), states=(TaskState.FAILURE,))
            tasks = list(self._task_reports.matching(failed))
        else:
            tasks = list(self._task_reports.snapshots([uuid]).values())
        return [
            replace(each, state=TaskState.RETRY)
            for each in tasks
            if each.state == TaskState.FAILURE and each.uuid in rejected
        ]

    def _find_workers(self, with_matches: Container[str]) -> None:
        """Find the workers to ask: those on the queues, and those whose events match."""
        plan = self._plan
        apps = self._request.wanted.apps
        for node, instance in plan.instances.items():
            if self._statuses.of(instance).status.state not in ASKABLE:
                continue
            is_wanted = apps is None or instance.app in apps
            if is_wanted or self._waiting.includes_any(self._find.queues_consumed(instance)):
                self._nodes[node] = self._find.broker_of(instance)
        # A survey of a large fleet is costly, and a dry run can do with the latest one.
        is_large = len(self._workers.recent(plan.broker)) > SMALL_FLEET_MAX
        is_fresh = self._request.uuid is None and not (self._request.dry_run and is_large)
        for worker in self._workers.unsupervised_on(plan.broker, is_fresh=is_fresh):
            if worker.state is Presence.GONE:
                continue
            may_be_on_queues = not worker.answers or self._waiting.includes_any(worker.queues)
            if may_be_on_queues or worker.node in with_matches:
                self._nodes[worker.node] = plan.broker
                if worker.is_identified and worker.asked_at is None:
                    continue  # it has Cyme, and only a survey will name its additions
                if "cancel" not in worker.additions:
                    self._plain.add(worker.node)
                if not {"cancel", RULES_ADDITION}.issubset(worker.additions):
                    self._forgetful.add(worker.node)

    def _ask_workers(self, search: CancelSearch) -> None:
        self._holdings = self._ask(
            list(self._nodes),
            lambda broker, nodes: self._surveys.holdings(
                broker, nodes, plain=self._plain, timeout_s=CANCEL_REPLY_TIMEOUT_S
            ),
        )
        for node, holdings in cooperatively(self._holdings.items()):
            search.add_held(node, holdings)

    def _ask(
        self, nodes: Sequence[str], ask: Callable[[Broker, Sequence[str]], Mapping[str, T]]
    ) -> dict[str, T]:
        """Ask workers, each with the broker settings of its own application."""
        answers = for_all(
            {self._nodes[node] for node in nodes},
            lambda broker: ask(broker, [each for each in nodes if self._nodes[each] == broker]),
            timeout_s=3 * CANCEL_REPLY_TIMEOUT_S,
        )
        return {node: answer for part in answers.values() for node, answer in part.items()}

    def _chosen(self, search: CancelSearch) -> tuple[dict[str, Match], list[str]]:
        """Return the tasks to cancel, and the ids of tasks in events that seem to be gone."""
        matches, doubtful = self._matches(search)
        room = search.room
        chosen = self._within(matches, room)
        return chosen, doubtful[: max(0, room - len(chosen))]

    def _matches(self, search: CancelSearch) -> tuple[dict[str, Match], list[str]]:
        matches = dict(search.matches)
        doubtful: list[str] = []
        unread_in: list[str] = []  # the queue of each match whose message was not read
        for task in self._only_in_events(search):
            match = self._match_by_events(search, task)
            if match is None:
                doubtful.append(task.uuid)
                continue
            matches[task.uuid] = match
            if not match.task.runs and not self._is_reserved(task):
                unread_in.append(match.task.queue)
        self._waiting.discount(unread_in)
        return matches, doubtful

    def _only_in_events(self, search: CancelSearch) -> list[TaskSnapshot]:
        """Return the open tasks of this broker that no queue and no worker has shown."""
        unseen = [each for each in search.unseen() if self._is_on_broker(each)]
        started = (each for each in unseen if each.state == TaskState.STARTED)
        if not any(each.worker in self._holdings for each in started):
            return unseen
        # Its worker did not list it. It has just ended, or an earlier worker of that name runs it.
        gevent.sleep(EVENT_S)
        latest = self._task_reports.snapshots([each.uuid for each in unseen])
        return [each for each in latest.values() if each.state in UNDER_WAY]

    def _match_by_events(self, search: CancelSearch, seen: TaskSnapshot) -> Match | None:
        """Return a match if a task may be where its events show it; None if it seems gone."""
        task = OpenTask(seen.uuid, seen.name, seen.queue or "", runs=False)
        if seen.state == TaskState.STARTED:
            return Match(replace(task, runs=True), seen.worker)
        if search.was_cancelled(seen.uuid, [seen.app or ""]):
            return None
        if self._is_reserved(seen):
            has_answered = seen.worker in self._holdings
            return None if has_answered else Match(task, seen.worker)
        return None if self._waiting.has_read_all else Match(task, "")

    def _is_reserved(self, seen: TaskSnapshot) -> bool:
        return seen.state == TaskState.RECEIVED and seen.worker in self._nodes

    def _is_on_broker(self, task: TaskSnapshot) -> bool:
        if task.worker in self._nodes or task.worker in self._plan.instances:
            return True
        if task.app in self._plan.tasks:
            return True
        return not task.app and task.queue in self._plan.queues

    def _within(self, matches: Mapping[str, Match], room: int) -> dict[str, Match]:
        """Return as many matches as can be cancelled, preferring those that workers have."""
        if self._request.lasting_id is not None and self._are_all_current():
            return dict(matches)  # the one id covers them all
        is_by_id = self._request.uuid is not None
        limit = room if is_by_id else min(room, self._request.wanted.limit)
        usable = [uuid for uuid in matches if is_task_id(uuid)]
        first = sorted(usable, key=lambda uuid: not matches[uuid].node)[:limit]
        if left := len(matches) - len(first):
            why = (
                f"Cyme remembers at most {cancelled_tasks.COUNT_MAX} cancelled tasks. Cancel "
                "again when the workers have discarded those, or purge the queue."
                if limit == room
                else f"The limit is {limit}."
            )
            self._reports.append(shortfall(f"Not cancelled: {counted(left, 'task')}. {why}", left))
        return {uuid: matches[uuid] for uuid in first}

    def _are_all_current(self) -> bool:
        return all(self._holdings.get(node, Holdings()).is_current for node in self._nodes)

    def _to_renew(self, search: CancelSearch, ids: Sequence[str]) -> Sequence[str]:
        """Return the ids cancelled earlier that must not be evicted for the new ones."""
        cancelled = self._cancelled
        excess = cancelled.count + len(ids) - cancelled_tasks.COUNT_MAX
        if excess <= 0:
            return ()
        waiting = [each for each in search.still_waiting if each in cancelled]
        oldest = cancelled.page((0.0, ""), excess + len(waiting))
        forgotten = [at for at, uuid in oldest if uuid not in search.still_waiting][:excess]
        if recent := sum(at > self._clock.wall() - cancelled_tasks.RECENT_S for at in forgotten):
            self._reports.append(
                remark(
                    f"To make room, Cyme forgets {counted(recent, 'task')} cancelled within the "
                    "last day. If one of them still waits in another queue, it will run."
                )
            )
        return waiting

    # --- outcomes --------------------------------------------------------------------------------

    def _outcomes(self, matches: Mapping[str, Match]) -> dict[str, CancelOutcome]:
        """Return the outcomes from workers that can report them; for a dry run, a forecast."""
        nodes = [node for node, holding in self._holdings.items() if holding.is_current]
        if not self._request.dry_run:
            return self._ask_outcomes(nodes) if matches or self._request.uuid else {}
        forecast = {}
        for node in nodes:
            holding = self._holdings[node]
            running = frozenset(each.uuid for each in holding.tasks if each.runs)
            if self._request.terminate and holding.can_terminate:
                forecast[node] = CancelOutcome(terminated=running)
            else:
                forecast[node] = CancelOutcome(running=running)
        return forecast

    def _ask_outcomes(self, nodes: Sequence[str]) -> dict[str, CancelOutcome]:
        since_s = self._clock.monotonic() - self._began_at + EVENT_S
        return self._ask(
            nodes,
            lambda broker, names: self._surveys.outcomes(
                broker, names, since_s, timeout_s=CANCEL_REPLY_TIMEOUT_S
            ),
        )

    def _await_terminations(
        self, matches: Mapping[str, Match], outcomes: dict[str, CancelOutcome]
    ) -> dict[str, CancelOutcome]:
        deadline = self._clock.monotonic() + ENDING_S
        for _ in range(round(ENDING_S / ENDING_POLL_S)):
            ending = [
                node for node, each in outcomes.items() if not each.ending.isdisjoint(matches)
            ]
            if not ending or self._clock.monotonic() > deadline:
                break
            gevent.sleep(ENDING_POLL_S)
            outcomes = outcomes | self._ask_outcomes(ending)
        return outcomes

    def _heard(
        self, matches: Mapping[str, Match], outcomes: Mapping[str, CancelOutcome], since: float
    ) -> list[SeenTask]:
        """Return the news of the waiting tasks, if the workers' outcomes leave a doubt."""
        waiting = {uuid for uuid, each in matches.items() if not each.task.runs}
        confirming = {node for node, each in outcomes.items() if each.ended.isdisjoint(waiting)}
        if self._request.dry_run or not waiting or self._nodes.keys() <= confirming:
            return []
        gevent.sleep(EVENT_S)
        return [it for it in map(self._telemetry.known.seen, waiting) if it and it.at > since]

    def _unlisting(self) -> list[str]:
        return [it for it in self._nodes if self._holdings.get(it, Holdings(unlisted=1)).unlisted]

    # --- warnings --------------------------------------------------------------------------------

    def _report_left_out(self, search: CancelSearch) -> None:
        """Warn of the waiting tasks that another cancel of this kind would not reach either."""
        self._reports += left_out(search)
        if self._request.lasting_id is None:
            self._reports += self._waiting.take_unreadable()
        elif search.has_found_cancelled():
            self._reports.append(Cancelled(outcome=Outcome.ALREADY_CANCELLED.value))
        elif self._unlisting() and not self._waiting.shows_taken:
            self._reports.append(Cancelled(outcome=Outcome.NOT_SEARCHED.value))

    def _of_workers(self) -> Iterator[Cancelled]:
        for node in sorted(self._nodes):
            yield from caveats(
                self._request,
                node,
                self._holdings.get(node),
                prefetch=self._prefetch(node),
                reads_stored_ids=node not in self._forgetful,
                broker_shows_taken=self._waiting.shows_taken,
            )

    def _prefetch(self, node: str) -> float:
        """Return the most messages that a worker reserves; infinite if no limit is known."""
        if node not in self._plan.instances:
            return math.inf
        instance = self._plan.instances[node]
        records = self._records
        application = self._find_application(instance, records.app(instance.app))
        multiplier = application.prefetch_multiplier if application is not None else None
        if multiplier == 0:
            return math.inf
        slots = self._find.effective(instance).max_concurrency or 1
        return slots * (multiplier or PREFETCH_MULTIPLIER)
