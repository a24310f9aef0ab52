"""A program that plays a fleet with tasks. Its argument is a ``Shape`` as JSON.

Each line of its standard input is an ``Order`` as JSON. It prints the id of the order's last task.
"""

from __future__ import annotations

import os
import random
import select
import sys
import time
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any, Literal, NamedTuple
from uuid import UUID

import msgspec
from celery import Celery
from kombu import Queue

from benchmarks.pods import PID, Fleet, Pods
from benchmarks.replay.player import Due, publish

#: An attached worker with 250 tasks a second sends so many in a batch.
TASKS_A_BATCH = 25
FAILING_PART = 0.05
#: About so many workers run the tasks of one name.
WORKERS_A_NAME = 10
#: Tasks wait in this queue.
QUEUE = "queue0"

#: Of the waiting messages, one in ``RARE_ONE_IN`` has the name ``RARE``.
RARE = "shop.tasks.task1"
RARE_ONE_IN = 40
_WORDS = ("parcel", "invoice", "Zürich", "façade", "заказ", "注文", "طلب", "A4", "2027-01-31")

Kind = Literal["plain", "attached", "failed", "workflow", "countdowns", "waiting", "end"]
Event = dict[str, Any]


class Shape(NamedTuple):
    """The numbers of a fleet. ``workflow`` is the size of its only workflow."""

    tasks: int
    names: int
    queues: int
    workers: int
    errors: int
    argument_words: int
    workflow: int
    countdowns: int
    waiting: int
    seed: int = 0

    def drawn(self, seed: int) -> Shape:
        """Return a shape whose numbers differ from these by up to a quarter."""
        chance = random.Random(seed)
        numbers = [round(each * chance.uniform(0.75, 1.25)) for each in self]
        return Shape(*numbers)._replace(seed=seed)


class Order(NamedTuple):
    kind: Kind
    tasks: int = 1


class BusyPods(Pods):
    def __init__(self, url: str, shape: Shape) -> None:
        super().__init__(url)
        self._shape = shape
        self._chance = random.Random(shape.seed)
        self._app = Celery(broker=url)
        self._connection = self._app.connection_for_write()
        self._clock = count(1)
        self._orders = count(1)
        self._root: str | None = None
        self._eta = (datetime.now(UTC) + timedelta(days=1)).isoformat()
        self._countdowns: dict[int, list[Event]] = defaultdict(list)  # by worker
        self._delete_queues()  # an interrupted run leaves its messages
        workers = shape.workers
        self.become(Fleet(live=workers, heartbeats=workers, queues=shape.queues, names=shape.names))

    def obey(self, order: Order) -> str:
        ids = [str(UUID(int=self._chance.getrandbits(128), version=4)) for _ in range(order.tasks)]
        if order.kind == "end":
            self._delete_queues()
        elif order.kind == "waiting":
            self._enqueue(ids)
        else:
            publish(self._connection, self._messages(order.kind, ids))
        return ids[-1]

    def _messages(self, kind: Kind, ids: list[str]) -> list[Due]:
        step = TASKS_A_BATCH if kind == "attached" else 1
        bodies: list[tuple[str, object]] = []
        for first in range(0, len(ids), step):
            worker = self._chance.randrange(self._shape.workers)
            lives = (self._life(kind, uuid, worker) for uuid in ids[first : first + step])
            events = [event for life in lives for event in life]
            if kind == "attached":
                bodies.append(("task.multi", events))
            else:
                bodies += [(event["type"].replace("-", "."), event) for event in events]
        return [(time.time(), key, msgspec.json.encode(body)) for key, body in bodies]

    def _life(self, kind: Kind, uuid: str, worker: int) -> list[Event]:
        """Return the events of one task."""

        def event(step: str, **fields: object) -> Event:
            sender = {"hostname": self._node(worker), "pid": PID, "clock": next(self._clock)}
            moment = {"timestamp": time.time(), "utcoffset": 0}
            return {"type": f"task-{step}", "uuid": uuid, **sender, **moment, **fields}

        chance = self._chance
        order = next(self._orders)
        groups = max(1, self._shape.workers // WORKERS_A_NAME)
        name = chance.choice(self._names[worker % groups :: groups])
        note = " ".join(chance.choices(_WORDS, k=self._shape.argument_words))
        kwargs = {"customer": f"c{order}@example.com", "note": note}
        call = {"name": name, "args": f"({order},)", "kwargs": repr(kwargs), "retries": 0}
        received = event("received", **call, root_id=uuid, parent_id=None, eta=None, expires=None)
        if kind == "countdowns":
            request = {"id": uuid, "name": name, "args": [order], "kwargs": {}}
            request["delivery_info"] = {"exchange": "", "routing_key": self._queues(worker)[0]}
            self._countdowns[worker].append({"eta": self._eta, "priority": 6, "request": request})
            return [received | {"eta": self._eta}]
        if kind == "workflow":
            received |= {"root_id": self._root or uuid, "parent_id": self._root}
            self._root = self._root or uuid
        started = event("started")
        if kind == "failed" or chance.random() < FAILING_PART:
            ended = event("failed", **self._error())
        else:
            ended = event("succeeded", result=repr({"order": order}), runtime=chance.random())
        if kind == "attached":
            ended["cyme_usage"] = [chance.randrange(100_000), 80_000, 0]  # us, and KiB twice
        return [received, started, ended]

    def _error(self) -> dict[str, str]:
        number = self._chance.randrange(self._shape.errors)
        frame = f'  File "/srv/shop/step{number}.py", line 7, in run\n    pay(order)\n'
        return {
            "exception": f"Error{number}('the payment was refused')",
            "traceback": f"Traceback (most recent call last):\n{frame}Error{number}: refused\n",
        }

    def _enqueue(self, ids: list[str]) -> None:
        with self._together():
            for number, uuid in enumerate(ids):
                name = self._names[0] if number % RARE_ONE_IN else RARE
                message = self._app.amqp.as_task_v2(uuid, name, [next(self._orders)])
                self._publish(message.body, "", QUEUE, **message.headers)

    def _delete_queues(self) -> None:
        for number in range(self._shape.queues):
            Queue(f"queue{number}")(self._connection.default_channel).delete()

    def _queues(self, worker: int) -> list[str]:
        queues = self._shape.queues
        return [f"queue{each}" for each in range(worker % queues, queues, self._shape.workers)]

    def _reply(self, command: str, number: int) -> object:
        if command == "active_queues":
            return [self._real[command][0] | {"name": name} for name in self._queues(number)]
        if command == "scheduled":
            return self._countdowns[number]
        reply: Any = super()._reply(command, number)
        if command == "stats":  # a worker fetches one more task for each countdown
            reply["prefetch_count"] += len(self._countdowns[number])
        return reply


def main() -> None:
    pods = BusyPods(os.environ["CELERY_BROKER_URL"], msgspec.json.decode(sys.argv[1], type=Shape))
    while True:
        pods.step()
        if select.select([sys.stdin], [], [], 0)[0]:
            print(pods.obey(msgspec.json.decode(input(), type=Order)), flush=True)


if __name__ == "__main__":
    main()
