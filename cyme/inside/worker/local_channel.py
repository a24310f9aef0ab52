"""Answers remote control and sends events over the local channel, and not over the broker.

Laws:

* A worker answers only while its consumer is connected. So a worker that has lost its broker is
  silent, as it is on any other broker.
* Where Celery has an event loop that never blocks, that loop answers. So a worker whose loop hangs
  is silent too. Elsewhere a thread answers.
* A worker that wakes up after a pause runs no command that the branch has given up.
"""

from __future__ import annotations

import json
import logging
import os
import signal
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

from celery.events.dispatcher import EventDispatcher
from celery.worker.pidbox import Pidbox
from kombu import serialization
from kombu.message import Message
from kombu.utils.json import dumps

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.life.sleeping import sleep
from cyme.inside.worker.spool import EventSpool
from cyme.inside.worker.sqs import channel as sqs
from cyme.worker_protocol.commands import ANSWER_IN
from cyme.worker_protocol.local_channel import CONTROL, FOLDERS, RUN_COMMAND, VARIABLE
from cyme.worker_protocol.sockets import socket_address, socket_name

logger = logging.getLogger(__name__)

#: The branch has this long to send a request, or to take an answer, in seconds.
BRANCH_S = 1.0
REQUEST_BYTES_MAX = 4 * 1024 * 1024

#: A worker counts as disconnected when one read from its broker takes longer, in seconds.
READ_S_MAX = 30.0


def install(hooks: Hooks) -> None:
    if VARIABLE not in os.environ:
        return
    directory = Path(os.environ[VARIABLE])
    for path in (directory.parent, directory, *(directory / each for each in FOLDERS)):
        path.mkdir(mode=0o700, exist_ok=True)
    transport = hooks.app.connection_for_read().transport
    driver = transport.driver_type
    # On Redis, other monitors may listen, so Celery sends the events there too.
    hooks.wrap(EventDispatcher, "_publish", _Events(is_broadcast=driver == "redis").publish)
    hooks.after(partial(setattr, EventDispatcher, "DISABLED_TRANSPORTS", frozenset()))
    is_connected = sqs.install(hooks) if driver == "sqs" else _Reads(hooks, transport).are_prompt
    control = LocalControl(is_connected)
    hooks.on(LifecycleEvent.CONSUMING, control.start)
    hooks.on(LifecycleEvent.CONSUMER_STOPPED, control.stop)
    hooks.add_command(RUN_COMMAND, _run)


class _Reads:
    """Notices a read from the broker that hangs. Most of these drivers would wait for ever."""

    def __init__(self, hooks: Hooks, transport: Any) -> None:
        self._due_at = inf
        if hasattr(getattr(transport, "Channel", None), "_get"):
            hooks.wrap(transport.Channel, "_get", self._get)

    def are_prompt(self) -> bool:
        return time.monotonic() < self._due_at

    def _get(self, original: Any, *args: Any, **kwargs: Any) -> Any:
        self._due_at = time.monotonic() + READ_S_MAX
        try:
            return original(*args, **kwargs)
        finally:
            self._due_at = inf


class _Events:
    """Serves Celery's own dispatchers: those of tasks, and that of a worker without an outbox."""

    def __init__(self, *, is_broadcast: bool) -> None:
        self._is_broadcast = is_broadcast
        self._spool = EventSpool()
        self._is_failing = False

    def publish(self, original: Any, dispatcher: Any, event: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            self._spool.write(event)
        except OSError as exc:  # tasks go on when the disk is full
            if not self._is_failing:
                logger.warning("This worker cannot write its events: %s", exc)
            self._is_failing = True
        else:
            self._is_failing = False
        return original(dispatcher, event, *args, **kwargs) if self._is_broadcast else None


class LocalControl:
    """Answers the branch while the consumer has a connection.

    Args:
        is_connected: For a transport that does not report a lost connection to Celery.
    """

    def __init__(self, is_connected: Callable[[], bool]) -> None:
        self._is_connected = is_connected
        self._listener: socket.socket | None = None
        self._hub: Any = None

    def start(self, consumer: Any) -> None:
        directory = os.environ[VARIABLE]
        name = socket_name(consumer.hostname)
        Path(directory, CONTROL, name).unlink(missing_ok=True)  # of an earlier worker
        self._listener = listener = socket.socket(socket.AF_UNIX)
        with socket_address(directory, name) as address:
            listener.bind(address)
        listener.listen()
        answer = partial(_answer_next, listener, Pidbox(consumer).node, self._is_connected)
        # A solo pool runs its tasks in the event loop.
        is_solo = type(consumer.pool).__module__ == "celery.concurrency.solo"
        is_blocked = consumer.connection.transport.driver_type == "sqs" and sqs.blocks_event_loop()
        self._hub = None if is_solo or is_blocked else consumer.hub
        if self._hub is None:
            threading.Thread(target=_serve, args=(listener, answer), daemon=True).start()
        else:
            listener.settimeout(0.0)
            self._hub.add_reader(listener, answer)

    def stop(self) -> None:
        listener = self._listener
        self._listener = None
        if listener is not None:
            if self._hub is not None:
                self._hub.remove(listener)
            with suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)  # the pool's processes have inherited it
            listener.close()


def _serve(listener: socket.socket, answer_next: Callable[[], bool]) -> None:
    while listener.fileno() >= 0:
        if not answer_next():
            sleep(0.1)


def _answer_next(listener: socket.socket, node: Any, is_connected: Callable[[], bool]) -> bool:
    """Answer one request; return whether there was one."""
    try:
        connection, _ = listener.accept()
    except OSError:
        return False
    with connection, connection.makefile("rb") as lines, suppress(OSError, ValueError):
        connection.settimeout(BRANCH_S)
        request = json.loads(lines.readline(REQUEST_BYTES_MAX))
        if time.monotonic() < request["until"] and is_connected():
            answers = [_answer(node, *command) for command in request["commands"]]
            text = dumps([node.hostname, answers], default=repr, skipkeys=True)
            connection.sendall(text.encode() + b"\n")
    return True


def _answer(node: Any, command: str, arguments: dict[str, Any]) -> object:
    try:
        return node.dispatch(command, arguments, **{ANSWER_IN: "json"})
    except SystemExit:  # the command shutdown, which must reach the main thread
        os.kill(os.getpid(), signal.SIGTERM)
        return None


class _LocalMessage(Message):  # type: ignore[misc]
    """A message that no broker has."""

    def ack(self, *_: object, **__: object) -> None:
        pass

    reject = requeue = ack


def _run(panel: Any, name: str, uuid: str, queue: str) -> dict[str, str]:
    app = panel.app
    consumer = panel.consumer
    task = app.amqp.create_task_message(uuid, name, (), {})
    serializer = getattr(app.tasks.get(name), "serializer", None) or app.conf.task_serializer
    content_type, encoding, body = serialization.dumps(task.body, serializer)
    message = _LocalMessage(
        body,
        content_type=content_type,
        content_encoding=encoding,
        headers=task.headers,
        properties=task.properties,
        delivery_info={"exchange": "", "routing_key": queue},
        accept=[content_type],
    )
    consumer.call_soon(lambda: consumer.task_consumer.on_message(message))
    return {"ok": uuid}
