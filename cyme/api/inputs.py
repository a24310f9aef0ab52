"""What requests take: the values of parameters, and the parameters that several resources share.

A field is what a caller may give; ``None`` in its type means that null, or an empty text in a form
or a query, resets it. The description of a value completes 'it must be ...' in an error, and is
what OpenAPI says of it.
"""

from __future__ import annotations

from datetime import datetime
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct

from cyme.models.parameters import PATH_CHARS_MAX
from cyme.models.pools import POOLS

TEXT_CHARS_MAX = 8192
DELAY_S_MAX = 366 * 24 * 3600.0


def whole(least: int, most: int) -> Meta:
    return Meta(ge=least, le=most, description=f"a whole number from {least} to {most}")


def text(description: str) -> Meta:
    return Meta(max_length=TEXT_CHARS_MAX, description=description)


Flag = Annotated[bool, Meta(description="true or false")]
JsonList = Annotated[list[Any], Meta(description="a JSON list")]
JsonObject = Annotated[dict[str, Any], Meta(description="a JSON object")]
Text = Annotated[str, text(f"a text of at most {TEXT_CHARS_MAX} characters")]
Texts = Annotated[
    tuple[Annotated[str, Meta(max_length=256)], ...],
    Meta(max_length=100, description="words, as a list or separated by commas"),
]
Name = Annotated[
    str,
    Meta(
        min_length=1,
        max_length=128,
        description="a name of 1 to 128 letters, digits, '.', '_' and '-'",
    ),
]
Names = Annotated[list[Name], Meta(description="names, as a list or separated by commas")]
Concurrency = Annotated[int, whole(1, max(pool.concurrency_max for pool in POOLS.values()))]
Delay = Annotated[
    float, Meta(ge=0, le=DELAY_S_MAX, description="a number of seconds from 0 to a year")
]
Moment = Annotated[
    datetime, Meta(tz=True, description="a moment with its time zone, as 2030-01-31T12:00:00Z")
]
_DelayOrMoment = Annotated[float, Meta(ge=0, le=DELAY_S_MAX)] | Annotated[datetime, Meta(tz=True)]
Since = Annotated[
    _DelayOrMoment,
    Meta(description="a number of seconds ago, up to a year, or a moment with its time zone"),
]
Expiry = Annotated[
    _DelayOrMoment,
    Meta(description="a number of seconds from 0 to a year, or a moment with its time zone"),
]
Port = Annotated[int, Meta(ge=1, le=65535, description="a port number from 1 to 65535")]
Hostname = Annotated[
    str,
    Meta(
        pattern=r"^[A-Za-z0-9._:-]+$",
        max_length=255,
        description="a host name or an address without scheme, port or brackets",
    ),
]
Url = Annotated[
    str,
    Meta(
        pattern=r"^[A-Za-z][A-Za-z0-9+._-]*://",  # the core tells what is wrong with the rest
        max_length=2048,
        description="a URL such as amqp://user:password@host:5672/vhost",
    ),
]
Path = Annotated[
    str,
    Meta(
        pattern="^/",
        max_length=PATH_CHARS_MAX,
        description=f"an absolute path of at most {PATH_CHARS_MAX} characters",
    ),
]
Pool = Literal["prefork", "threads", "gevent", "eventlet", "solo"]
RestartOrder = Literal["start-first", "stop-first"]
Environment = Annotated[dict[str, str], Meta(description="a JSON object of names and texts")]
Cron = Annotated[
    str, text("minute, hour, day of the month, month and day of the week, as in a crontab")
]
SunEvent = Annotated[
    str, text("an event of the sun, a latitude and a longitude, as sunset 48.2 16.4")
]
LocalTime = Annotated[str, text("a time, for one run, as 2026-12-24 18:00")]
ZoneName = Annotated[str, text("a time zone such as Europe/Vienna")]
Labels = Annotated[
    Annotated[str, Meta(max_length=4096)] | dict[str, str],
    Meta(description="labels such as zone=a,disk=ssd, or a JSON object of them"),
]


class BrokerFields(Struct, kw_only=True, frozen=True):
    """A broker as replies print it, so that what was read can be sent back."""

    hostname: Hostname | None = None
    port: Port | None = None
    userid: Text | None = None
    password: Text | None = None
    virtual_host: Text | None = None
    url: Url | None = None


BrokerValue = Annotated[
    Url | BrokerFields, Meta(description="a URL such as redis://host:6379/0, or the five fields")
]


class Nothing(Struct, kw_only=True):
    """No parameters."""


class ListParameters(Struct, kw_only=True):
    """Whether a list shows what it names in full."""

    details: Flag = False


class DryRunParameters(Struct, kw_only=True):
    """Whether it is really done, or only told what would be."""

    dry_run: Flag = False


class DeletionParameters(Struct, kw_only=True):
    """How something is deleted that others depend on, or whose branch is gone."""

    force: Flag = False


class WorkerParameters(Struct, kw_only=True):
    """How workers are run: of an app, the default of its instances."""

    hostname: Hostname | None = None
    port: Port | None = None
    userid: Text | None = None
    password: Text | None = None
    virtual_host: Text | None = None
    broker: BrokerValue | None = None
    result_backend: Url | None = None
    pool: Pool | None = None
    min_concurrency: Concurrency | None = None
    max_concurrency: Concurrency | None = None
    arguments: Text | None = None
    extra_config: Text | None = None
    is_enabled: Flag | None = None
    celery_app: Text | None = None
    workdir: Path | None = None
    python: Path | None = None
    env: Environment | None = None
    labels: Labels | None = None
    stop_timeout: Delay | None = None
    show_arguments: Flag | None = None
    restart_order: RestartOrder | None = None


class InstanceParameters(WorkerParameters, kw_only=True):
    """How the worker of an instance is run, what it consumes and where it is placed."""

    queues: Names | None = None
    branch: Name | None = None
    pinned: Flag | None = None


class QueueParameters(Struct, kw_only=True):
    """A queue declaration."""

    exchange: Text | None = None
    exchange_type: Text | None = None
    routing_key: Text | None = None
    options: JsonObject | None = None


class ScheduleParameters(Struct, kw_only=True):
    """A task that is sent again and again; ``cron``, ``every``, ``solar`` or ``at`` says when."""

    task: Annotated[str, Meta(max_length=255, description="the name of a task")] | None = None
    args: JsonList | None = None
    kwargs: JsonObject | None = None
    queue: Text | None = None
    priority: Annotated[int, whole(0, 255)] | None = None
    expires: Delay | None = None
    cron: Cron | None = None
    every: Annotated[float, Meta(gt=0, description="a number of seconds over 0")] | None = None
    solar: SunEvent | None = None
    at: LocalTime | None = None
    timezone: ZoneName | None = None
    missed: Literal["once", "skip"] | None = None
    overlap: Literal["allow", "skip"] | None = None
    is_enabled: Flag | None = None


#: Other names of parameters.
ALIASES = {"vhost": "virtual_host"}


def moment_meant(since: float | datetime | None, now: float) -> float | None:
    """Return the moment that a ``Since`` means, in seconds since 1970, UTC; None if nobody said."""
    if isinstance(since, datetime):
        return since.timestamp()
    return None if since is None else now - since
