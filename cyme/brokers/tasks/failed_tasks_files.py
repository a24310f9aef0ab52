"""Failed tasks in the local channels of all branches. Each stays where its worker ran."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

import gevent

from cyme.base.greenlets.gather import for_all
from cyme.brokers.relay import Relay
from cyme.brokers.task_interfaces import FailedTask
from cyme.brokers.tasks.corrected_messages import corrected_copy
from cyme.brokers.tasks.kept_details import kept_details
from cyme.brokers.tasks.messages import readdressed
from cyme.brokers.tasks.relayed_sender import RelayedSender
from cyme.errors import BrokerRefused, BrokerUnavailable
from cyme.models.prepared_tasks import PreparedTask
from cyme.models.records import BranchId, Broker
from cyme.models.tasks import KeptDetails
from cyme.worker_protocol.local_channel import FAILED

LIST_TIMEOUT_S: Final = 5.0
SEND_TIMEOUT_S: Final = 15.0

#: Properties of one delivery. A FIFO queue of SQS drops a message whose last one it has just seen.
_FLEETING: Final = frozenset(
    {"body_encoding", "delivery_info", "delivery_tag", "priority", "MessageDeduplicationId"}
)


class FailedTaskFiles:
    """The ``FailedTasks`` port. A file's name has the time of the failure and the task's id."""

    is_atomic = False

    def __init__(self, broker: Broker, relay: Relay) -> None:
        self.sent: set[str] = set()
        self.refused: set[str] = set()
        self.vanished: set[str] = set()
        self.unsure: frozenset[str] = frozenset()
        self._broker = broker
        self._relay = relay
        #: The files of each task with their branches, the latest last.
        self._files: dict[str, list[tuple[str, BranchId]]] = {}

    def __iter__(self) -> Iterator[FailedTask]:
        branches = self._relay.branches(self._broker)
        list_at = partial(self._relay.names, self._broker)
        names_by_branch = for_all(
            branches, lambda each: list_at(each, FAILED), timeout_s=LIST_TIMEOUT_S
        )
        if silent := branches.keys() - names_by_branch.keys():
            raise BrokerUnavailable(f"Branch {min(silent)!r} does not list its failed tasks.")
        self._files = {}
        for name, branch in sorted(
            (name, each) for each in names_by_branch for name in names_by_branch[each]
        ):
            self._files.setdefault(unquote(name.partition("-")[2]), []).append((name, branch))
        for uuid, files in sorted(self._files.items(), key=lambda each: each[1][-1]):
            yield FailedTask(uuid, int(files[-1][0].partition(".")[0]) / 1e9, None)

    def count_given_way(self, _task_ids: Collection[str], /) -> int:
        return 0  # workers do not note which files they drop

    def details(self, task: FailedTask, *, is_whole: bool = False) -> KeptDetails:
        about, body = self._kept(*self._files[task.id][-1])
        if not about:
            return KeptDetails()
        content_type = about["content_type"]
        return kept_details(
            about, about["headers"], about, body, content_type=content_type, is_whole=is_whole
        )

    def send(self, task: FailedTask) -> None:
        """Send the latest message of a task to each queue where the task has failed."""
        by_queue: dict[str, list[tuple[str, BranchId]]] = {}
        latest = {}
        for file in self._files[task.id]:
            about, body = self._kept(*file)
            if about:  # else it was dropped for newer tasks
                by_queue.setdefault(about.get("queue", ""), []).append(file)
                latest[about.get("queue", "")] = about, body
        for queue, files in by_queue.items():
            if self._send(task, *corrected_copy(*latest[queue], task.corrected)):
                self._remove(files)

    def _send(self, task: FailedTask, about: Mapping[str, Any], body: bytes) -> bool:
        exchange, routing_key, headers = readdressed(about, time.time())
        properties = about["properties"]
        message = PreparedTask(
            exchange=exchange,
            exchange_type="direct",
            routing_key=routing_key,
            content_type=about["content_type"],
            content_encoding=about["content_encoding"],
            headers=headers,
            properties={name: properties[name] for name in properties.keys() - _FLEETING},
            priority=properties.get("priority"),
            body=body,
        )
        # A check that fails has sent nothing, so only a failure after it leaves a doubt.
        self._relay.at_broker(self._broker, "depths", [], timeout_s=SEND_TIMEOUT_S)
        self.unsure |= {task.id}
        try:
            RelayedSender(self._broker, self._relay).send(message, timeout_s=SEND_TIMEOUT_S)
        except BrokerRefused:
            self.refused.add(task.id)
        else:
            self.sent.add(task.id)
        self.unsure -= {task.id}
        return task.id not in self.refused

    def drop(self, task: FailedTask) -> None:
        self._remove(self._files[task.id])

    def _remove(self, files: list[tuple[str, BranchId]]) -> None:
        for name, branch in files:
            self._relay.remove(self._broker, branch, FAILED, [name])

    def wait(self, duration_s: float) -> None:
        gevent.sleep(duration_s)

    def settle(self) -> None:
        """Do nothing: the broker has already answered each step."""

    def _kept(self, name: str, branch: BranchId) -> tuple[dict[str, Any], bytes]:
        data = self._relay.read(self._broker, branch, FAILED, [name]).get(name, b"")
        line, _, body = data.partition(b"\n")
        try:
            return json.loads(line), body
        except ValueError:  # it is gone, or the machine lost power while it was written
            return {}, b""
