"""Returns the reserved tasks that a worker has not begun within the visibility timeout.

Other workers take such tasks from a plain worker, which still runs them if it recovers. They cannot
take them from this one, because it extends its records. So it returns them itself, in two steps:

1. Shortly before a task's timeout, the worker stops taking tasks until it has a free slot.
   Otherwise one of its open waits would take the task back.
2. At the next check, it returns the task to the front of its queue, and will not run it.

A task that waits for its countdown or its rate limit is not reserved, so it stays.
"""

from __future__ import annotations

import logging
import time
from functools import partial
from typing import Any

from celery.worker import state

from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.passing_on import pass_on, slots_of
from cyme.inside.worker.running_jobs import take_back

logger = logging.getLogger(__name__)

#: The worker checks this many times within a visibility timeout. The period stays between these
#: two, in seconds. The shorter one outlasts a ``BRPOP``.
_CHECKS = 10
_CHECK_PERIOD_MIN_S = 1.5
_CHECK_PERIOD_MAX_S = 10.0


class ReservedTasks:
    """The consumer's timer calls it, which also runs while a full pool blocks the consumer."""

    def __init__(self, messages: Messages) -> None:
        self._messages = messages
        self._consumer: Any = None
        self._timer_entry: Any = None
        self._overdue: set[Any] = set()

    def start(self, consumer: Any) -> None:
        self._consumer = consumer
        timeout_s = float(consumer.task_consumer.channel.visibility_timeout)
        period_s = min(max(timeout_s / _CHECKS, _CHECK_PERIOD_MIN_S), _CHECK_PERIOD_MAX_S)
        age_s_max = timeout_s - 2 * period_s
        self._timer_entry = consumer.timer.call_repeatedly(period_s, self.check, (age_s_max,))

    def stop(self) -> None:
        self._overdue = set()
        if self._timer_entry is not None:
            self._timer_entry.cancel()
            self._timer_entry = None

    def check(self, age_s_max: float) -> None:
        try:
            reserved = set(state.reserved_requests) - set(state.active_requests)
        except RuntimeError:  # a thread of the pool has just changed them
            return
        before = self._overdue
        self._overdue = {each for each in reserved if self._is_older(each, age_s_max)}
        if self._overdue:
            self._stop_taking()
        if still_waiting := self._overdue & before:
            self._return(still_waiting)

    def _is_older(self, request: Any, age_s: float) -> bool:
        message = request.message
        is_kept = not request.acknowledged and self._messages.owns(message.delivery_tag)
        return is_kept and bool(time.time() - message.cyme_delivered_at >= age_s)

    def _stop_taking(self) -> None:
        qos = self._consumer.task_consumer.channel.qos
        if "can_consume" not in vars(qos):
            qos.can_consume = partial(self._can_consume_with_free_slot, qos)

    def _can_consume_with_free_slot(self, qos: Any) -> bool:
        if len(state.reserved_requests) >= slots_of(self._consumer.controller):
            return False
        vars(qos).pop("can_consume", None)
        return bool(qos.can_consume())

    def _return(self, requests: set[Any]) -> None:
        self._messages.repair([each.message for each in requests])
        # The newest goes first, so the oldest ends up at the very front.
        ordered = sorted(requests, key=lambda each: -each.message.cyme_delivered_at)
        count = sum(self._return_one(each) for each in ordered)
        if count:
            logger.warning(
                "Cyme: no slot became free within the visibility timeout. "
                "Reserved tasks that return to their queue: %d",
                count,
            )

    def _return_one(self, request: Any) -> bool:
        tag = request.message.delivery_tag
        is_back_from_pool = take_back(self._consumer.pool, request)
        if not self._messages.release(tag, is_back_from_pool=is_back_from_pool):
            return False
        pass_on(request)
        self._messages.put_back(tag)
        return True
