"""The counters and histograms of a broker's tasks, by their labels.

Laws:

* values that users choose (names of tasks, queues, workers, exceptions) are counted separately up
  to a limit, and together as ``other`` beyond it;
* a task's events are counted once its queue is known, or without a queue after
  ``QUEUE_NAME_WAIT_S``. A count never moves from one queue to another.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Final

from cyme.models.figures.histogram import Histogram
from cyme.models.figures.task_counts import OTHER, TaskCount, TaskCounts
from cyme.models.task_events import (
    FAILED,
    RECEIVED,
    SENT,
    STARTED,
    SUCCEEDED,
    TaskEventKind,
    exception_class,
)
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.performance.counters import UsageCounters

NAMES_MAX: Final = 200
QUEUES_MAX: Final = 200
EXCEPTIONS_MAX: Final = 50

#: Maximum number of histograms of one kind.
RUNTIME_ROWS_MAX: Final = 1_000

#: Seconds to wait for a task's sender to report its queue, and the maximum number of such tasks.
QUEUE_NAME_WAIT_S: Final = 1.0
UNPLACED_MAX: Final = 5_000

UNKNOWN: Final = "unknown"

#: The histogram buckets for run times, in seconds. They are those of celery-exporter, which are the
#: defaults of prometheus_client.
RUNTIME_BUCKETS_S: Final = (
    *(0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75),
    *(1.0, 2.5, 5.0, 7.5, 10.0),
)

#: At most this many different events wait to enter the counters.
PENDING_MAX: Final = 5_000

#: An event by the label of its name, its queue, its node, its kind and the label of its error.
_Event = tuple[str, str, str, TaskEventKind, str]

#: Histograms of durations, by task name and queue.
Durations = dict[tuple[str, str], Histogram]


class TaskMetrics:
    """``now`` is always in seconds since 1970 UTC.

    Attributes:
        waits: How long tasks waited from their sending or their ETA, if that is reported.
    """

    def __init__(self) -> None:
        self._counters = TaskCounts()
        #: Events that ``counters`` does not have yet. Equal ones enter it together.
        self._pending: defaultdict[_Event, int] = defaultdict(int)
        self.runtimes: Durations = {}
        self.waits: Durations = {}
        self.usage: dict[str, UsageCounters] = {}  # by name
        #: Tasks whose queue is not reported yet, and when they began to wait for it. For a plain
        #: worker only the sender reports it, and the worker's ``received`` often arrives first.
        self._unplaced: deque[tuple[float, SeenTask]] = deque()
        self._labels: defaultdict[str, dict[str, str]] = defaultdict(dict)

    @property
    def counters(self) -> TaskCounts:
        """The counts of all events so far."""
        self._add_pending()
        return self._counters

    def _add_pending(self) -> None:
        for (name, queue, node, kind, error), count in self._pending.items():
            who = _sender(node) if kind is SENT else node
            key = name, who, self._label("queue", queue, QUEUES_MAX), kind, error
            self._counters.add(key, queue, count)
        self._pending.clear()

    def await_queue(self, tasks: Iterable[SeenTask], now: float) -> None:
        self._unplaced.extend((now, task) for task in tasks)

    def count_overdue(self, now: float) -> None:
        """Count the tasks that have waited long enough for the name of their queue."""
        while self._unplaced:
            since, late = self._unplaced[0]
            # A clock that was set back must not prolong the wait.
            if 0 <= now - since < QUEUE_NAME_WAIT_S and len(self._unplaced) <= UNPLACED_MAX:
                break
            self._unplaced.popleft()
            self.count([late])

    def count(self, tasks: Sequence[SeenTask]) -> None:
        """Count the uncounted events of tasks that are ``alike``."""
        name = self._label("name", tasks[0].name or UNKNOWN, NAMES_MAX)
        queue = tasks[0].queue
        labels = name, self._label("queue", queue, QUEUES_MAX)
        pending = self._pending
        usages = []
        for task in tasks:
            for event in task.uncounted:
                kind = event.kind
                error = self.error_label(event.exception) if kind is FAILED else ""
                pending[name, queue, event.node, kind, error] += 1
                if event.usage is not None:
                    usages.append(event.usage)
                if kind is SUCCEEDED and event.runtime_s is not None:
                    _histogram(self.runtimes, labels).observe(event.runtime_s)
                # The clocks of the sender and the worker may differ, so a wait may seem negative.
                elif kind is STARTED and (due_at := task.times_of(event)[0]) is not None:
                    _histogram(self.waits, labels).observe(max(0.0, event.at - due_at))
                elif kind is SENT and task.started_at and _reveals_wait(task):
                    _histogram(self.waits, labels).observe(max(0.0, task.started_at - event.at))
            task.uncounted = ()
        if usages:
            self._usage_of(name).add(usages)
        if len(pending) > PENDING_MAX:
            self._add_pending()

    def error_label(self, exception: str) -> str:
        return self._label("exception", exception_class(exception), EXCEPTIONS_MAX)

    def _usage_of(self, name: str) -> UsageCounters:
        if name not in self.usage and len(self.usage) >= NAMES_MAX:
            name = OTHER
        if name not in self.usage:
            self.usage[name] = UsageCounters()
        return self.usage[name]

    def _label(self, kind: str, value: str, most: int) -> str:
        values = self._labels[kind]
        if value in values or len(values) < most:
            return values.setdefault(value, value)
        return OTHER

    def free_labels(self) -> None:
        """Forget the values that no counter and no histogram has any more."""
        counted = [(each.name, each.queue, each.exception) for each in self.counts()]
        self._labels.clear()
        timed = ((name, queue, "") for name, queue in (*self.runtimes, *self.waits))
        for labels in {*counted, *timed}:
            for kind, value in zip(("name", "queue", "exception"), labels, strict=True):
                self._labels[kind][value] = value

    def counts(self) -> list[TaskCount]:
        return self.counters.by_name()

    def unplaced(self) -> Mapping[str, int]:
        """Return how many recently received tasks of each worker have no reported queue yet.

        They are not counted yet. The keys are node names.
        """
        waiting = {task.uuid: task.uncounted for _, task in self._unplaced}
        events = chain.from_iterable(waiting.values())
        return Counter(each.node for each in events if each.kind is RECEIVED)


def _sender(node: str) -> str:
    """Return the name that a ``sent`` event is counted by.

    A sender that is not a worker is named ``gen<pid>@<host>``. Such names keep changing, so it is
    counted by its host.
    """
    name, at, host = node.partition("@")
    is_process = at and name.startswith("gen") and name[3:].isdecimal()
    return host if is_process else node


def _reveals_wait(task: SeenTask) -> bool:
    """Return whether a late ``sent`` event belongs to a start that was counted without a wait."""
    events = task.uncounted
    is_sent_again = events[0].at > (task.started_at or 0.0) + QUEUE_NAME_WAIT_S
    return len(events) == 1 and not (task.retries or task.has_eta or is_sent_again)


def _histogram(durations: Durations, labels: tuple[str, str]) -> Histogram:
    if labels not in durations:
        labels = labels if len(durations) < RUNTIME_ROWS_MAX else (OTHER, OTHER)
    if labels not in durations:
        durations[labels] = Histogram(RUNTIME_BUCKETS_S)
    return durations[labels]
