"""Use cases of Celery applications: what one says is shown, and passed on to other branches.

Where its tasks are sent from, and their results read, is known here, too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

import gevent

from cyme.application.launch import BROKER_VARIABLE, result_backend_of, source_of, told_spec
from cyme.application.settings import SettingInUse, doubts, settings_in_use
from cyme.brokers.urls import settled
from cyme.controller.use_cases import UseCases, remote
from cyme.errors import CymeError, DeadlineExceeded, NotSupported, WorkerStartFailed
from cyme.models.application import Application, ApplicationSource
from cyme.models.records import App, BranchId, Instance, WorkerSpec
from cyme.models.restart_order import RestartStrategy, restart_strategy

#: How long one branch may take to answer, in seconds.
ASK_S = 2.0

T = TypeVar("T")

#: Stands for the interpreter of whichever branch loads an application for which none was named.
OWN_PYTHON = ""


class Applications(UseCases):
    def get(self, app: str, *, timeout_s: float) -> ApplicationInUse:
        """Return what the workers of an app run with; it is loaded for that where it changed."""
        record = self._find.app(app)
        error = ""
        try:
            self.insist_on(record, timeout_s, is_to_be_current=True)
        except (WorkerStartFailed, DeadlineExceeded) as exc:
            error = exc.detail
        known = self._records.said(record.spec)
        application = None if error else known
        return ApplicationInUse(
            application=application,
            settings=settings_in_use(
                record, known, self._default_broker, self._parts.default_result_backend
            ),
            doubts=() if application is None else doubts(record, application, self._default_broker),
            restarts=restart_strategy(record.spec, known),
            error=error,
        )

    @remote(writes=False)
    def application_here(self, app: str, instance: str | None = None) -> Application | None:
        """Return what this branch knows of the application of an app, or of one instance."""
        record = self._records.app(app)
        its = self._records.instance(instance) if instance is not None else None
        said = self._records.said(told_spec(its, record))
        # When its files changed is of no use on another machine.
        return replace(said, files=()) if said is not None else None

    def learn(self) -> None:
        """Ask other branches for what this one does not know of the applications of theirs."""
        if self._parts.learning is None:
            return
        for app in self._records.apps():
            instances = self._records.instances_of(app.name)
            self._ask_others(app, None, instances)
            for instance in instances:
                self._ask_others(app, instance, [instance])

    def insist_on(self, app: App, timeout_s: float, *, is_to_be_current: bool = False) -> None:
        """Know what the application of an app says, whichever branch has to be asked.

        Without that its tasks would go to another broker than it consumes from. It is loaded here
        if no branch knows and, if it ``is_to_be_current``, where its code has changed.

        Raises:
            WorkerStartFailed: It cannot be loaded here.
            DeadlineExceeded: It takes longer to load.
        """
        if self._parts.learning is None or app.spec.celery_app is None:
            return
        is_known = self._records.said(app.spec) is not None
        if is_known and not is_to_be_current:
            return
        if self._ask_others(app, None, self._records.instances_of(app.name)):
            return
        if is_known and not self._parts.learning.is_here(app.spec):
            return
        self.load_here(app.spec, timeout_s)

    def load_here(self, told: WorkerSpec, timeout_s: float) -> None:
        """Load an application on this machine where its code has changed; raises as ``insist_on``.

        It goes on being loaded when this caller has no more time, for the next one.
        """
        if self._parts.learning is None:
            return
        loading = gevent.spawn(_failure_of, self._parts.learning.load_for, told)
        try:
            failure = loading.get(timeout=timeout_s)
        except gevent.Timeout:
            raise DeadlineExceeded(
                f"The application {told.celery_app!r} is still being loaded; try again."
            ) from None
        if failure is not None:
            raise failure

    def break_off(self, told: WorkerSpec) -> None:
        """Have an application that is being loaded loaded anew by who asks next."""
        if self._parts.learning is not None:
            self._parts.learning.break_off(told)

    def insist_on_queues(self, app: str, queues: Iterable[str], timeout_s: float) -> None:
        """Know what the application of an app says if it alone may declare one of the queues."""
        record = self._records.app(app)
        if record is not None and any(self._records.queue(app, name) is None for name in queues):
            self.insist_on(record, timeout_s)

    def _ask_others(self, app: App, instance: Instance | None, known: Iterable[Instance]) -> bool:
        """Ask the branches that own instances; return whether one of them knew."""
        learning, told = self._parts.learning, told_spec(instance, app)
        if learning is None or told.celery_app is None or not learning.is_due(told):
            return False
        name = instance.name if instance is not None else None
        for owner in sorted({each.owner for each in known} - {self._records.branch_id}):
            if self._owners.is_absent(owner):
                continue
            try:
                said = self._owners.at(
                    owner, self.application_here, app=app.name, instance=name, timeout_s=ASK_S
                )
            except CymeError:
                continue  # it is away for the moment, or of an older version
            if said is not None:
                learning.hear(told, said)
                return True
        return False

    # --- where its tasks are sent from, and their results read -----------------------------------

    def source_of(self, app: App) -> ApplicationSource | None:
        """Return what it takes to ask a user's application of its tasks; None if there is none."""
        instances = (None, *self._records.instances_of(app.name))
        every = (told_spec(instance, app) for instance in instances)
        told = next((spec for spec in every if spec.celery_app is not None), WorkerSpec())
        source = source_of(told, OWN_PYTHON)
        if source is None or told.result_backend is None:
            return source
        return _with_variable(source, "CELERY_RESULT_BACKEND", told.result_backend)

    def sender_of(self, app: App, timeout_s: float) -> ApplicationSource:
        """Return the application of an app, to be run on this machine as what sends tasks.

        Where it names no broker it is given that of its workers.

        Raises:
            NotSupported: The app runs no application of its own.
            WorkerStartFailed: It cannot be loaded.
        """
        source = self.source_of(app)
        if source is None:
            raise NotSupported(f"The app {app.name!r} has no application that could send tasks.")
        self.insist_on(app, timeout_s)
        application = self._records.said(app.spec)
        names_broker = application is not None and application.broker_url
        if names_broker or BROKER_VARIABLE in dict(source.env):
            return source
        return _with_variable(source, BROKER_VARIABLE, settled(self._find.broker_of(app)).url)

    def at(
        self, app: App, perform: Callable[..., T], /, *, timeout_s: float, **arguments: object
    ) -> T:
        """Have a call that takes an ``app`` performed where its application is: here, if it is."""
        return self._owners.at(
            self._reader_of(app), perform, app=app, timeout_s=timeout_s, **arguments
        )

    def _reader_of(self, app: App) -> BranchId:
        here = self._records.branch_id
        source = self.source_of(app)
        if source is None or self._parts.machine is None:
            return here
        if not self._parts.machine.lacks(source.python or None, source.workdir):
            return here
        owners = (instance.owner for instance in self._records.instances_of(app.name))
        return next((owner for owner in owners if not self._owners.is_absent(owner)), here)

    def results_of(self, app: App) -> str | None:
        """Return where the results of an app are kept, None for back to the sender."""
        return result_backend_of(
            replace(app.spec, broker=self._find.broker_of(app)),
            self._default_broker,
            self._parts.default_result_backend,
        )


def _with_variable(source: ApplicationSource, name: str, value: str) -> ApplicationSource:
    return replace(source, env=tuple(sorted({**dict(source.env), name: value}.items())))


@dataclass(frozen=True, slots=True, kw_only=True)
class ApplicationInUse:
    """What the workers of an app run with."""

    #: What its Celery application says, None if it has none or cannot be loaded.
    application: Application | None
    settings: Sequence[SettingInUse]
    doubts: Sequence[str]  # what somebody should know who expects it to run as it is
    restarts: RestartStrategy
    error: str  # why it cannot be loaded; empty if it can


def _failure_of(load: Callable[[WorkerSpec], None], told: WorkerSpec) -> CymeError | None:
    try:
        load(told)
    except CymeError as exc:
        return exc
    return None
