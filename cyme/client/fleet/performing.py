"""Applies a plan change by change, and checks beforehand which changes the cluster would refuse.

Laws:

* A change is refused if somebody has changed its subject since the plan was made. An update
  compares the parameters that it writes, and a move compares the pin. A deletion and a change of a
  scaling policy compare all parameters. An app is not deleted if it has gained an object.
* ``If-Match`` covers the time between that comparison and the write. It does not cover a move to
  another branch, or the objects within an app.
* A failed change stops the changes that depend on it: everything in an app that was not created,
  and any instance or schedule whose queue was not declared. Nothing is deleted after a failure.
* If the cluster becomes unreachable or refuses the token, all remaining changes are skipped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from cyme.client.apps import Apps
from cyme.client.client import Client
from cyme.client.errors import (
    ClientError,
    ConnectionFailed,
    InvalidRequest,
    NotAuthenticated,
    NotFound,
    NotSupported,
    PreconditionFailed,
    TooLarge,
    remedies_in,
)
from cyme.client.fleet import scaling
from cyme.client.fleet.changes import Action, Change, FieldChange, Kind, Plan
from cyme.client.fleet.model import SECTIONS, FleetApp, FleetFault, Parameters, value_of
from cyme.client.fleet.observing import (
    app_parameters,
    instance_parameters,
    limit_parameters,
    observe,
    queue_parameters,
    schedule_parameters,
)
from cyme.client.fleet.toml import key_text
from cyme.client.fleet.values import is_same
from cyme.client.info import Info
from cyme.client.instances import Instances
from cyme.client.limits import Limits
from cyme.client.queues import Queues
from cyme.client.schedules import Schedules
from cyme.errors import worded

#: The words of each remedy for the author of a fleet file.
_REMEDIES = {
    "list": "Name one of the existing {name}",
    "declare-queue": "declare it in the file too",
}

#: For each kind, the function that reads the parameters from a representation.
_PARAMETERS: Mapping[Kind, Callable[[Info], Parameters]] = {
    Kind.APP: app_parameters,
    Kind.QUEUE: queue_parameters,
    Kind.INSTANCE: instance_parameters,
    Kind.SCHEDULE: schedule_parameters,
    Kind.LIMIT: limit_parameters,
}

#: An instance with one of these may work although the application of its app cannot.
_CHOOSE_BROKER = frozenset(
    {
        "arguments",
        "broker",
        "celery_app",
        "env",
        "extra_config",
        "python",
        "workdir",
        "worker_command",
        "bundle",
    }
)

#: Called after each attempted change, with the change and its error, or None.
OnStep = Callable[[Change, ClientError | None], None]


@dataclass(frozen=True, slots=True)
class Failure:
    """A change that was tried and failed."""

    change: Change  # the attempted change
    error: ClientError  # why it failed


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of applying a plan."""

    done: tuple[Change, ...]  # the changes that were made, in order
    failed: tuple[Failure, ...]  # the changes that failed
    not_tried: tuple[Change, ...]  # the changes that were skipped because of a failure
    notes: tuple[str, ...] = ()  # what deleted apps may have left at their brokers

    @property
    def is_complete(self) -> bool:
        """Whether all changes of the plan were made."""
        return not self.failed and not self.not_tried

    def text(self) -> str:
        """Return the description as a text, without secrets."""
        return "\n".join(
            [
                *(f"done: {each.title}" for each in self.done),
                *(f"failed: {each.change.title}: {each.error.detail}" for each in self.failed),
                *(f"not tried: {each.title}" for each in self.not_tried),
            ]
        )


def apply(client: Client, plan: Plan, on_step: OnStep | None = None) -> Outcome:
    """Apply a plan. A failed change is reported in the outcome, and not raised."""
    done: list[Change] = []
    failed: list[Failure] = []
    not_tried: list[Change] = []
    notes: list[str] = []
    has_ended = False
    own_brokers = {
        each.app
        for each in plan.changes
        if each.kind == Kind.INSTANCE and not _CHOOSE_BROKER.isdisjoint(each.parameters)
    }
    for change in plan.changes:
        if has_ended or _needs_any(change, failed, not_tried):
            not_tried.append(change)
            continue
        try:
            if note := _perform(client, change, is_strict=change.app not in own_brokers):
                notes.append(note)
        except ClientError as exc:
            failed.append(Failure(change, exc))
            has_ended = isinstance(exc, ConnectionFailed | NotAuthenticated)
            error: ClientError | None = exc
        else:
            done.append(change)
            error = None
        if on_step is not None:
            on_step(change, error)
    return Outcome(tuple(done), tuple(failed), tuple(not_tried), tuple(notes))


def _needs_any(change: Change, failed: Iterable[Failure], not_tried: Iterable[Change]) -> bool:
    """Return whether a change depends on one that was not made."""
    missing = [*(each.change for each in failed), *not_tried]
    if change.action == Action.DELETE:
        return bool(missing)
    return any(_needs(change, each) for each in missing)


def _needs(change: Change, missing: Change) -> bool:
    if missing.kind == Kind.INSTANCE and missing.action == Action.DELETE:
        return change.kind == Kind.INSTANCE and change.name == missing.name
    if missing.app != change.app:
        return False
    match missing.kind:
        case Kind.APP:
            return change.kind != Kind.APP or change.action == Action.TAKE_OVER
        case Kind.QUEUE:
            return missing.name in _queues_of(change)
    return change.kind == missing.kind and change.name == missing.name


def _queues_of(change: Change) -> tuple[str, ...]:
    """Return the queues that a change names."""
    if change.kind == Kind.SCALING:
        return tuple(scaling.group_of(change).split(","))
    queue = change.parameters.get("queue")
    return (*(change.parameters.get("queues") or ()), *([queue] if queue else []))


def _perform(client: Client, change: Change, *, is_strict: bool) -> str | None:
    """Make a change, and return the branch's note on it, if any."""
    if change.kind == Kind.SCALING:
        scaling.perform(client, change)
        return None
    section = _section(client, change)
    match change.action:
        case Action.CREATE if change.kind == Kind.APP:
            client.apps.add(change.name, must_be_new=True, strict=is_strict, **change.parameters)
        case Action.CREATE:
            section.add(change.name, must_be_new=True, **change.parameters)
        case Action.UPDATE:
            model = section.get(change.name)
            check_unchanged(change, model.info)
            model.write(change.parameters, if_match=model.etag)
        case Action.MOVE:
            _move(client, change)
        case Action.DELETE:
            with suppress(NotFound):  # it is already deleted
                model = section.get(change.name)
                _check_as_found(change, model.info)
                if change.kind == Kind.APP and change.found is not None:
                    _check_empty(client, change.app)
                if change.kind == Kind.APP:
                    return client.apps.remove(change.name, if_match=model.etag).note
                model.delete(if_match=model.etag)
        case Action.TAKE_OVER:
            _take_over(client, change.app)
    return None


def _move(client: Client, change: Change) -> None:
    """Pin an instance to a branch, and move it there first if it is elsewhere."""
    instance = client.apps.of(change.app).instances.get(change.name)
    branch = str(change.parameters["branch"])
    if instance.branch != branch:
        _check_as_found(change, instance.info, only="branch")
        instance.move(branch)
        if instance.pinned:  # a move keeps a pin, but it sets none
            return
    instance.write({"branch": branch}, if_match=instance.etag)


def _take_over(client: Client, app: str) -> None:
    """Take over all entries of beat or none, so that no later plan hides a missing one."""
    schedules = client.apps.of(app).schedules
    refused = [each for each in schedules.take_over(dry_run=True) if each["done"] == "refused"]
    if refused:
        raise InvalidRequest(
            f"Cyme cannot send the entry {refused[0]['entry']!r}, so it sends none: "
            f"{refused[0]['why']}. 'cyme take-over {app}' takes over the others."
        )
    schedules.take_over()


def _section(client: Client, change: Change) -> Apps | Queues | Instances | Schedules | Limits:
    app = client.apps.of(change.app)
    match change.kind:
        case Kind.APP:
            return client.apps
        case Kind.QUEUE:
            return app.queues
        case Kind.SCHEDULE:
            return app.schedules
        case Kind.LIMIT:
            return app.limits
    return app.instances


def check_unchanged(change: Change, shown: Info) -> None:
    """Raise ``PreconditionFailed`` unless the changed parameters are as the plan found them."""
    now = _PARAMETERS[change.kind](shown)
    for each in change.fields:
        if not _is_as_planned(each, now):
            raise _changed(change, each.name)


def _check_as_found(change: Change, shown: Info, *, only: str | None = None) -> None:
    """Raise ``PreconditionFailed`` unless all parameters, or one, are as the plan found them."""
    if change.found is None:
        return
    now = _PARAMETERS[change.kind](shown)
    for name in [only] if only else sorted({*now, *change.found}):
        if not is_same(name, now.get(name), change.found.get(name)):
            raise _changed(change, name)


def _check_empty(client: Client, name: str) -> None:
    """Raise ``PreconditionFailed`` if deleting an app would also delete an object of a fleet.

    A plan deletes the objects of an app before the app, so any that is left is newer than the plan.
    """
    app = observe(client).apps.get(name, FleetApp())
    left = [f"{kinds[:-1]} {each}" for kinds in SECTIONS for each in getattr(app, kinds) or ()]
    if app.scaling or app.group_scaling:
        left.append("scaling policy")
    if left:
        raise PreconditionFailed(
            f"The app {name!r} has gained objects since the plan was made: {', '.join(left)}. "
            "Make a new plan."
        )


def _changed(change: Change, parameter: str) -> PreconditionFailed:
    return PreconditionFailed(
        f"{parameter} of the {change.kind} {change.name!r} has changed since the plan was made. "
        "Make a new one."
    )


def _is_as_planned(field: FieldChange, now: Parameters) -> bool:
    name, dot, key = field.name.partition(".")
    value = value_of(now, name)
    if dot:
        return is_same(name, (value or {}).get(key), field.old)
    return is_same(name, value, field.old)


def refusals(client: Client, plan: Plan, *, file: str = "fleet.toml") -> tuple[FleetFault, ...]:
    """Return the changes of a plan that the cluster would refuse. This changes nothing.

    Conditions of the moment, such as room on the branches, are not checked. The result is empty if
    the branch cannot validate changes, or not so many.
    """
    tried = [
        _tried(each)
        for each in plan.changes
        if each.action != Action.TAKE_OVER and each.kind != Kind.SCALING
    ]
    members = {"changes": tried}
    try:
        refused = client.calls.value("POST", "/cluster/trial/", members=members, is_idempotent=True)
    except (InvalidRequest, NotSupported, TooLarge):
        return ()
    return tuple(
        FleetFault(
            file,
            _table(each),
            fault["parameter"],
            _in_a_file(fault["detail"], each),
            each["forbidden"],
        )
        for each in refused
        for fault in each["errors"]
    )


def _in_a_file(detail: str, refused: Mapping[str, Any]) -> str:
    return worded(detail, remedies_in(refused), _REMEDIES)


def _tried(change: Change) -> dict[str, Any]:
    return {
        "kind": str(change.kind),
        "app": change.app,
        "name": change.name,
        "parameters": dict(change.parameters),
        "deleted": change.action == Action.DELETE,
    }


def _table(refused: Mapping[str, Any]) -> str:
    """Return the name of an object's table in a fleet file."""
    app = f"apps.{key_text(refused['app'])}"
    if refused["kind"] == Kind.APP:
        return app
    return f"{app}.{refused['kind']}s.{key_text(refused['name'])}"
