"""The brokers in use. Each has its own monitor, so a hung broker delays no other."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import cast

from gevent.pool import Group

from cyme.base.clock import Clock
from cyme.brokers.interfaces import BrokerView, Control
from cyme.brokers.keys import broker_key
from cyme.brokers.measures import BrokerMeasures
from cyme.brokers.monitor import BrokerMonitor, PollAnswer, PolledNodes
from cyme.errors import Overloaded
from cyme.models.records import Broker
from cyme.models.releases.outages import Outages, ages_s
from cyme.store.journal.log import Journal

BROKERS_MAX = 64

#: The connection to a broker is closed after this many seconds without use.
IDLE_CLOSE_S = 60.0
#: The same for a failing login that a working one has replaced, which would raise a false alert.
#: Also for a kept broker beside the same URL with an application's options, to save a connection.
REPLACED_CLOSE_S = 5.0


class ControlInTurn:
    """A ``Control`` for many callers. It can forward every method, as all take a timeout."""

    def __init__(self, monitor: BrokerMonitor) -> None:
        self._monitor = monitor

    def close(self) -> None:
        """Do nothing: the connection is the monitor's."""

    def __getattr__(self, method: str) -> Callable[..., object]:
        return partial(self._monitor.call, method)


class Brokers:
    """All brokers in use, keyed by their URL and the application's broker options.

    Attributes:
        control_of: Makes the control of a broker, which connects at its first call.
        journal: Records outages.
        interval_s: Seconds between two polls of a broker's workers.
        stretch: Returns the interval's factor for full polls, 1 or more. Called for each full poll.
    """

    def __init__(
        self,
        control_of: Callable[[Broker], Control],
        clock: Clock,
        journal: Journal,
        *,
        interval_s: float = 10.0,
        stretch: Callable[[], float] = lambda: 1.0,
    ) -> None:
        self._control_of = control_of
        self._clock = clock
        self._new_monitor = partial(
            BrokerMonitor,
            clock=clock,
            journal=journal,
            interval_s=interval_s,
            stretch=stretch,
            on_status_update=self._notify,
        )
        self._monitors: dict[Broker, BrokerMonitor] = {}
        self._kept: set[Broker] = set()
        self._leaving = Group()
        self._on_status_update: Callable[[], None] = lambda: None

    def notify(self, on_status_update: Callable[[], None]) -> None:
        """Set the callback for new poll answers and state changes of any broker."""
        self._on_status_update = on_status_update

    def monitor_of(self, broker: Broker) -> BrokerMonitor:
        """Return the monitor of a broker, and start it at the first call.

        Raises:
            Overloaded: ``BROKERS_MAX`` brokers are in use already.
        """
        monitor = self._monitors.get(broker)
        if monitor is None:
            if len(self._monitors) >= BROKERS_MAX:
                self.leave_idle()
            if len(self._monitors) >= BROKERS_MAX:
                raise Overloaded(
                    f"This branch already uses {BROKERS_MAX} brokers. Use another branch for "
                    "instances on more brokers."
                )
            monitor = self._monitors[broker] = self._new_monitor(broker, self._control_of(broker))
            monitor.start()
        return monitor

    def keep(self, broker: Broker) -> BrokerMonitor:
        """Monitor a broker's URL for as long as this branch runs, even if it is unused."""
        monitor = self.monitor_of(broker)
        self._kept.add(broker)
        return monitor

    def view_of(self, broker: Broker) -> BrokerView:
        """Return a broker's observed state. A broker beyond ``BROKERS_MAX`` counts as down."""
        try:
            return self.monitor_of(broker).view
        except Overloaded as exc:
            return BrokerView(False, 0.0, exc.detail, fault=exc.detail)

    def back_s(self, broker: Broker) -> float | None:
        """Return the seconds since a broker recovered; None if it is down or has never been."""
        view = self.view_of(broker)
        return self._clock.monotonic() - view.since if view.up and view.revived else None

    def outages_s(self, broker: Broker) -> Outages:
        """Return how many seconds ago the outages of a broker began and ended."""
        monitor = self._monitors.get(broker)
        return () if monitor is None else ages_s(monitor.outages, self._clock.monotonic())

    def take_answers(self) -> Mapping[str, PollAnswer]:
        return {
            node: answer
            for monitor in self._monitors.values()
            for node, answer in monitor.take_answers().items()
        }

    def set_polled(self, polled: Mapping[Broker, PolledNodes]) -> None:
        """Set the nodes to poll on each broker that has a monitor; the others poll none."""
        for broker, monitor in self._monitors.items():
            if broker in polled:
                monitor.set_polled(polled[broker])
            else:
                monitor.clear_polled()

    def poll_soon(self, broker: Broker) -> None:
        """Poll a broker's nodes soon, if it has a monitor."""
        if monitor := self._monitors.get(broker):
            monitor.poll_soon()

    def control(self, broker: Broker) -> Control:
        """Return a control whose calls wait for their turn."""
        return cast(Control, ControlInTurn(self.monitor_of(broker)))

    def monitors(self) -> list[BrokerMonitor]:
        return list(self._monitors.values())

    def views(self) -> list[tuple[Broker, BrokerView]]:
        return [(monitor.broker, monitor.view) for monitor in self._monitors.values()]

    def measures(self) -> Mapping[str, BrokerMeasures]:
        """Return the counters of every broker, summed over its logins, by the broker's key."""
        measures_by_key: dict[str, BrokerMeasures] = {}
        for each in self._monitors.values():
            key = broker_key(each.broker)
            measures_by_key[key] = (
                measures_by_key[key] + each.measures if key in measures_by_key else each.measures
            )
        return measures_by_key

    def stop(self, timeout_s: float) -> None:
        for monitor in self._monitors.values():
            self._leaving.spawn(monitor.stop)
        self._monitors.clear()
        self._kept.clear()
        self._leaving.join(timeout=timeout_s)

    def leave_idle(self) -> None:
        """Stop the monitors of brokers unused for ``IDLE_CLOSE_S``, without waiting."""
        now = self._clock.monotonic()
        for broker, monitor in list(self._monitors.items()):
            idle_s = REPLACED_CLOSE_S if self._is_replaced(monitor) else IDLE_CLOSE_S
            if broker in self._kept:
                idle_s = REPLACED_CLOSE_S if self._is_spare(monitor) else inf
            if now - monitor.used_at > idle_s:
                del self._monitors[broker]
                self._leaving.spawn(monitor.stop)
        for broker in self._kept:
            if all(each.url != broker.url for each in self._monitors):
                self.monitor_of(broker)

    def _is_spare(self, monitor: BrokerMonitor) -> bool:
        return not monitor.is_in_call and any(
            each is not monitor and each.view.up and each.broker.url == monitor.broker.url
            for each in self._monitors.values()
        )

    def _is_replaced(self, monitor: BrokerMonitor) -> bool:
        return monitor.view.up is False and any(
            each.view.up and each.broker.masked_url == monitor.broker.masked_url
            for each in self._monitors.values()
        )

    def _notify(self) -> None:
        self._on_status_update()
