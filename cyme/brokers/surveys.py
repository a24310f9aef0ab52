"""Ports that survey a broker: all of its workers, managed or not, and all tasks that wait."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence, Set
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from msgspec import Struct

from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.releases.outlines import HeldCall, Outline
from cyme.models.running_workers import MailboxName, Namesakes, RollCall, WorkerProfile
from cyme.models.tasks import WaitingTask
from cyme.worker_protocol.stored_rules.store import RuleStore


class WorkerSurveys(Protocol):
    """Questions to workers, which change nothing; a worker that is late is left out.

    Every method raises ``BrokerUnavailable`` if the broker cannot be reached.
    """

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        """Return the names of all workers that answer a ping; takes the whole of ``wait_s``."""

    def roll_call(self, broker: Broker, *, enables_events: bool, wait_s: float) -> RollCall:
        """Do as ``nodes`` for watched workers. It alone may change them: switch their events on."""

    def other_mailboxes(self, broker: Broker) -> Sequence[MailboxName]:
        """Return where else on the server workers listen, or did; empty if it does not show it."""

    def named_queues(self, broker: Broker) -> Set[str]:
        """Return the queues that a broker shows without a worker: the default one, and bindings."""

    def connected(self, broker: Broker, nodes: Sequence[str], *, others: int) -> Set[str] | None:
        """Return those of some silent workers that have a connection; None if that is not shown.

        A broker may only count connections. ``others`` of them belong to workers that have
        answered, and the rest go to the first of ``nodes``.
        """

    def passed(self, broker: Broker, queues: Set[str]) -> Set[str] | None:
        """Follow those of some queues that are empty, until the next call.

        Returns:
            The queues that the last call has followed, if a message has passed through any of them
            and all are empty again. None of them if no message has arrived. Otherwise ``None``,
            also if the broker does not show that.
        """

    def deliveries(self, broker: Broker) -> int | None:
        """Return how many messages the whole server has delivered and seen acknowledged so far.

        None if the broker does not show that.
        """

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        """Return the queues, the registered tasks and the statistics of workers."""

    def namesakes(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Namesakes]:
        """Return all workers of some node names; takes the whole of ``timeout_s``."""

    def outlines(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Outline]:
        """Return the outlines of workers by their ids. ``nodes`` repeats a name that they share."""

    def held_calls(
        self, broker: Broker, nodes: Sequence[str], tasks: Set[str], *, timeout_s: float
    ) -> Mapping[str, Sequence[HeldCall]]:
        """Return in the same way the messages of some tasks that wait in workers."""

    def holdings(
        self,
        broker: Broker,
        nodes: Sequence[str],
        *,
        plain: Set[str] = frozenset(),
        timeout_s: float,
    ) -> Mapping[str, Holdings]:
        """Return the tasks that workers have taken and not ended.

        The ``plain`` workers get only Celery's commands, because they would log an error for
        Cyme's.
        """

    def outcomes(
        self, broker: Broker, nodes: Sequence[str], since_s: float, *, timeout_s: float
    ) -> Mapping[str, CancelOutcome]:
        """Return the cancelled tasks that workers run, or began within the last ``since_s``."""

    def rejected(self, broker: Broker, *, timeout_s: float) -> Set[str]:
        """Return the ids of the tasks that workers have rejected, and that the broker repeats."""


#: Called with the node names whose events are off, and since when (seconds since 1970). It is
#: called throughout an alarm and at its end, and must neither wait nor raise.
AlarmFollower = Callable[[Broker, Collection[str], float], None]


class EventSwitch(Protocol):
    """Switches task events on at a broker that ``has_alarms``. No method waits or raises.

    What it has switched on is off during an alarm, and after the end of the last watch.
    """

    def turn_on(self, broker: Broker) -> None:
        """Send the command to all workers, as soon as the broker takes it."""

    def refuses(self, node: str) -> bool:
        """Return whether a worker has answered the last command with an error."""

    def note_age(self, node: str, age_s: float) -> None:
        """Note the most seconds that a worker has run. A new process may have events of its own."""

    def note_namesakes(self, node: str, workers: int) -> None:
        """Note how many workers have a node name."""

    def follow(self, follower: AlarmFollower) -> None: ...


class Needed(Struct, frozen=True, kw_only=True):
    """The messages that the reader of some queues needs. A pass may yield others too.

    Attributes:
        names: The names or shadow names of their tasks; None for all.
        word: A text in lower case that their ids, names, queues or arguments have. A message whose
            headers may lack a part of its arguments is needed too, and so is a retry.
        has_id: Whether the task of an id is needed in any case.
        first: If it is set, only so many of the oldest messages are needed. The rest stays unread.
    """

    names: Set[str] | None = None
    word: str = ""
    has_id: Callable[[str], bool] = lambda _uuid: False
    first: int | None = None

    def has_name(self, name: str, shadow: str | None) -> bool:
        return self.names is None or name in self.names or shadow in self.names


EVERY_MESSAGE = Needed()


class QueuePass(Protocol):
    """One pass over the tasks in some queues, which all stay there.

    Attributes:
        unread: How many messages of each queue were not read; complete when the pass is over.
        unreadable: Those of these queues that no pass reads, each with the reason as a sentence.
            A queue that is not in ``unread`` was read, but may have further messages.
        shows_taken: Whether the pass also yields the tasks that workers have taken and not
            acknowledged.
    """

    unread: Mapping[str, int]
    unreadable: Mapping[str, str]
    shows_taken: bool

    def __iter__(self) -> Iterator[OpenTask]:
        """Yield the tasks, some maybe twice; raise ``BrokerUnavailable`` if the broker fails."""


class Peek(NamedTuple):
    """The first tasks of some queues, and why the others cannot be read. Both by queue."""

    tasks: Mapping[str, Sequence[WaitingTask]]
    unreadable: Mapping[str, str]


class QueueBrowser(Protocol):
    """Reads the tasks that wait in queues."""

    def browse(
        self,
        broker: Broker,
        queues: Collection[str],
        *,
        may_take: bool,
        timeout_s: float,
        needed: Needed = EVERY_MESSAGE,
    ) -> AbstractContextManager[QueuePass]:
        """Begin a pass that reads for at most ``timeout_s`` seconds.

        Args:
            may_take: RabbitMQ shows a message only to a consumer. If this is true the pass takes
                the messages and returns them by the end of the block, which marks them as
                redelivered or replaces them by copies. Otherwise they are only counted, as
                ``unread``.

        Raises:
            BrokerUnavailable: The broker cannot be reached.
        """

    def peek(self, broker: Broker, queues: Sequence[str], count: int, *, timeout_s: float) -> Peek:
        """Take the first ``count`` messages of each queue, and return them to it at once.

        This is for a broker that ``lends_messages``. It changes them, and raises, as a pass does.
        """


#: Connects to the stored rules of a broker, for a block of at most so many seconds. It raises like
#: a ``LimitReader``.
OpenRules = Callable[[Broker, float], AbstractContextManager[RuleStore]]


class WaitingLine(NamedTuple):
    """A queue in which tasks wait for a limit. Its name is empty if it cannot be read."""

    name: str
    length: int
    is_paused: bool


class LimitReader(Protocol):
    """Reads the state of limits, and empties their lines.

    Raises:
        BrokerUnavailable: The broker cannot be reached.
        BrokerRefused: Its user lacks a permission that limits need.
    """

    def check(self, broker: Broker, app: str, limit: TaskLimit, *, timeout_s: float) -> None:
        """Try what the workers will do for a limit."""

    def usage(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> Sequence[LimitUsage]:
        """Return the figures of each of an app's limits."""

    def lines_of_queue(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> Sequence[WaitingLine]:
        """Return the lines in which tasks of one queue wait for these limits."""

    def lines(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> AbstractContextManager[Mapping[str, str]]:
        """Map each queue in which tasks wait for these limits to the tasks' own queue.

        The queues exist until the end of the block.
        """

    def give_back(
        self,
        broker: Broker,
        app: str,
        limit: TaskLimit,
        queues: Collection[str],
        *,
        timeout_s: float,
    ) -> Mapping[str, int]:
        """Move the tasks of lines without a server back to these queues; return how many to each.

        Tasks stay in their line if the time is over, or if their queue refuses them.
        """

    def purge(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> int:
        """Delete the tasks of one queue that wait for these limits, and return their number."""
