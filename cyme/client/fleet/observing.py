"""Reads the current state of a cluster as a fleet."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import quote

from cyme.base.text.urls import MASK, with_password
from cyme.client.client import Client
from cyme.client.fleet import scaling
from cyme.client.fleet.masks import compared
from cyme.client.fleet.model import (
    FOLLOWS_BEAT,
    LIMIT_PARAMETERS,
    QUEUE_PARAMETERS,
    SCHEDULE_PARAMETERS,
    WORKER_PARAMETERS,
    Fleet,
    FleetApp,
    Parameters,
    without_defaults,
)
from cyme.client.info import Info, plain
from cyme.client.instances import Instance
from cyme.client.limits import Limit
from cyme.client.queues import Queue
from cyme.client.schedules import Schedule


def observe(client: Client, wanted: Fleet | None = None) -> Fleet:
    """Return what a cluster runs.

    With ``wanted`` the branch also compares the secrets that it masks, so that a plan has the
    passwords that changed.
    """
    current = _observed(client, wanted)
    return current if wanted is None else compared(client, current, wanted)


def _observed(client: Client, wanted: Fleet | None) -> Fleet:
    apps = client.apps.all()
    queues = _by_app(client.all_queues(), queue_parameters)
    own = scaling.in_fleet(client, client.instances.all(), wanted)
    instances = _by_app(own, instance_parameters)
    policies = scaling.policies(client)
    # Schedules that follow the application do not belong in a fleet file.
    explicit = [each for each in client.all_schedules(runs=False) if not each.source]
    schedules = _by_app(explicit, schedule_parameters)
    limits = _by_app(client.all_limits(usage=False), limit_parameters)
    return Fleet(
        {
            app.name: FleetApp(
                app_parameters(app.info),
                queues.get(app.name, {}),
                instances.get(app.name, {}),
                schedules.get(app.name, {}),
                follows_beat=bool(app.info.get(FOLLOWS_BEAT)),
                limits=limits.get(app.name),
                **policies.get(app.name, {}),
            )
            for app in apps
        }
    )


def _by_app(
    models: Iterable[Queue | Instance | Schedule | Limit], parameters: Callable[[Info], Parameters]
) -> Mapping[str, Mapping[str, Parameters]]:
    """Return the parameters of each model, by its app and its name."""
    parameters_by_app: dict[str, dict[str, Parameters]] = {}
    for each in models:
        parameters_by_app.setdefault(each.app, {})[each.name] = parameters(each.info)
    return parameters_by_app


def app_parameters(info: Info) -> Parameters:
    """Return the parameters that were set explicitly on an app, from its representation.

    The representation always has a broker, also one that was not set.
    """
    explicit = info["told"]
    return {
        name: value
        for name in WORKER_PARAMETERS
        if name in explicit and (value := _of(info, name)) is not None
    }


def queue_parameters(info: Info) -> Parameters:
    """Return the parameters of a queue from its representation."""
    return {name: plain(info[name]) for name in QUEUE_PARAMETERS if info.get(name) is not None}


def limit_parameters(info: Info) -> Parameters:
    """Return the parameters of a limit from its representation."""
    return {name: info[name] for name in LIMIT_PARAMETERS if info.get(name) is not None}


def schedule_parameters(info: Info) -> Parameters:
    """Return the parameters of a schedule from its representation."""
    parameters = {name: plain(info[name]) for name in SCHEDULE_PARAMETERS}
    hidden = {name: MASK for name in ("args", "kwargs") if parameters[name] is None}
    return without_defaults({**parameters, **hidden})


def instance_parameters(info: Info) -> Parameters:
    """Return the parameters that are set on the instance itself, from its representation.

    The representation also has the inherited parameters and the defaults.
    """
    parameters = {name: value for name in info["own"] if (value := _of(info, name)) is not None}
    if info.get("own_env") is not None:  # ``env`` also has the app's variables
        parameters["env"] = plain(info["own_env"])
    if info.get("unset_env"):  # ``own`` lacks it for an instance that Cyme 0.2 stored
        parameters["unset_env"] = list(info["unset_env"])
    if (info.get("scaling") or {}).get("stopped_until"):
        parameters.pop("is_enabled", None)  # the stop ends by itself
    if info.get("queues"):
        parameters["queues"] = list(info["queues"])
    if info.get("pinned"):
        parameters["branch"] = str(info["branch"])
    return parameters


def _of(info: Info, name: str) -> Any:
    value = info.get(name)
    if name == "broker" and isinstance(value, Mapping):
        return broker_url(value)
    return plain(value)


def broker_url(broker: Mapping[str, Any]) -> str:
    """Return the URL of a broker with its password, as far as the caller may see it."""
    url = str(broker["url"])
    password = broker.get("password")
    if not password or MASK not in url:
        return url
    return with_password(url, password if password == MASK else quote(password, safe=""))
