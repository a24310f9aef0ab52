"""Asks workers for the arguments of their tasks in full depth, where their app shows arguments."""

from __future__ import annotations

from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.monitors import Brokers
from cyme.models.records import Broker
from cyme.watching.values.depths import ArgumentDepths
from cyme.worker_protocol.arguments import DEEP_COMMAND

#: Workers have this many seconds to answer. One that is late is asked again at its next heartbeat.
DEPTH_REPLY_TIMEOUT_S: Final = 2.0


def asking_for_depth(depths: ArgumentDepths, brokers: Brokers) -> PeriodicTask:
    """Return a task that runs only when a worker is due."""

    def ask_all() -> None:
        due = depths.pop_due()

        def ask(broker: Broker) -> object:
            control = brokers.control(broker)
            return control.ask(due[broker], DEEP_COMMAND, {}, timeout_s=DEPTH_REPLY_TIMEOUT_S)

        for_all(due, ask, timeout_s=2 * DEPTH_REPLY_TIMEOUT_S)

    task = PeriodicTask(ask_all, period_s=None, what="asking workers for whole arguments")
    depths.listen(task.wake)
    return task
