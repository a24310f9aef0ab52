"""The types of parameter values, and the parameters that several resources share.

Each field is a parameter. ``None`` in its type means that null resets it, as does an empty text in
a form or a query. A value's description completes 'it must be ...' in an error, and also appears in
the OpenAPI document. A value with its own notation names its parser as ``extra={"read": ...}``.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct, defstruct

from cyme.base.text.durations import seconds_in
from cyme.base.text.sizes import bytes_in, size_form
from cyme.errors import InvalidRequest
from cyme.models.fields import (
    DURATION_S_MAX,
    PATH_CHARS_MAX,
    TEXT_CHARS_MAX,
    URL_CHARS_MAX,
    Kind,
    Parameter,
    choices_in,
)
from cyme.models.records import PARAMETERS
from cyme.models.worker_spec import CONCURRENCY_MAX


def whole(least: int, most: int) -> Meta:
    return Meta(ge=least, le=most, description=f"a whole number from {least} to {most}")


def size(least: int, most: int) -> Meta:
    return Meta(
        ge=least,
        le=most,
        description=size_form(least, most),
        extra={"read": bytes_in},
        extra_json_schema={"type": ["integer", "string"]},
    )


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
Choices = Annotated[  # the controller validates the words
    list[str],
    Meta(description="names, as a list or separated by commas", extra={"read": choices_in}),
]
Concurrency = Annotated[int, whole(1, CONCURRENCY_MAX)]
Delay = Annotated[
    float, Meta(ge=0, le=DURATION_S_MAX, description="a number of seconds from 0 to a year")
]
Moment = Annotated[
    datetime, Meta(tz=True, description="a time with its time zone, such as 2030-01-31T12:00:00Z")
]
_DelayOrMoment = (
    Annotated[float, Meta(ge=0, le=DURATION_S_MAX)] | Annotated[datetime, Meta(tz=True)]
)
Since = Annotated[
    _DelayOrMoment,
    Meta(description="a number of seconds ago, up to a year, or a time with its time zone"),
]
Expiry = Annotated[
    _DelayOrMoment,
    Meta(description="a number of seconds from 0 to a year, or a time with its time zone"),
]
Until = Annotated[
    _DelayOrMoment,
    Meta(
        description="a duration up to a year, in seconds or as 1h, or a moment with its time zone",
        extra={"read": lambda text: seconds_in(text) or text},
    ),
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
        pattern=r"^[A-Za-z][A-Za-z0-9+._-]*://",  # the controller validates the rest
        max_length=URL_CHARS_MAX,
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
Environment = Annotated[dict[str, str], Meta(description="a JSON object of names and texts")]
Labels = Annotated[
    Annotated[str, Meta(max_length=4096)] | dict[str, str],
    Meta(description="labels such as zone=a,disk=ssd, or a JSON object of them"),
]


class BrokerFields(Struct, kw_only=True, frozen=True):
    """A broker as replies show it, so that a client can send back what it has read."""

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
    """Whether a list has full objects instead of names."""

    details: Flag = False


class WorkerListParameters(ListParameters, kw_only=True):
    """With ``masked``, every caller gets the secrets masked, as a viewer does."""

    masked: Flag = False


class DryRunParameters(Struct, kw_only=True):
    """With ``dry_run``, the reply shows what would happen, and nothing changes."""

    dry_run: Flag = False


class DeletionParameters(Struct, kw_only=True):
    """``force`` deletes an object even if others depend on it, or if its branch is gone."""

    force: Flag = False


_TYPES: Mapping[Kind, Any] = {
    Kind.FLAG: Flag,
    Kind.PATH: Path,
    Kind.URL: Url,
    Kind.BROKER: BrokerValue,
    Kind.NAME: Name,
    Kind.NAMES: Names,
    Kind.CHOICES: Choices,
    Kind.ENV: Environment,
    Kind.LABELS: Labels,
    Kind.LINKS: Annotated[dict[str, str], Meta(description="a JSON object of names and URLs")],
    Kind.JSON_LIST: JsonList,
    Kind.JSON_OBJECT: JsonObject,
}


def _type_of(parameter: Parameter) -> Any:
    least = parameter.least
    most = parameter.limit or 0
    form = parameter.form
    match parameter.kind:
        case Kind.CHOICE:
            return Literal[parameter.choices]
        case Kind.NUMBER:
            return Annotated[int, whole(least, most)]
        case Kind.DURATION:
            form = form or f"a number of seconds from {least} to {most}"
            return Annotated[float, Meta(ge=least, le=most, description=form)]
        case Kind.SIZE:
            return Annotated[int, size(least, most)]
        case Kind.TEXT:
            form = form or f"a text of at most {most} characters"
            return Annotated[str, Meta(max_length=most, description=form)]
    return _TYPES[parameter.kind]


def _struct_of(name: str, record: str, doc: str, **before: Any) -> Any:
    """Build the parameter struct of a kind of record, with the fields of ``before`` first."""
    types = before | {each.name: _type_of(each) for each in PARAMETERS[record].values()}
    fields = [(field, of | None, None) for field, of in types.items()]
    return defstruct(name, fields, kw_only=True, module=__name__, namespace={"__doc__": doc})


_BROKER_PARTS = {
    "hostname": Hostname, "port": Port, "userid": Text, "password": Text, "virtual_host": Text
}  # fmt: skip

WorkerParameters = _struct_of(
    "WorkerParameters",
    "app",
    "How the workers of an app are run: the defaults of its instances.",
    **_BROKER_PARTS,
)
InstanceParameters = _struct_of(
    "InstanceParameters",
    "instance",
    "How the worker of an instance is run, which queues it consumes and where it is placed.",
    **_BROKER_PARTS,
)
QueueParameters = _struct_of("QueueParameters", "queue", "A queue declaration.")
ScheduleParameters = _struct_of(
    "ScheduleParameters",
    "schedule",
    "A periodic task; ``cron``, ``every``, ``solar`` or ``at`` sets when it is sent.",
)

#: Other names of parameters.
ALIASES = {"vhost": "virtual_host"}


def moment_meant(since: float | datetime | None, now: float) -> float | None:
    """Convert a ``Since`` to a Unix time; None if it was not given."""
    if isinstance(since, datetime):
        return since.timestamp()
    return None if since is None else now - since


def moment_ahead(until: float | datetime | None, now: float) -> float | None:
    """Convert an ``Until`` to a Unix time; None if it was not given."""
    if until is None:
        return None
    moment = until.timestamp() if isinstance(until, datetime) else now + until
    if not now < moment <= now + DURATION_S_MAX:
        raise InvalidRequest.of("until", "must be in the future, and at most a year from now")
    return moment
