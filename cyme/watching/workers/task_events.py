"""Switches the task events of watched workers on, unless the user has asked to leave them off.

On a broker with alarms, those events can stop a plain worker. So there, only the ``EventSwitch``
sends the command, because it can take the events back.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from cyme.brokers.keys import broker_key
from cyme.brokers.monitors import Brokers
from cyme.brokers.surveys import EventSwitch, WorkerSurveys
from cyme.models.records import Broker
from cyme.models.running_workers import Namesakes, RollCall, WorkerProfile
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor

COMMAND_TIMEOUT_S: Final = 3.0

#: A worker rounds its uptime to seconds.
_ROUNDING_S: Final = 1.0


class WatchedEvents:
    def __init__(
        self,
        telemetry: TaskMonitor,
        surveys: WorkerSurveys,
        brokers: Brokers,
        switch: EventSwitch,
        are_wanted: bool,
    ) -> None:
        self._telemetry = telemetry
        self._surveys = surveys
        self._brokers = brokers
        self._switch = switch
        self._are_wanted = are_wanted
        self._has_resumed = False

    def resume(self, broker: Broker) -> None:
        """Switch on at once what the last watch may have switched off at its end."""
        if self._uses_switch(broker) and not self._has_resumed:
            self._has_resumed = True
            self._switch.follow(self._note_alarm)
            self._switch.turn_on(broker)

    def broadcast(self, broker: Broker) -> None:
        if self._uses_switch(broker):
            self._switch.turn_on(broker)
        elif self._are_wanted:
            self._brokers.control(broker).tell_all("enable_events", {}, timeout_s=COMMAND_TIMEOUT_S)

    def roll_call(self, broker: Broker, *, wait_s: float) -> RollCall:
        """Switch the events on, and return who answers. Those of the ``refusing`` may be off."""
        if not self._are_wanted:
            call = self._surveys.roll_call(broker, enables_events=False, wait_s=wait_s)
            return replace(call, refusing=call.nodes)
        if not self._uses_switch(broker):
            return self._surveys.roll_call(broker, enables_events=True, wait_s=wait_s)
        self._switch.turn_on(broker)
        call = self._surveys.roll_call(broker, enables_events=False, wait_s=wait_s)
        return replace(call, refusing=frozenset(filter(self._switch.refuses, call.nodes)))

    def note_survey(
        self,
        broker: Broker,
        profiles: Mapping[str, WorkerProfile],
        namesakes: Mapping[str, Namesakes],
        took_s: float,
    ) -> None:
        """Tell the switch which processes have the node names now."""
        if not self._uses_switch(broker):
            return
        for node, profile in profiles.items():
            listeners = namesakes.get(node, Namesakes()).listeners or 1
            self._switch.note_namesakes(node, listeners)
            if listeners == 1 and profile.uptime_s is not None:
                self._switch.note_age(node, profile.uptime_s + took_s + _ROUNDING_S)

    def _uses_switch(self, broker: Broker) -> bool:
        return self._are_wanted and broker.kind.has_alarms

    def _note_alarm(self, broker: Broker, nodes: Collection[str], since: float) -> None:
        if (collected := self._telemetry.collecting.sink_of(broker_key(broker))) is not None:
            collected.note_alarm(nodes, since)
