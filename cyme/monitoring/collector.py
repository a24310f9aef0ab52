"""Which brokers this branch collects for, and the ledger and the listener of each.

Every branch judges by itself, again and again, as branches and records come and go. A ledger
outlives the listener for an hour, so that nothing is forgotten when another branch takes over.
All host names of one broker share a ledger and a listener (``cyme.monitoring.places``).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

import gevent
from msgspec import structs

from cyme.brokers.keys import Access, broker_key, heard_at
from cyme.brokers.task_interfaces import ListenerOf
from cyme.greenlets.part import Part
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.masking import masked_text
from cyme.models.application import Application
from cyme.models.clock import Clock
from cyme.models.cluster import Members
from cyme.models.records import PLAIN, BranchId, Broker, Record
from cyme.models.task_events import TaskEvent, WorkerEvent
from cyme.monitoring.leader import brokers_in_use, leader_of
from cyme.monitoring.recent_tasks import SeenTask
from cyme.monitoring.task_stats import TaskLedger
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

#: Who collects is judged again so often, in seconds.
JUDGE_S: Final = 2.0

#: The same while the application of a new app is read, which takes so long at most, in seconds.
READING_S: Final = 0.3
READ_S: Final = 60.0

#: After records changed it is judged so soon, in seconds: before a worker that was just asked for
#: has started, as nobody keeps its first events for a listener that comes late.
SETTLE_S: Final = 0.2

#: What nobody was heard of for long is forgotten so often, in seconds.
FORGET_S: Final = 60.0

#: A ledger is kept for so long after another branch took over, in seconds, and a branch that
#: collected is asked for it.
KEPT_S: Final = 3600.0

#: Brokers that one branch listens to.
LISTENERS_MAX: Final = 64

#: Ledgers that one branch keeps; the one that was left longest ago makes room.
LEDGERS_MAX: Final = 2 * LISTENERS_MAX

LISTENER_STOP_S: Final = 2.0


#: Is told of a task and of its latest event; must neither wait nor raise.
TaskFollower = Callable[[SeenTask, TaskEvent], None]

#: A broker's key, and where on it workers tell of their tasks.
_Source = tuple[str, tuple[object, ...]]


class Collected:
    """What is collected of a broker, whichever listeners it has; the ``EventSink`` port.

    Attributes:
        left_at: Since when another branch listens (monotonic seconds); None if this one does.
    """

    def __init__(
        self,
        broker: Broker,
        clock: Clock,
        followers: Sequence[TaskFollower],
        shows_arguments: Callable[[str], bool],
        secrets_of: Callable[[str], Collection[str]],
    ) -> None:
        self.broker = broker
        self.ledger = TaskLedger()
        self.left_at: float | None = None
        self.shows_arguments = shows_arguments
        self._secrets_of = secrets_of
        self._clock = clock
        self._followers = followers
        self._is_lost = False

    def take(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        now = self._clock.wall()
        for event in map(self._masked, events):
            task = self.ledger.take(event, now)
            if task is not None and isinstance(event, TaskEvent):
                for follow in self._followers:
                    follow(task, event)

    def _masked(self, event: TaskEvent | WorkerEvent) -> TaskEvent | WorkerEvent:
        """Mask the worker's secrets in an exception, which every caller may read."""
        if not isinstance(event, TaskEvent) or not event.exception:
            return event
        exception = masked_text(event.exception, self._secrets_of(event.node))
        return structs.replace(event, exception=exception)

    def on_shed(self, events: int) -> None:
        self.ledger.shed += events
        self.ledger.missed_at = self._clock.wall()

    def on_unreadable(self, messages: int) -> None:
        self.ledger.unreadable += messages

    def on_connected(self) -> None:
        self._is_lost = False
        self.ledger.missed_at = self._clock.wall()
        logger.info("listening to the events of workers on %s", self.broker.masked_url)

    def on_lost(self, reason: str) -> None:
        """Take note that they come no more; told once until they come again."""
        if not self._is_lost:
            self._is_lost = True
            self.ledger.interruptions += 1
            logger.warning(
                "cannot receive the events of workers on %s: %s", self.broker.masked_url, reason
            )


class _Ledgers(Mapping[str, TaskLedger]):
    """The ledgers by their keys. The key of any host name of a broker finds its ledger."""

    def __init__(self, ledgers: Mapping[str, TaskLedger], place_of: Callable[[str], str]) -> None:
        self._ledgers = ledgers
        self._place_of = place_of

    def __getitem__(self, key: str) -> TaskLedger:
        return self._ledgers[self._place_of(key)]

    def __iter__(self) -> Iterator[str]:
        # A ledger from before its name was known as a second one would be counted twice.
        return (key for key in self._ledgers if self._place_of(key) == key)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class Collecting(PeriodicTask):
    """Keeps the ledgers of the brokers that this branch collects for.

    Args:
        followers: Are told of each event of a task, and of what is known of the task then.
    """

    def __init__(
        self,
        *,
        listener_of: ListenerOf,
        records: RecordStore,
        members: Members,
        clock: Clock,
        default_broker: Broker,
        followers: Sequence[TaskFollower],
        shows_arguments: Callable[[str], bool],
        secrets_of: Callable[[str], Collection[str]],
    ) -> None:
        super().__init__(
            self.judge,
            period_s=self._soon_s,
            what="choosing the event leaders",
            is_due=True,
            gather_s=SETTLE_S,
        )
        self._listener_of = listener_of
        self._records = records
        self._members = members
        self._clock = clock
        self._default_broker = default_broker
        self._followers = followers
        self._shows_arguments = shows_arguments
        self._secrets_of = secrets_of
        self._collected: dict[str, Collected] = {}
        self._listeners: dict[_Source, tuple[Broker, Part]] = {}
        self._seen_collecting: dict[BranchId, float] = {}
        self._brokers: Mapping[Access, Broker] = {}
        self._owners: Mapping[str, frozenset[BranchId]] = {}
        self._is_outdated = True
        self._said: list[Application | None] = []
        self._changed_at = clock.monotonic()
        self._forgot_at = clock.monotonic()
        records.listen(self._on_records)  # who collects is asked before it begins, too

    # --- life -----------------------------------------------------------------------------------

    def stop(self, timeout_s: float) -> None:
        """Listen no more; the ledgers stay."""
        super().stop(timeout_s)
        gevent.joinall([self._leave(each) for each in list(self._listeners)], timeout=timeout_s)

    def _on_records(self, _records: Sequence[Record], _here: bool) -> None:
        self._is_outdated = True
        self._changed_at = self._clock.monotonic()
        self.wake()

    def _soon_s(self) -> float:
        """Return when to judge again: soon while a new application is read, which names a broker.

        Its workers start right after, and nobody keeps their first events.
        """
        return READING_S if self._is_reading() else JUDGE_S

    def _is_reading(self) -> bool:
        """Tell whether a changed application is being read, so that its broker is not known yet."""
        return None in self._said and self._clock.monotonic() < self._changed_at + READ_S

    # --- who collects ---------------------------------------------------------------------------

    def leader(self, broker: Broker) -> BranchId | None:
        return self._leader(broker_key(broker))

    def leaders(self) -> set[BranchId]:
        self._refresh()
        found = {self._leader(key) for key, _ in self._brokers}
        return {branch for branch in found if branch is not None}

    def sources(self) -> set[BranchId]:
        """Return the branches that may have a ledger: those that collect, or did lately."""
        return self.leaders() | self._seen_collecting.keys()

    def _leader(self, key: str) -> BranchId | None:
        self._refresh()
        key = self._records.place_of(key)
        found = (self._members.info(branch) for branch in self._members.ids())
        branches = [info for info in found if info is not None]
        return leader_of(key, branches, self._owners.get(key, frozenset()))

    def _refresh(self) -> None:
        if self._is_outdated:
            self._is_outdated = False
            self._brokers, self._owners = brokers_in_use(
                self._records.apps(),
                self._records.instances(),
                self._default_broker,
                self._records.said,
            )

    def judge(self) -> None:
        """Begin to listen where this branch is to, and end it where another one is to."""
        said = [self._records.said(app.spec) for app in self._records.apps() if app.spec.celery_app]
        if list(map(id, said)) != list(map(id, self._said)):
            # An application was loaded, and may name another broker than was thought.
            self._said, self._is_outdated = said, True
        self._refresh()
        now = self._clock.monotonic()
        mine: dict[_Source, Broker] = {}
        for (key, _), broker in self._by_place():
            branch = self._leader(key)
            if branch is not None:
                self._seen_collecting[branch] = now
            source = (key, heard_at(broker))
            # What an application says may be needed to reach the broker at all.
            is_better = source not in mine or (
                mine[source].options == PLAIN and broker_key(broker) == broker_key(mine[source])
            )
            if branch == self._records.branch_id and is_better:
                mine[source] = broker
        for source in list(mine)[LISTENERS_MAX:]:
            del mine[source]
        for source, (broker, _) in list(self._listeners.items()):
            if mine.get(source) != broker and (source in mine or not self._is_reading()):
                self._leave(source)
        for source in mine.keys() - self._listeners.keys():
            self._listen(source, mine[source])
        self._forget(now)

    def _by_place(self) -> Iterator[tuple[Access, Broker]]:
        """Return the brokers by the keys of their places, those with the place's own name first.

        On RabbitMQ the URL lists the other names too, so that a node may be down.
        """
        place_of = self._records.place_of
        others = [
            ((place_of(key), options), broker)
            for (key, options), broker in self._brokers.items()
            if place_of(key) != key
        ]
        for access, broker in self._brokers.items():
            if place_of(access[0]) == access[0]:
                urls = sorted(
                    its.url
                    for (key, _), its in others
                    if key == access[0] and its.is_amqp and _login_of(its) == _login_of(broker)
                )
                yield access, replace(broker, url=";".join([broker.url, *urls]))
        yield from others

    def _listen(self, source: _Source, broker: Broker) -> None:
        collected = self._collected.setdefault(
            source[0],
            Collected(
                broker, self._clock, self._followers, self._shows_arguments, self._secrets_of
            ),
        )
        collected.broker = broker
        listener = self._listener_of(broker, collected)
        self._listeners[source] = broker, listener
        listener.start()

    def _leave(self, source: _Source) -> gevent.Greenlet:
        _, listener = self._listeners.pop(source)
        return gevent.spawn(listener.stop, LISTENER_STOP_S)

    def _forget(self, now: float) -> None:
        """Forget what was left long ago, and who collected then; the oldest make room."""
        listening = self.listening()
        for key, each in self._collected.items():
            each.left_at = None if key in listening else each.left_at or now
        left = sorted((each.left_at, key) for key, each in self._collected.items() if each.left_at)
        excess = len(self._collected) - LEDGERS_MAX
        for place, (left_at, key) in enumerate(left):
            if place < excess or now - left_at > KEPT_S:
                del self._collected[key]
        self._seen_collecting = {
            branch: seen for branch, seen in self._seen_collecting.items() if now - seen < KEPT_S
        }
        if now - self._forgot_at >= FORGET_S:
            self._forgot_at = now
            for each in self._collected.values():
                each.ledger.forget(self._clock.wall())

    # --- what is known --------------------------------------------------------------------------

    def ledgers(self) -> Mapping[str, TaskLedger]:
        ledgers = {key: each.ledger for key, each in self._collected.items()}
        return _Ledgers(ledgers, self._records.place_of)

    def listening(self) -> frozenset[str]:
        """Return the keys of the brokers that this branch listens to now."""
        return frozenset(key for key, _ in self._listeners)

    def enter(self, key: str, event: TaskEvent) -> None:
        """Enter what did not come from the broker, if this branch has a ledger for that."""
        if collected := self._collected.get(self._records.place_of(key)):
            collected.take([event])


def _login_of(broker: Broker) -> tuple[object, ...]:
    """Return what all URLs of a list share; each has its own user and password."""
    return broker.scheme, broker.options.ssl, broker.options.login_method
