"""A fleet as plain values: apps, each with its parameters, queues, instances and schedules.

A missing parameter has its default. The exceptions keep the value that the cluster has chosen: the
broker of an app, the time zone of a schedule, the branch of an instance, and whether the instance
is pinned. So does ``unset_env = ["*"]`` beside ``env``. An observed instance has a branch here only
if it is pinned.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cyme.errors import CymeError
from cyme.models.fields import SCALAR_TYPES, Kind
from cyme.models.records import PARAMETERS

Parameters = Mapping[str, Any]

#: The type of a value in a file, for the kinds that are not strings.
_TYPES: Mapping[Kind, type] = {
    **SCALAR_TYPES,
    **dict.fromkeys((Kind.NAMES, Kind.CHOICES, Kind.JSON_LIST), list),
    **dict.fromkeys((Kind.ENV, Kind.LABELS, Kind.LINKS, Kind.JSON_OBJECT), dict),
}


def _types(record: str) -> Mapping[str, type]:
    return {name: _TYPES.get(each.kind, str) for name, each in PARAMETERS[record].items()}


WORKER_PARAMETERS = _types("app")
#: Plans and files name the branch of an instance last.
INSTANCE_PARAMETERS = dict(sorted(_types("instance").items(), key=lambda it: it[0] == "branch"))
QUEUE_PARAMETERS = _types("queue")
SCHEDULE_PARAMETERS = _types("schedule")
LIMIT_PARAMETERS: Mapping[str, type] = {"at_once": int, "rate": str, "per": str, "total": int}

#: The sections of an app, and the parameters of the objects in each.
SECTIONS: Mapping[str, Mapping[str, type]] = {
    "queues": QUEUE_PARAMETERS,
    "instances": INSTANCE_PARAMETERS,
    "schedules": SCHEDULE_PARAMETERS,
    "limits": LIMIT_PARAMETERS,
}

#: An app has one table of this name, and not a table of tables.
SCALING = "scaling"
SCALING_PARAMETERS: Mapping[str, type] = {
    "wait_under": float, "min": int, "max": int, "max_concurrency": int, "calm": float,
}  # fmt: skip
SCALING_DEFAULTS: Parameters = {"wait_under": 30.0, "min": 1, "calm": 600.0}
#: Within that table: the tables of groups, each named by its queues, and the pause.
SCALING_GROUPS = "queues"
SCALING_PAUSED = "is_paused"

FOLLOWS_BEAT = "follows_beat"

_SCHEDULE_DEFAULTS: Parameters = {
    "args": [],
    "kwargs": {},
    "missed": "once",
    "overlap": "allow",
    "is_enabled": True,
}


def without_defaults(schedule: Parameters) -> Parameters:
    """Return the parameters of a schedule without those that have their default.

    The time zone matters only for a cron expression and for the time of a single run.
    """
    return {
        name: value
        for name, value in schedule.items()
        if value is not None
        and value != _SCHEDULE_DEFAULTS.get(name)
        and (name != "timezone" or schedule.get("cron") or schedule.get("at"))
    }


def value_of(parameters: Parameters, name: str) -> Any:
    """Return the value of a parameter, or None. An instance with a branch counts as pinned."""
    if name == "pinned":
        return bool(parameters.get("pinned", "branch" in parameters))
    return parameters.get(name)


@dataclass(frozen=True, slots=True)
class FleetApp:
    """An app of a fleet, and its objects by name.

    Schedules that follow the application are left out. None means that the fleet does not mention
    schedules.
    """

    # These fields are left out of ``repr``, because they may contain passwords.
    parameters: Parameters = field(default_factory=dict, repr=False)  # how its workers are run
    queues: Mapping[str, Parameters] = field(default_factory=dict, repr=False)
    instances: Mapping[str, Parameters] = field(default_factory=dict, repr=False)
    schedules: Mapping[str, Parameters] | None = field(default=None, repr=False)
    #: Whether Cyme sends the entries of its application's beat. A plan never turns that off.
    follows_beat: bool = field(default=False, kw_only=True)
    #: Its scaling policy; empty if it has none, and None if the fleet does not mention it.
    scaling: Parameters | None = field(default=None, kw_only=True)
    #: The policies of its groups, by their sorted queues joined with commas. If ``scaling`` is
    #: None, the fleet mentions neither these nor the pause.
    group_scaling: Mapping[str, Parameters] = field(default_factory=dict, kw_only=True)
    is_scaling_paused: bool = field(default=False, kw_only=True)
    #: By the names of their tasks; None leaves the app's limits as they are.
    limits: Mapping[str, Parameters] | None = field(default=None, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Fleet:
    """The apps that a cluster runs, or should run."""

    apps: Mapping[str, FleetApp] = field(default_factory=dict)  # its apps, by name
    is_of_empty_file: bool = field(default=False, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class FleetFault:
    """One fault in a fleet file."""

    file: str
    table: str  # the table, such as ``apps.shop.instances.w1``; empty for the whole file
    key: str  # the key in that table; empty for the whole table
    detail: str  # what is wrong, and what would be right
    is_forbidden: bool = False  # whether the value is valid but needs a higher role
    is_unset: bool = False  # whether an environment variable is missing

    def __str__(self) -> str:
        where = " ".join(each for each in (self.table and f"[{self.table}]", self.key) if each)
        return f"{self.file}: {where}{': ' if where else ''}{self.detail}"


class InvalidFleet(CymeError, ValueError):
    """The fleet file is invalid; nothing was changed.

    ``rest`` is the fleet without the invalid parts, or None if the file cannot be read at all.
    """

    def __init__(self, faults: Sequence[FleetFault], rest: Fleet | None = None) -> None:
        super().__init__("\n".join(str(fault) for fault in faults))
        self.faults = tuple(faults)
        self.rest = rest
