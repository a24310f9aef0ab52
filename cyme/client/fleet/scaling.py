"""Scaling in a fleet: the table ``[apps.NAME.scaling]``, and the instances that a fleet ignores.

A file describes the standing policies, and a pause without an end. Temporary bounds and pauses, the
scaler's instances and temporary instances are no part of a fleet, so an export leaves them out and
a plan leaves them alone. A file without the table leaves all policies as they are. A file with the
table declares all of them, so an empty table declares that there are none.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from cyme.client.calls import object_of
from cyme.client.client import Client
from cyme.client.errors import NotFound, PreconditionFailed
from cyme.client.fleet.changes import Action, Change, FieldChange, Kind, Prune
from cyme.client.fleet.model import (
    SCALING_DEFAULTS,
    SCALING_PARAMETERS,
    SCALING_PAUSED,
    Fleet,
    FleetApp,
    Parameters,
)
from cyme.client.instances import Instance
from cyme.client.messages import path_of
from cyme.client.models import conditions

#: For each app, the fields of ``FleetApp`` that concern scaling.
Fields = Mapping[str, Mapping[str, Any]]

#: The policies of one app by their groups; its own has the empty name.
_Policies = dict[str, Parameters]

# --- reading -------------------------------------------------------------------------------------


def policies(client: Client) -> Fields:
    """Return the standing policies of each app that has some."""
    rows = client.calls.value("GET", "/cluster/scaling/")
    rows += client.calls.value("GET", "/cluster/scaling/queues/")
    apps: dict[str, dict[str, Any]] = {}
    for each in rows:
        if (standing := _standing(each)) is None:
            continue
        app = apps.setdefault(each["app"], {"scaling": {}, "group_scaling": {}})
        app["is_scaling_paused"] = bool(each.get(SCALING_PAUSED)) and not each["paused_until"]
        if "queues" in each:
            app["group_scaling"][",".join(each["queues"])] = standing
        else:
            app["scaling"] = standing
    return apps


def in_fleet(client: Client, instances: Sequence[Instance], wanted: Fleet | None) -> list[Instance]:
    """Return the instances that a plan or an export sees."""
    consumed: dict[str, Sequence[str]] = {}

    def has_policy(instance: Instance, app: FleetApp) -> bool:
        if app.scaling != {} or not app.group_scaling:
            return app.scaling != {}
        if not consumed:
            consumed.update(client.calls.value("GET", "/cluster/consumers/"))
        return ",".join(sorted(consumed.get(instance.name, ()))) in app.group_scaling

    def is_seen(instance: Instance) -> bool:
        mark = instance.info.get("scaling")
        if not mark or not (mark["is_added"] or mark["until"]):
            return True
        if wanted is None:
            return False
        app = wanted.apps.get(instance.app)
        if app is None or instance.name in app.instances:
            return True
        # The scaler's instances are pruned with its policy.
        return mark["is_added"] and not has_policy(instance, app)

    return list(filter(is_seen, instances))


def _standing(shown: Parameters) -> Parameters | None:
    """Return the standing policy from a representation; None if it has none."""
    standing = shown["standing"] if shown["until"] else shown
    if standing is None:
        return None
    return (
        {key: standing[key] for key in standing["own"]} if "own" in standing else _stated(standing)
    )


def _stated(policy: Parameters) -> Parameters:
    """Return the parameters that a file shows: the bounds, and other values if they are unusual."""
    full = {**SCALING_DEFAULTS, **policy}
    usual = {"calm": SCALING_DEFAULTS["calm"]}
    return {key: full[key] for key in SCALING_PARAMETERS if full.get(key) != usual.get(key)}


# --- planning ------------------------------------------------------------------------------------


def changes(current: Fleet, wanted: Fleet, prune: Prune) -> Iterator[Change]:
    """Yield the changes of policies. They must come before the deletions of instances."""
    for name in sorted({*current.apps, *wanted.apps}):
        old = current.apps.get(name, FleetApp())
        new = wanted.apps.get(name, FleetApp(scaling={} if prune == Prune.ALL else None))
        if new.scaling is not None:
            yield from _changes_of(name, old, new, prunes=prune != Prune.NOTHING)


def _changes_of(app: str, old: FleetApp, new: FleetApp, *, prunes: bool) -> Iterator[Change]:
    state = _by_group(old)
    goal = _by_group(new) if prunes else state | _by_group(new)
    for group, bounds in _path(state, goal):
        if bounds is None:
            yield Change(Action.DELETE, Kind.SCALING, app, _name(app, group), found=state[group])
        else:
            yield _write(app, group, state.get(group), bounds)
        state = _with(state, group, bounds)
    if goal and (is_paused := new.is_scaling_paused) != old.is_scaling_paused:
        field = FieldChange(SCALING_PAUSED, not is_paused, is_paused)
        yield Change(Action.UPDATE, Kind.SCALING, app, app, (field,), {field.name: is_paused})


def _path(state: _Policies, goal: _Policies) -> Iterator[tuple[str, Parameters | None]]:
    """Yield writes and deletions (None) in an order in which the branch accepts each of them."""
    while due := [it for it in (*goal, *state) if state.get(it) != goal.get(it)]:
        # With its last policy, an app would lose its pause and its added workers.
        after = ((it, _with(state, it, goal.get(it))) for it in due)
        ready = [it for it, then in after if _fits(then) and (then or not goal)]
        steps: dict[str, Parameters | None] = {it: goal.get(it) for it in ready[:1]}
        if not ready and _fits(goal):
            steps = {it: own for it, own in _loose(state, goal).items() if own != state.get(it)}
        for group, bounds in (steps or {due[0]: goal.get(due[0])}).items():
            yield group, bounds
            state = _with(state, group, bounds)


def _fits(policies: _Policies) -> bool:
    groups = [own for name, own in policies.items() if name]
    if "" not in policies:
        return all("max" in each for each in groups)
    return bool(sum(each.get("min", 0) for each in groups) <= policies[""]["max"])


def _loose(state: _Policies, goal: _Policies) -> _Policies:
    """Return the groups with bounds that fit both with the app's policies and without one."""
    of_app = state.get("") or goal.get("") or {"max": 1}
    groups = {name: own for name, own in (state | goal).items() if name}
    return {name: {"max": of_app["max"], **own, "min": 0} for name, own in groups.items()}


def _with(policies: _Policies, group: str, bounds: Parameters | None) -> _Policies:
    others = {name: own for name, own in policies.items() if name != group}
    return others if bounds is None else {**others, group: bounds}


def _by_group(app: FleetApp) -> _Policies:
    return {**({"": _stated(app.scaling)} if app.scaling else {}), **app.group_scaling}


def _write(app: str, group: str, old: Parameters | None, new: Parameters) -> Change:
    action, current = (Action.CREATE, {}) if old is None else (Action.UPDATE, old)
    fields = tuple(
        FieldChange(key, current.get(key), new.get(key))
        for key in SCALING_PARAMETERS
        if current.get(key) != new.get(key)
    )
    parameters = {key: new.get(key) for key in SCALING_PARAMETERS}
    return Change(action, Kind.SCALING, app, _name(app, group), fields, parameters, found=current)


def _name(app: str, group: str) -> str:
    return f"{app}/{group}" if group else app


def group_of(change: Change) -> str:
    """Return the queues of the group that a change concerns; empty for the whole app."""
    return change.name.partition("/")[2]


def applied(fleet: Fleet, planned: Iterable[Change]) -> Fields:
    """Return the policies of each app as they will be after some changes."""
    apps = dict(fleet.apps)
    for change in (each for each in planned if each.kind == Kind.SCALING):
        app = apps.get(change.app, FleetApp())
        group = group_of(change)
        written = {key: value for key, value in change.parameters.items() if value is not None}
        groups = {name: each for name, each in app.group_scaling.items() if name != group}
        if SCALING_PAUSED in written:
            app = replace(app, is_scaling_paused=written[SCALING_PAUSED])
        elif not group:
            app = replace(app, scaling=written)
        else:
            groups |= {} if change.action == Action.DELETE else {group: written}
            app = replace(app, scaling=app.scaling or {}, group_scaling=groups)
        apps[change.app] = app
    return {
        name: {key: getattr(app, key) for key in ("scaling", "group_scaling", "is_scaling_paused")}
        for name, app in apps.items()
        if app.scaling or app.group_scaling
    }


# --- performing ----------------------------------------------------------------------------------


def perform(client: Client, change: Change) -> None:
    """Write or delete a policy, unless it has changed since the plan was made."""
    if SCALING_PAUSED in change.parameters:
        verb = "pause" if change.parameters[SCALING_PAUSED] else "resume"
        client.calls.ask("POST", path_of(change.app, "scaling", verb))
        return
    group = group_of(change)
    path = path_of(change.app, "scaling", *(("queues", group) if group else ()))
    now: Parameters = {}
    headers = conditions(must_be_new=True)
    query = {}
    try:
        reply = client.calls.ask("GET", path)
    except NotFound:
        if change.action == Action.DELETE:
            return  # somebody else has deleted it
    else:
        shown = object_of(reply)
        now = _standing(shown) or {}
        headers = conditions(reply.headers.get("etag"))
        if not group:
            query = {"keep_groups": True}
    if change.found is not None and now != change.found:
        whose = f"the queues {group!r} of " if group else ""
        raise PreconditionFailed(
            f"The scaling policy of {whose}the app {change.app!r} has changed since the plan was "
            "made. Make a new one."
        )
    if change.action == Action.DELETE:
        client.calls.ask("DELETE", path, query=query, headers=headers)
    else:
        client.calls.ask("PUT", path, members=change.parameters, headers=headers)
