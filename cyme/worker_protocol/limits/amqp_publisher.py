"""Publishes the messages of a session on RabbitMQ, and never waits for the end of an alarm.

During a memory or disk alarm, RabbitMQ stops reading a connection as soon as that publishes. So a
worker's session publishes on a second connection, and its permits go on working. RabbitMQ still
stores the messages of that moment when the alarm ends, so their outcome is *in doubt* until then.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from types import SimpleNamespace
from typing import Any

from amqp.exceptions import ChannelError
from amqp.method_framing import frame_writer

from cyme.worker_protocol.limits.session import ANSWER_S, NotParked


class Publisher:
    """Publishes with confirms on one channel of a connected Kombu connection.

    Attributes:
        returned: The exchanges and routing keys of the last messages that have reached no queue.
    """

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        connection.connection.sock.settimeout(ANSWER_S)
        connection.connection.on_blocked = lambda _reason: self._note_alarm(is_on=True)
        connection.connection.on_unblocked = partial(self._note_alarm, is_on=False)
        self._has_alarm = False
        self._settle_doubt: Callable[[], object] | None = None
        self._refused: set[int] = set()
        self.returned: set[tuple[str, str]] = set()
        self._open_channel()

    def _open_channel(self) -> None:
        self._channel = self._connection.channel()
        self._channel.confirm_select()
        self._channel.events["basic_return"].add(self._on_return)
        self._channel.events["basic_ack"].add(self._on_confirm)
        self._channel.events["basic_nack"].add(partial(self._on_confirm, is_refused=True))
        self._published = 0
        self._unconfirmed: set[int] = set()

    @property
    def is_blocked(self) -> bool:
        return self._has_alarm or self._settle_doubt is not None

    def check(self) -> None:
        """Raise ``NotParked`` during an alarm that the connection has met."""
        if self.is_blocked:
            raise NotParked("RabbitMQ has a memory or disk alarm, and accepts no messages")

    def publish(
        self,
        messages: Sequence[tuple[str, str, Any]],
        on_late: Callable[[list[bool]], object] = lambda _: None,
        *,
        at_once: bool = False,
    ) -> list[bool] | None:
        """Publish to exchanges with routing keys; return whether a queue has each message.

        Args:
            on_late: Gets the result from ``keep_alive``, if this call returns None for an alarm.
            at_once: No kill of this process may come between two of the messages.
        """
        self.check()
        self.returned.clear()
        self._refused.clear()
        try:
            with _in_one_write(self._connection.connection) if at_once else nullcontext():
                ways = [self._send(*each) for each in messages]
            while self._unconfirmed and not self._has_alarm:
                self._connection.drain_events()
        except ChannelError:
            self._channel.close()
            self._open_channel()
            raise

        def outcomes() -> list[bool]:
            return [tag not in self._refused and way not in self.returned for tag, way in ways]

        if self._unconfirmed:
            self._settle_doubt = lambda: on_late(outcomes())
            return None
        return outcomes()

    def keep_alive(self) -> None:
        take_in(self._connection)
        if self._settle_doubt is not None and not self._unconfirmed:
            self._settle_doubt()
            self._settle_doubt = None

    def _send(self, exchange: str, key: str, message: Any) -> tuple[int, tuple[str, str]]:
        self._published += 1
        self._unconfirmed.add(self._published)
        # Not basic_publish, which itself waits for the answer if the application asks for that.
        self._channel._basic_publish(message, exchange, key, mandatory=True)  # noqa: SLF001
        return self._published, (exchange, key)

    def _note_alarm(self, *, is_on: bool) -> None:
        self._has_alarm = is_on

    def _on_confirm(self, tag: int, multiple: bool, *, is_refused: bool = False) -> None:
        tags = {each for each in self._unconfirmed if each == tag or (multiple and each < tag)}
        self._unconfirmed -= tags
        if is_refused:
            self._refused |= tags

    def _on_return(self, _error: object, exchange: str, key: str, _message: object) -> None:
        self.returned.add((exchange, key))


@contextmanager
def _in_one_write(connection: Any) -> Iterator[None]:
    """Collect the frames of a py-amqp connection, and send them together."""
    frames = bytearray()
    usual = connection.frame_writer
    connection.frame_writer = frame_writer(connection, SimpleNamespace(write=frames.extend))
    try:
        yield
    finally:
        connection.frame_writer = usual
    connection.transport.write(frames)


def take_in(connection: Any) -> None:
    """Read what RabbitMQ has sent, and exchange heartbeats."""
    with suppress(socket.timeout):
        while True:
            connection.drain_events(timeout=0.001)
    connection.heartbeat_check()
