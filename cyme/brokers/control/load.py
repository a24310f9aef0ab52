"""Measures queues and workers for the scaler: the port ``LoadProbe``.

It has connections of its own, so a worker that is slow to answer it delays no poll of the
supervisor. It sends only Celery's own commands, which every worker understands.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence

from cyme.base.greenlets.cooperation import cooperatively
from cyme.brokers.answers import (
    answer_of,
    held_tasks,
    registered_in,
    tasks_begun,
)
from cyme.brokers.connection.serializers import Serialize
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.mailbox import PendingCommand, questions, usable_replies
from cyme.brokers.interfaces import ProbeOf
from cyme.models.inspection import Holding
from cyme.models.records import Broker
from cyme.models.scaling import WorkerLoad
from cyme.values import replace

#: The answers to this many earlier rounds may still arrive.
ROUNDS_MAX = 5

#: The broker has this long to return the echo, in seconds. Redis delivers one answer at a time, and
#: a branch on a busy machine needs seconds for those of a dozen workers.
ECHO_S = 10.0


class CeleryLoadProbe(CeleryControl):
    def __init__(
        self,
        branch_id: str,
        serialize: Serialize,
        probe_of: ProbeOf,
        broker: Broker,
    ) -> None:
        super().__init__(broker, f"{branch_id}-scaler", ECHO_S, serialize)
        self._queues = probe_of(broker)
        self._earlier: deque[PendingCommand] = deque(maxlen=ROUNDS_MAX)
        self._limited: set[str] | None = None  # the tasks that have a rate limit

    def depths(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, int]:
        statuses = self._queues.poll(queues, timeout_s=timeout_s) if queues else {}
        return {
            name: status.depth or 0
            for name, status in statuses.items()
            if status.depth is not None or status.is_missing
        }

    def loads(
        self, nodes: Sequence[str], *, with_scheduled: bool, timeout_s: float
    ) -> Mapping[str, WorkerLoad]:
        if not nodes:
            return {}
        names = ["stats", "active_queues", "active"]
        names += ["registered"] if with_scheduled or self._limited is None else []
        names += ["reserved", "scheduled"] if with_scheduled else ["reserved"]
        asked = questions(names, nodes)
        self._ask(asked, timeout_s)
        if registered := next((it.answers for it in asked if it.command == "registered"), None):
            of_workers = map(registered_in, cooperatively(list(registered.values())))
            self._limited = {name for each in of_workers if each for name in each.limits}
        loads: dict[str, WorkerLoad] = {}
        # A solo worker answers between two tasks, mostly too late and only one command.
        for stats in (*self._earlier, asked[0]):
            for node in stats.answers.keys() & nodes:
                load = self._load_of({"stats": stats.answers[node]})
                loads[node] = replace(load, active=load.slots or 1)
        replies = cooperatively(usable_replies(asked).items())
        loads |= {node: self._load_of(each) for node, each in replies}
        self._earlier.append(asked[0])
        for stats in self._earlier:
            stats.answers = {}
        return loads

    def close(self) -> None:
        self._queues.close()
        super().close()

    def _load_of(self, answers: Mapping[str, object]) -> WorkerLoad:
        answer = answer_of(answers)
        begun = tasks_begun(answers.get("stats"))
        return WorkerLoad(
            queues=answer.queues,
            slots=answer.slots,
            active=len(held_tasks(answers.get("active"), Holding.ACTIVE)),
            reserved=answer.reserved,
            begun=sum(begun.values()),
            scheduled=answer.scheduled if "scheduled" in answers else None,
            is_throttled=not begun.keys().isdisjoint(self._limited or ()),
        )
