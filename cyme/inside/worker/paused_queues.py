"""Keeps an attached worker from consuming from the queues that its app has paused.

A paused queue leaves only the consumer of the current connection. The application's selection of
queues stays as it is. So a resume brings back what the worker had, and nothing else.
"""

from __future__ import annotations

import logging
from typing import Any

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.limits.rounds import Rounds, new_alarm
from cyme.inside.worker.stored_rules import RULES_POLL_S, StoredRules, rules_of
from cyme.worker_protocol.commands import PAUSED_KEY

logger = logging.getLogger(__name__)


def install(hooks: Hooks) -> None:
    rules = rules_of(hooks.worker)
    if rules is None:
        return
    paused = PausedQueues(rules)
    hooks.on(LifecycleEvent.CONSUMING, paused.start)
    hooks.on(LifecycleEvent.CONSUMER_STOPPED, paused.stop)
    hooks.extend_consumer(_Pausing, cyme_paused=paused)
    hooks.wrap_command("active_queues", paused.list_with_active)
    hooks.after(lambda: rules.on_pauses.append(paused.wake))


class _Pausing:
    """A mixin for Celery's ``Consumer``, for the commands that add and cancel a queue."""

    cyme_paused: PausedQueues

    def add_task_queue(self, queue: str, *args: Any, **options: Any) -> None:
        if queue not in self.cyme_paused.held:
            super().add_task_queue(queue, *args, **options)  # type: ignore[misc]
            self.cyme_paused.follow()

    def cancel_task_queue(self, queue: str) -> None:
        self.cyme_paused.held.pop(queue, None)
        super().cancel_task_queue(queue)  # type: ignore[misc]


class PausedQueues:
    """Follows the pauses of the rules in the consumer's loop.

    Attributes:
        held: The queues that the worker would consume from without their pause, by name.
    """

    def __init__(self, rules: StoredRules) -> None:
        self.held: dict[str, Any] = {}
        self._rules = rules
        self._alarm: tuple[int, int] | None = None
        self._consumer: Any = None
        self._rounds: Rounds | None = None

    def start(self, consumer: Any) -> None:
        self._consumer = consumer
        self.held = {}
        self._hold_paused()
        self._alarm = self._alarm or new_alarm()
        self._rounds = Rounds(consumer, self._run_round, self._alarm)
        self._rounds.start()

    def stop(self) -> None:
        if self._rounds is not None:
            self._rounds.stop()
        self._rounds = None

    def wake(self) -> None:
        """Note that the pauses have changed. Any thread may call this."""
        rounds = self._rounds
        if rounds is not None:
            rounds.soon()

    def follow(self) -> None:
        if self._rounds is not None:
            self._hold_paused()
            self._release_resumed()

    def list_with_active(self, command: Any, state: Any, **arguments: Any) -> Any:
        """Answer ``active_queues``. The paused ones are still the worker's, and are marked."""
        paused = [{**each.as_dict(recurse=True), PAUSED_KEY: True} for each in self.held.values()]
        return [*command(state, **arguments), *paused]

    def _run_round(self) -> float:
        if self._consumer.hub is None:
            self._consumer.call_soon(self.follow)  # the timer's greenlet must not use the channel
        else:
            self.follow()
        return RULES_POLL_S

    def _hold_paused(self) -> None:
        tasks = self._consumer.task_consumer
        for queue in list(tasks.queues):
            if queue.name in self._rules.paused and self._keeps_tasks(queue):
                self.held[queue.name] = queue
                tasks.cancel_by_queue(queue.name)
                logger.info("Cyme: the queue %s is paused.", queue.name)

    def _release_resumed(self) -> None:
        resumed = [name for name in self.held if name not in self._rules.paused]
        if not resumed:
            return
        tasks = self._consumer.task_consumer
        for name in resumed:
            tasks.add_queue(self.held[name])
            del self.held[name]
            logger.info("Cyme: the queue %s is resumed.", name)
        if getattr(tasks.channel, "queue_order_strategy", None) == "priority":  # of Redis
            self._restore_order(tasks)
        tasks.consume()

    def _restore_order(self, tasks: Any) -> None:
        """Put the queues into the order of ``-Q`` again, which is their priority."""
        queues = {each.name: each for each in tasks.queues if self._keeps_tasks(each)}
        for selected in list(self._consumer.app.amqp.queues.consume_from.values()):
            if selected.name in queues:
                tasks.cancel_by_queue(selected.name)
                tasks.add_queue(queues[selected.name])

    def _keeps_tasks(self, queue: Any) -> bool:
        """Return whether tasks wait in a queue that has no consumer. A broadcast's get lost."""
        is_redis = self._consumer.connection.transport.driver_type == "redis"
        is_published = is_redis and getattr(queue.exchange, "type", "") == "fanout"
        return not (queue.auto_delete or queue.exclusive or is_published)
