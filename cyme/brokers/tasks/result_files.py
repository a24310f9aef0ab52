"""The results of queued URLs, in the local channels of all branches."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.brokers.connection.calls import unavailable
from cyme.brokers.relay import Relay
from cyme.errors import BrokerUnavailable
from cyme.models.records import Broker
from cyme.worker_protocol.local_channel import RESULTS

#: The timeout for the branches to read a result from the files of their workers, in seconds.
RESULT_FILE_TIMEOUT_S: Final = 2.0

#: How Celery's file system backend names a result.
_PREFIX: Final = "celery-task-meta-"
_ID: Final = re.compile(r"[0-9a-f-]{36}")


class ResultFiles:
    """A ``ResultStore``."""

    def __init__(
        self, broker: Broker, relay: Relay, note: str = "", interval_s: float = 0.5
    ) -> None:
        self.broker = broker
        self.relay = relay
        self.note = note
        self.interval_s = interval_s
        self.url = self.broker.url

    def poll(self, task_ids: Sequence[str]) -> Mapping[str, bytes]:
        names = [f"{_PREFIX}{each}" for each in task_ids if _ID.fullmatch(each)]
        files_by_branch = for_all(
            self.relay.branches(self.broker),
            lambda branch: self.relay.read(self.broker, branch, RESULTS, names),
            timeout_s=RESULT_FILE_TIMEOUT_S,
        )
        files = [each for files in files_by_branch.values() for each in files.items()]
        # A task that was retried on another branch has an earlier state there.
        files.sort(key=lambda each: not each[1].startswith(b'{"status": "RETRY"'))
        # Celery does not write a file in one step.
        return {name.removeprefix(_PREFIX): data for name, data in files if data.endswith(b"}")}

    def absence(self, reason: object) -> BrokerUnavailable:
        return unavailable(self.url, reason)

    def close(self) -> None:
        """Do nothing: there is no connection."""
