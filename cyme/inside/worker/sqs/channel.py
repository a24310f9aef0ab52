"""Adapts a worker to Amazon SQS: its direct queue, its stop, and failed requests.

* The application may have ``predefined_queues``, or a user who may not create queues. The worker
  then lists its direct queue, and does not ask SQS for it.
* Without an event loop, Kombu waits for one queue after the other, by default for ten seconds. So
  does version 5.5 inside its event loop. An empty direct queue would add that time to each batch of
  tasks from the other queues.
* With an event loop, a stopping worker abandons its open requests. SQS may still answer them, and
  then hides those tasks for the whole visibility timeout (celery#8875).
* A request also stays open when its consumer is cancelled. Before version 5.7, its answer ends the
  worker. If the consumer is added again in time, Kombu polls that queue twice as often.
* Kombu never treats a failed request of the event loop as a lost connection. In version 5.7, one
  timeout or server error ends the worker. In all versions a throttled request does, and a request
  that gets no answer stays open for ever.
* Kombu gives the attributes of the application's FIFO queues to every queue that it creates.
* With a ``backoff_policy``, Kombu raises after it has returned a message to its queue.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from queue import Empty
from typing import Any
from urllib.parse import quote

import kombu
from celery.exceptions import WorkerShutdown
from celery.worker import state
from kombu.transport import get_transport_cls, virtual
from kombu.utils.imports import symbol_by_name

from cyme.inside.sqs_errors import is_refused, is_throttled
from cyme.inside.worker.deliveries import fields_of
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.spool import Spool
from cyme.worker_protocol.local_channel import REJECTED

logger = logging.getLogger(__name__)

#: Where a request blocks, the direct queue is read this often and for this long, in seconds.
READ_PERIOD_S = 20.0
READ_TIMEOUT_S = 1

#: SQS may answer this many seconds after the wait of a request has ended.
SQS_REPLY_MARGIN_S = 3.0

#: A worker counts as disconnected after this many failed requests in a row, until one succeeds or
#: it has made none for this many seconds.
FAILURES_MAX = 3
FAILURE_KEPT_S = 60.0

#: A request is given up after this many seconds. SQS answers a poll after 20 at the latest.
REQUEST_TIMEOUT_S = 30
#: The pause after a poll that failed or was throttled, in seconds.
FAILED_POLL_PAUSE_S = 1.0

#: The local channel names at most this many rejected tasks.
REJECTED_MAX = 5_000

#: SQS refuses these attributes for a standard queue.
_OF_FIFO = ("ContentBasedDeduplication", "DeduplicationScope", "FifoQueue", "FifoThroughputLimit")

#: These need boto3 or one version of Kombu, so only a worker on SQS imports them.
_CONNECTION = "kombu.asynchronous.aws.connection:AsyncAWSQueryConnection"
_CURL_CLIENT = "kombu.asynchronous.http.curl:CurlClient"
_URLLIB3_CLIENT = "kombu.asynchronous.http.urllib3_client:Urllib3Client"


def blocks_event_loop() -> bool:
    return bool(kombu.VERSION[:2] == (5, 5))


def install(hooks: Hooks) -> Callable[[], bool]:
    """Return a function that shows whether the worker reaches SQS."""
    channel = get_transport_cls("sqs").Channel
    if not hasattr(channel, "_loop1"):  # nothing else would notice that before a poll fails
        raise AttributeError("the channel of SQS has no _loop1")
    direct = _DirectQueue(f"dq.{hooks.worker.hostname.partition('@')[0]}")
    hooks.wrap(channel, "queue_declare", direct.declare)
    hooks.wrap(channel, "basic_consume", direct.consume)
    hooks.wrap(channel, "_get_bulk", direct.read)
    hooks.wrap(channel, "_create_queue", _create_queue)
    hooks.wrap(channel.QoS, "reject", _Rejections().reject)
    if kombu.VERSION < (5, 7):
        hooks.wrap(channel, "_on_messages_ready", _deliver_or_release)
    polls = _OpenPolls()
    hooks.wrap(channel, "_get_async", polls.begin)
    hooks.wrap(channel, "_on_messages_ready", polls.end)
    hooks.wrap(state, "maybe_shutdown", polls.maybe_shutdown)
    if blocks_event_loop():  # around ``polls.begin``, because it may make no request
        hooks.wrap(channel, "_get_async", direct.read_in_loop)
    failures = _FailedPolls()
    hooks.wrap(channel, "_on_messages_ready", failures.on_answer)
    hooks.wrap(channel, "_get_async", failures.pause)
    hooks.wrap(channel, "_get_bulk", failures.read)
    hooks.wrap(symbol_by_name(_CONNECTION), "_on_list_ready", failures.on_response)
    if blocks_event_loop():
        hooks.wrap(symbol_by_name(_URLLIB3_CLIENT), "get_pool", _with_timeout)
    else:
        hooks.wrap(symbol_by_name(_CURL_CLIENT), "add_request", _with_countdown)
    return failures.is_connected


def _create_queue(original: Any, channel: Any, name: str, attributes: Any) -> Any:
    """Create a standard queue without the attributes that only a FIFO queue can have."""
    options = channel.transport_options
    key = "sqs-creation-attributes"
    given = options.get(key)
    if not given or name.endswith(".fifo"):
        return original(channel, name, attributes)
    options[key] = {
        attribute: value
        for attribute, value in given.items()
        # The dead letters of a standard queue need a standard queue too.
        if attribute not in _OF_FIFO and not (attribute == "RedrivePolicy" and ".fifo" in value)
    }
    try:
        return original(channel, name, attributes)
    finally:
        options[key] = given


class _Rejections:
    """Names the tasks that SQS will deliver again, so that a cancel finds them."""

    def __init__(self) -> None:
        self._spool = Spool(REJECTED, files_max=REJECTED_MAX, bytes_max=1)

    def reject(self, original: Any, qos: Any, tag: str, requeue: bool = False) -> Any:
        if requeue:  # Kombu would look for its backoff in fields that the return has removed
            return virtual.QoS.reject(qos, tag, requeue=True)
        with suppress(Exception):  # a malformed message, or a full disk
            if _stays(qos, tag):
                self._spool.add(b"", suffix=quote(fields_of(qos.get(tag))["id"], safe=""))
                self._spool.trim()
        return original(qos, tag, requeue=False)


def _stays(qos: Any, tag: str) -> bool:
    """Return whether a rejected message stays at SQS. Since version 5.7, Kombu deletes some."""
    if not hasattr(qos, "is_backoff_task") or qos.is_backoff_task(tag):
        return True
    url = qos.get(tag).delivery_info["sqs_queue"]
    has_dead_letters, _ = qos.channel._redrive_policies.get(url, (True, 0))  # noqa: SLF001 - just read
    return bool(has_dead_letters)


def _with_timeout(original: Any, client: Any, request: Any) -> Any:
    pools = original(client, request)
    pools.connection_pool_kw["timeout"] = REQUEST_TIMEOUT_S
    return pools


def _with_countdown(original: Any, client: Any, request: Any) -> Any:
    """Give up a request after ``REQUEST_TIMEOUT_S`` in which the event loop ran.

    The timeout of curl would also count the time in which a solo worker runs a task. It would then
    discard an answer that has arrived, and SQS would hide those messages.
    """
    from pycurl import TIMEOUT_MS  # type: ignore[import-untyped]  # noqa: PLC0415 - it may be absent

    def begin(curl: Any) -> None:
        curl.setopt(TIMEOUT_MS, 0)  # the client uses each handle again
        count_down(curl, REQUEST_TIMEOUT_S)

    def count_down(curl: Any, left_s: int) -> None:
        if not curl.info or curl.info["request"] is not request:
            return
        if left_s:
            client.hub.call_later(1, count_down, curl, left_s - 1)
        else:
            curl.setopt(TIMEOUT_MS, 1)  # Kombu lets curl check its timeouts every second

    request.on_prepare = begin
    return original(client, request)


class _DirectQueue:
    def __init__(self, name: str) -> None:
        self._name = name
        self._is_forbidden = False
        self._due_at = 0.0

    def declare(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if queue == self._name and self._is_forbidden:
            return None
        try:
            return original(channel, queue, *args, **kwargs)
        except Exception as exc:
            if queue != self._name or not is_refused(exc):
                raise
            logger.info("This worker runs without its direct queue %s: %s", queue, exc)
            self._is_forbidden = True
            return None

    def consume(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if queue == self._name and self._is_forbidden:
            return None
        return original(channel, queue, *args, **kwargs)

    def read(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if queue != self._name:
            return original(channel, queue, *args, **kwargs)
        if time.monotonic() < self._due_at:
            raise Empty
        usual_s = channel.wait_time_seconds
        channel.wait_time_seconds = READ_TIMEOUT_S
        try:
            return original(channel, queue, *args, **kwargs)
        except Empty:
            self._due_at = time.monotonic() + READ_PERIOD_S
            raise
        finally:
            channel.wait_time_seconds = usual_s

    def read_in_loop(self, original: Any, channel: Any, queue: str, *args: Any, **kw: Any) -> Any:
        if queue != self._name:
            return original(channel, queue, *args, **kw)
        if time.monotonic() < self._due_at:
            return channel.hub.call_later(READ_TIMEOUT_S, channel._loop1, queue)  # noqa: SLF001 - as after an answer
        taken = len(channel.qos._delivered)  # noqa: SLF001
        usual_s = channel.wait_time_seconds
        channel.wait_time_seconds = READ_TIMEOUT_S
        try:
            return original(channel, queue, *args, **kw)
        finally:
            channel.wait_time_seconds = usual_s
            if len(channel.qos._delivered) == taken:  # noqa: SLF001 - nothing else shows it
                self._due_at = time.monotonic() + READ_PERIOD_S


def _deliver_or_release(original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
    if queue in channel._active_queues:  # noqa: SLF001 - nothing else shows it
        return original(channel, url, queue, answer)
    try:
        for message in answer.get("Messages") or ():
            channel.sqs(queue=channel.canonical_queue_name(queue)).change_message_visibility(
                QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0
            )
    except Exception as exc:  # noqa: BLE001 - they return after the visibility timeout
        logger.warning("Messages of the queue %s could not be returned: %s", queue, exc)
    return None


class _OpenPolls:
    """Allows one open request for each queue, and delays a warm stop until SQS has answered it.

    The worker then returns those tasks at once.
    """

    def __init__(self) -> None:
        self._until: dict[tuple[object, str], float] = {}  # by channel and queue
        self._is_stopping = False

    def begin(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        now = time.monotonic()
        self._until = {key: until for key, until in self._until.items() if until > now}
        if self._is_stopping or (channel, queue) in self._until:
            return None
        self._until[channel, queue] = now + channel.wait_time_seconds + SQS_REPLY_MARGIN_S
        return original(channel, queue, *args, **kwargs)

    def end(self, original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
        self._until.pop((channel, queue), None)
        return original(channel, url, queue, answer)

    def maybe_shutdown(self, original: Any) -> None:
        try:
            original()
        except WorkerShutdown:
            self._is_stopping = True
            if time.monotonic() >= max(self._until.values(), default=0.0):
                raise


def _asks_for_patience(response: Any) -> bool:
    if response.status >= HTTPStatus.INTERNAL_SERVER_ERROR:  # it may have no body
        return False
    return response.status == HTTPStatus.TOO_MANY_REQUESTS or is_throttled(response.read())


class _FailedPolls:
    """Polls again after a failure. A reconnect would deliver the running tasks a second time."""

    def __init__(self) -> None:
        self._in_a_row = 0
        self._last_at = 0.0
        self._paused_until = 0.0

    def on_response(self, original: Any, *args: Any) -> Any:
        response = args[-1]
        if response.status >= HTTPStatus.BAD_REQUEST and _asks_for_patience(response):
            self._on_throttled()
            return {}
        return original(*args)

    def on_answer(self, original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
        has_failed = isinstance(answer, list)  # Kombu passes an empty one
        self._count(has_failed=has_failed)
        return original(channel, url, queue, {} if has_failed else answer)

    def pause(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if time.monotonic() < self._paused_until:
            return channel.hub.call_later(FAILED_POLL_PAUSE_S, channel._loop1, queue)  # noqa: SLF001 - as after an answer
        return original(channel, queue, *args, **kwargs)

    def read(self, original: Any, channel: Any, *args: Any, **kwargs: Any) -> Any:
        """Poll without an event loop, where boto3 has tried several times before it raises."""
        try:
            return original(channel, *args, **kwargs)
        except Exception as exc:
            if getattr(exc, "operation_name", "") != "ReceiveMessage" or not is_throttled(exc):
                raise
            self._on_throttled()
            raise Empty from exc

    def _on_throttled(self) -> None:
        """A throttled worker reaches SQS, so it stays connected."""
        if time.monotonic() > self._paused_until + FAILURE_KEPT_S:
            logger.warning("SQS throttles this worker, which keeps asking for tasks.")
        self._paused_until = time.monotonic() + FAILED_POLL_PAUSE_S

    def _count(self, *, has_failed: bool) -> None:
        self._in_a_row = self._in_a_row + 1 if has_failed else 0
        self._last_at = time.monotonic()
        if has_failed:
            self._paused_until = self._last_at + FAILED_POLL_PAUSE_S
        if self._in_a_row == FAILURES_MAX:
            logger.warning("SQS fails or does not answer. This worker keeps asking for tasks.")

    def is_connected(self) -> bool:
        return self._in_a_row < FAILURES_MAX or time.monotonic() - self._last_at > FAILURE_KEPT_S
