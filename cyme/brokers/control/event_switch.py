"""The port ``EventSwitch``: switches task events on at RabbitMQ, and takes them back.

A plain worker publishes its events from the loop that takes its tasks. During an alarm that loop
blocks, although only a worker that empties its queue can end the alarm. Laws:

* the switch sends ``enable_events`` only while it can hold a ``disable_events`` (``HeldCommands``);
* it holds that command for the workers that have answered that their events were off, however late
  they answer, and for those of a watch that has ended. All others keep their events.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from math import inf
from typing import Final

import gevent
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask, aligned
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.serializers import (
    Decode,
    DecoderOf,
    Serialize,
    Serialized,
    by_stock_serializer,
    no_decoder,
    read,
)
from cyme.brokers.control.held_commands import HeldCommand, HeldCommands
from cyme.brokers.control.mailbox import NAMESAKES_MAX
from cyme.brokers.surveys import AlarmFollower
from cyme.errors import CymeError
from cyme.models.latest import Latest
from cyme.models.records import Broker
from cyme.worker_protocol.commands import ANSWER_IN, READS_OWN_TYPES

logger = logging.getLogger(__name__)

#: The pause between two probes for an alarm, in seconds. The events of a fast worker fill the
#: buffers of its connection in about a second. Without any such worker, the pause is longer.
PROBE_PERIOD_S: Final = 0.25
IDLE_PERIOD_S: Final = 1.0

#: Held commands are replaced this often. RabbitMQ's ``consumer_timeout`` is at least a minute.
RENEWAL_PERIOD_S: Final = 30.0

#: A worker is forgotten after so many seconds without an answer. A solo worker's task may be long.
WORKER_KEPT_S: Final = 86_400.0
WORKERS_MAX: Final = 4_000
#: The names in one command must fit into a frame of AMQP, as a header.
NODES_PER_COMMAND: Final = 200

#: Timeouts for the broker and for the round at the end, and the pause between equal warnings.
BROKER_TIMEOUT_S: Final = 8.0
LAST_ROUND_S: Final = 0.5
LOG_PERIOD_S: Final = 600.0

#: Celery's answer if the events were off.
_SWITCHED_ON: Final = "task events enabled"
#: A node name in a reply that cannot be decoded. Pickle puts two bytes before it.
_NODE_NAME: Final = re.compile(rb"(?:\x8c.)?([\w.-]*@[\w.-]+)", re.DOTALL)


class _Switched(Struct):
    """A node name whose events Cyme has switched on. Moments are monotonic seconds."""

    at: float
    answered_at: float
    workers: int = 1  # they take turns with the commands for their name


class RabbitEventSwitch:
    """The ``EventSwitch`` port. It connects at the first ``turn_on``."""

    def __init__(
        self,
        branch_id: str,
        clock: Clock,
        serialize: Serialize = by_stock_serializer,
        decoder_of: DecoderOf = no_decoder,
    ) -> None:
        self._name = f"cyme-{branch_id}-switch"
        self._clock = clock
        self._serialize = serialize
        self._decoder_of = decoder_of
        self._log = RateLimitedLog(logger, clock, period_s=LOG_PERIOD_S)
        self._task = PeriodicTask(self._round, period_s=self._pause_s, what="switching events")
        self._followers: list[AlarmFollower] = []
        self._broker: Broker | None = None
        self._commands: HeldCommands | None = None
        self._decode: Decode = read
        self._switched: Latest[str, _Switched] = Latest(WORKERS_MAX)
        self._refusing: Latest[str, None] = Latest(WORKERS_MAX)
        self._is_wanted = False
        self._sent_at = -inf
        self._held: Mapping[str, int] = {}
        self._held_at = -inf
        self._alarm_since: float | None = None  # seconds since 1970

    def start(self) -> None:
        self._task.start()

    def stop(self, timeout_s: float) -> None:
        self._task.stop(timeout_s)
        with suppress(CymeError), gevent.Timeout(LAST_ROUND_S, False):
            if (commands := self._commands) is not None:  # a worker may have just answered
                self._receive(commands)
                self._hold(commands)
        self._close()

    def turn_on(self, broker: Broker) -> None:
        self._broker = broker
        self._is_wanted = True
        self._task.wake()

    def refuses(self, node: str) -> bool:
        return node in self._refusing

    def note_age(self, node: str, age_s: float) -> None:
        switched = self._switched.get(node)
        if switched is not None and switched.at < self._clock.monotonic() - age_s:
            del self._switched[node]

    def note_namesakes(self, node: str, workers: int) -> None:
        if node in self._switched:
            self._switched[node].workers = min(workers, NAMESAKES_MAX)

    def follow(self, follower: AlarmFollower) -> None:
        self._followers.append(follower)

    # --- one round ------------------------------------------------------------------------------

    def _pause_s(self) -> float | None:
        if self._commands is None:
            return IDLE_PERIOD_S if self._switched else None
        awaits_replies = self._clock.monotonic() - self._sent_at < IDLE_PERIOD_S
        return PROBE_PERIOD_S if self._switched or awaits_replies else aligned(IDLE_PERIOD_S)

    def _round(self) -> None:
        assert self._broker is not None
        try:
            commands = self._connected(self._broker)
            self._receive(commands)
            if self._switched or self._is_wanted:
                self._call(commands, commands.probe)
            if commands.is_blocked:
                self._take_back(commands)
                return
            self._hold(commands)
            if self._is_wanted and not commands.is_blocked:
                self._enable(commands)
        except CymeError as exc:
            if "ACCESS_REFUSED" in exc.detail:  # the broker's monitor reports an outage
                self._log.warn("cannot switch task events on", exc.detail)

    def _connected(self, broker: Broker) -> HeldCommands:
        if self._commands is not None and self._commands.broker == broker:
            return self._commands
        self._close()
        commands = self._commands = HeldCommands(broker, self._name)
        self._call(commands, commands.open)
        self._is_wanted = True  # the end of the last connection may have switched events off
        return commands

    def _close(self) -> None:
        commands = self._commands
        self._commands = None
        self._held = {}
        if commands is not None:
            commands.close()

    def _call(self, commands: HeldCommands, call: Callable[[], None]) -> None:
        with answering(commands.broker, BROKER_TIMEOUT_S, self._close):
            call()

    def _receive(self, commands: HeldCommands) -> None:
        self._call(commands, commands.take_in)
        now = self._clock.monotonic()
        for node in commands.pop_inherited():
            self._switched.setdefault(node, _Switched(now, now))
            self._held_at = -inf
        for reply in commands.pop_replies():
            for node, answer in _answers_in(reply, self._decode).items():
                self._take_answer(node, answer, now)

    def _take_answer(self, node: str, answer: object, now: float) -> None:
        if answer == {"ok": _SWITCHED_ON}:
            self._switched.setdefault(node, _Switched(now, now)).at = now
        if node in self._switched:
            self._switched[node].answered_at = now
            self._switched.move_to_end(node)
        if isinstance(answer, Mapping) and "error" in answer:
            self._refusing[node] = None
        else:
            self._refusing.pop(node, None)

    def _take_back(self, commands: HeldCommands) -> None:
        self._call(commands, commands.release)
        self._held = {}
        if not self._switched:
            return
        self._is_wanted = True
        if self._alarm_since is None:
            self._alarm_since = self._clock.wall()
            logger.warning("the broker has an alarm, so the task events of plain workers are off")
        self._report(commands.broker, self._alarm_since)

    def _report(self, broker: Broker, since: float) -> None:
        for follower in self._followers:
            follower(broker, self._switched.keys(), since)

    def _hold(self, commands: HeldCommands) -> None:
        now = self._clock.monotonic()
        for node in [
            it for it, each in self._switched.items() if now - each.answered_at > WORKER_KEPT_S
        ]:
            del self._switched[node]
        wanted = {node: each.workers for node, each in self._switched.items()}
        if wanted == self._held and now - self._held_at < RENEWAL_PERIOD_S:
            return
        disabling = list(self._disabling(commands.broker, wanted))
        self._call(commands, lambda: commands.hold(disabling))
        self._held = wanted
        self._held_at = now

    def _disabling(self, broker: Broker, workers: Mapping[str, int]) -> Iterator[HeldCommand]:
        names = sorted(workers)
        for first in range(0, len(names), NODES_PER_COMMAND):
            nodes = names[first : first + NODES_PER_COMMAND]
            # It asks for no reply, because the worker would have to publish that.
            body = {"method": "disable_events", "arguments": {}, "destination": nodes}
            command = HeldCommand(self._serialize(body, broker), nodes)
            yield from [command] * max(workers[each] for each in nodes)

    def _enable(self, commands: HeldCommands) -> None:
        self._is_wanted = False
        body = {
            "method": "enable_events",
            "arguments": {},
            "reply_to": {"exchange": "", "routing_key": commands.reply_queue},
            "ticket": self._name,
            ANSWER_IN: "json",
            READS_OWN_TYPES: True,
        }
        message = self._serialize(body, commands.broker)
        self._call(commands, lambda: commands.broadcast(message))
        self._sent_at = self._clock.monotonic()
        if self._alarm_since is not None:
            self._report(commands.broker, self._alarm_since)
            self._alarm_since = None
            logger.info("the alarm has ended, so the task events of plain workers are on again")
        self._decode = self._decoder_of(commands.broker) or read  # last, as it may take a while


def _answers_in(reply: Serialized, decode: Decode) -> Mapping[str, object]:
    """Return the answer in a reply by its node name.

    A worker obeys a command in JSON even if it answers in a format that only its application reads.
    """
    try:
        body = read(reply) if reply.content_type == "application/json" else decode(reply)
    except (ValueError, CymeError):
        name = _NODE_NAME.search(reply.body)
        is_switched = name and _SWITCHED_ON.encode() in reply.body
        return {name[1].decode(): {"ok": _SWITCHED_ON} if is_switched else {}} if name else {}
    return body if isinstance(body, Mapping) else {}
