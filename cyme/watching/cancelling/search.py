"""Finds the tasks on one broker that match a cancel.

A message does not record when it was sent, so a filter that workers apply later would also cancel
later tasks. The search therefore collects ids, from three sources:

1. the queues;
2. the workers, which are asked afterwards, because tasks move from queues to workers;
3. the events, for the tasks that neither of those could show.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from functools import cached_property, lru_cache
from typing import NamedTuple

from msgspec import Struct, field

from cyme.brokers.surveys import EVERY_MESSAGE, Needed
from cyme.models.open_tasks import Holdings, OpenTask
from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling import file as cancelled_tasks
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.collecting.showing import ShownValues
from cyme.watching.listing.filters import NOWHERE, TaskFilter, WorkerLocation, matcher
from cyme.watching.sending.use_cases import TASK_ID_CHARS_MAX
from cyme.watching.tasks.reach import ChosenTask, taken
from cyme.watching.tasks.use_cases import SELECTED_MAX
from cyme.watching.values.matching import has_gap
from cyme.watching.workers.broker_plans import BrokerPlan
from cyme.worker_protocol.cancelled_ids import is_reusable

_IN_QUEUES = frozenset({TaskState.PENDING, TaskState.RETRY})

#: A search remembers the apps for this many pairs of a queue and a name.
_KINDS_KEPT = 4096

#: However a text matches, the task has each of these parts. A sigma has two forms in lower case.
_WORD = re.compile(r"[^\W\N{GREEK SMALL LETTER SIGMA}\N{GREEK SMALL LETTER FINAL SIGMA}]+")


class CancelRequest(Struct, frozen=True, kw_only=True):
    """What to cancel: the tasks that match ``wanted``, or the task or the group ``uuid``.

    Beside ``uuid``, only the apps of ``wanted`` count.
    """

    wanted: TaskFilter = field(default_factory=TaskFilter)
    uuid: str | None = None
    terminate: bool = False
    dry_run: bool = False
    is_confined: bool = False  # whether a task that may also be another app's is left alone
    selection: str = ""  # names the tasks that a dry run has counted
    has_new_id: bool = False  # whether ``lasting_id`` was not cancelled before this request
    #: The time of the cancel. With a time of its own, a slow broker would cancel a freed id again.
    at: float = 0.0
    may_take: bool = False  # whether a dry run reads the messages that a read changes

    @property
    def lasting_id(self) -> str | None:
        """The id by which workers recognize all the tasks, even those that the search misses."""
        # A smaller limit selects only some tasks of a group, but the group's id would cancel all.
        is_group = self.wanted == TaskFilter(group=self.wanted.group, limit=SELECTED_MAX)
        return self.uuid or (self.wanted.group if is_group else None)

    @property
    def includes_queues(self) -> bool:
        """Whether a task that no worker has taken can match."""
        task_filter = self.wanted
        is_on_worker = task_filter.instances or task_filter.workers or task_filter.releases
        if is_on_worker:
            return False
        return task_filter.states is None or not _IN_QUEUES.isdisjoint(task_filter.states)


class Match(Struct, frozen=True, gc=False):
    """A matching task and the node of its worker. ``node`` is empty for a task in a queue."""

    task: OpenTask
    node: str


class CancelSearch:
    """Collects the matches.

    Attributes:
        by_events: The open tasks that match according to their events, ignoring the time range.
        cancelled: The ids that are cancelled already.
        heard_of: Returns the latest events of any task.
        values: Gives the arguments of a message as its apps let a search see them.

    Attributes:
        matches: The tasks that were seen in a queue or at a worker.
        undated: Tasks that match the other filters, but whose time is unknown.
        ambiguous: Tasks that match, and that a confined cancel leaves alone.
        unsearched: Tasks that may have the text in arguments that are cut or unknown.
        still_waiting: Tasks that were cancelled earlier, and that no worker has discarded yet.
    """

    def __init__(
        self,
        request: CancelRequest,
        plan: BrokerPlan,
        *,
        by_events: Mapping[str, TaskSnapshot],
        cancelled: CancelledTasks,
        heard_of: Callable[[str], TaskSnapshot | None],
        locate: Callable[[str], WorkerLocation],
        values: ShownValues,
    ) -> None:
        self.request = request
        self.plan = plan
        self.by_events = by_events
        self.cancelled = cancelled
        self.heard_of = heard_of
        self.locate = locate
        self.values = values
        task_filter = self.request.wanted
        self._is_timed = task_filter.since is not None or task_filter.until is not None
        self._fits = matcher(replace(timeless(task_filter), apps=None, group=None), self.locate)
        self._is_in_time = matcher(
            TaskFilter(since=task_filter.since, until=task_filter.until), lambda _: NOWHERE
        )
        self._takes_any = task_filter == TaskFilter(apps=task_filter.apps, limit=task_filter.limit)
        self._apps_in = lru_cache(_KINDS_KEPT)(plan.apps_of)
        self.matches: dict[str, Match] = {}
        self.undated: set[str] = set()
        self.ambiguous: set[str] = set()
        self.unsearched: set[str] = set()
        self.still_waiting: set[str] = set()
        self._seen: set[str] = set()
        self._searched: set[str] = set()  # those whose whole arguments lack the text
        self._found_in: defaultdict[str, set[str]] = defaultdict(set)  # the apps, by id

    @property
    def room(self) -> int:
        """How many new ids fit beside those of cancelled tasks that still wait."""
        return max(0, cancelled_tasks.COUNT_MAX - len(self.still_waiting))

    @cached_property
    def needed(self) -> Needed:
        """The messages that can change the result."""
        wanted = self.request.wanted
        if self.request.uuid is not None:
            return EVERY_MESSAGE
        # Hidden arguments must not decide, because the count of unsearched tasks would reveal them.
        are_known = self.plan.queues.keys() >= set(wanted.queues or ())
        is_shown = are_known and all(map(self.values.shows_arguments, self.plan.tasks))
        words = _WORD.findall((wanted.text or "").lower()) if is_shown else []
        return Needed(
            names=None if wanted.names is None else frozenset(wanted.names),
            word=max(words, key=len, default=""),
            has_id=lambda uuid: uuid in self.by_events or self.cancelled.has_entry(uuid),
        )

    def add_waiting(self, tasks: Iterable[OpenTask]) -> None:
        for task in tasks:
            seen = self.by_events.get(task.uuid)
            if seen is not None and seen.state == TaskState.STARTED:
                continue  # Redis shows a running task until its worker acknowledges it
            self._add(task, "", TaskState.RETRY if task.is_retry else TaskState.PENDING)

    def add_held(self, node: str, holdings: Holdings) -> None:
        """Add a worker's tasks. Its answer is newer than the message that Redis showed."""
        for held in holdings.tasks:
            if held.uuid in self.matches and self._is_of_other_app(held, node):
                continue  # two apps use the same id
            before = self.matches.pop(held.uuid, None)
            task = held if before is None else replace(before.task, runs=held.runs)
            self.undated.discard(task.uuid)
            self.ambiguous.discard(task.uuid)
            self._add(task, node, TaskState.STARTED if task.runs else TaskState.RECEIVED)

    def unseen(self) -> list[TaskSnapshot]:
        """Return the tasks that match by their events and were in no queue and at no worker."""
        return [
            each
            for each in self.by_events.values()
            if each.uuid not in self._seen and self._is_in_time(each)
        ]

    def described(self, match: Match) -> ChosenTask:
        """Return a match with the arguments that an operator may read."""
        task = match.task
        heard = self.by_events.get(task.uuid) or self.heard_of(task.uuid)
        if heard is not None and (heard.args or heard.kwargs):
            return taken(replace(heard, name=task.name))
        args, kwargs = self.values.shown_arguments(self._apps_of(task, match.node), task.unmasked)
        return taken(TaskSnapshot(uuid=task.uuid, name=task.name, args=args, kwargs=kwargs))

    def scope_of(self, uuid: str) -> Collection[str]:
        """Return the apps that the cancel of an id is meant for; none if they are not known."""
        wanted = self.request.wanted.apps or ()
        sharing = (apps for apps in self.plan.queues.values() if not apps.isdisjoint(wanted))
        return self._found_in.get(uuid) or set(wanted).union(*sharing)

    def was_cancelled(self, uuid: str, apps: Collection[str] = ()) -> bool:
        """Return whether an earlier request has cancelled an id, for all of some apps."""
        # A request runs on all brokers at once, and the quickest stores its id for all.
        if self.request.has_new_id and uuid == self.request.lasting_id:
            return False
        return all(self.cancelled.covers(uuid, app) for app in apps or [""])

    def has_found_cancelled(self) -> bool:
        """Return whether the task of a cancel by id is open, and an earlier cancel covers it."""
        uuid = self.request.uuid or ""
        seen = self.by_events.get(uuid)
        is_covered = seen is not None and self.was_cancelled(uuid, [seen.app or ""])
        return is_covered or uuid in self.still_waiting

    def _add(self, task: OpenTask, node: str, state: str) -> None:
        if task.uuid in self.by_events:
            self._seen.add(task.uuid)
        if self._is_cancelled(task, node) and not task.runs:
            self.still_waiting.add(task.uuid)
        elif self._is_chosen(task, node, state):
            self.matches[task.uuid] = Match(task, node)
        if task.uuid in self.matches or task.uuid in self.still_waiting:
            self._note_apps(task, node)

    def _is_cancelled(self, task: OpenTask, node: str) -> bool:
        for each in filter(self.cancelled.has_entry, (task.uuid, *task.groups)):
            if self.was_cancelled(each, self._apps_of(task, node)):
                return True
        return False

    def _note_apps(self, task: OpenTask, node: str) -> None:
        reusable = list(filter(is_reusable, (task.uuid, *task.groups)))
        if not reusable or self._is_of_other_app(task, node):
            return
        # A worker may return the message to a queue that other apps consume too.
        apps = self._apps_of(task, node) | self._apps_in(task.queue, task.name)
        for each in reusable:
            self._found_in[each].update(apps)

    def _is_chosen(self, task: OpenTask, node: str, state: str) -> bool:
        uuid = self.request.uuid
        apps = self.request.wanted.apps
        if uuid is not None:
            return uuid in (task.uuid, *task.groups) and not self._is_of_other_app(task, node)
        if not (node or task.queue or self._apps_of(task, node)):
            return False  # another application on the same Redis has taken it
        if apps is not None and self._apps_of(task, node).isdisjoint(apps):
            return False
        is_match = self._takes_any or self._matches_filter(task, node, state)
        return is_match and self._passes_confinement(task, node)

    def _matches_filter(self, task: OpenTask, node: str, state: str) -> bool:
        if not (self.needed.has_name(task.name, task.shadow) or task.uuid in self.by_events):
            return False
        group = self.request.wanted.group
        snapshot = self._snapshot(task, node, state)
        if group is not None and group not in (snapshot.group, *task.groups):
            return False
        if not self._fits(snapshot):
            self._note_no_match(snapshot)
            return False
        return self._passes_time_range(snapshot)

    def _is_of_other_app(self, task: OpenTask, node: str) -> bool:
        wanted = self.request.wanted.apps
        apps = self._apps_of(task, node)
        return bool(wanted and apps) and apps.isdisjoint(wanted or ())

    def _note_no_match(self, task: TaskSnapshot) -> None:
        """Count a task that may have the text in a part of its arguments that was not read."""
        wanted = self.request.wanted
        if not wanted.in_arguments or task.uuid in self._searched:
            return  # a worker lists no arguments, but Redis has shown its message before
        if task.url or _is_whole(task.args, task.kwargs):
            self._searched.add(task.uuid)
            self.unsearched.discard(task.uuid)
        elif self._fits(replace(task, args=wanted.text)):
            self.unsearched.add(task.uuid)

    def _passes_confinement(self, task: OpenTask, node: str) -> bool:
        if not self.request.is_confined or task.uuid in self.by_events:
            return True
        if len(self._apps_of(task, node)) > 1:
            self.ambiguous.add(task.uuid)
            return False
        return True

    def _passes_time_range(self, snapshot: TaskSnapshot) -> bool:
        if not self._is_timed:
            return True
        if not snapshot.at:
            self.undated.add(snapshot.uuid)
            return False
        return self._is_in_time(snapshot)

    def _snapshot(self, task: OpenTask, node: str, state: str) -> TaskSnapshot:
        heard = self.by_events.get(task.uuid) or self.heard_of(task.uuid)
        # Events add the URL, the release, a retry's exception, and the group on an old worker.
        base = heard or TaskSnapshot(uuid=task.uuid, at=task.sent_at or 0.0)
        queue = task.queue or base.queue or None
        if self.request.wanted.in_arguments and not _is_whole(base.args, base.kwargs):
            args, kwargs = self.values.shown_arguments(self._apps_of(task, node), task.unmasked)
            if _is_whole(args, kwargs) or not (base.args or base.kwargs):
                base = replace(base, args=args, kwargs=kwargs)
        shadow = task.shadow or base.shadow
        return replace(base, name=task.name, shadow=shadow, queue=queue, worker=node, state=state)

    def _apps_of(self, task: OpenTask, node: str) -> Set[str]:
        own = self.locate(node).app if node in self.plan.instances else None
        return self._apps_in(task.queue, task.name) if own is None else {own}


class Finds(NamedTuple):
    """What a search has found, and what it could not read.

    Attributes:
        counted: The number of further matches, whose messages were not read.
        unread: The number of other unread messages, by queue.
        unlisting: The workers that have not listed all their tasks.
        problems: Sentences on the queues and histories that could not be read.
        queues: The queues that were searched.
    """

    search: CancelSearch
    matches: Mapping[str, Match]
    counted: int
    unread: Mapping[str, int]
    unlisting: Collection[str]
    problems: Collection[str]
    queues: Collection[str]


def _is_whole(args: str | None, kwargs: str | None) -> bool:
    return bool(args or kwargs) and not has_gap(args, kwargs)


def is_task_id(text: str) -> bool:
    """Return whether a text can be an id in the file of cancelled tasks."""
    return 1 <= len(text) <= TASK_ID_CHARS_MAX and text.isprintable()


def timeless(task_filter: TaskFilter) -> TaskFilter:
    return replace(task_filter, since=None, until=None, cursor=None)


def is_of_apps(task: TaskSnapshot, apps: Collection[str] | None) -> bool:
    """Return whether the events allow that a task belongs to one of some apps."""
    return apps is None or not task.app or task.app in apps
