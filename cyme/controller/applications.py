"""Use cases of Celery applications: show their settings, and pass them on to other branches.

This module also chooses the branch that sends an application's tasks and reads their results.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from itertools import chain, filterfalse
from typing import TypeVar

import gevent
from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.brokers.interfaces import Inspections
from cyme.brokers.urls import absolute_url, settled
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.last_good import LastGood
from cyme.controller.application.launch_variables import BROKER_VARIABLE
from cyme.controller.application.released import as_deployed, wanted_spec
from cyme.controller.application.settings import (
    SettingInUse,
    as_reported,
    doubts,
    left_to_do,
    settings_in_use,
)
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import explicit_spec, result_backend_of
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import (
    AWAIT_LOAD,
    REPEAT,
    CymeError,
    DeadlineExceeded,
    NotFound,
    NotSupported,
    Remedy,
    UnusableBroker,
    WorkerStartFailed,
)
from cyme.interpreter import homes
from cyme.models.access import Role
from cyme.models.application import Application, ApplicationSource
from cyme.models.load_failures import LoadFailure
from cyme.models.names import DIRECT_QUEUE_PREFIX
from cyme.models.records import App, BranchId, Instance, WorkerSpec
from cyme.models.restart_order import RestartStrategy, restart_strategy
from cyme.models.running_workers import RunningWorker
from cyme.models.trust import CONNECTIONS
from cyme.peers.remote import remote
from cyme.values import replace

#: Timeout for the answer of one branch, in seconds.
APPLICATION_QUERY_TIMEOUT_S = 2.0

#: The search for a queue waits this long for an application to load, in seconds.
QUEUE_S = 5.0

#: A change of a broker by an operator waits this long for that, in seconds.
SERIALIZERS_S = 15.0

#: The port at ``localhost`` to which Celery sends if an application names no broker.
CELERY_DEFAULT_PORT = 5672

T = TypeVar("T")

#: Placeholder for the interpreter of the loading branch, if the spec names no interpreter.
OWN_PYTHON = ""


class Applications(UseCases):
    def __init__(
        self,
        context: Context,
        machine: Machine,
        known: KnownApplications,
        default_result_backend: str | None,
        inspections: Inspections,
        *,
        is_embedded_wanted: bool,
    ) -> None:
        super().__init__(context)
        self._machine = machine
        self._known = known
        self._default_result_backend = default_result_backend
        self._inspections = inspections
        self._is_embedded_wanted = is_embedded_wanted

    def get(
        self, app: str, *, timeout_s: float, watched: Sequence[RunningWorker] | None = None
    ) -> ApplicationInUse:
        """Return the settings of an app's workers. Reloads the application if its code changed.

        Args:
            watched: Its workers, if others start them all.
        """
        record = self._find.app(app)
        error = ""
        is_loading = False
        try:
            self.insist_on(record, timeout_s, is_to_be_current=True)
        except (WorkerStartFailed, DeadlineExceeded) as exc:
            error = exc.detail
            is_loading = exc.suggests(AWAIT_LOAD)
        failures = self.load_failures(app, timeout_s=APPLICATION_QUERY_TIMEOUT_S)
        if not error and self._is_behind(record):
            error = failures[0].error if failures else _still_loading(record.spec)
            is_loading = not failures
        loaded = self._find_application(None, record)
        application = None if error else loaded
        is_watched = watched is not None
        defaults = self._default_broker, self._default_result_backend
        settings = settings_in_use(record, loaded, *defaults, is_watched=is_watched)
        return ApplicationInUse(
            application=application,
            settings=settings if watched is None else as_reported(settings, watched),
            doubts=() if application is None else self._doubts(record, application, is_watched),
            restarts=restart_strategy(record.spec, loaded),
            error=error,
            load_failures=failures,
            is_loading=is_loading,
        )

    def check_senders(self, spec: WorkerSpec, application: Application) -> None:
        """Raise ``UnusableBroker`` if a new app's workers would miss the tasks that it sends.

        Without RabbitMQ, a sender with Celery's default gets an error, so no task is lost.
        """
        is_unnamed = spec.broker is None and application.broker is None
        is_by_chance = self._default_broker.is_embedded and not self._is_embedded_wanted
        if is_unnamed and is_by_chance and self._machine.is_listening(CELERY_DEFAULT_PORT):
            raise UnusableBroker(
                "The application names no broker, so it sends its tasks to Celery's default, the "
                "RabbitMQ of this machine. Its workers would use the embedded broker, and get none "
                "of them. Add broker=amqp://localhost// for that RabbitMQ, or start the branch "
                "with --embedded-broker for a trial."
            )

    def broker_doubts(self, app: str) -> Sequence[str]:
        """Return what an app's broker denies its workers. Nothing, if it does not answer soon."""
        record = self._find.app(app)
        broker = self._find.broker_of(record)
        refusal = ""
        if "reliable-fetch" not in (record.spec.disabled_additions or ()):
            with suppress(NotSupported):  # no branch runs
                refusal = self._inspections.fetch_refusal(
                    broker, timeout_s=APPLICATION_QUERY_TIMEOUT_S
                )
        return [refusal] if refusal else ()

    def _doubts(self, app: App, application: Application, is_watched: bool) -> Sequence[str]:
        instances = self._records.instances_of(app.name)
        return [
            *doubts(app, application, self._default_broker),
            *self._embedded.doubts(app),
            *left_to_do(app, instances, application, is_watched=is_watched),
        ]

    def load_failures(self, app: str | None = None, *, timeout_s: float) -> Sequence[LoadFailure]:
        """Return the applications that fail to load, from all branches that answer."""
        instances = self._records.instances() if app is None else self._records.instances_of(app)
        others = {each.owner for each in instances}.intersection(self._peers.others())
        answers = self._peers.ask_all(sorted(others), self.load_failures_here, timeout_s=timeout_s)
        failures = chain(self.load_failures_here(), *answers.values())
        return sorted(
            (each for each in failures if app in (None, each.app)),
            key=lambda each: (each.since, each.app, each.branch),
        )

    @remote(writes=False)
    def load_failures_here(self) -> Sequence[LoadFailure]:
        """Return the applications of this branch's instances that fail to load."""
        return self._known.failures()

    @remote(writes=False)
    def last_good_here(self, app: str, instance: str | None = None) -> LastGood | None:
        """Return the code that this branch uses for an app, or for one instance."""
        own = self._records.instance(instance) if instance is not None else None
        good = self._known.last_good(own, self._records.app(app))
        if good is None:
            return None
        spec = homes.with_home(good.spec, None)  # the user belongs to this machine
        return LastGood(spec=spec, application=good.application.without_details())

    def learn(self) -> None:
        """Ask other branches for the application settings that this branch lacks."""
        for app in self._records.apps():
            instances = self._records.instances_of(app.name)
            self._ask_others(app, None, instances)
            for instance in filterfalse(self._known.is_like_its_app, instances):
                self._ask_others(app, instance, [instance])

    def learn_briefly(self) -> None:
        """Do as ``learn``, as far as it gets within the timeout of one question."""
        with gevent.Timeout(APPLICATION_QUERY_TIMEOUT_S, False):
            self.learn()

    def pass_on(self) -> None:
        """Have the others learn now, because this branch stops. Its workers keep their brokers."""
        if self._known.wanted_here():
            self._peers.ask_all(
                self._peers.others(),
                self.learn_applications_here,
                timeout_s=APPLICATION_QUERY_TIMEOUT_S,
            )

    @remote(writes=False)
    def learn_applications_here(self) -> None:
        self.learn_briefly()

    def learn_unknown(self) -> None:
        """Ask other branches for the applications of which this branch knows nothing yet."""
        for_all(
            filter(self.is_unknown, self._records.apps()),
            lambda app: self._ask_others(app, None, self._records.instances_of(app.name)),
            timeout_s=APPLICATION_QUERY_TIMEOUT_S,
        )

    def insist_on_all(self) -> None:
        """Learn or load each unknown application, unless its code fails to load.

        Raises:
            DeadlineExceeded: One is still loading. The message names no app.
        """
        deadline = self._deadlines.after(QUEUE_S)
        for app in filter(self.is_unknown, self._records.apps()):
            source = self._known.source(wanted_spec(self._records, None, app))
            if self._known.has_failed(source):
                self._ask_others(app, None, self._records.instances_of(app.name))
                continue
            try:
                with suppress(WorkerStartFailed):
                    self.insist_on(app, self._deadlines.left_s(deadline))
            except DeadlineExceeded as exc:
                error = DeadlineExceeded("An application is still loading. Try again.")
                raise error.suggesting(AWAIT_LOAD) from exc

    def is_unknown(self, app: App) -> bool:
        return app.spec.application_name is not None and self._find_application(None, app) is None

    def insist_on(self, app: App, timeout_s: float, *, is_to_be_current: bool = False) -> None:
        """Make sure that this branch knows the settings of an app's application.

        Without them, tasks could go to a different broker than the workers consume from. This
        branch asks the owners of the app's instances, and loads the application itself if none of
        them knows the settings. With ``is_to_be_current``, it also reloads changed code. Without
        it, the last good settings are accepted if the new code does not load.

        Raises:
            WorkerStartFailed: The application cannot be loaded here.
            DeadlineExceeded: The application is still loading.
        """
        if app.spec.application_name is None:
            return
        spec = wanted_spec(self._records, None, app)
        is_known = self._find_application(None, app) is not None
        if is_known and not is_to_be_current and not self._is_behind(app):
            return
        is_heard = self._ask_others(app, None, self._records.instances_of(app.name))
        is_known = self._find_application(None, app) is not None
        may_be_old = is_known and not is_to_be_current
        if self._is_behind(app):
            is_to_load = self._has_paths(spec) or not is_heard
        else:
            is_to_load = not is_heard and (not is_known or self._known.is_here(spec))
        if is_to_load and not may_be_old:
            self.load_here(spec, timeout_s)
        elif is_to_load and not self._known.has_failed(self._known.source(spec)):
            with suppress(WorkerStartFailed, DeadlineExceeded):
                self.load_here(spec, timeout_s / 2)  # the caller needs time, too

    def _is_behind(self, app: App) -> bool:
        return self._known.is_behind(None, app)

    def _has_paths(self, spec: WorkerSpec) -> bool:
        return not self._machine.lacks(spec.python, spec.workdir)

    def spec_in_use(self, instance: Instance | None, app: App | None) -> WorkerSpec:
        """Return the spec of an instance or app, with the last good code until new code loads."""
        return self._known.spec_in_use(instance, app)

    def load_here(self, spec: WorkerSpec, timeout_s: float) -> Application | None:
        """Load an application on this machine if its code changed. Raises like ``insist_on``.

        After a timeout, loading continues in the background for the next caller.
        """
        loading = gevent.spawn(_failure_of, self._known.load_for, spec)
        try:
            failure = loading.get(timeout=timeout_s)
        except gevent.Timeout:
            error = DeadlineExceeded(_still_loading(spec))
            raise error.suggesting(REPEAT, AWAIT_LOAD) from None
        if failure is not None:
            raise failure
        return self._known.of_spec(spec)

    def load_if_here(self, spec: WorkerSpec, timeout_s: float) -> Application | None:
        """Do as ``load_here`` if this machine has the application's paths."""
        is_here = spec.application_name is not None and self._has_paths(spec)
        return self.load_here(spec, timeout_s) if is_here else None

    def doubt_password(self, spec: WorkerSpec) -> None:
        """Make the next load read the application's passwords again."""
        self._known.doubt_password_of(spec)

    def break_off(self, spec: WorkerSpec) -> None:
        """Abort a load in progress, so that the next caller starts a new one."""
        self._known.break_off_for(spec)

    def insist_on_queues(self, app: str, queues: Iterable[str], timeout_s: float) -> None:
        """Call ``insist_on`` if a queue has no record, as the application may declare it."""
        record = self._records.app(app)
        if record is not None and any(self._records.queue(app, name) is None for name in queues):
            self.insist_on(record, timeout_s)

    def learn_serializers(
        self, app: str, instance: str | None, changes: Collection[str], role: Role
    ) -> None:
        """Learn the applications whose URLs an operator changes, because they may accept pickle."""
        record = self._records.app(app)
        is_needed = role < Role.ADMIN and any(name in changes for name in CONNECTIONS)
        if record is None or not is_needed:
            return
        instances = self._records.instances_of(app)
        users = (None, *instances) if instance is None else [self._records.instance(instance)]
        deadline = self._deadlines.after(SERIALIZERS_S)
        with suppress(WorkerStartFailed):  # the judge refuses the change then
            for user in users:
                spec = as_deployed(self._records, explicit_spec(user, record), user, record)
                if (
                    spec.application_name is None
                    or self._find_application(user, record) is not None
                ):
                    continue
                if not self._ask_others(record, user, instances if user is None else [user]):
                    self.load_here(spec, self._deadlines.left_s(deadline))

    def learn_queue(self, app: str, name: str) -> None:
        """Learn an app's application before a queue is looked up, as it may declare the queue.

        Unlike ``insist_on``, this waits only briefly, and not for code that has failed to load.

        Raises:
            NotFound: The queue has no record, and the application remains unknown.
        """
        record = self._find.app(app)
        is_cymes = name.startswith(DIRECT_QUEUE_PREFIX) or self._records.queue(app, name)
        if is_cymes or self._find.own_queue(record, name) is not None:
            return
        # Code that has failed is loaded in the background, so that a later request sees a repair.
        source = self._known.source(wanted_spec(self._records, None, record))
        has_failed = self._known.has_failed(source)
        waits: list[Remedy] = []
        try:
            with suppress(WorkerStartFailed):
                self.insist_on(record, 0.0 if has_failed else QUEUE_S)
        except DeadlineExceeded:
            waits = [] if has_failed else [AWAIT_LOAD]
        if self.is_unknown(record):
            end = self._find.slip_of_queue(record, name) or "."
            end += (
                f" The application {record.spec.application_name!r} has not loaded, so the queues "
                "that it declares are unknown."
            )
            error = NotFound.of("queue", name, Remedy("declare-queue", app, name), end)
            raise error.suggesting(*error.remedies, *waits)

    def _ask_others(
        self, app: App, instance: Instance | None, instances: Iterable[Instance]
    ) -> bool:
        """Ask the owners of the instances; return whether one of them knew the application."""
        owners = sorted({each.owner for each in instances} - {self._records.branch_id})
        if not owners or not self._known.is_due(instance, app):
            return False
        is_heard = False
        for owner in owners:
            good = None if self._peers.is_absent(owner) else self._ask(owner, app, instance)
            if good is not None:
                self._known.hear(instance, app, good)
                is_heard = True
                if not self._known.is_behind(instance, app):
                    break
        return is_heard

    def _ask(self, owner: BranchId, app: App, instance: Instance | None) -> LastGood | None:
        names = {"app": app.name, "instance": instance.name if instance is not None else None}
        try:
            return self._peers.ask(
                owner, self.last_good_here, timeout_s=APPLICATION_QUERY_TIMEOUT_S, **names
            )
        except CymeError:
            return None  # the owner is unreachable for now

    # --- sending tasks and reading results -------------------------------------------------------

    def source_of(self, app: App) -> ApplicationSource | None:
        """Return how to load the application of an app or its instances; None if there is none."""
        instances = (None, *self._records.instances_of(app.name))
        every = (self.spec_in_use(instance, app) for instance in instances)
        named = next((spec for spec in every if spec.application_name is not None), WorkerSpec())
        return source_of(named, OWN_PYTHON)

    def awaits_build(self, app: App) -> bool:
        """Return whether this branch still builds an app's code, as after its join."""
        return self._known.builds.is_pending(self.source_of(app))

    def sender_of(self, app: App, timeout_s: float) -> ApplicationSource:
        """Return how to run an app's application on this machine to send tasks.

        An application that names no broker gets the broker of its workers.

        Raises:
            NotSupported: The app has no application of its own.
            WorkerStartFailed: The application cannot be loaded.
        """
        self.insist_on(app, timeout_s)  # which may put newer code in use
        source = self.source_of(app)
        if source is None:
            raise NotSupported(f"The app {app.name!r} has no application that could send tasks.")
        application = self._find_application(None, app)
        names_broker = application is not None and application.broker_url
        if names_broker or BROKER_VARIABLE in dict(source.env):
            return source
        return _with_variable(source, BROKER_VARIABLE, settled(self._find.broker_of(app)).url)

    def at(
        self, app: App, perform: Callable[..., T], /, *, timeout_s: float, **arguments: object
    ) -> T:
        """Call ``perform`` with ``app`` on a branch that has the application, preferably here."""
        return self._peers.ask(
            self._reader_of(app), perform, app=app, timeout_s=timeout_s, **arguments
        )

    def _reader_of(self, app: App) -> BranchId:
        here = self._records.branch_id
        source = self.source_of(app)
        if source is None:
            return here
        if not self._embedded.reaches(here, app.name):
            return self._embedded.host(app) or here
        if not self._machine.lacks(source.python or None, source.workdir):
            return here
        owners = (instance.owner for instance in self._records.instances_of(app.name))
        return next((owner for owner in owners if not self._peers.is_absent(owner)), here)

    def results_of(self, app: App) -> str | None:
        """Return the result backend of an app; None if results go back to the sender."""
        url = result_backend_of(
            replace(app.spec, broker=self._find.broker_of(app)),
            self._default_broker,
            self._default_result_backend,
        )
        workdir = homes.localized(app.spec, self._records.branch_dir, app.name).workdir
        return absolute_url(url, workdir) if url and workdir else url


def _still_loading(spec: WorkerSpec) -> str:
    return f"The application {spec.application_name!r} is still loading in the background."


def _with_variable(source: ApplicationSource, name: str, value: str) -> ApplicationSource:
    return replace(source, env=tuple(sorted({**dict(source.env), name: value}.items())))


class ApplicationInUse(Struct, frozen=True, kw_only=True):
    """The settings that the workers of an app run with."""

    #: The settings of the Celery application; None if there is none or it cannot be loaded.
    application: Application | None
    settings: Sequence[SettingInUse]
    doubts: Sequence[str]  # warnings for a user who expects the application to run unchanged
    restarts: RestartStrategy
    error: str  # why the application cannot be loaded; empty if it can
    load_failures: Sequence[LoadFailure] = ()  # on the branches that run its instances
    is_loading: bool = False  # whether the only error is that the load has not ended yet


def _failure_of(load: Callable[[WorkerSpec], None], spec: WorkerSpec) -> CymeError | None:
    try:
        load(spec)
    except CymeError as exc:
        return exc
    return None
