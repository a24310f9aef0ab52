"""How tasks reach a broker, and how their results and failed messages come back."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.brokers.relay import Relay
from cyme.brokers.task_interfaces import FailedTasks
from cyme.brokers.tasks.failed_tasks import failed_tasks
from cyme.brokers.tasks.failed_tasks_files import FailedTaskFiles
from cyme.brokers.tasks.polling import PolledResults
from cyme.brokers.tasks.relayed_sender import RelayedSender
from cyme.brokers.tasks.replies import KeptResults, ReplyResults
from cyme.brokers.tasks.result_files import ResultFiles
from cyme.brokers.tasks.sender import TaskSender
from cyme.models.records import Broker


class TaskRoute(Struct, frozen=True):
    """Makes the objects for one broker. ``replies`` has the results of the backend ``rpc://``."""

    sender: Callable[[Broker], TaskSender | RelayedSender]
    replies: Callable[[Broker], ReplyResults | PolledResults]
    failed_tasks: Callable[[Broker], AbstractContextManager[FailedTasks]]


def direct_route(branch_id: str, kept: KeptResults, clock: Clock) -> TaskRoute:
    name = f"cyme-{branch_id}-tasks"
    return TaskRoute(
        sender=lambda broker: TaskSender(broker, name, clock),
        replies=lambda broker: ReplyResults(broker, branch_id, name, kept, clock),
        failed_tasks=lambda broker: failed_tasks(broker, name),
    )


def relayed_route(relay: Relay, clock: Clock) -> TaskRoute:
    return TaskRoute(
        sender=lambda broker: RelayedSender(broker, relay),
        replies=lambda broker: PolledResults(ResultFiles(broker, relay), clock),
        failed_tasks=lambda broker: nullcontext(FailedTaskFiles(broker, relay)),
    )
