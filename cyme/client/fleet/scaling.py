"""Scaling in a fleet: the table ``[apps.NAME.scaling]``, and the instances that a fleet ignores.

A file describes the standing policy. Temporary bounds, the scaler's instances and temporary
instances are no part of a fleet, so an export leaves them out and a plan leaves them alone. A file
without the table leaves the policy as it is. An empty table declares that there is none.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress

from cyme.client.calls import object_of
from cyme.client.client import Client
from cyme.client.errors import NotFound, NotSupported, PreconditionFailed
from cyme.client.fleet.changes import Action, Change, FieldChange, Kind, Prune
from cyme.client.fleet.model import (
    SCALING_DEFAULTS,
    SCALING_PARAMETERS,
    Fleet,
    FleetApp,
    Parameters,
)
from cyme.client.instances import Instance
from cyme.client.messages import path_of
from cyme.client.models import conditions


def policies(client: Client) -> Mapping[str, Parameters]:
    """Return the standing policy of each app that has one."""
    found = []
    with suppress(NotFound, NotSupported):  # an older branch has none
        found = client.calls.value("GET", "/cluster/scaling/")
    return {each["app"]: standing for each in found if (standing := _standing(each))}


def is_in_fleet(instance: Instance, wanted: Fleet | None) -> bool:
    """Return whether a plan or an export sees an instance."""
    mark = instance.info.get("scaling")
    if not mark or not (mark["is_added"] or mark["until"]):
        return True
    if wanted is None:
        return False
    app = wanted.apps.get(instance.app)
    # The scaler's instances are pruned with its policy.
    return app is None or instance.name in app.instances or (mark["is_added"] and app.scaling == {})


def changes(current: Fleet, wanted: Fleet) -> Iterator[Change]:
    """Yield the changes that create or update policies."""
    for name, app in sorted(wanted.apps.items()):
        old = _stated(current.apps.get(name, FleetApp()).scaling or {})
        new = _stated(app.scaling or {})
        if new and new != old:
            fields = tuple(
                FieldChange(key, old.get(key), new.get(key))
                for key in SCALING_PARAMETERS
                if old.get(key) != new.get(key)
            )
            parameters = {key: new.get(key) for key in SCALING_PARAMETERS}
            action = Action.UPDATE if old else Action.CREATE
            yield Change(action, Kind.SCALING, name, name, fields, parameters, found=old)


def deletions(current: Fleet, wanted: Fleet, prune: Prune) -> Iterator[Change]:
    """Yield the deletions of policies. They must come before those of instances."""
    for name, app in sorted(current.apps.items()):
        is_gone = prune == Prune.ALL if name not in wanted.apps else wanted.apps[name].scaling == {}
        if app.scaling and is_gone and prune != Prune.NOTHING:
            yield Change(Action.DELETE, Kind.SCALING, name, name, found=_stated(app.scaling))


def perform(client: Client, change: Change) -> None:
    """Write or delete a policy, unless it has changed since the plan was made."""
    path = path_of(change.app, "scaling")
    now: Parameters = {}
    headers = conditions(must_be_new=True)
    try:
        reply = client.calls.ask("GET", path)
    except NotFound:
        if change.action == Action.DELETE:
            return  # somebody else has deleted it
    else:
        now, headers = _standing(object_of(reply)), conditions(reply.headers.get("etag"))
    if change.found is not None and now != change.found:
        raise PreconditionFailed(
            f"The scaling policy of the app {change.app!r} has changed since the plan was made. "
            "Make a new one."
        )
    if change.action == Action.DELETE:
        client.calls.ask("DELETE", path, headers=headers)
    else:
        client.calls.ask("PUT", path, members=change.parameters, headers=headers)


def _standing(shown: Parameters) -> Parameters:
    """Return the standing policy from a representation; empty if it has none."""
    return _stated((shown["standing"] or {}) if shown["until"] else shown)


def _stated(policy: Parameters) -> Parameters:
    """Return the parameters that a file shows: the bounds, and other values if they are unusual."""
    if not policy:
        return {}
    full = {**SCALING_DEFAULTS, **policy}
    usual = {"calm": SCALING_DEFAULTS["calm"]}
    return {key: full[key] for key in SCALING_PARAMETERS if full.get(key) != usual.get(key)}
