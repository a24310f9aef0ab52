"""Lists the tasks that a worker has received and not ended.

Celery's own lists lack the tasks that wait for a rate limit, and name no task's queue or group.
"""

from __future__ import annotations

from typing import Any
from weakref import WeakSet

from celery import signals
from celery.worker import state

from cyme.inside.worker.deliveries import fields_of, groups_of, queue_of
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.running_jobs import take_back, unsent_job
from cyme.inside.worker.strategy_tasks import HandedReport, StrategyTasks
from cyme.inside.worker.termination import can_terminate
from cyme.worker_protocol.commands import HELD_COMMAND

#: An answer lists at most this many tasks.
TASKS_MAX = 50_000


class HeldRequests:
    """The requests of a worker. One that the pool may run has ``begun_at``.

    Attributes:
        consumer: Celery's consumer; None until the worker has connected.
    """

    def __init__(self) -> None:
        self.consumer: Any = None
        self.of_strategies = StrategyTasks()
        self._requests: WeakSet[Any] = WeakSet()

    def install(self, hooks: Hooks) -> None:
        """Follow the requests of the worker that is starting, and answer the command."""
        hooks.on(LifecycleEvent.CONSUMING, self.on_connected)
        hooks.connect(signals.task_received, self._on_received)
        hooks.add_step("worker", HandedReport, tasks=self.of_strategies)
        hooks.add_command(HELD_COMMAND, lambda _panel: self._described())

    def on_connected(self, consumer: Any) -> None:
        self.consumer = consumer
        # The broker delivers again the tasks that waited on the connection before.
        self._requests = WeakSet(self.running())

    def _on_received(self, request: Any, **_: object) -> None:
        if not self.of_strategies.keeps(request.id):
            self._requests.add(request)

    def waits(self, request: Any) -> bool:
        """Return whether a request waits for a slot, a rate limit or its ETA."""
        return not (request.acknowledged or has_begun(request)) and request in self._requests

    def waiting(self) -> list[Any]:
        return [each for each in list(self._requests) if self.waits(each)]

    def running(self) -> list[Any]:
        return [each for each in list(self._requests) if _runs(each)]

    def _described(self) -> dict[str, object]:
        running = self.running()
        waiting = self.waiting()
        tasks = [(each.type, each.message, has_begun(each)) for each in (*running, *waiting)]
        tasks += [
            (fields_of(each)["task"], each, False) for each in self.of_strategies.unacknowledged()
        ]
        return {
            "tasks": [
                {
                    "id": str(fields_of(message).get("id")),
                    "name": name,
                    **_shadow_of(message),
                    "queue": queue_of(self.consumer, message),
                    "groups": groups_of(message),
                    "runs": runs,
                }
                for name, message, runs in tasks[:TASKS_MAX]
            ],
            "unlisted": max(0, len(tasks) - TASKS_MAX) + self._unread(waiting),
            "can_terminate": self.consumer is not None and can_terminate(self.consumer.pool),
        }

    def _unread(self, waiting: list[Any]) -> int:
        """Return how many messages at most RabbitMQ has delivered that the worker has not read.

        A worker stops reading while its pool of greenlets is full.
        """
        is_blocked = any(each in state.reserved_requests for each in waiting)
        if not is_blocked or not self.consumer.pool.is_green:
            return 0
        if self.consumer.connection.transport.driver_type != "amqp":
            return 0
        # The event loop sends the acknowledgements, so those of running tasks may not be out yet.
        return max(0, int(self.consumer.qos.value) - len(waiting))


def _shadow_of(message: Any) -> dict[str, str]:
    shadow = fields_of(message).get("shadow")
    return {"shadow": str(shadow)} if shadow else {}


def has_begun(request: Any) -> bool:
    return hasattr(request, "begun_at") and unsent_job(request.pool, request) is None


def take_from_pool(request: Any) -> bool:
    """Take back a request that no pool process has been sent yet; return whether it was one."""
    is_taken = hasattr(request, "begun_at") and take_back(request.pool, request)
    if is_taken:
        del request.begun_at
    return is_taken


def _runs(request: Any) -> bool:
    if request in state.active_requests:
        return True
    return has_begun(request) and request in state.reserved_requests
