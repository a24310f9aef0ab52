"""Reads the tasks that wait at a broker for one cancel, and accounts for those that stay unread.

Tasks wait in queues, and in the *lines* of limits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from typing import Final

from cyme.base.clock import Clock
from cyme.base.text.words import counted, listed
from cyme.brokers.surveys import LimitReader, Needed, QueueBrowser
from cyme.controller.lookup import Lookup
from cyme.models.records import Broker
from cyme.values import replace
from cyme.watching.cancelling import file as cancelled_tasks
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.cancelling.report import Cancelled, remark, shortfall
from cyme.watching.cancelling.search import CancelRequest, CancelSearch
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.listing.filters import LIMIT_MAX, TaskFilter
from cyme.watching.workers.broker_plans import BrokerPlan
from cyme.watching.workers.use_cases import Workers

#: Time for reading queues: a fraction of the timeout or, for a single id, seconds.
READING_PART: Final = 0.5
READING_FOR_ID_S: Final = 3.0

#: The broker has at least this long to list the lines of an app's limits, in seconds.
LINES_S_MIN: Final = 3.0

#: If every message matches, a list reads this many, and takes the others from the queues' depths.
READ_FOR_LIST: Final = 2 * LIMIT_MAX


def with_unrecorded_queues(
    plan: BrokerPlan, request: CancelRequest, workers: Workers, find: Lookup
) -> BrokerPlan:
    """Add the queues that a watch has never seen a worker for: its strays, and the named ones."""
    if not workers.is_watched(plan.broker):
        return plan
    wanted = request.wanted
    own_app = workers.app_of("")
    # A token of one app must not make a queue its own by naming it.
    named = () if request.is_confined else wanted.queues or ()
    queues = {**dict.fromkeys(named, (own_app,)), **find.strays()}
    if wanted.apps is not None:
        queues = {name: apps for name, apps in queues.items() if set(apps) & set(wanted.apps)}
    return plan.with_queues(queues)


class WaitingTasks:
    """One reading of one broker.

    Attributes:
        has_read_all: Whether every message that could match was read.
        shows_taken: Whether the broker also showed the messages that workers have reserved.
        counted: The messages that match without being read. Only a list leaves such messages.
    """

    def __init__(
        self,
        *,
        request: CancelRequest,
        plan: BrokerPlan,
        find: Lookup,
        clock: Clock,
        limits: AppLimits,
        browser: QueueBrowser,
        limit_reader: LimitReader,
        cancelled: CancelledTasks,
    ) -> None:
        self.request = request
        self.plan = plan
        self.find = find
        self.clock = clock
        self.limits = limits
        self.browser = browser
        self.limit_reader = limit_reader
        self.cancelled = cancelled
        self.has_read_all = False
        self.shows_taken = False
        self.counted = 0
        self._unread: Counter[str] = Counter()  # by queue
        self._unreadable: dict[str, str] = {}  # why no cancel can read a queue
        self._doubts: dict[str, str] = {}  # why a queue may have messages that were not found

    def includes(self, queue: str) -> bool:
        """Return whether a queue can contain a matching task."""
        task_filter = self.request.wanted
        apps = self.plan.queues.get(queue)
        if task_filter.queues is not None and queue not in task_filter.queues:
            return False
        if apps is None:  # no app of the cluster uses it, so it counts only if it is named
            return task_filter.queues is not None
        return task_filter.apps is None or not apps.isdisjoint(task_filter.apps)

    def includes_any(self, queues: Sequence[str]) -> bool:
        return any(map(self.includes, queues))

    @property
    def queues(self) -> set[str]:
        """The queues to read."""
        named = self.request.wanted.queues or ()
        return {queue for queue in (*self.plan.queues, *named) if self.includes(queue)}

    # --- reading ---------------------------------------------------------------------------------

    def read(
        self, search: CancelSearch, passes: ExitStack, timeout_s: float, *, is_list: bool
    ) -> None:
        """Add the waiting tasks to a search. Taken messages go back when ``passes`` closes.

        Args:
            is_list: Whether the caller needs only the first matches, and the number of all.

        Raises:
            CymeError: The broker cannot be read. The search keeps what was read until then.
        """
        is_by_id = self.request.uuid is not None
        if is_by_id and search.unseen():
            return  # the id is enough for workers, and the events show that it is no group
        reading_s = READING_FOR_ID_S if is_by_id else READING_PART * timeout_s
        deadline = self.clock.monotonic() + reading_s
        # Tasks move both ways between queues and lines, so the lines are read twice.
        self._read_lines(search, passes, deadline)
        self._read_queues(search, passes, deadline, is_list=is_list)
        self._unread.update(self._read_lines(search, passes, deadline))
        self.has_read_all = not self._unread

    @property
    def _may_take(self) -> bool:
        request = self.request
        return request.uuid is None and (request.may_take or not request.dry_run)

    def _read_queues(
        self, search: CancelSearch, passes: ExitStack, deadline: float, *, is_list: bool
    ) -> None:
        left = self.queues
        # Each queue is read with the settings of its own app. The plan's broker reads the rest.
        for broker, own_queues in reversed(self.plan.variants.items()):
            queues = left if broker == self.plan.broker else left & own_queues
            left = left - queues
            left_s = deadline - self.clock.monotonic()
            is_counted = is_list and self._matches_every_message(queues)
            needed = Needed(first=READ_FOR_LIST) if is_counted else search.needed
            browsing = self.browser.browse(
                broker, queues, may_take=self._may_take, timeout_s=left_s, needed=needed
            )
            waiting = passes.enter_context(browsing)
            search.add_waiting(waiting)
            if is_counted and waiting.shows_taken:
                self.counted += sum(waiting.unread.values())
            else:
                self._unread.update(waiting.unread)
            for queue, why in waiting.unreadable.items():
                (self._unreadable if queue in waiting.unread else self._doubts)[queue] = why
            self.shows_taken = waiting.shows_taken

    def _read_lines(self, search: CancelSearch, passes: ExitStack, deadline: float) -> Counter[str]:
        """Read the tasks that wait for a limit; return how many of each queue stay unread."""
        unread = Counter[str]()
        for app in self.limits.limited_apps():
            broker = self.find.broker_of(self.find.app(app))
            if not self.plan.is_of(broker):
                continue
            queue_of = self._lines_of(broker, app, passes, deadline)
            if not queue_of:
                continue
            left_s = deadline - self.clock.monotonic()
            needed = replace(search.needed, word="")  # it may be in the name of the queue
            browsing = self.browser.browse(
                broker, queue_of, may_take=self._may_take, timeout_s=left_s, needed=needed
            )
            waiting = passes.enter_context(browsing)
            # A filter names the queue that a task was sent to, and not its line.
            in_lines = (each for each in waiting if each.queue in queue_of)
            search.add_waiting(replace(each, queue=queue_of[each.queue]) for each in in_lines)
            for line in queue_of.keys() & waiting.unread.keys():  # not Celery's delay queues
                unread[queue_of[line]] += waiting.unread[line]
        return unread

    def _lines_of(
        self, broker: Broker, app: str, passes: ExitStack, deadline: float
    ) -> dict[str, str]:
        """Return the queue of each line of an app that can contain a matching task."""
        limits = self.limits.all(app, removed=True)
        listing_s = max(LINES_S_MIN, (deadline - self.clock.monotonic()) / 2)
        listing = self.limit_reader.lines(broker, app, limits, timeout_s=listing_s)
        lines = passes.enter_context(listing)
        return {line: queue for line, queue in lines.items() if self.includes(queue)}

    # --- what stays unread -----------------------------------------------------------------------

    @property
    def unread(self) -> Mapping[str, int]:
        return self._unread

    @property
    def problems(self) -> list[str]:
        """Why queues cannot be read, or may have more messages."""
        return [*self._unreadable.values(), *self._doubts.values()]

    def discount(self, queues: Sequence[str]) -> None:
        """Count one unread message less for each entry, because events have named its task."""
        self._unread -= Counter(queues)  # this also drops the queues that have none left

    def take_unreadable(self) -> list[Cancelled]:
        """Move the messages that no cancel can read from the unread ones into warnings."""
        warnings = list(map(shortfall, self._doubts.values()))
        for why in dict.fromkeys(self._unreadable.values()):
            queues = sorted(each for each in self._unread if self._unreadable.get(each) == why)
            count = sum(self._unread.pop(each) for each in queues)
            if count:
                warning = (
                    f"Not read, and not cancelled: {counted(count, 'message')} in "
                    f"{listed(queues)}. {why} Cancel such tasks by their id or their group's "
                    "id, or purge the queue."
                )
                warnings.append(shortfall(warning, count))
        return warnings

    def queues_report(self) -> Cancelled:
        """Name the queues that a filter has covered, because the broker may have others."""
        request = self.request
        is_of_all = request.includes_queues and request.wanted.queues is None
        if not is_of_all or request.lasting_id is not None or request.is_confined:
            return Cancelled()
        known = listed(sorted(self.queues)) or "none"
        return remark(f"The cancel covers only these queues: {known}. --queue NAME names another.")

    def unread_report(self) -> Cancelled:
        unread = self._unread.total()
        if not unread:
            return Cancelled()
        where = f"{counted(unread, 'message')} in {listed(sorted(self._unread))}"
        if self.request.dry_run and not self.shows_taken:
            # The cancel itself may reach its limit.
            is_few = unread < min(self.request.wanted.limit, cancelled_tasks.COUNT_MAX) // 2
            if is_few and self._matches_every_message(self._unread):
                return Cancelled(count=unread)
            broker = self.plan.broker.kind.name
            why = f"{broker} marks a message that is read as redelivered, so a dry run reads none."
            return replace(remark(f"Up to {where} may match too. {why}"), unread=unread)
        if self.request.lasting_id is not None:
            return Cancelled(unread=unread)  # workers recognize those tasks by that id
        return shortfall(f"Not read, and not cancelled: {where}. Cancel again.", unread)

    def _matches_every_message(self, queues: Iterable[str]) -> bool:
        """Return whether the depth of some queues is the number of their matches."""
        task_filter = self.request.wanted
        by_queue = TaskFilter(
            apps=task_filter.apps, queues=task_filter.queues, limit=task_filter.limit
        )
        if self.request.uuid is not None or task_filter != by_queue:
            return False
        for queue in queues:
            apps = self.plan.queues.get(queue)
            if not apps or not apps <= set(task_filter.apps or apps):
                return False  # the queue may have tasks of other apps
        # Some of the messages may be those of tasks that are cancelled already.
        return not self.cancelled.has_since(self.clock.wall() - cancelled_tasks.RECENT_S)
