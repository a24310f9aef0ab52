"""One cancel on one broker: finds the tasks, cancels them, and asks the workers what happened.

Laws:

* a dry run changes nothing, so it takes no message from RabbitMQ;
* RabbitMQ's messages go back only when the workers know the ids, unless they could expire by then;
* a task is counted once: as cancelled, as running, as missed, or as out of reach.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Final, TypeVar

import gevent

from cyme.brokers.surveys import LimitReader, QueueBrowser, WorkerSurveys
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import UseCases
from cyme.controller.workers import ASKABLE
from cyme.errors import CymeError
from cyme.features.cancelling import file as cancelled_tasks
from cyme.features.cancelling.file import CancelledTasks
from cyme.features.cancelling.report import Cancelled, combined, remark, shortfall
from cyme.features.cancelling.search import CancelRequest, CancelSearch, Match, timeless
from cyme.features.cancelling.tally import caveats, tally
from cyme.features.limits.use_cases import AppLimits
from cyme.features.sending.use_cases import TASK_ID_CHARS_MAX
from cyme.greenlets.gather import for_all
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.tasks import TaskState
from cyme.models.unmanaged_workers import Presence
from cyme.monitoring.task_filter import TaskFilter
from cyme.monitoring.tasks import TaskMonitor
from cyme.monitoring.vitals import TaskSighting
from cyme.reports.broker_plans import BrokerPlan
from cyme.reports.tasks import TaskReports
from cyme.reports.unmanaged_workers import UnmanagedWorkers
from cyme.text.words import counted, listed
from cyme.worker_protocol.commands import GRACE_S

T = TypeVar("T")

UNDER_WAY: Final = tuple(str(state) for state in TaskState if not state.is_final)

#: Time for reading queues: a fraction of the timeout or, for a single id, seconds.
READING_PART: Final = 0.5
READING_FOR_ID_S: Final = 3.0

#: Timeout for a worker's answer, in seconds.
ANSWER_S: Final = 3.0

#: Interval and total time of polling workers until terminated tasks have ended, in seconds.
ENDING_POLL_S: Final = 0.25
ENDING_S: Final = GRACE_S + 2.0

#: An event or a question reaches its receiver within this time, in seconds.
EVENT_S: Final = 0.5

#: Celery's default of ``worker_prefetch_multiplier``.
PREFETCH_MULTIPLIER: Final = 4

#: A cancelled task may stay in a queue this long, so forgetting its id earlier gives a warning.
RECENT_S: Final = 24 * 3600.0


class CancelRun(UseCases):
    """One cancel on one broker.

    Args:
        publish: Sends ids to all branches and to the broker's workers, and returns the problems.
            Its second argument lists ids that were cancelled earlier and must be kept.
    """

    _limits: AppLimits
    _statuses: InstanceStatuses
    _task_reports: TaskReports
    _unmanaged_workers: UnmanagedWorkers
    _telemetry: TaskMonitor
    _cancelled: CancelledTasks
    _surveys: WorkerSurveys
    _browser: QueueBrowser
    _limit_reader: LimitReader
    _plan: BrokerPlan
    _request: CancelRequest
    _publish: Callable[[Sequence[str], Sequence[str]], Cancelled]

    def __post_init__(self) -> None:
        super().__post_init__()
        self._began_at = self._clock.monotonic()
        self._reports: list[Cancelled] = []
        #: The workers that are expected to answer, and the answers of those that did.
        self._nodes: dict[str, Broker] = {}
        self._holdings: Mapping[str, Holdings] = {}
        self._unread: Counter[str] = Counter()
        self._unreadable: dict[str, str] = {}
        self._has_read_all = False
        self._shows_taken = False

    def run(self, timeout_s: float) -> Cancelled:
        request = self._request
        search = self._new_search()
        with ExitStack() as passes:
            # Tasks keep starting until they are cancelled, so ping workers while reading queues.
            finding = gevent.spawn(self._find_workers, {each.worker for each in search.unseen()})
            passes.callback(finding.kill)
            if request.includes_queues:
                self._read_queues(search, passes, timeout_s)
            finding.get()
            self._ask_workers(search)
            matches, doubtful = self._chosen(search)
            if not request.dry_run:
                lasting = filter(None, [request.lasting_id])
                ids = list(dict.fromkeys([*lasting, *matches, *doubtful]))
                del ids[max(1, _room(search)) :]  # a group's id covers its tasks
                self._reports.append(self._publish(ids, self._to_renew(search, ids)))
            outcomes = self._outcomes(matches)
            with suppress(CymeError):  # RabbitMQ requeues the messages when a connection ends
                passes.close()
        outcomes = self._await_terminations(matches, outcomes)
        counts = tally(self._request, matches, self._holdings, outcomes)
        return combined([counts, self._unread_report(search), *self._reports, *self._of_workers()])

    # --- finding ---------------------------------------------------------------------------------

    def _new_search(self) -> CancelSearch:
        wanted = self._request.wanted
        if self._request.uuid is None:
            states = tuple(each for each in wanted.states or UNDER_WAY if each in UNDER_WAY)
            known = list(self._task_reports.matching(replace(timeless(wanted), states=states)))
        else:
            known = list(self._task_reports.sightings([self._request.uuid]).values())
        known += self._failed_and_returning()

        def heard_of(uuid: str) -> TaskSighting | None:
            seen = self._telemetry.seen(uuid)
            return None if seen is None else self._telemetry.sighting(seen)

        return CancelSearch(
            self._request,
            self._plan,
            known={each.uuid: each for each in known if each.state in UNDER_WAY},
            cancelled=self._cancelled,
            heard_of=heard_of,
            locate=self._telemetry.locate,
        )

    def _failed_and_returning(self) -> list[TaskSighting]:
        """Return the matching tasks that have failed, and wait for the broker to repeat them."""
        uuid, wanted = self._request.uuid, self._request.wanted
        if wanted.states is not None and TaskState.RETRY not in wanted.states:
            return []
        rejected = {
            each
            for broker in {self._plan.broker, *self._plan.variants}
            for each in self._surveys.rejected(broker, timeout_s=ANSWER_S)
        }
        if not rejected:
            return []
        if uuid is None:
            failed = replace(timeless(wanted), states=(TaskState.FAILURE,))
            tasks = list(self._task_reports.matching(failed))
        else:
            tasks = list(self._task_reports.sightings([uuid]).values())
        return [
            replace(each, state=TaskState.RETRY)
            for each in tasks
            if each.state == TaskState.FAILURE and each.uuid in rejected
        ]

    def _find_workers(self, with_matches: Container[str]) -> None:
        """Find the workers to ask: those on the queues, and those whose events match."""
        plan, apps = self._plan, self._request.wanted.apps
        for node, instance in plan.instances.items():
            if self._statuses.of(instance).status.state in ASKABLE:
                consumed = self._find.queues_consumed(instance)
                if apps is None or instance.app in apps or self._includes_any(consumed):
                    self._nodes[node] = self._find.broker_of(instance)
        if self._request.uuid is None:
            self._unmanaged_workers.survey(plan)
        for worker in self._unmanaged_workers.known_on(plan):
            is_on_queues = not worker.answers or self._includes_any(worker.queues)
            if worker.state is not Presence.GONE and (is_on_queues or worker.node in with_matches):
                self._nodes[worker.node] = plan.broker

    def _includes_any(self, queues: Sequence[str]) -> bool:
        return any(map(self._includes, queues))

    def _includes(self, queue: str) -> bool:
        """Return whether a queue can contain a matching task."""
        wanted, apps = self._request.wanted, self._plan.queues.get(queue)
        if wanted.queues is not None and queue not in wanted.queues:
            return False
        if apps is None:  # no app of the cluster uses it
            return wanted.queues is not None
        return wanted.apps is None or not apps.isdisjoint(wanted.apps)

    def _read_queues(self, search: CancelSearch, passes: ExitStack, timeout_s: float) -> None:
        request = self._request
        if request.uuid is not None and search.unseen():
            return  # the id is enough for workers, and the events show that it is no group
        reading_s = READING_PART * timeout_s if request.uuid is None else READING_FOR_ID_S
        deadline = self._clock.monotonic() + reading_s
        may_take = not request.dry_run and request.uuid is None
        left = set(filter(self._includes, {*self._plan.queues, *(request.wanted.queues or ())}))
        try:
            # Tasks move both ways between queues and lines, so the lines are read twice.
            self._read_lines(search, passes, deadline, may_take=may_take)
            for broker, own_queues in reversed(self._plan.variants.items()):
                queues = left if broker == self._plan.broker else left & own_queues
                left = left - queues
                left_s = deadline - self._clock.monotonic()
                browsing = self._browser.browse(broker, queues, may_take=may_take, timeout_s=left_s)
                waiting = passes.enter_context(browsing)
                search.add_waiting(waiting)
                self._unread.update(waiting.unread)
                self._unreadable.update(waiting.unreadable)
                self._shows_taken = waiting.shows_taken
            self._unread.update(self._read_lines(search, passes, deadline, may_take=may_take))
        except CymeError as exc:
            self._reports.append(
                shortfall(f"The tasks that wait in queues are not known. {exc.detail}")
            )
        else:
            self._has_read_all = not self._unread

    def _read_lines(
        self, search: CancelSearch, passes: ExitStack, deadline: float, *, may_take: bool
    ) -> Counter[str]:
        """Read the tasks that wait for a limit; return how many of each queue stay unread."""
        unread = Counter[str]()
        for app in self._limits.limited_apps():
            broker = self._find.broker_of(self._find.app(app))
            if not self._plan.is_of(broker):
                continue
            limits = self._limits.all(app, removed=True)
            listing_s = max(ANSWER_S, (deadline - self._clock.monotonic()) / 2)
            found = self._limit_reader.lines(broker, app, limits, timeout_s=listing_s)
            lines = {
                name: at for name, at in passes.enter_context(found).items() if self._includes(at)
            }
            if lines:
                left_s = deadline - self._clock.monotonic()
                browsing = self._browser.browse(broker, lines, may_take=may_take, timeout_s=left_s)
                waiting = passes.enter_context(browsing)
                search.add_waiting(
                    each._replace(queue=lines[each.queue])
                    for each in waiting
                    if each.queue in lines
                )
                for name in lines.keys() & waiting.unread.keys():  # not Celery's delay queues
                    unread[lines[name]] += waiting.unread[name]
        return unread

    def _ask_workers(self, search: CancelSearch) -> None:
        plain = {node for node in self._nodes if not self._unmanaged_workers.is_managed(node)}
        self._holdings = self._ask(
            list(self._nodes),
            lambda broker, nodes: self._surveys.holdings(
                broker, nodes, plain=plain, timeout_s=ANSWER_S
            ),
        )
        for node, holdings in self._holdings.items():
            search.add_held(node, holdings)

    def _ask(
        self, nodes: Sequence[str], ask: Callable[[Broker, Sequence[str]], Mapping[str, T]]
    ) -> dict[str, T]:
        """Ask workers, each with the broker settings of its own application."""
        answers = for_all(
            {self._nodes[node] for node in nodes},
            lambda broker: ask(broker, [each for each in nodes if self._nodes[each] == broker]),
            timeout_s=3 * ANSWER_S,
        )
        return {node: answer for part in answers.values() for node, answer in part.items()}

    def _chosen(self, search: CancelSearch) -> tuple[dict[str, Match], list[str]]:
        """Return the tasks to cancel, and the ids of tasks in events that seem to be gone."""
        matches, doubtful = dict(search.matches), list[str]()
        unseen = [each for each in search.unseen() if self._is_on_broker(each)]
        if any(
            each.state == TaskState.STARTED and each.worker in self._holdings for each in unseen
        ):
            # Such a task has just ended, or an earlier worker of the same name still runs it.
            gevent.sleep(EVENT_S)
            now = self._task_reports.sightings([each.uuid for each in unseen])
            unseen = [each for each in now.values() if each.state in UNDER_WAY]
        for each in unseen:
            runs = each.state == TaskState.STARTED
            is_held = each.state == TaskState.RECEIVED and each.worker in self._nodes
            may_wait = each.worker not in self._holdings if is_held else not self._has_read_all
            if runs or (may_wait and each.uuid not in self._cancelled):
                task = OpenTask(each.uuid, each.name, each.queue or "", runs=runs)
                matches[each.uuid] = Match(task, each.worker if runs or is_held else "")
                self._unread[task.queue] -= not (runs or is_held)
            else:
                doubtful.append(each.uuid)
        self._unread = +self._unread
        room = _room(search)
        chosen = self._within(matches, room)
        return chosen, doubtful[: max(0, room - len(chosen))]

    def _is_on_broker(self, task: TaskSighting) -> bool:
        if task.worker in self._nodes or task.worker in self._plan.instances:
            return True
        return task.app in self._plan.tasks or (not task.app and task.queue in self._plan.queues)

    def _within(self, matches: Mapping[str, Match], room: int) -> dict[str, Match]:
        """Return as many matches as can be cancelled, preferring those that workers have."""
        if self._request.lasting_id is not None and self._are_all_current():
            return dict(matches)  # the one id covers them all
        limit = min(room, self._request.wanted.limit if self._request.uuid is None else room)
        usable = [uuid for uuid in matches if is_task_id(uuid)]
        first = sorted(usable, key=lambda uuid: not matches[uuid].node)[:limit]
        if left := len(matches) - len(first):
            why = (
                f"A branch remembers at most {cancelled_tasks.COUNT_MAX} cancelled tasks. Cancel "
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
        if recent := sum(at > self._clock.wall() - RECENT_S for at in forgotten):
            self._reports.append(
                remark(
                    f"To make room, branches forget {counted(recent, 'task')} cancelled within the "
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
            ends = self._request.terminate and holding.can_terminate
            forecast[node] = CancelOutcome(**{"terminated" if ends else "running": running})
        return forecast

    def _ask_outcomes(self, nodes: Sequence[str]) -> dict[str, CancelOutcome]:
        since_s = self._clock.monotonic() - self._began_at + EVENT_S
        return self._ask(
            nodes,
            lambda broker, names: self._surveys.outcomes(
                broker, names, since_s, timeout_s=ANSWER_S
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

    # --- warnings --------------------------------------------------------------------------------

    def _unread_report(self, search: CancelSearch) -> Cancelled:
        request = self._request
        if undated := len(search.undated):
            why = "Their messages do not record when they were sent; leave out since and until."
            self._reports.append(
                shortfall(f"Not cancelled: {counted(undated, 'waiting task')}. {why}", undated)
            )
        if request.lasting_id is None:
            self._report_unreadable()
        if not (unread := self._unread.total()):
            return Cancelled()
        where = f"{counted(unread, 'message')} in {listed(sorted(self._unread))}"
        if request.dry_run and not self._shows_taken:
            if self._matches_every_message():
                return Cancelled(count=unread)
            broker = self._plan.broker.kind.name
            why = f"{broker} marks a message that is read as redelivered, so a dry run reads none."
            return replace(remark(f"Up to {where} may match too. {why}"), unread=unread)
        if request.lasting_id is not None:
            return Cancelled(unread=unread)
        return shortfall(f"Not read, and not cancelled: {where}. Cancel again.", unread)

    def _report_unreadable(self) -> None:
        """Move the messages that no cancel can read from the unread ones into a warning."""
        for why in dict.fromkeys(self._unreadable.values()):
            queues = sorted(each for each in self._unread if self._unreadable.get(each) == why)
            if count := sum(self._unread.pop(each) for each in queues):
                warning = (
                    f"Not read, and not cancelled: {counted(count, 'message')} in "
                    f"{listed(queues)}. {why} Cancel such tasks by their id or their group's "
                    "id, or purge the queue."
                )
                self._reports.append(shortfall(warning, count))

    def _matches_every_message(self) -> bool:
        """Return whether the depth of the unread queues is the number of their matches."""
        request, wanted = self._request, self._request.wanted
        by_queue = TaskFilter(apps=wanted.apps, queues=wanted.queues, limit=wanted.limit)
        apps = [self._plan.queues.get(queue) for queue in self._unread]
        return (
            request.uuid is None
            and wanted == by_queue
            and all(names and names <= set(wanted.apps or names) for names in apps)
            and self._unread.total() < min(wanted.limit, cancelled_tasks.COUNT_MAX) // 2
            # Some of the messages may be those of tasks that are cancelled already.
            and not self._cancelled.has_since(self._clock.wall() - RECENT_S)
        )

    def _of_workers(self) -> Iterator[Cancelled]:
        for node in sorted(self._nodes):
            is_managed = node in self._plan.instances
            yield from caveats(
                self._request,
                node,
                self._holdings.get(node),
                prefetch=self._prefetch(node) if is_managed else None,
                broker_shows_taken=self._shows_taken,
            )

    def _prefetch(self, node: str) -> int:
        instance, records = self._plan.instances[node], self._records
        application = self._find_application(instance, records.app(instance.app))
        multiplier = application.prefetch_multiplier if application is not None else None
        slots = self._find.effective(instance).max_concurrency or 1
        return slots * (multiplier or PREFETCH_MULTIPLIER)


def _room(search: CancelSearch) -> int:
    """Return how many new ids fit beside those of cancelled tasks that still wait."""
    return max(0, cancelled_tasks.COUNT_MAX - len(search.still_waiting))


def is_task_id(text: str) -> bool:
    """Return whether a text can be an id in the file of cancelled tasks."""
    return 1 <= len(text) <= TASK_ID_CHARS_MAX and text.isprintable()
