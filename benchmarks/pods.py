"""Plays many workers in one process, because no single machine runs 500 real ones.

Each sends heartbeats, and answers commands with the replies of one real worker. Each line of the
standard input is a ``Fleet`` as JSON. The program prints a line when it has become that fleet.
"""

from __future__ import annotations

import os
import select
import sys
import time
from contextlib import nullcontext, suppress
from itertools import count
from typing import Any
from uuid import uuid4

import msgspec
from celery import Celery
from celery.events.event import get_exchange
from kombu import Consumer, Producer, Queue

from cyme.brokers.answers import QUESTIONS
from cyme.brokers.connection.connections import connection_to
from cyme.models.records import Broker

#: Celery's period of heartbeats, in seconds.
HEARTBEAT_S = 2.0
#: Each container has its own namespace. A watch joins events and answers by this pid.
PID = 1
STEP_S = 0.02
DEPARTURES_A_STEP = 8


class Fleet(msgspec.Struct, frozen=True):
    """The numbers of a fleet. Its live workers share ``heartbeats`` in each period.

    ``replaced`` of them have a new name and the next release, as during a rollout.
    """

    live: int = 1
    replaced: int = 0
    heartbeats: int = 500
    departed: int = 0
    queues: int = 20
    names: int = 100
    errors: int = 20
    releases: int = 10


class Pods:
    def __init__(self, url: str) -> None:
        app = Celery(broker=url)
        self._real = {command: _real_reply(app, command) for command in QUESTIONS}
        app.control.shutdown()
        self._fleet = Fleet(live=0)
        self._departed = 0
        self._beats = count()
        self._began_at = {"live": time.time()}  # by release
        self._beaten_until = time.monotonic()
        self._names: list[str] = []
        self._reading = app.connection_for_read()
        mailbox = app.control.mailbox.get_queue("pods")
        Consumer(self._reading, [mailbox], callbacks=[self._answer], no_ack=True).consume()
        writing = connection_to(Broker(url), "pods")
        self._producer = Producer(writing.default_channel)
        self._events = get_exchange(writing)(writing.default_channel)
        self._events.declare()
        self._together = getattr(writing.default_channel, "pipelined", nullcontext)

    def become(self, fleet: Fleet) -> None:
        for number in range(self._fleet.replaced, fleet.replaced):
            self._beat(self._node(number), "offline")
            self._began_at["next"] = time.time()
        self._fleet = fleet
        self._names = [f"shop.tasks.task{number}" for number in range(fleet.names)]
        for number in range(fleet.queues):
            Queue(f"queue{number}").declare(channel=self._producer.channel)
        while self._departed < fleet.departed:
            self._depart(self._departed)
            self._departed += 1
            if not self._departed % DEPARTURES_A_STEP:
                self.step()

    def step(self) -> None:
        while self._fleet.live and self._beaten_until < time.monotonic():
            self._beaten_until += HEARTBEAT_S / self._fleet.heartbeats
            number = next(self._beats) % self._fleet.live
            self._beat(self._node(number), "heartbeat", release=self._release(number))
        with suppress(TimeoutError):
            self._reading.drain_events(timeout=STEP_S)

    def _release(self, number: int) -> str:
        return "next" if number < self._fleet.replaced else "live"

    def _node(self, number: int) -> str:
        return f"celery@{self._release(number)}-{number}"

    def _depart(self, number: int) -> None:
        """Play the life of a worker: it runs one step of a workflow, and shuts down."""
        fleet = self._fleet
        node = f"celery@pod-{number}"
        uuid = str(uuid4())
        name = self._names[number % fleet.names]
        root = f"root-{number // 4}"
        self._beat(node, "online", release=f"v{number * fleet.releases // fleet.departed}")
        queue = f"queue{number % fleet.queues}"
        self._send(f"gen1@web-{number}", "task-sent", uuid=uuid, name=name, queue=queue)
        self._send(node, "task-received", uuid=uuid, name=name, root_id=root, parent_id=root)
        self._send(node, "task-started", uuid=uuid)
        if number % 37:
            self._send(node, "task-succeeded", uuid=uuid, runtime=0.01)
        else:
            self._send(node, "task-failed", uuid=uuid, exception=f"Error{number % fleet.errors}()")
        self._beat(node, "offline")

    def _beat(self, node: str, kind: str, **fields: object) -> None:
        self._send(node, f"worker-{kind}", freq=HEARTBEAT_S, active=0, loadavg=[0, 0, 0], **fields)

    def _send(self, node: str, kind: str, /, **fields: object) -> None:
        common = {"type": kind, "hostname": node, "timestamp": time.time(), "pid": PID, "clock": 1}
        self._publish(common | fields, self._events.name, kind.replace("-", "."), hostname=node)

    def _publish(self, body: object, exchange: str, key: str, **headers: str) -> None:
        self._producer.publish(
            msgspec.json.encode(body),
            exchange=exchange,
            routing_key=key,
            headers=headers,
            delivery_mode="transient",
            content_type="application/json",
            content_encoding="utf-8",
        )

    def _answer(self, command: dict[str, Any], _message: object) -> None:
        if not (to := command.get("reply_to")):
            return
        asked = set(command.get("destination") or ())
        ticket = command["ticket"]
        # Flower names an exchange. Redis must be asked for its queues, which a pipeline cannot do.
        with nullcontext() if to["exchange"] else self._together():
            for number in range(self._fleet.live):
                if (node := self._node(number)) in asked or not asked:
                    reply = {node: self._reply(command["method"], number)}
                    self._publish(reply, to["exchange"], to["routing_key"], ticket=ticket)

    def _reply(self, command: str, number: int) -> object:
        real = self._real.get(command, {"ok": "done"})
        match command:
            case "active_queues":
                return [real[0] | {"name": f"queue{number % self._fleet.queues}"}]
            case "registered":
                return self._names
            case "stats":
                began_at = self._began_at[self._release(number)]
                return real | {"pid": PID, "uptime": int(time.time() - began_at)}
        return real


def _real_reply(app: Celery, command: str) -> Any:
    for _ in range(60):
        for reply in app.control.broadcast(command, reply=True, limit=1):
            return next(iter(reply.values()))
    sys.exit("No real worker answers.")


def main() -> None:
    pods = Pods(os.environ["CELERY_BROKER_URL"])
    while line := sys.stdin.readline():
        pods.become(msgspec.json.decode(line, type=Fleet))
        print(flush=True)
        while not select.select([sys.stdin], [], [], 0)[0]:
            pods.step()


if __name__ == "__main__":
    main()
