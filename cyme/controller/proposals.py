"""Judges a change: returns the record as it would be, or raises the faults of the change.

A write commits a proposal, and a trial only stacks the next proposal on it, so both refuse the same
changes in the same words. Nothing here writes, waits, or asks another branch. The use cases check
what depends on the moment: room on a branch, ``If-Match``, and what the application sends. They
also load the application first, where the judgement needs it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Generic, TypeVar, cast

from msgspec import Struct

from cyme.controller.application.specs import effective_spec, explicit_spec, settings_in
from cyme.errors import Conflict, Fault, InvalidRequest, NotFound, Remedy
from cyme.models import bundles
from cyme.models.access import Caller, Role, require
from cyme.models.application import Application, FindApplication
from cyme.models.changes import instance_spec_with, spec_with, what_changed
from cyme.models.declarations import checked_declaration
from cyme.models.names import DIRECT_QUEUE_PREFIX, check_name
from cyme.models.parameters import check_changes, check_spec
from cyme.models.parameters.roles import role_needed
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    AppName,
    Broker,
    Instance,
    InstanceName,
    Queue,
    QueueName,
    Schedule,
    ScheduleName,
    WorkerSpec,
)
from cyme.models.trust import attributed, changed_connections, unconfirmed, urls_of
from cyme.models.worker_options import suggestion
from cyme.store.records import RecordStore
from cyme.values import replace, repr_without
from cyme.worker_protocol.pickles import has_pickle, why_refused

#: Cyme keeps these fields of a schedule that otherwise follows its application.
OWN_OF_FOLLOWED = frozenset({"is_enabled", "missed", "overlap"})

R = TypeVar("R", App, Instance)


class Proposal(Struct, Generic[R], frozen=True):
    """A record after a change, with the stamp and version that it had before."""

    record: R
    differing: Mapping[str, object]  # the given values that are new

    __repr__ = repr_without("differing")

    def allow(self, caller: Caller) -> None:
        allow_change(caller, self.differing)


class Judge:
    """Judges changes against the records of this branch.

    ``changed_schedule`` applies changes to a schedule, and raises their faults.
    """

    def __init__(
        self,
        records: RecordStore,
        find_application: FindApplication,
        default_broker: Broker,
        changed_schedule: Callable[..., Schedule],
    ) -> None:
        self._records = records
        self._find_application = find_application
        self._default_broker = default_broker
        self._changed_schedule = changed_schedule

    def app(self, before: App, changes: Mapping[str, object], caller: Caller) -> Proposal[App]:
        check_name("app", before.name)
        check_changes(changes)
        if "queues" in changes:
            raise InvalidRequest.of("queues", "an app consumes from no queues; its instances do")
        if "unset_env" in changes:
            raise InvalidRequest.of("unset_env", "is for instances; leave variables out of env")
        spec = self.app_spec(before.spec, changes)
        after = replace(before, spec=self.connected_by(caller, before, spec, changes))
        if after != before:
            self.check_fits(after)
        return _proposal(before, after, changes)

    def app_spec(self, before: WorkerSpec, changes: Mapping[str, object]) -> WorkerSpec:
        """Return an app's spec. It has the default broker unless an application may name one."""
        spec = bundles.with_one_place(before, spec_with(before, changes))
        if spec.application_name is None:
            # An app that came with an instance leaves the broker to that instance's application.
            is_left = not (before.broker or before.application_name or "broker" in changes)
            return spec if is_left else replace(spec, broker=spec.broker or self._default_broker)
        gets_application = before.application_name is None and "broker" not in changes
        # Another branch may have created the app, with the embedded broker of its machine.
        if gets_application and spec.broker and self._is_default(spec.broker):
            return replace(spec, broker=None)
        return spec

    def _is_default(self, broker: Broker) -> bool:
        return broker == self._default_broker or (broker.is_embedded and broker.virtual_host == "0")

    def connected_by(
        self,
        caller: Caller,
        app: App,
        spec: WorkerSpec,
        named: Collection[str] = (),
        instance: Instance | None = None,
    ) -> WorkerSpec:
        """Return the new spec of an app or an instance, noting who has set its URLs.

        Raises:
            Forbidden: An operator changes a URL of an application that may accept pickle.
        """
        if caller.role >= Role.ADMIN:
            return attributed(spec, named, caller.role)
        if instance is not None:
            before = instance.spec
            affected = [(explicit_spec(instance, app), spec.over(app.spec))]
        else:
            owns = (WorkerSpec(), *(each.spec for each in self._instances_of(app.name)))
            before = app.spec
            affected = [(own.over(app.spec), own.over(spec)) for own in owns]
        for old, new in affected:
            if old.bundle and new.user != old.user:  # without --uid, it has the branch's user
                require(caller, Role.ADMIN, "change the user that shipped code runs as,")
            names = " and ".join(changed_connections(old, new))
            # An application has not loaded with the new URL, and only an administrator changes it.
            accepts = bool(names) and self._accepts_pickle(
                old if new.application_name else new, app
            )
            if accepts is not False:
                how = "accepts" if accepts else "has not loaded, and may accept"
                action = f"change the {names} of an application that {how} pickle,"
                require(caller, Role.ADMIN, action)
        inherited = urls_of(app.spec) if instance is not None else {}
        trusted = [url for name, url in inherited.items() if name not in unconfirmed(app.spec)]
        changed = changed_connections(before, spec)
        return attributed(spec, changed, caller.role, [self._default_broker.url, *trusted])

    def _accepts_pickle(self, spec: WorkerSpec, app: App) -> bool | None:
        """Return whether a worker unpickles messages or results; None if that is not known."""
        settings = dict(settings_in(spec.extra_config or ""))
        if has_pickle(settings.get(name) for name in ("accept_content", "result_accept_content")):
            return True
        if spec.application_name is None:
            return False
        application = self._find_application(None, replace(app, spec=spec))
        if application is None:
            return None
        return application.accepts_pickle or has_pickle(application.broker_options.accepts)

    def check_fits(self, app: App) -> None:
        """Check that the parameters of an app agree with each other and with its instances."""
        self._check_together(None, app)
        for instance in self._instances_of(app.name):
            try:
                self._check_together(instance, app)
            except InvalidRequest as exc:
                about = f"for the instance {instance.name!r}"
                raise InvalidRequest(
                    f"The change would make the instance {instance.name!r} invalid: {exc.detail}. "
                    "Change the instance first.",
                    [Fault(each.parameter, f"{about}: {each.detail}") for each in exc.faults],
                ) from exc

    def existing_instance(self, app: str, name: str) -> Instance | None:
        """Return the instance of a name, if there is one; it must not be another app's."""
        instance = self._instance(name)
        if instance is not None and instance.app != app:
            raise Conflict(
                f"The app {instance.app!r} already has an instance {name!r}, and instance names "
                "are unique in the cluster. Choose another name."
            )
        return instance

    def instance(
        self, before: Instance, app: App, changes: Mapping[str, object], caller: Caller
    ) -> Proposal[Instance]:
        check_name("instance", before.name)
        check_changes(changes)
        spec = instance_spec_with(before.spec, changes)
        spec = self.connected_by(caller, app, spec, changes, before)
        queues = queues_after(changes, before.queues)
        after = replace(before, spec=spec, queues=queues)
        if after != before:
            self._check_together(after, app)
            if missing := self._undeclared(app, queues):
                faults = [
                    Fault(
                        "queues", f"the app {app.name!r} has no queue {each.name!r}; {each}{hint}"
                    )
                    for each, hint in missing.items()
                ]
                detail = "; ".join(fault.detail for fault in faults)
                raise InvalidRequest(detail, faults).suggesting(*missing)
        return _proposal(before, after, changes)

    def queue(self, before: Queue, changes: Mapping[str, str | None]) -> Queue:
        check_name("queue", before.name)
        return checked_declaration(replace(before, **changes))  # type: ignore[arg-type]  # texts

    def schedule(
        self, before: Schedule, app: App, changes: Mapping[str, Any], now: float
    ) -> Schedule:
        check_name("schedule", before.name)
        check_followed(before, changes)
        spec = effective_spec(None, app, self._default_broker, self._find_application)
        if not before.task and spec.broker is not None and not spec.broker.kind.has_schedules:
            raise spec.broker.kind.refusal("Schedules")
        after = self._changed_schedule(before, changes, timezone=self.zone_of(app), now=now)
        if not before.task or after.queue != before.queue:
            if after.queue is None and not self._has_application(app):
                raise queue_missing(app.name)
            if after.queue is not None and not after.queue.startswith(DIRECT_QUEUE_PREFIX):
                for remedy, hint in self._undeclared(app, [after.queue]).items():
                    raise NotFound.of("queue", after.queue, remedy, hint or ".")
        return after

    def zone_of(self, app: App) -> str:
        """Return the time zone of an app's schedules that name none."""
        application = self._find_application(None, app)
        return (application.timezone if application is not None else "") or "UTC"

    def _check_together(self, instance: Instance | None, app: App) -> None:
        given = explicit_spec(instance, app)
        find = self._find_application
        check_spec(
            given, effective_spec(instance, app, self._default_broker, find), find(instance, app)
        )
        if (names := unconfirmed(given)) and self._accepts_pickle(given, app):
            raise InvalidRequest.of(names[0], why_refused(" and ".join(names)))

    def _has_application(self, app: App) -> bool:
        specs = (app.spec, *(each.spec for each in self._instances_of(app.name)))
        return any(spec.application_name for spec in specs)

    def _undeclared(self, app: App, queues: Iterable[str]) -> Mapping[Remedy, str]:
        """Return a remedy for each undeclared queue, with a hint if its name looks like a typo."""
        application = self._find_application(None, app) or Application()
        missing = [
            name
            for name in queues
            if not self._is_declared(app, name) and not application.declares(name)
        ]
        if not missing:
            return {}
        names: list[str] = [each.name for each in self._records.queues_of(app.name)]
        names += [each.name for each in application.queues]
        return {
            Remedy("declare-queue", app.name, each): suggestion(each, names) for each in missing
        }

    # ``Trial`` overrides these three to consult its earlier proposals first.

    def _instance(self, name: str) -> Instance | None:
        return self._records.instance(name)

    def _instances_of(self, app: str) -> Sequence[Instance]:
        return self._records.instances_of(app)

    def _is_declared(self, app: App, queue: str) -> bool:
        return self._records.queue(app.name, queue) is not None


class Trial(Judge):
    """Judges changes in order, each as if the earlier ones had been written.

    A viewer may try changes too, so a viewer's role is not reported as a fault.
    """

    def __init__(
        self,
        records: RecordStore,
        find_application: FindApplication,
        default_broker: Broker,
        changed_schedule: Callable[..., Schedule],
        find_branch: Callable[[str], object],
        caller: Caller,
        now: float,
        *,
        learn: Callable[[str, str | None, Mapping[str, object], Role], None],
    ) -> None:
        super().__init__(records, find_application, default_broker, changed_schedule)
        self._find_branch = find_branch
        self._caller = caller if caller.role >= Role.OPERATOR else replace(caller, role=Role.ADMIN)
        self._learn = learn
        self._now = now
        self._apps: dict[str, App] = {}
        self._queues: set[tuple[str, str]] = set()
        self._instances: dict[str, Instance | None] = {}  # None for a deleted one
        self._with_application: set[str] = set()  # the apps of instances that name one

    def put_app(self, name: str, changes: Mapping[str, object]) -> None:
        # Later changes build on this one even if it is refused, to avoid follow-up faults.
        before = self._app(name)
        check_changes(changes)
        self._apps[name] = replace(before, spec=self.app_spec(before.spec, changes))
        self._learn(name, None, changes, self._caller.role)
        self.app(before, changes, self._caller).allow(self._caller)

    def put_queue(self, app: str, name: str, changes: Mapping[str, str | None]) -> None:
        self._queues.add((app, name))
        new = Queue(app=AppName(app), name=QueueName(name), stamp=EPOCH_STAMP)
        self.queue(self._records.queue(app, name) or new, changes)

    def put_schedule(self, app: str, name: str, changes: Mapping[str, Any]) -> None:
        new = Schedule(app=AppName(app), name=ScheduleName(name), task="", stamp=EPOCH_STAMP)
        self.schedule(self._records.schedule(app, name) or new, self._app(app), changes, self._now)

    def put_instance(
        self, app: str, name: str, changes: Mapping[str, object], *, branch: str | None
    ) -> None:
        here = self._records.branch_id
        before = self._instances[name] = self.existing_instance(app, name) or Instance(
            name=InstanceName(name), app=AppName(app), home=here, owner=here, spec=WorkerSpec()
        )
        if changes.get("celery_app") or changes.get("worker_command"):
            self._with_application.add(app)
        self._learn(app, name, changes, self._caller.role)
        proposal = self.instance(before, self._app(app), changes, self._caller)
        self._instances[name] = proposal.record
        if branch is not None:
            self._find_branch(branch)
        proposal.allow(self._caller)

    def delete_instance(self, name: str) -> None:
        self._instances[name] = None

    def _app(self, name: str) -> App:
        spec = WorkerSpec(broker=self._default_broker)
        new = App(name=AppName(name), spec=spec, stamp=EPOCH_STAMP)
        return self._apps.get(name) or self._records.app(name) or new

    def _has_application(self, app: App) -> bool:
        return app.name in self._with_application or super()._has_application(app)

    def _instance(self, name: str) -> Instance | None:
        return self._instances.get(name, super()._instance(name))

    def _instances_of(self, app: str) -> Sequence[Instance]:
        now = (self._instance(each.name) for each in super()._instances_of(app))
        return [each for each in now if each is not None and each.app == app]

    def _is_declared(self, app: App, queue: str) -> bool:
        # A write loads the application first. Until that has happened it may declare any queue.
        is_unknown = (
            app.spec.application_name is not None and self._find_application(None, app) is None
        )
        return is_unknown or (app.name, queue) in self._queues or super()._is_declared(app, queue)


def _proposal(before: R, after: R, changes: Mapping[str, object]) -> Proposal[R]:
    names = what_changed(before.spec, after.spec)
    return Proposal(after, {name: changes[name] for name in names if name in changes})


def allow_change(caller: Caller, changed: Mapping[str, object]) -> None:
    """Raise ``Forbidden`` unless the caller's role is high enough for all changes of a spec."""
    role, action = role_needed(changed)
    if role > Role.OPERATOR:
        require(caller, role, action)


def queues_after(
    changes: Mapping[str, object], before: tuple[QueueName, ...] = ()
) -> tuple[QueueName, ...]:
    """Return the queues of an instance after a change."""
    if "queues" not in changes:
        return before
    names = cast("list[str] | None", changes["queues"])
    return tuple(dict.fromkeys(map(QueueName, names or ())))


def queue_missing(app: str) -> InvalidRequest:
    """Return the error for a task without a queue in an app that has no application to route it."""
    return InvalidRequest.of(
        "queue", f"is required: the app {app!r} has no application that could route its tasks"
    )


def check_followed(schedule: Schedule, changes: Mapping[str, Any]) -> None:
    """Refuse changes to fields that a schedule takes from its source: they would not last."""
    is_application = schedule.source == "application"
    own = OWN_OF_FOLLOWED if is_application else OWN_OF_FOLLOWED - {"is_enabled"}
    if schedule.source and (others := changes.keys() - own):
        where = "the application's beat_schedule" if is_application else "Django's admin"
        names = sorted(each.removeprefix("is_").removesuffix("_s") for each in others)
        raise Conflict(
            f"The schedule {schedule.name!r} follows {where}: change {', '.join(names)} there."
        )
