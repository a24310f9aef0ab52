"""Collects the events that workers have written into the local channels of all branches."""

from __future__ import annotations

import time
from collections.abc import Mapping
from functools import partial
from typing import Final

import gevent

from cyme.base.greenlets.gather import for_all
from cyme.base.runtime.timers import timer_s
from cyme.brokers.events.intake import Intake
from cyme.brokers.events.time_slices import TimeSlices
from cyme.brokers.relay import EVENTS_PERIOD_S, Relay
from cyme.models.records import BranchId, Broker
from cyme.worker_protocol.local_channel import DROPPED, EVENTS

#: Seconds between two reads of a branch: after it had events, while it has instances of the app,
#: and otherwise. A worker that has moved may still finish tasks on its earlier branch.
BUSY_PERIOD_S: Final = 0.2
OWNER_S: Final = 0.5
OTHER_S: Final = EVENTS_PERIOD_S

#: After a round with this many files, the next one begins at once.
BACKLOG_FILES: Final = 8

#: The timeout for the branches to read or remove the event files of their workers, in seconds.
FILES_TIMEOUT_S: Final = 3.0

#: The events of one branch's files are taken within this many seconds, or dropped.
TAKING_TIMEOUT_S: Final = 30.0

#: A new leader waits this many seconds, because only one branch gets each file. The earlier leader
#: may still be reading, and a branch that has just started leads until it finds the others.
HANDOVER_S: Final = timer_s(4.0)


class EventFiles:
    """The event source of a relayed broker. It removes a file after it has processed it."""

    def __init__(self, broker: Broker, relay: Relay, intake: Intake, slices: TimeSlices) -> None:
        self._broker = broker
        self._relay = relay
        self._intake = intake
        self._slices = slices
        #: When each branch was read, and the files that it had then.
        self._read: dict[BranchId, tuple[float, Mapping[str, bytes]]] = {}

    def open(self) -> None:
        gevent.sleep(HANDOVER_S)

    def close(self) -> None:
        self._read.clear()

    def receive(self) -> bool:
        """Read the branches that are due, and return whether one of them had events."""
        branches = self._relay.branches(self._broker)
        now = time.monotonic()
        self._read = {each: self._read.get(each, (-OTHER_S, {})) for each in branches}
        due = [
            branch
            for branch, (at, files) in self._read.items()
            if files or now - at >= (OWNER_S if branches[branch] else OTHER_S)
        ]
        files_by_branch = for_all(
            due, partial(self._relay.read, self._broker, folder=EVENTS), timeout_s=FILES_TIMEOUT_S
        )
        for branch in due:
            before = self._read[branch][1]  # these are still there if their removal failed
            self._take(
                {
                    name: data
                    for name, data in files_by_branch.get(branch, {}).items()
                    if name not in before
                }
            )
            self._read[branch] = now, dict.fromkeys(files_by_branch.get(branch, before), b"")
        done = {branch: list(files) for branch, files in files_by_branch.items() if files}
        for_all(
            done,
            lambda each: self._relay.remove(self._broker, each, EVENTS, done[each]),
            timeout_s=FILES_TIMEOUT_S,
        )
        if sum(map(len, done.values())) < BACKLOG_FILES:
            gevent.sleep(BUSY_PERIOD_S)
        return bool(done)

    def _take(self, files: Mapping[str, bytes]) -> None:
        for name in sorted(files):
            if name.startswith(DROPPED) and files[name].isdigit():
                self._intake.finish(self._slices, TAKING_TIMEOUT_S, missed=int(files[name]))
            else:
                self._intake.put([files[name]], "application/json")
        self._intake.finish(self._slices, TAKING_TIMEOUT_S)
