"""Listens to the brokers of which this branch is the event leader, and keeps their ledgers.

A ledger outlives its listener by an hour, so that no figures are lost when another branch takes
over. All host names of one broker share a ledger and a listener
(``cyme.controller.leaders.namespaces``).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

import gevent

from cyme.base.clock import Clock
from cyme.base.greenlets.part import Part
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.base.text.arguments import ArgumentMask
from cyme.brokers.keys import NamespaceOf, broker_key, heard_at
from cyme.brokers.task_interfaces import ListenerOf
from cyme.controller.leaders.leader_choice import LeaderChoice
from cyme.models.application import FindApplication
from cyme.models.branches import BranchState
from cyme.models.records import PLAIN, BranchId, Broker, Record
from cyme.models.task_events import TaskEvent, WorkerEvent
from cyme.peers.failures import Failures
from cyme.peers.peers import Peers
from cyme.store.records import RecordStore
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.collecting.handover import HANDOVER_TIMEOUT_S, OVERLAP_S, Handover
from cyme.watching.collecting.standby import StandbySink
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.ledger.collected import Collected, TaskFollower, TaskRecorder
from cyme.watching.ledger.task_stats import TaskLedger

#: Seconds between two choices of the event leaders.
JUDGE_PERIOD_S: Final = timer_s(2.0)

#: The same interval while the application of a new app is being read.
READING_S: Final = 0.3

#: Seconds from a change of records until the next choice. The listener must start before a new
#: worker does, because the broker keeps no events for a late listener.
GATHER_CHANGES_S: Final = 0.2

#: Seconds between two removals of workers that have long been silent.
FORGET_PERIOD_S: Final = 60.0

#: Seconds that a ledger is kept after another branch took over. Queries go to the former leader for
#: as long.
LEDGER_RETENTION_S: Final = 3600.0

#: Maximum number of brokers that one branch listens to.
LISTENERS_MAX: Final = 64

#: Maximum number of ledgers on one branch. The ledger that has been unused longest is evicted.
LEDGERS_MAX: Final = 2 * LISTENERS_MAX

LISTENER_STOP_S: Final = 2.0


#: A broker's key, and where on that broker the workers publish their events.
_Source = tuple[str, tuple[object, ...]]


class _Ledgers(Mapping[str, TaskLedger]):
    """The ledgers by their keys. The key of any host name of a broker finds its ledger."""

    def __init__(
        self, ledgers: Mapping[str, TaskLedger], namespace_of: Callable[[str], str]
    ) -> None:
        self._ledgers = ledgers
        self._namespace_of = namespace_of

    def __getitem__(self, key: str) -> TaskLedger:
        return self._ledgers[self._namespace_of(key)]

    def __iter__(self) -> Iterator[str]:
        # Skip a ledger from before its name was known to be an alias: it would count twice.
        return (key for key in self._ledgers if self._namespace_of(key) == key)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class Collecting(PeriodicTask):
    """Keeps the ledgers of the brokers for which this branch is the event leader.

    Attributes:
        followers: Called with each updated task and its new events.
    """

    def __init__(
        self,
        *,
        listener_of: ListenerOf,
        records: RecordStore,
        find_application: FindApplication,
        namespace_of: NamespaceOf,
        peers: Peers,
        clock: Clock,
        default_broker: Broker,
        record: TaskRecorder,
        record_ignored: Callable[[SeenTask, float], None],
        followers: Sequence[TaskFollower],
        shows_arguments: Callable[[str], bool],
        note_app: Callable[[str, str, str], None],  # it gets the key of the broker first
        mask_of: Callable[[str], ArgumentMask],
        note_depth: Callable[[Broker, WorkerEvent], None],
        history: TaskHistory,
    ) -> None:
        self.listener_of = listener_of
        self.records = records
        self.namespace_of = namespace_of
        self.peers = peers
        self.clock = clock
        self.choice = LeaderChoice(
            records, find_application, namespace_of, peers, clock, default_broker
        )
        self.record = record
        self.record_ignored = record_ignored
        self.followers = followers
        self.shows_arguments = shows_arguments
        self.note_app = note_app
        self.mask_of = mask_of
        self.note_depth = note_depth
        self.history = history
        super().__init__(
            self.judge,
            period_s=self._soon_s,
            what="choosing the event leaders",
            is_due=True,
            gather_s=GATHER_CHANGES_S,
        )
        self._collected: dict[str, Collected] = {}
        self.handover = Handover(self.peers, self.history, self.sink_of, self.wake)
        self._failures = Failures(self.peers)
        self._changing: dict[str, gevent.Greenlet] = {}  # handovers and replacements, by key
        self._listeners: dict[_Source, tuple[Broker, Part]] = {}
        self._seen_collecting: dict[BranchId, float] = {}
        self._began_at = self._forgot_at = self.clock.monotonic()
        self.records.listen(self._on_records)  # callers ask for the leader even before the start

    # --- lifecycle ------------------------------------------------------------------------------

    def stop(self, timeout_s: float) -> None:
        """Hand over to the next leaders, and stop listening. The ledgers stay."""
        was_running = self.is_running
        super().stop(timeout_s)
        with gevent.Timeout(HANDOVER_TIMEOUT_S + timeout_s, False):
            gevent.joinall(list(self._changing.values()))
            for key in self.listening() if was_running else ():
                self._changing[key] = gevent.spawn(self._hand_over, key)
            gevent.joinall(list(self._changing.values()))
        gevent.killall(list(self._changing.values()))
        gevent.joinall([self._leave(each) for each in list(self._listeners)], timeout=timeout_s)
        for each in self._collected.values():
            each.release()
            each.end_span(self.clock.wall())

    def _on_records(self, _records: Sequence[Record], _here: bool) -> None:
        self.choice.note_change()
        self.wake()

    def _soon_s(self) -> float:
        """Return the seconds until the next choice, which are few while an application is read.

        The application may name a broker. Its workers start right after it is read, and the broker
        does not keep their first events.
        """
        return READING_S if self.choice.is_reading() else JUDGE_PERIOD_S

    # --- event leaders --------------------------------------------------------------------------

    def sources(self) -> set[BranchId]:
        """Return the branches that may have a ledger: current and recent event leaders."""
        return self.choice.leaders() | self._seen_collecting.keys()

    def knows_sources_since(self, moment: float) -> bool:
        """Return whether ``sources`` has every branch that took events after a Unix time.

        On a relayed broker, a branch that is cut off takes the events of its own workers.
        """
        known_s = min(self.clock.monotonic() - self._began_at, LEDGER_RETENTION_S)
        return not self.choice.has_relayed() and moment >= self.clock.wall() - known_s

    def note_cut(self, branch: BranchId, keys: Collection[str], *, for_s: float) -> None:
        """Let others lead the brokers that a branch cannot reach."""
        self.choice.note_cut(branch, keys, for_s=for_s)
        self.wake()

    def judge(self) -> None:
        """Start listening where this branch is the leader, and stop where it no longer is."""
        self.choice.note_applications()
        now = self.clock.monotonic()
        mine: dict[_Source, Broker] = {}
        of_others: set[str] = set()
        for (key, _), broker in self.choice.by_namespace():
            branch = self.choice.leader_of_key(key)
            if branch is not None:
                self._seen_collecting[branch] = now
            source = (key, heard_at(broker))
            # Prefer an application's options, which may be needed to reach the broker at all.
            is_better = source not in mine or (
                mine[source].options == PLAIN and broker_key(broker) == broker_key(mine[source])
            )
            if branch == self.records.branch_id and is_better:
                mine[source] = broker
            elif branch != self.records.branch_id:
                of_others.add(key)
        for source in list(mine)[LISTENERS_MAX:]:
            del mine[source]
        self._note_failures()
        self._follow(mine, of_others)
        self._forget(now)

    def _note_failures(self) -> None:
        """Record the times in which a task may have ended without its event leaving the machine."""
        for since, until in self._failures.last_seconds(self.clock.wall()):
            for key in self.listening():
                self.history.note_span(Span(since, until, Reason.MACHINE_LOST.value, key))

    def _follow(self, mine: Mapping[_Source, Broker], of_others: Collection[str]) -> None:
        """Start and stop listeners. Only a running branch waits for the other leader."""
        self._changing = {key: each for key, each in self._changing.items() if not each.dead}
        before = self.listening()
        self._review_listeners(mine, of_others)
        for source in mine.keys() - self._listeners.keys():
            if source[0] in before or source[0] not in self._changing:
                self._listen(source, mine[source])
        for key in before - self.listening():
            self._collected[key].end_span(self.clock.wall())
        for key in self.listening() - before:
            if self.is_running and (formers := self._possible_formers()):
                self._collected[key].hold()
                self._changing[key] = gevent.spawn(self._take_over, key, formers)

    def _review_listeners(self, mine: Mapping[_Source, Broker], of_others: Collection[str]) -> None:
        """Hand over, stop or replace the listeners that are not as they should be."""
        for source, (broker, _) in list(self._listeners.items()):
            key = source[0]
            if key in of_others and self.is_running:
                if key not in self._changing:
                    self._changing[key] = gevent.spawn(self._hand_over, key)
            elif source not in mine:
                if not self.choice.is_reading():
                    self._leave(source)
            elif mine[source] != broker:
                self._change_settings(source, mine[source])

    def _change_settings(self, source: _Source, broker: Broker) -> None:
        """Replace the listener of a source, as a new password or a release may demand."""
        key = source[0]
        collected = self._collected[source[0]]
        # Events in files wait for the next listener, and a broker that is away has none.
        if not (self.is_running and collected.is_listening and broker.kind.carries_events):
            self._leave(source)
        elif key not in self._changing:
            _, former = self._listeners[source]
            standby = StandbySink(collected)
            listener = self.listener_of(broker, standby)
            self._listeners[source] = broker, listener
            self._changing[key] = gevent.spawn(self._replace, source, former, standby)
            listener.start()

    def _replace(self, source: _Source, former: Part, standby: StandbySink) -> None:
        """Stop a listener once the next one has tried to connect, and let that one go on."""
        collected = self._collected[source[0]]
        new = self._listeners.get(source)
        try:
            if standby.has_tried.wait(HANDOVER_TIMEOUT_S) and standby.is_connected:
                gevent.sleep(OVERLAP_S)
                self.handover.await_backlog(collected)
        finally:
            former.stop(LISTENER_STOP_S)
        if new is not None and self._listeners.get(source) is new:
            collected.use(new[0])
            collected.skip_taken_events()
            if not standby.is_connected:
                collected.end_span(self.clock.wall())
        standby.may_go_on.set()
        self.wake()

    def _possible_formers(self) -> list[BranchId]:
        """Return the branches that may still listen. One that is leaving cannot be asked."""
        leaving = {each.id for each in self.peers.infos() if each.state is BranchState.LEAVING}
        return sorted(set(self.peers.others()) - (leaving - self._seen_collecting.keys()))

    def _take_over(self, key: str, formers: Collection[BranchId]) -> None:
        collected = self._collected[key]
        if (
            self.handover.await_former(collected, formers)
            and self.choice.leader_of_key(key) != self.peers.here
        ):
            # The choice has changed again, and the former leader has taken these events itself.
            self._stop_listening(key)
            collected.discard_held()
        collected.release()
        self.wake()

    def _hand_over(self, key: str) -> None:
        collected = self._collected[key]
        branch = None
        if collected.is_listening:
            branch = self.handover.await_next(key, partial(self.choice.leader_of_key, key))
        if branch is None and self.choice.leader_of_key(key) in {None, self.peers.here}:
            return  # the last branch listens until its workers have ended
        if branch is not None:
            self.handover.await_backlog(collected)
        # After a lost connection, the next leader must not claim the time since.
        until = self.clock.wall() if collected.is_listening else None
        self._stop_listening(key)
        if branch is not None:
            self.handover.hand_over(collected, branch, until)
        self.wake()

    def _stop_listening(self, key: str) -> None:
        gevent.joinall([self._leave(each) for each in list(self._listeners) if each[0] == key])
        self._collected[key].end_span(self.clock.wall())

    def _listen(self, source: _Source, broker: Broker) -> None:
        collected = self._collected.setdefault(
            source[0],
            Collected(
                source[0],
                broker,
                self.clock,
                self.followers,
                self.shows_arguments,
                partial(self.note_app, source[0]),
                self.mask_of,
                self.note_depth,
                self.record,
                self.record_ignored,
                self.history,
            ),
        )
        collected.use(broker)
        listener = self.listener_of(broker, collected)
        self._listeners[source] = broker, listener
        listener.start()

    def _leave(self, source: _Source) -> gevent.Greenlet:
        _, listener = self._listeners.pop(source)
        return gevent.spawn(listener.stop, LISTENER_STOP_S)

    def _forget(self, now: float) -> None:
        """Drop expired ledgers and former leaders, and the oldest ledgers beyond the maximum."""
        listening = self.listening()
        for key, each in self._collected.items():
            each.note_listening(key in listening, now)
            each.catch_up()
        left = sorted((each.left_at, key) for key, each in self._collected.items() if each.left_at)
        excess = len(self._collected) - LEDGERS_MAX
        for index, (left_at, key) in enumerate(left):
            if index < excess or now - left_at > LEDGER_RETENTION_S:
                del self._collected[key]
        self._seen_collecting = {
            branch: seen
            for branch, seen in self._seen_collecting.items()
            if now - seen < LEDGER_RETENTION_S
        }
        if now - self._forgot_at >= FORGET_PERIOD_S:
            self._forgot_at = now
            for each in self._collected.values():
                each.ledger.forget(self.clock.wall())

    # --- ledgers --------------------------------------------------------------------------------

    def ledgers(self) -> Mapping[str, TaskLedger]:
        ledgers = {key: each.ledger for key, each in self._collected.items()}
        return _Ledgers(ledgers, self.namespace_of)

    def listening(self) -> frozenset[str]:
        """Return the keys of the brokers that this branch listens to now."""
        return frozenset(key for key, _ in self._listeners)

    def enter(self, key: str, event: TaskEvent) -> None:
        """Add an event that did not come from the broker, if this branch has that ledger."""
        if collected := self.sink_of(key):
            collected.enter([event])

    def spans(self) -> list[Span]:
        """Return a span until now for each broker whose events arrive."""
        now = self.clock.wall()
        return [span for each in self._collected.values() if (span := each.span(now))]

    def sink_of(self, key: str) -> Collected | None:
        return self._collected.get(self.namespace_of(key))
