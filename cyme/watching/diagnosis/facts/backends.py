"""Checks the result backends that running workers use."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.text.urls import masked
from cyme.brokers.interfaces import Inspections
from cyme.controller.application.specs import result_backend_of
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import FailureKind
from cyme.models.application import Application
from cyme.models.inspection import Failure
from cyme.models.records import Instance
from cyme.peers.remote import remote
from cyme.watching.diagnosis.rules.inputs import (
    BackendFault,
)

#: Maximum number of backends that are checked concurrently.
AT_A_TIME: Final = 16

#: The timeout for a result backend to accept a connection, in seconds.
BACKEND_S: Final = 1.5

#: With one of these settings an application logs in to a Redis whose URL has no password.
_BACKEND_LOGINS: Final = frozenset({"redis_password", "redis_backend_credential_provider"})


class BackendFactFinder(UseCases):
    def __init__(
        self, context: Context, inspections: Inspections, default_result_backend: str | None
    ) -> None:
        super().__init__(context)
        self._inspections = inspections
        self._default_result_backend = default_result_backend

    def faults(self, running: Iterable[Instance]) -> tuple[BackendFault, ...]:
        """Check each result backend from the machine of a worker that uses it."""
        users: dict[str, list[Instance]] = {}
        for each in running:
            if (url := self._backend_of(each)) is not None:
                users.setdefault(url, []).append(each)

        def check(url: str) -> Failure | None:
            first = users[url][0]
            return self._peers.ask(
                first.owner,
                self.backend_failure_here,
                instance=first.name,
                timeout_s=2 * BACKEND_S,
            )

        failures = for_all(users, check, at_once_max=AT_A_TIME, timeout_s=BACKEND_S + 0.3)
        return tuple(
            BackendFault(
                url=masked(url),
                fault=failure.reason,
                kind=failure.kind,
                app=app,
                instances=tuple(each.name for each in users[url] if each.app == app),
            )
            for url, failure in failures.items()
            if failure is not None
            for app in sorted({each.app for each in users[url]})
        )

    @remote(writes=False)
    def backend_failure_here(self, instance: str) -> Failure | None:
        """Return why an instance's result backend is unusable; None if no fault is found."""
        record = self._find.owned(instance)
        url = self._backend_of(record)
        failure = None if url is None else self._inspections.backend_fault(url, timeout_s=BACKEND_S)
        application = self._application_of(record)
        has_login = application is not None and not _BACKEND_LOGINS.isdisjoint(application.said)
        lacks_password = failure is not None and failure.kind is FailureKind.NO_PASSWORD
        return None if lacks_password and has_login else failure

    def _application_of(self, instance: Instance) -> Application | None:
        return self._find_application(instance, self._records.released_app(instance))

    def _backend_of(self, instance: Instance) -> str | None:
        spec = self._find.effective(instance)
        if spec.application_name is not None:
            application = self._application_of(instance)
            return spec.result_backend or (application.result_backend if application else None)
        return result_backend_of(spec, self._default_broker, self._default_result_backend)
