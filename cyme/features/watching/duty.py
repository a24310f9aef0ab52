"""Keeps an app with the queues of the watched workers, and switches their task events on.

The queues become records, so everything that works on declared queues works on them. A record
outlives the last worker of its queue, which is how that loss is noticed.

The only command that changes a worker is ``enable_events``. Cyme declares a queue at the broker
only for an instance or a task that it sends, so these records change nothing there.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

from cyme.brokers.monitor import Brokers
from cyme.controller.apps import Apps
from cyme.controller.queues import Queues
from cyme.controller.use_cases import UseCases
from cyme.errors import BrokerUnavailable, Conflict, CymeError, InvalidRequest
from cyme.greenlets.rate_limited_log import RateLimitedLog
from cyme.models.access import Caller, Role
from cyme.models.changes import spec_with
from cyme.models.running_workers import Presence
from cyme.reports.unmanaged_workers import UnmanagedWorkers
from cyme.text.words import listed
from cyme.timers import timer_s

logger = logging.getLogger(__name__)

#: A worker forgets the command when it reconnects, so it is repeated this often, as Flower does.
ENABLE_EVENTS_PERIOD_S: Final = timer_s(5.0)
#: The first command waits for the heartbeats of workers, which show who does not answer it.
LISTEN_S: Final = timer_s(3.0)

#: Timeouts for a write and for the broadcast, and the pause between equal warnings, in seconds.
WRITE_TIMEOUT_S: Final = 10.0
COMMAND_TIMEOUT_S: Final = 3.0
LOG_PERIOD_S: Final = 600.0

_CALLER: Final = Caller(Role.ADMIN, "--watch")


class Watching(UseCases):
    _apps: Apps
    _queues: Queues
    _unmanaged_workers: UnmanagedWorkers
    _brokers: Brokers
    app: str | None  # None if this branch watches no workers
    _parameters: Mapping[str, object] | None = None  # that the branch's options give to the app

    def __post_init__(self) -> None:
        super().__post_init__()
        self._log = RateLimitedLog(logger, self._clock, period_s=LOG_PERIOD_S)
        self._has_stepped = False

    def pause_s(self) -> float:
        return ENABLE_EVENTS_PERIOD_S if self._has_stepped else LISTEN_S

    def keep_app(self) -> None:
        """Create the app, and follow a change of the options, such as a new password."""
        if self.app is None or not self._can_write():
            return
        app = self._records.app(self.app)
        parameters = {"broker": self._default_broker, **(self._parameters or {})}
        try:
            if app is None or spec_with(app.spec, parameters) != app.spec:
                self._apps.put(self.app, parameters, caller=_CALLER, timeout_s=WRITE_TIMEOUT_S)
        except CymeError as exc:
            self._log.warn("cannot watch the workers", exc.detail)

    def step(self) -> None:
        self._has_stepped = True
        self.keep_app()
        workers = self._unmanaged_workers
        if self.app is None or self._records.app(self.app) is None or not self._can_write():
            return
        try:
            if self._leaders.is_here(workers.watched_broker):
                workers.refresh()
                self._declare_queues(self.app)
                for each in workers.blind_spots():
                    self._log.warn("Cyme cannot see", each)
                # A new plain worker gets the command from the survey that finds it.
                if workers.may_broadcast() and not workers.are_all_attached():
                    control = self._brokers.control(workers.watched_broker)
                    control.tell_all("enable_events", {}, timeout_s=COMMAND_TIMEOUT_S)
        except BrokerUnavailable:
            pass  # the broker's monitor reports that
        except CymeError as exc:
            self._log.warn("cannot watch the workers", exc.detail)

    def nodes(self, queue: str | None = None) -> list[str]:
        """Return the known workers of a queue, or of any, without waiting."""
        workers = self._unmanaged_workers.watched_profiles().items()
        return [node for node, each in workers if each.queues and queue in {None, *each.queues}]

    def check_can_limit(self) -> None:
        """Raise if workers run, and none of them would apply a limit."""
        known = self._unmanaged_workers.watched_profiles().values()
        if any("limits" in each.announcement.additions for each in known):
            return
        surveyed = self._unmanaged_workers.list()
        workers = [each for each in surveyed if each.is_watched and each.state is not Presence.GONE]
        if workers and not any("limits" in each.additions for each in workers):
            raise Conflict(
                f"Cyme only watches {listed([each.node for each in workers])}, and no worker "
                "announces the addition for limits. Add 'import cyme_worker.attach' to the "
                "application, or use 'cyme adopt'."
            )

    def _declare_queues(self, app: str) -> None:
        workers = self._unmanaged_workers.watched_profiles().values()
        for name in sorted({name for each in workers for name in each.lasting_queues}):
            if self._records.queue(app, name) is None:
                try:
                    self._queues.put(app, name, caller=_CALLER, timeout_s=WRITE_TIMEOUT_S)
                except InvalidRequest as exc:
                    self._log.warn("cannot watch a queue", exc.detail)
