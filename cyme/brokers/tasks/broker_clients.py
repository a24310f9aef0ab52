"""The interpreters in which applications use their relayed brokers for the branch."""

from __future__ import annotations

from collections.abc import Mapping

import gevent

from cyme.base.clock import Clock
from cyme.brokers.tasks.application import ApplicationTasks
from cyme.brokers.tasks.connection_cache import ConnectionCache
from cyme.brokers.tasks.resident import ResidentApplication
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from cyme.models.prepared_tasks import AppCode


class ResidentBrokerClients:
    """The ``BrokerClients`` port. They run no hooks of tasks, which could delay a reading."""

    def __init__(self, interpreter: Interpreter, clock: Clock) -> None:
        self._interpreter = interpreter
        self._clock = clock
        self._residents = ConnectionCache()

    def stop(self, timeout_s: float) -> None:
        with gevent.Timeout(timeout_s, False):
            self._residents.clear()

    def at_broker(
        self, code: AppCode, request: Mapping[str, object], *, timeout_s: float
    ) -> Mapping[str, object]:
        resident = self._residents.get(self._resident, code.app)
        application = resident.updated(code.source, code.version, timeout_s, is_urgent=True)
        return application.at_broker(request, timeout_s=timeout_s)

    def _resident(self, _channel: str) -> ResidentApplication:
        return ResidentApplication(self._application, self._clock)

    def _application(self, source: ApplicationSource) -> ApplicationTasks:
        return ApplicationTasks(source, self._interpreter, self._clock)
