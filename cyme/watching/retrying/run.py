"""Runs the failed tasks of one broker again: from their kept messages, and then from their records.

Laws:

* A failure that was run again already is not sent, and its kept message is dropped.
* A task is sent once to each queue where it failed. If the broker may have received it, it is not
  sent again, even if the broker failed before it confirmed.
* A task that fails again meanwhile is kept as if it had not been retried.
* The retry waits at most ``AWAY_S_MAX`` seconds for an unreachable broker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import islice
from typing import Final, NamedTuple
from uuid import uuid4

import gevent

from cyme.base.clock import Clock
from cyme.base.greenlets.cooperation import give_way
from cyme.brokers.task_interfaces import Corrected, FailedTask, FailedTasks, TaskGateway
from cyme.errors import BrokerUnavailable, CymeError, Unavailable
from cyme.models.access import Caller
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.reruns import Standing, operators_note
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.merging import PAGE_MAX
from cyme.watching.retrying.facts import RetryFacts
from cyme.watching.retrying.recorded import RecordedCalls, RecordedTasks
from cyme.watching.retrying.reruns import Known, Reruns
from cyme.watching.retrying.rules import PLAIN, RerunOptions
from cyme.watching.retrying.sender import RerunSender
from cyme.worker_protocol.workflows import UNLOCK_TASK

#: Delay before a lost broker is tried again, and the longest total wait for it, in seconds.
AWAY_RETRY_S: Final = 2.0
AWAY_S_MAX: Final = 600.0

#: RabbitMQ closes a channel that has not acknowledged a message for half an hour.
PASS_S_MAX: Final = 600.0

#: Number of tasks whose events and notes are looked up in one call.
LOOKED_UP_AT_A_TIME: Final = 100

_CANNOT_TELL: Final = (
    "Cyme cannot tell which tasks were sent anew already, because the task history of a branch "
    "cannot be read. Try again when 'cyme get branches' shows all of them."
)


class RunParts(NamedTuple):
    """What every retry uses."""

    gateway: TaskGateway
    facts: RetryFacts
    reruns: Reruns
    recorded: RecordedCalls
    clock: Clock


class Unreported(NamedTuple):
    """How a retry by filter finds the failures that no event has reported.

    Attributes:
        among: Given kept tasks, returns those failures, each with whether it certainly has not run
            since. The uncertain ones become ``in_doubt``.
        matches: Decides from its message whether the filter means such a task.
        takes_expected: Whether it means one that has the error in ``throws`` too.
    """

    among: Callable[[Sequence[FailedTask]], Mapping[str, bool]]
    matches: Callable[[FailedTask, KeptDetails], bool]
    takes_expected: bool = False


class RetryRun:
    """One retry of one or many tasks. ``TaskRetry`` documents the counters.

    Attributes:
        rate: Tasks per second; 0 only counts them.
        since: Tasks that failed before this Unix time are skipped.
        selected: The ids of the tasks to run again.
        repeated: The notes of the selected tasks that were run again already, by id.
        recorded: The selected tasks without a kept message that can be sent anew.
        unsendable: The last of the ``unsendables`` that cannot, with the reason.
    """

    def __init__(
        self,
        parts: RunParts,
        broker: Broker,
        caller: Caller,
        *,
        rate: float,
        options: RerunOptions = PLAIN,
        since: float = 0.0,
        unreported: Unreported | None = None,
    ) -> None:
        self._parts = parts
        self._clock = parts.clock
        self.broker = broker
        self._caller = caller
        self.rate = rate
        self.options = options
        self.since = since
        self.unreported = unreported
        self._sender = RerunSender(parts.reruns, parts.clock, rate)
        self._anew = RecordedTasks(parts.recorded, caller, self._sender.sent_as)
        self._queues_of = cache(parts.recorded.queues_of)
        self.selected: set[str] = set()
        self._snapshots: Mapping[str, TaskSnapshot] = {}
        self._is_over = False
        self._moved_at: float | None = None
        #: The failure time of each task that has been handled, by id.
        self._seen: dict[str, float] = {}
        #: The queues that a task was sent to, if it may have failed in further ones.
        self._queues: dict[str, set[str]] = {}
        self._sent: set[str] = set()
        self._pass: FailedTasks | None = None
        self.succeeded: set[str] = set()
        self._refused: set[str] = set()
        self._unsure: set[str] = set()
        self._cut_off: set[str] = set()  # an earlier request may have sent them
        self.in_chord: set[str] = set()
        self._awaited: set[str] = set()
        self.in_doubt: set[str] = set()
        self.expected: set[str] = set()
        self._vanished: set[str] = set()
        self.gave_way = 0
        self.repeated: dict[str, Attempt] = {}
        self.recorded: list[str] = []
        self.unsendable: tuple[str, CymeError] | None = None
        self.unsendables = 0

    @property
    def matched(self) -> int:
        return len(self.selected) - len(self.repeated.keys() | self._cut_off)

    @property
    def kept(self) -> int:
        return len(self._seen) - len(self._vanished)

    @property
    def sent(self) -> int:
        in_this_pass = 0 if self._pass is None else len(self._pass.sent)
        return len(self._sent) + in_this_pass + len(self._anew.sent)

    @property
    def refused(self) -> int:
        return len(self._refused | self._anew.refused)

    @property
    def unsure(self) -> set[str]:
        return self._unsure | self._cut_off | self._anew.unsure

    @property
    def refusal(self) -> CymeError | None:
        """Why the latest task that was to be sent anew was not."""
        return self._anew.refusal or (self.unsendable[1] if self.unsendable else None)

    def note_on(self, uuid: str) -> Attempt | None:
        """Return the note of a task's rerun, if it was the last of this retry or came before it."""
        last = self._sender.last
        return last if last is not None and last.uuid == uuid else self.repeated.get(uuid)

    def first_sent(self, count: int) -> list[str]:
        """Return the ids of the first tasks that it sends. Those from their records come first."""
        anew = self.recorded[:count] if self.options.anew else []
        return anew + list(islice(self._seen, count - len(anew)))

    def select(self, uuids: Iterable[str], snapshots: Mapping[str, TaskSnapshot] = {}) -> None:
        """Replace the ids of the tasks to run again. Call this before ``run``."""
        self.selected = set(uuids)
        self._snapshots = snapshots

    def note_awaited(self, uuids: Iterable[str]) -> None:
        """Note the tasks whose chords wait for them again."""
        self._awaited.update(uuids)

    def details(self, *, is_whole: bool = False) -> dict[str, KeptDetails]:
        """Return the details of the selected tasks that are kept, and change nothing."""
        by_id: dict[str, KeptDetails] = {}
        with self._parts.gateway.failed_tasks(self.broker) as kept:
            for task in kept:
                if task.id in self.selected:
                    by_id[task.id] = kept.details(task, is_whole=is_whole)
                if len(by_id) == len(self.selected):
                    break
                give_way()
        return by_id

    def run(self) -> None:
        """Process all selected tasks, and return when that is done.

        Raises:
            BrokerUnavailable: The broker was unreachable for too long.
            NotSupported: Workers keep no messages on this kind of broker.
        """
        while not self._is_over:
            try:
                self._go_through()
            except BrokerUnavailable:
                if self._moved_at is None:
                    raise  # the broker has never answered, so nobody should wait for it
                if self._clock.monotonic() - self._moved_at > AWAY_S_MAX:
                    raise
                # The next pass must meet the tasks that did not reach the broker as new ones.
                dealt_with = self._sent | self._refused | self._unsure | self._vanished
                self._seen = {each: at for each, at in self._seen.items() if each in dealt_with}
                gevent.sleep(AWAY_RETRY_S)
        with self._sender.through(self._anew):
            self._go_through_records()

    def _is_open(self, uuid: str, standing: Standing, note: Attempt | None) -> bool:
        """Return whether a failure may be sent, and else remember why not."""
        self.repeated.pop(uuid, None)
        self._cut_off.discard(uuid)
        if note is not None and standing is Standing.SENT:
            self.repeated[uuid] = note
            if note.is_unconfirmed:
                self._parts.reruns.confirm(note)
        elif standing is Standing.UNSURE and not self.options.force:
            self._cut_off.add(uuid)
        return uuid not in self.repeated and uuid not in self._cut_off

    def _new_note(self, uuid: str, known: Known, kept_at: float | None, successor: str) -> Attempt:
        correction = self.options.correction
        return replace(
            operators_note(uuid, known.tasks.get(uuid), kept_at, self._caller.name),
            next_uuid=None if successor == uuid else successor,
            request=correction.digest if correction and correction.uuid == uuid else None,
        )

    # --- the kept messages -----------------------------------------------------------------------

    def _go_through(self) -> None:
        ends_at = self._clock.monotonic() + PASS_S_MAX
        with self._parts.gateway.failed_tasks(self.broker) as kept, self._sender.through(kept):
            self._pass = kept
            try:
                is_complete = self._deal_with_all(kept, ends_at)
                self._sender.send_rest(kept)
                kept.settle()
                self._is_over = is_complete
                self._count_missing(kept)
            except gevent.GreenletExit:
                kept.settle()  # so that the next retry does not send the same tasks again
                raise
            finally:
                self._pass = None
                self._sent |= kept.sent
                self._refused |= kept.refused
                self._unsure |= kept.unsure

    def _count_missing(self, kept: FailedTasks) -> None:
        self._vanished |= kept.vanished
        missing = (self.selected - self._seen.keys()) | self._vanished
        if missing and self._is_over:
            self.gave_way = kept.count_given_way(missing)

    def _deal_with_all(self, kept: FailedTasks, ends_at: float) -> bool:
        """Process kept tasks until ``ends_at``; return whether the pass is complete."""
        for task, known in self._looked_up(kept):
            self._deal_with(task, kept, known)
            self._moved_at = self._clock.monotonic()
            if self._has_met_all():
                return True
            if self._moved_at >= ends_at:
                return False
            give_way()
        return True

    def _has_met_all(self) -> bool:
        """Return whether no further message can concern this retry."""
        if self.unreported is not None:
            return False  # any message may be an unreported failure
        if self._queues:
            return False  # a task may have failed in a further queue
        return len(self._seen) == len(self.selected)

    def _looked_up(self, kept: FailedTasks) -> Iterator[tuple[FailedTask, Known]]:
        tasks = iter(kept)
        while batch := list(islice(tasks, LOOKED_UP_AT_A_TIME)):
            if self.unreported is not None:
                self._select_unreported(self.unreported, batch, kept)
            uuids = [each.id for each in batch if each.id in self.selected]
            known = self._parts.reruns.look_up(uuids, self._snapshots)
            for task in batch:
                yield task, known

    def _select_unreported(
        self, unreported: Unreported, tasks: Sequence[FailedTask], kept: FailedTasks
    ) -> None:
        others = [it for it in tasks if it.id not in self.selected and it.id not in self.expected]
        is_certain = unreported.among(others) if others else {}
        for task in (each for each in others if each.id in is_certain):
            details = kept.details(task)
            if not unreported.matches(task, details):
                continue
            if details.is_expected and not unreported.takes_expected:
                self.expected.add(task.id)
            elif is_certain[task.id]:
                self.selected.add(task.id)
            else:
                self.in_doubt.add(task.id)

    def _deal_with(self, task: FailedTask, kept: FailedTasks, known: Known) -> None:
        if task.id in self._seen:
            self._meet_again(task, kept, known)
        elif self._is_wanted(task):
            self._meet_first(task, kept, known)
        # The task that polls a chord is kept although it has succeeded.
        elif self._parts.facts.has_succeeded(task.id) and kept.details(task).name != UNLOCK_TASK:
            self.succeeded.add(task.id)
            if self.rate:
                kept.drop(task)

    def _is_wanted(self, task: FailedTask) -> bool:
        if task.id not in self.selected or task.failed_at < self.since:
            return False
        # A slow retry by filter may reach a task long after it has selected it.
        return self.unreported is None or not self._parts.facts.has_succeeded(task.id)

    def _meet_first(self, task: FailedTask, kept: FailedTasks, known: Known) -> None:
        standing, note = known.rerun_of(task.id, task.failed_at, is_atomic=kept.is_atomic)
        if not self._is_open(task.id, standing, note):
            if self.rate and standing is Standing.SENT:
                kept.drop(task)
            return
        correction = self.options.correction
        if correction is not None and correction.uuid == task.id:
            successor = self._successor_of(task.id, kept.details(task, is_whole=True))
            if successor is None:
                return  # it goes from its record, and a later retry drops the message
            task = replace(task, corrected=Corrected(correction, successor))
        self._seen[task.id] = task.failed_at
        if task.id not in self._awaited and kept.details(task).is_in_chord:
            self.in_chord.add(task.id)
        if self.rate:
            self._send(task, kept, known)

    def _successor_of(self, uuid: str, details: KeptDetails) -> str | None:
        """Return the id of a corrected message; None if it cannot be corrected."""
        if details.shape is None:
            return None
        if not details.shape.is_in_workflow:
            return str(uuid4())
        # Its workflow knows it by its id, and workers discard a cancelled one.
        return None if self._parts.facts.is_cancelled(uuid, details.group) else uuid

    def _send(self, task: FailedTask, kept: FailedTasks, known: Known) -> None:
        if task.queue and task.corrected is None:
            self._queues.setdefault(task.id, set()).add(task.queue)
        successor = task.corrected.successor if task.corrected else task.id
        self._sender.add(task, self._new_note(task.id, known, task.failed_at, successor), kept)

    def _meet_again(self, task: FailedTask, kept: FailedTasks, known: Known) -> None:
        """Drop a message that was already sent. Keep a message from a newer failure."""
        self._sender.send_rest(kept)
        is_sent = task.id in self._sent or task.id in kept.sent
        is_same_failure = task.failed_at == self._seen[task.id]
        if is_sent and is_same_failure:
            kept.drop(task)
        elif self._has_failed_in_further_queue(task):
            standing, _ = known.rerun_of(task.id, task.failed_at)
            if standing is Standing.OPEN:
                self._send(task, kept, known)

    def _has_failed_in_further_queue(self, task: FailedTask) -> bool:
        sent_to = self._queues.get(task.id)
        if not task.queue or sent_to is None:
            return False
        return task.queue not in sent_to

    # --- the tasks without a kept message --------------------------------------------------------

    def _go_through_records(self) -> None:
        met = (self._seen.keys() - self._vanished) | self.repeated.keys() | self._cut_off
        at = {uuid: task.at for uuid, task in self._snapshots.items()}
        oldest_first = iter(sorted(self.selected - met, key=lambda uuid: at.get(uuid, 0.0)))
        # What a slow retry has looked up must still be true when it sends. A dry run sends nothing.
        at_a_time = LOOKED_UP_AT_A_TIME if self.rate else PAGE_MAX
        while uuids := list(islice(oldest_first, at_a_time)):
            known = self._parts.reruns.look_up(uuids, self._snapshots)
            if self.rate and self.options.anew and not known.is_whole:
                raise Unavailable(_CANNOT_TELL)
            if self.rate:  # it may take hours, and workers may change their queues
                self._queues_of.cache_clear()
            for uuid in uuids:
                if self._is_open(uuid, *known.rerun_of(uuid)) and uuid in known.tasks:
                    self._deal_with_record(known.tasks[uuid], known)
                give_way()
        self._sender.send_rest(self._anew)

    def _deal_with_record(self, task: TaskSnapshot, known: Known) -> None:
        if self._parts.facts.has_succeeded(task.uuid):
            self.succeeded.add(task.uuid)
            return
        try:
            call = self._parts.recorded.whole(task, self.options.correction, self._queues_of)
        except CymeError as exc:
            self.unsendable = task.uuid, exc
            self.unsendables += 1
            return
        self.recorded.append(task.uuid)
        if self.rate and self.options.anew:
            successor = self._parts.recorded.new_id(call)
            note = self._new_note(task.uuid, known, None, successor)
            self._sender.add(FailedTask(task.uuid, task.at, (call, successor)), note, self._anew)
