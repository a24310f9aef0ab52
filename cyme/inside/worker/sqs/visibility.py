"""Keeps the messages of a live worker hidden at SQS, and records them for the case that it dies.

A native thread extends the visibility timeout of each message when half of it has passed. It has a
connection of its own (``extension_requests``), so it needs neither the event loop nor the branch.
The worker also lists the receipt handles in a journal, from which ``cyme.brokers.control.returns``
releases them.

Why this is safe:

* Nothing here deletes or sends a message. A fault can only change when SQS shows one again.
* An extension is as long as the queue's own timeout. So a message of a worker that is paused, cut
  off or without power returns about as soon as with plain Celery.
* Only a message that the worker still has is extended. That ends with its acknowledgement, its
  rejection, its return, the close of its channel, or a task that has ended without any of these.
* A task that is due and finds all slots taken is not extended, so SQS shows it again as with plain
  Celery. The worker does not begin a task whose timeout has passed, or is about to.
* A rejection waits for an extension that is under way. So SQS gets the application's
  ``backoff_policy`` last, and keeps to it.
* The journal drops a message before the worker rejects or returns it, and records when its timeout
  ends. So the branch releases no message that waits for a backoff or belongs to another worker.
* The branch releases only after the worker and its pool have ended, so no task runs beside its
  second delivery.
* SQS may answer the open poll of a dead worker, and hide those messages again. So the journal has
  the end of each poll, and a released message appears only then. A worker that has messages of a
  queue polls it briefly, to keep that wait short.

SQS hides a message for twelve hours at most. A call that keeps Python's global lock for half of the
timeout also stops the thread. In both cases the task is delivered again, as with plain Celery.
"""

from __future__ import annotations

import _thread
import logging
import os
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from itertools import count
from math import inf
from pathlib import Path
from typing import Any

from celery import bootsteps
from celery.worker import state
from kombu.transport import get_transport_cls

from cyme.inside.sqs_requests import BATCH_MAX, TRY_AGAIN, change_visibility, numbers_of
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.native_threads import has_greenlets, native
from cyme.inside.worker.passing_on import pass_on, slots_of
from cyme.inside.worker.sqs.extension_requests import (
    REQUEST_TIMEOUT_S,
    Answer,
    Requests,
    RequestsInChild,
)
from cyme.inside.worker.sqs.handle_journal import HandleJournal
from cyme.worker_protocol.handles import HIDDEN_S_MAX, HIDES_KEY, Handle
from cyme.worker_protocol.local_channel import HANDLES, VARIABLE

logger = logging.getLogger(__name__)

#: The thread looks for due messages this often, in seconds.
DUE_CHECK_PERIOD_S = 0.5
#: The shortest extension, in seconds. A shorter one would not outlast one slow request.
EXTENSION_S_MIN = 10
#: Extensions end this many seconds before Amazon's limit, which counts by Amazon's clock.
CLOCK_MARGIN_S = 60

#: The longest poll of a queue from which the worker has messages, in seconds.
BUSY_LONG_POLL_S = 4

#: A queue's timeout is read again after this many seconds.
TIMEOUT_KEPT_S = 60.0
#: Amazon's default timeout in seconds, which is assumed for a queue that cannot be read.
DEFAULT_TIMEOUT_S = 30

#: A task that was not extended begins only with so many seconds left, or a quarter of its timeout.
START_MARGIN_S = 2 * REQUEST_TIMEOUT_S

#: The longest pause after failures, in seconds.
PAUSE_S_MAX = 8.0


def install(hooks: Hooks) -> None:
    if VARIABLE not in os.environ:
        return
    if hooks.app.connection_for_read().transport.driver_type != "sqs":
        return
    is_solo = hooks.is_solo
    channel = get_transport_cls("sqs").Channel
    journal = HandleJournal(Path(os.environ[VARIABLE], HANDLES), hooks.worker.hostname)
    journal.open()
    taken = TakenMessages(journal, lambda: 1 if is_solo else slots_of(hooks.worker))
    extender = Extender(_requests_for(hooks), taken)
    receiving = _Receiving(hooks.worker, taken, extender.on_poll)
    hooks.wrap(channel, "_get_async", receiving.on_poll)
    hooks.wrap(channel, "_get_bulk", receiving.on_poll)
    hooks.wrap(channel, "_on_messages_ready", receiving.on_answer)
    hooks.wrap(channel, "_messages_to_python", receiving.on_blocking_answer)
    hooks.wrap(channel.QoS, "ack", taken.on_ack)
    hooks.wrap(channel.QoS, "reject", taken.on_reject)
    hooks.wrap(channel, "_restore", taken.on_restore)
    hooks.before_start(taken)
    hooks.add_step("worker", KeepsMessages, extender=extender)


def _requests_for(hooks: Hooks) -> Requests:
    if not has_greenlets():
        return Requests(hooks.app)
    requests = RequestsInChild(hooks.app)
    hooks.on(LifecycleEvent.STARTED, requests.fork)
    return requests


@dataclass(eq=False)
class Taken:
    """A message that the worker has. Its times are monotonic seconds.

    Attributes:
        extension_s: The length of each extension.
        hidden_at: When SQS last began to count its timeout, and ``hidden_s`` is that timeout.
        due_at: When its countdown ends.
        is_passed_over: Whether it was not extended when that was due, for lack of a slot.
        ended: The request of its task, once that has ended.
    """

    handle: Handle
    channel: Any
    extension_s: int
    received_at: float
    hidden_at: float
    hidden_s: int
    due_at: float = -inf
    has_begun: bool = False
    is_passed_over: bool = False
    ended: Any = None
    is_in_request: bool = False

    def used_part(self, now: float) -> float:
        return (now - self.hidden_at) / max(1, self.hidden_s)

    def may_begin(self, now: float) -> bool:
        left_s = self.hidden_at + self.hidden_s - now
        return not self.is_passed_over or left_s > min(START_MARGIN_S, self.hidden_s / 4)

    def next_s(self, now: float) -> int:
        """Return the length of an extension now; 0 if Amazon's limit allows none."""
        left_s = max(0, int(self.received_at + HIDDEN_S_MAX - CLOCK_MARGIN_S - now))
        return min(self.extension_s, left_s) if now + left_s > self.hidden_at + self.hidden_s else 0

    @property
    def is_abandoned(self) -> bool:
        """Whether Celery will never settle it, or has yet to decide after its task."""
        return bool(self.channel.closed or (self.ended and not self.ended.acknowledged))


class TakenMessages(Gate):
    """The messages that the worker has, by their receipt handles, which are their delivery tags.

    Args:
        count_slots: Returns how many tasks the worker can run at a time.

    Attributes:
        lapsed: The messages that SQS shows again, and whose tasks still wait in the worker.
    """

    def __init__(self, journal: HandleJournal, count_slots: Callable[[], int]) -> None:
        self._count_slots = count_slots
        self.lapsed: set[str] = set()
        self.journal = journal
        self.by_receipt: dict[str, Taken] = {}
        self.requesting = native(_thread, "allocate_lock")()

    @property
    def are_slots_taken(self) -> bool:
        return len(state.active_requests) >= self._count_slots()

    def add(self, taken: Taken) -> None:
        self.journal.add(taken.handle)
        self.by_receipt[taken.handle.receipt] = taken

    def drop(self, receipt: str) -> Taken | None:
        self.lapsed.discard(receipt)
        taken = self.by_receipt.pop(receipt, None)
        if taken is not None:
            self.journal.remove(taken.handle)
        return taken

    def let_lapse(self, taken: Taken) -> None:
        """Drop a message whose timeout has passed."""
        receipt = taken.handle.receipt
        if taken.is_passed_over and not taken.has_begun:
            self.lapsed.add(receipt)  # first, so that the gate finds it in one of the two
        if self.by_receipt.pop(receipt, None) is not None:
            self.journal.remove(taken.handle)

    def on_ack(self, original: Any, qos: Any, receipt: str) -> Any:
        self.drop(receipt)
        return original(qos, receipt)

    def on_reject(self, original: Any, qos: Any, receipt: str, *args: Any, **kwargs: Any) -> Any:
        self._give_up(receipt)
        return original(qos, receipt, *args, **kwargs)

    def on_restore(self, original: Any, channel: Any, message: Any, *args: Any) -> Any:
        self._give_up(message.delivery_tag)
        return original(channel, message, *args)

    def _give_up(self, receipt: str) -> None:
        """Drop a message, and wait for the end of a request that extends it."""
        taken = self.drop(receipt)
        if taken and taken.is_in_request and self.requesting.acquire(timeout=3 * REQUEST_TIMEOUT_S):
            self.requesting.release()

    def admit(self, request: Any) -> bool:
        receipt = request.message.delivery_tag
        taken = self.by_receipt.get(receipt)
        if receipt in self.lapsed or (taken and not taken.may_begin(time.monotonic())):
            self.drop(receipt)
            pass_on(request)
            return False
        if taken:
            taken.has_begun = True
            self.journal.change(taken.handle, runs=True, uuid=request.id, name=request.type)
        return True

    def on_ended(self, request: Any) -> None:
        if taken := self.by_receipt.get(request.message.delivery_tag):
            taken.ended = request
            self.journal.change(taken.handle, runs=False)


class _Receiving:
    """Notes all messages of an answer at once, because the first task may block the others."""

    def __init__(self, worker: Any, taken: TakenMessages, on_poll: Callable[[], None]) -> None:
        self._worker = worker
        self._taken = taken
        self._on_poll = on_poll
        self._numbers = count()
        self._answered_by: dict[str, float] = {}  # the end of the latest poll of each queue
        self._timeouts: dict[str, tuple[float, int | None]] = {}  # with when each was read

    def on_poll(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if not self._is_for_tasks(channel):
            return original(channel, queue, *args, **kwargs)
        usual_s = channel.wait_time_seconds
        if any(each.handle.queue == queue for each in self._taken.by_receipt.copy().values()):
            channel.wait_time_seconds = min(usual_s, BUSY_LONG_POLL_S)
        self._answered_by[queue] = time.monotonic() + channel.wait_time_seconds
        self._taken.journal.note_poll(queue, channel.wait_time_seconds)
        self._on_poll()
        try:
            return original(channel, queue, *args, **kwargs)
        finally:
            channel.wait_time_seconds = usual_s

    def on_answer(self, original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
        if answer and answer.get("Messages"):
            now = time.monotonic()
            at = min(now, self._answered_by.get(queue, now))
            answer = {**answer, "Messages": self._take(channel, queue, url, answer["Messages"], at)}
        return original(channel, url, queue, answer)

    def on_blocking_answer(self, original: Any, channel: Any, messages: Any, queue: str) -> Any:
        url = channel._new_queue(queue)  # noqa: SLF001 - as the original finds it
        return original(channel, self._take(channel, queue, url, messages, time.monotonic()), queue)

    def _take(self, channel: Any, queue: str, url: str, messages: Any, at: float) -> Any:
        """Note the messages that SQS handed over by ``at``, and return those that may run."""
        is_consumed = self._is_for_tasks(channel) and queue in channel._active_queues  # noqa: SLF001 - nothing else shows it
        if not is_consumed or queue in channel._noack_queues:  # noqa: SLF001 - as above
            return messages
        self._taken.journal.note_poll(queue, None)
        timeout_s = self._timeout_s(channel, queue, url)
        extension_s = max(EXTENSION_S_MIN, timeout_s or int(channel.visibility_timeout))
        hidden_at = at
        hidden_s = DEFAULT_TIMEOUT_S if timeout_s is None else timeout_s
        if time.monotonic() - at > max(1, hidden_s):
            # The answer lay unread while a task blocked the event loop. SQS refuses to extend the
            # messages that it has shown again since, and this worker must not run those too.
            with suppress(Exception):
                seconds = {each["ReceiptHandle"]: extension_s for each in messages}
                now = time.monotonic()
                refused = change_visibility(channel, queue, url, seconds)
                lost = {receipt for receipt, code in refused.items() if code != TRY_AGAIN}
                messages = [each for each in messages if each["ReceiptHandle"] not in lost]
                hidden_at = now
                hidden_s = extension_s
        until = time.time() - time.monotonic() + hidden_at + hidden_s
        for each in messages:
            number = next(self._numbers)
            receipt = each["ReceiptHandle"]
            handle = Handle(number, each["MessageId"], receipt, queue, url, until)
            taken = Taken(handle, channel, extension_s, at, hidden_at, hidden_s)
            with suppress(Exception):  # Kombu meets the same error
                headers = channel._message_to_python(each, queue, url)["headers"]  # noqa: SLF001 - only decodes
                uuid = str(headers["id"])
                name = str(headers["task"])
                handle.uuid = uuid  # only if the message has both
                handle.name = name
                if eta := headers.get("eta"):
                    taken.due_at = _monotonic_of(eta)
            self._taken.add(taken)
        return messages

    def _is_for_tasks(self, channel: Any) -> bool:
        """Return whether a channel is Celery's own. A task may use SQS too."""
        tasks = self._worker.consumer.task_consumer
        return tasks is not None and tasks.channel is channel

    def _timeout_s(self, channel: Any, queue: str, url: str) -> int | None:
        """Return the visibility timeout of a queue; None if it cannot be read."""
        read_at, timeout_s = self._timeouts.get(url, (None, None))
        if read_at is None or time.monotonic() - read_at > TIMEOUT_KEPT_S:
            with suppress(Exception):  # the user may lack the right
                attributes = numbers_of(channel, queue, url, "VisibilityTimeout")
                timeout_s = attributes["VisibilityTimeout"]
            self._timeouts[url] = time.monotonic(), timeout_s
        return timeout_s


def _monotonic_of(eta: str) -> float:
    """Return when a task is due. Never, if its time has a form that only Celery reads."""
    try:
        return datetime.fromisoformat(eta).timestamp() - time.time() + time.monotonic()
    except (OverflowError, TypeError, ValueError):
        return inf


class Extender:
    """The thread that extends visibility timeouts. It starts with the first poll.

    Attributes:
        is_denied: Whether SQS refused the last request to the application's user.
    """

    def __init__(self, requests: Requests, taken: TakenMessages) -> None:
        self._requests = requests
        self._taken = taken
        self._warnings: deque[str] = deque(maxlen=BATCH_MAX)
        self._is_started = False
        self._failures = 0
        self.is_denied = False

    def on_poll(self) -> None:
        """Start the thread, and log for it."""
        while self._warnings:
            logger.warning("%s", self._warnings.popleft())
        self._taken.journal.log_fault()
        if not self._is_started:
            self._is_started = True
            native(_thread, "start_new_thread")(self._run, ())

    def _run(self) -> None:
        sleep = native(time, "sleep")
        while True:
            self.extend_due()
            self._taken.journal.tend()
            sleep(min(PAUSE_S_MAX, DUE_CHECK_PERIOD_S * 2 ** min(self._failures // 2, 8)))

    def extend_due(self) -> None:
        """Extend the due messages. A queue that fails does not keep the others waiting."""
        failed: dict[str, Answer] = {}
        for batch in self._due_batches(time.monotonic()):
            queue = batch[0].handle.queue
            if queue not in failed:
                answer = self._extend(batch)
                if answer.error:
                    failed[queue] = answer
                else:
                    self.is_denied = False
        for queue, answer in failed.items():
            self.is_denied |= answer.is_denied
            if not self._failures:
                warning = f"The messages of {queue} cannot be kept hidden: {answer.error}"
                self._warnings.append(warning)
        self._failures = self._failures + 1 if failed else 0

    def _due_batches(self, now: float) -> Iterator[Sequence[Taken]]:
        """Yield the batches with a due message. Others of its queue fill a batch up."""
        by_queue: dict[str, list[Taken]] = {}
        are_slots_taken = self._taken.are_slots_taken
        for each in self._taken.by_receipt.copy().values():
            lacks_slot = are_slots_taken and not each.has_begun and now >= each.due_at
            each.is_passed_over |= lacks_slot and each.used_part(now) >= 1 / 2
            is_wanted = not lacks_slot and (each.has_begun or each.may_begin(now))
            if is_wanted and not each.is_abandoned and each.next_s(now):
                by_queue.setdefault(each.handle.queue, []).append(each)
            elif each.used_part(now) > 1:
                self._taken.let_lapse(each)
        for taken in by_queue.values():
            taken.sort(key=lambda each: -each.used_part(now))
            due = sum(each.used_part(now) >= 1 / 2 for each in taken)
            yield from (taken[start : start + BATCH_MAX] for start in range(0, due, BATCH_MAX))

    def _extend(self, batch: Sequence[Taken]) -> Answer:
        first = batch[0].handle
        with self._taken.requesting:
            try:
                for each in batch:  # first, so that a message is either dropped or waited for
                    each.is_in_request = True
                now = time.monotonic()
                wall = time.time()
                taken = self._taken.by_receipt
                kept = {it.handle.receipt: it for it in batch if it.handle.receipt in taken}
                seconds = {key: next_s for key, it in kept.items() if (next_s := it.next_s(now))}
                if not seconds:
                    return Answer({})
                answer = self._requests.extend(first.queue, first.url, seconds)
            finally:
                for each in batch:
                    each.is_in_request = False
        if answer.error:
            return answer
        for receipt, hidden_s in seconds.items():
            each = kept[receipt]
            if receipt not in answer.refused:
                each.is_passed_over = False
                each.hidden_at = now
                each.hidden_s = hidden_s
                self._taken.journal.change(each.handle, until=wall + hidden_s)
            elif answer.refused[receipt] != TRY_AGAIN:
                self._taken.let_lapse(each)
        return answer


class KeepsMessages(bootsteps.StartStopStep):  # type: ignore[misc]
    """Reports how long the worker can keep a message, for the diagnosis."""

    extender: Extender

    def info(self, _worker: Any) -> dict[str, int]:
        return {} if self.extender.is_denied else {HIDES_KEY: HIDDEN_S_MAX}
