"""Decides whether a message that the broker keeps for a worker is that of a worker which has ended.

Redis does not say who has a message. A successor whose events are still off may have taken it.
"""

from __future__ import annotations

from cyme.models.inspection import DeliveredTask
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.settling.rules.processes import ORDER_MARGIN_S


def is_same_delivery(task: SeenTask, delivered: DeliveredTask) -> bool:
    """Return whether no worker has taken a message after the last one that reported its task."""
    if task.statement.identity or (task.attempts and task.attempts[-1].first.statement.identity):
        return True  # a worker with Cyme renews the time, and reports each receipt
    # Kombu notes the time by the clock of the worker that reports the receipt.
    reported_at = task.attempts[-1].first.at if task.attempts else task.received_at or task.at
    return delivered.delivered_at < reported_at + ORDER_MARGIN_S
