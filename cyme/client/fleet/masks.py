"""Finds the masked secrets of a cluster that differ from those of a fleet file."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any

from cyme.base.text.urls import MASK
from cyme.client.client import Client
from cyme.client.errors import Forbidden, InvalidRequest, NotSupported, TooLarge
from cyme.client.fleet.model import Fleet, Parameters
from cyme.client.fleet.values import Outdated


def compared(client: Client, current: Fleet, wanted: Fleet) -> Fleet:
    """Return a fleet in which each masked value that is not the wanted one is ``Outdated``."""
    records = list(_with_masks(current, wanted))
    differing = {(each["kind"], each["name"]): each["parameters"] for each in _ask(client, records)}
    return Fleet(
        {
            name: replace(
                app,
                parameters=_with_outdated(app.parameters, differing.get(("app", name), ())),
                instances={
                    each: _with_outdated(parameters, differing.get(("instance", each), ()))
                    for each, parameters in app.instances.items()
                },
            )
            for name, app in current.apps.items()
        }
    )


def _with_masks(current: Fleet, wanted: Fleet) -> Iterator[dict[str, Any]]:
    """Yield the wanted values of the parameters that are masked."""
    for app in current.apps.keys() & wanted.apps.keys():
        now = current.apps[app]
        then = wanted.apps[app]
        pairs = [("app", app, now.parameters, then.parameters)]
        pairs += [
            ("instance", name, now.instances[name], then.instances[name])
            for name in now.instances.keys() & then.instances.keys()
        ]
        for kind, name, old, new in pairs:
            masked = {key: new[key] for key in old.keys() & new.keys() if MASK in str(old[key])}
            if masked:
                yield {"kind": kind, "app": app, "name": name, "parameters": masked}


def _ask(client: Client, records: list[dict[str, Any]]) -> list[dict[str, Any]]:
    if not records:
        return []
    try:
        members = {"records": records}
        return list(
            client.calls.value("POST", "/cluster/comparison/", members=members, is_idempotent=True)
        )
    except (Forbidden, InvalidRequest, NotSupported, TooLarge):
        return []  # the caller is a viewer, or the branch cannot compare these records


def _with_outdated(parameters: Parameters, names: Collection[str], prefix: str = "") -> Parameters:
    result = dict(parameters)
    for key, value in parameters.items():
        if isinstance(value, Mapping):
            result[key] = _with_outdated(value, names, f"{key}.")
        elif f"{prefix}{key}" in names and MASK in str(value):
            result[key] = Outdated(value)
    return result
