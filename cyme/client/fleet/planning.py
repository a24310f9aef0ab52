"""Plans the changes that make a cluster match a fleet, and the restarts they cause. No I/O.

A plan first creates or changes apps, then their limits, queues, instances and schedules. The
deletions follow in reverse order. The exception is an instance whose name is wanted in another app:
it is deleted first, because instance names are unique.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from cyme.client.fleet import scaling
from cyme.client.fleet.changes import Action, Change, FieldChange, Kind, Plan, Prune
from cyme.client.fleet.model import (
    FOLLOWS_BEAT,
    INSTANCE_PARAMETERS,
    LIMIT_PARAMETERS,
    QUEUE_PARAMETERS,
    SCHEDULE_PARAMETERS,
    WORKER_PARAMETERS,
    Fleet,
    FleetApp,
    FleetFault,
    InvalidFleet,
    Parameters,
    value_of,
)
from cyme.client.fleet.values import MAPS, is_same
from cyme.models.bundles import is_in_bundle
from cyme.models.fields import Effect
from cyme.models.pools import POOLS
from cyme.models.records import PARAMETERS
from cyme.models.variables import ALL_VARIABLES, env_of_instance

#: The parameters of each kind, and those that the cluster chooses by default. If a file leaves one
#: of the latter out, it keeps its value.
_PARAMETERS: Mapping[Kind, tuple[Mapping[str, type], frozenset[str]]] = {
    Kind.APP: (WORKER_PARAMETERS, frozenset({"broker", "bundle"})),
    Kind.LIMIT: (LIMIT_PARAMETERS, frozenset()),
    Kind.QUEUE: (QUEUE_PARAMETERS, frozenset()),
    Kind.INSTANCE: (INSTANCE_PARAMETERS, frozenset({"branch", "pinned"})),
    Kind.SCHEDULE: (SCHEDULE_PARAMETERS, frozenset({"timezone"})),
}

#: The parameters whose change restarts a worker.
STARTED_WITH = tuple(
    name for name, each in PARAMETERS["app"].items() if each.effect is Effect.RESTART
)

#: Pools whose limits cannot change while they run.
_FIXED_POOLS = frozenset(name for name, pool in POOLS.items() if not pool.can_autoscale)

_ORDER = tuple(each for each in Kind if each != Kind.SCALING)

#: All objects in a fleet, by kind, app and name. For an app, the last two are the same.
_Things = dict[tuple[Kind, str, str], Parameters]


def plan(current: Fleet, wanted: Fleet, prune: Prune = Prune.NOTHING) -> Plan:
    """Return the changes that make a cluster match the wanted fleet."""
    if wanted.is_of_empty_file and prune == Prune.ALL:
        # An export that failed leaves such a file.
        detail = "it is empty; a line [apps] declares that there are no apps"
        raise InvalidFleet([FleetFault("the fleet file", "", "", detail)])
    now = _things(current)
    then = _things(wanted)
    changes = [
        change for key in _ordered(then) for change in _changes(*key, now.get(key), then[key])
    ]
    deletions = [
        Change(Action.DELETE, kind, app, name, found=now[kind, app, name])
        for kind, app, name in _ordered(now.keys() - then.keys(), first=-1)
        if _is_pruned(kind, wanted.apps.get(app), prune)
    ]
    changes += [
        Change(Action.TAKE_OVER, Kind.APP, name, name)
        for name, app in sorted(wanted.apps.items())
        if app.follows_beat and not current.apps.get(name, FleetApp()).follows_beat
    ]
    created = {
        each.name for each in changes if each.kind == Kind.INSTANCE and each.action == Action.CREATE
    }
    first = [each for each in deletions if each.kind == Kind.INSTANCE and each.name in created]
    last = [each for each in deletions if each not in first]
    done = Plan(
        (
            *first,
            *changes,
            *scaling.changes(current, wanted, prune),
            *last,
        )
    )
    return replace(done, restarts=_restarted(current, applied(current, done)))


def applied(fleet: Fleet, plan: Plan) -> Fleet:
    """Return the fleet as it will be after a plan has been applied."""
    things = _things(fleet)
    for change in plan.changes:
        key = (change.kind, change.app, change.name)
        if change.kind == Kind.SCALING:
            continue
        if change.action == Action.DELETE:
            things.pop(key, None)
        else:
            things[key] = _written(things.get(key, {}), change.parameters)
    following = {name for name, app in fleet.apps.items() if app.follows_beat}
    following |= {each.app for each in plan.changes if each.action == Action.TAKE_OVER}
    apps: dict[str, dict[str, Any]] = {
        app: {"parameters": things[kind, app, app], "schedules": {}, FOLLOWS_BEAT: app in following}
        for kind, app, _ in things
        if kind == Kind.APP
    }
    for kind, app, name in things:
        if kind != Kind.APP:
            apps[app].setdefault(f"{kind}s", {})[name] = things[kind, app, name]
    policies = scaling.applied(fleet, plan.changes)
    return Fleet({name: FleetApp(**own, **policies.get(name, {})) for name, own in apps.items()})


def _things(fleet: Fleet) -> _Things:
    things: _Things = {}
    for name, app in fleet.apps.items():
        things[Kind.APP, name, name] = app.parameters
        for kind in _ORDER[1:]:
            section: Mapping[str, Parameters] = getattr(app, f"{kind}s") or {}
            things |= {(kind, name, each): parameters for each, parameters in section.items()}
    return things


def _ordered(keys: Iterable[tuple[Kind, str, str]], first: int = 1) -> list[tuple[Kind, str, str]]:
    """Sort objects in dependency order; with ``first=-1``, in reverse."""
    return sorted(keys, key=lambda key: (first * _ORDER.index(key[0]), *key[1:]))


def _is_pruned(kind: Kind, declared_app: FleetApp | None, prune: Prune) -> bool:
    """Return whether to delete an undeclared object; ``declared_app`` is its app in the fleet."""
    if declared_app is None:
        return prune == Prune.ALL
    return prune != Prune.NOTHING and getattr(declared_app, f"{kind}s") is not None


def _changes(
    kind: Kind, app: str, name: str, now: Parameters | None, wanted: Parameters
) -> Iterator[Change]:
    """Yield the changes for one object: its creation, or an update and a move as needed."""
    parameter_names, chosen = _PARAMETERS[kind]
    if now is None:
        given = {key: wanted[key] for key in parameter_names if wanted.get(key) is not None}
        fields = tuple(each for key in given for each in _fields(key, None, given[key]))
        yield Change(Action.CREATE, kind, app, name, fields, given)
        return
    if tuple(now.get("unset_env", ())) == ALL_VARIABLES and "env" in wanted:
        chosen |= {"unset_env"}  # an instance of Cyme 0.2 keeps its variables under its old file
    if kind == Kind.APP and not is_in_bundle(wanted.get("workdir")):
        chosen -= {"bundle"}  # a directory of the machines replaces the shipped code
    differing = [
        key
        for key in parameter_names
        if not (key in chosen and wanted.get(key) is None)
        and not is_same(key, value_of(now, key), wanted.get(key))
    ]
    changed = [key for key in differing if key != "branch"]
    if changed:
        yield Change(
            Action.UPDATE,
            kind,
            app,
            name,
            tuple(
                each
                for key in changed
                for each in _fields(key, value_of(now, key), wanted.get(key))
            ),
            {key: _value(key, wanted.get(key)) for key in changed},
        )
    if "branch" in differing:
        branch = wanted["branch"]
        moved = FieldChange("branch", now.get("branch"), branch)
        expected = None if "pinned" in changed else now  # the update checks the pin, and changes it
        yield Change(Action.MOVE, kind, app, name, (moved,), {"branch": branch}, found=expected)


def _value(key: str, wanted_value: Any) -> Any:
    """Return the value to write so that a parameter gets the wanted value."""
    return [] if key == "queues" and wanted_value is None else wanted_value


def _fields(key: str, old: Any, new: Any) -> Iterator[FieldChange]:
    """Yield the changes of a parameter; for a mapping, one for each changed key."""
    if key not in MAPS or not (old or new):
        yield FieldChange(key, old, new)
        return
    before = old or {}
    after = new or {}
    for each in sorted({*before, *after}):
        if not is_same(key, before.get(each), after.get(each)):
            yield FieldChange(f"{key}.{each}", before.get(each), after.get(each))


def _written(parameters: Parameters, written: Parameters) -> Parameters:
    """Return the parameters after a write. None, or an empty list of queues, removes one."""
    after = {**parameters, **written}
    if not value_of(after, "pinned"):
        after.pop("branch", None)
    return {
        key: value
        for key, value in after.items()
        if value is not None and not (key == "queues" and not value)
    }


def _restarted(before: Fleet, after: Fleet) -> tuple[str, ...]:
    """Return the instances that stay enabled and whose launch changes, such as ``shop/w1``.

    Failed workers are included, because the plan does not know the observed state.
    """
    return tuple(
        f"{name}/{instance}"
        for name, app in sorted(after.apps.items())
        if (app_before := before.apps.get(name)) is not None
        for instance in sorted(app.instances.keys() & app_before.instances.keys())
        if _differ(_run_with(app_before, instance), _run_with(app, instance))
    )


def _differ(old: Mapping[str, Any], new: Mapping[str, Any]) -> bool:
    return any(not is_same(key, old[key], new[key]) for key in old.keys() & new.keys())


def _run_with(app: FleetApp, name: str) -> Mapping[str, Any]:
    """Return the settings that an instance's worker starts with; empty if it is disabled."""
    given = {**app.parameters, **app.instances[name]}
    given["env"] = env_of_instance(app.parameters, app.instances[name])
    if not given.get("is_enabled", True):
        return {}
    settings = {key: given.get(key) or None for key in STARTED_WITH}
    settings["pool"] = settings["pool"] or "prefork"
    if settings["pool"] in _FIXED_POOLS:
        settings["limit"] = given.get("max_concurrency") or given.get("min_concurrency") or 1
    # A running worker can add and cancel queues. Only a changed declaration needs a restart.
    for queue in given.get("queues") or ():
        if queue in app.queues:
            settings[f"queue {queue}"] = app.queues[queue]
    return settings
