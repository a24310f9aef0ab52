"""Failed tasks in the local channels of all branches. Each stays where its worker ran."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

import gevent

from cyme.brokers.relay import Relay
from cyme.brokers.task_interfaces import FailedTask
from cyme.brokers.tasks.kept_details import kept_details
from cyme.brokers.tasks.messages import renewed
from cyme.brokers.tasks.relayed_sender import RelayedSender
from cyme.errors import BrokerRefused, BrokerUnavailable, NotSupported
from cyme.greenlets.gather import for_all
from cyme.models.prepared_tasks import PreparedTask
from cyme.models.records import BranchId, Broker
from cyme.models.tasks import KeptDetails
from cyme.worker_protocol.local_channel import FAILED

LIST_S: Final = 5.0
SEND_S: Final = 15.0

#: Properties of one delivery. A FIFO queue of SQS drops a message whose last one it has just seen.
_FLEETING: Final = frozenset(
    {"body_encoding", "delivery_info", "delivery_tag", "priority", "MessageDeduplicationId"}
)


class FailedTaskFiles:
    """The ``FailedTasks`` port. A file's name has the time of the failure and the task's id."""

    def __init__(self, broker: Broker, relay: Relay) -> None:
        self.sent: set[str] = set()
        self.refused: set[str] = set()
        self.unsure: frozenset[str] = frozenset()
        self._broker, self._relay = broker, relay
        #: The files of each task with their branches, the latest last.
        self._files: dict[str, list[tuple[str, BranchId]]] = {}

    def __iter__(self) -> Iterator[FailedTask]:
        branches, list_at = (
            self._relay.branches(self._broker),
            partial(self._relay.names, self._broker),
        )
        found = for_all(branches, lambda each: list_at(each, FAILED), timeout_s=LIST_S)
        if silent := branches.keys() - found.keys() - found.failed_with(NotSupported):
            raise BrokerUnavailable(f"Branch {min(silent)!r} does not list its failed tasks.")
        self._files = {}
        for name, branch in sorted((name, each) for each in found for name in found[each]):
            self._files.setdefault(unquote(name.partition("-")[2]), []).append((name, branch))
        for uuid, files in sorted(self._files.items(), key=lambda each: each[1][-1]):
            yield FailedTask(uuid, int(files[-1][0].partition(".")[0]) / 1e9, None)

    def details(self, task: FailedTask) -> KeptDetails:
        about, body = self._kept(task)
        return kept_details(about, about["headers"], about, body) if about else KeptDetails()

    def send(self, task: FailedTask) -> None:
        about, body = self._kept(task)
        if not about:
            return  # it was dropped for newer tasks
        properties = about["properties"]
        message = PreparedTask(
            exchange=about["exchange"],
            exchange_type="direct",
            routing_key=about["routing_key"],
            content_type=about["content_type"],
            content_encoding=about["content_encoding"],
            headers=renewed(about["headers"], time.time()),
            properties={name: properties[name] for name in properties.keys() - _FLEETING},
            priority=properties.get("priority"),
            body=body,
        )
        # A check that fails has sent nothing, so only a failure after it leaves a doubt.
        self._relay.at_broker(self._broker, "depths", [], timeout_s=SEND_S)
        self.unsure |= {task.id}
        try:
            RelayedSender(self._broker, self._relay).send(message, timeout_s=SEND_S)
        except BrokerRefused:
            self.refused.add(task.id)
        else:
            self.sent.add(task.id)
        self.unsure -= {task.id}
        if task.id in self.sent:
            self.drop(task)

    def drop(self, task: FailedTask) -> None:
        for name, branch in self._files[task.id]:
            self._relay.remove(self._broker, branch, FAILED, [name])

    def wait(self, duration_s: float) -> None:
        gevent.sleep(duration_s)

    def settle(self) -> None:
        """Do nothing: the broker has already answered each step."""

    def _kept(self, task: FailedTask) -> tuple[dict[str, Any], bytes]:
        name, branch = self._files[task.id][-1]
        data = self._relay.read(self._broker, branch, FAILED, [name]).get(name, b"")
        line, _, body = data.partition(b"\n")
        try:
            return json.loads(line), body
        except ValueError:  # it is gone, or the machine lost power while it was written
            return {}, b""
