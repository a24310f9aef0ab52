"""Converts the worker parameters of apps and instances between requests, records and replies.

Operators and administrators with a token see the broker's password and the environment. All other
callers see masks. A URL is always masked. A caller may send a mask back, which keeps the value.
"""

from __future__ import annotations

import functools
import ipaddress
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any

import msgspec

from cyme.api.inputs import BrokerFields
from cyme.api.replies import reply
from cyme.api.service.service import Service
from cyme.base.text.masking import harmless_options
from cyme.base.text.urls import MASK, has_one_password, masked, masked_in, normal, restored
from cyme.controller.results import FreshStatus
from cyme.errors import InvalidRequest, NotFound
from cyme.models.access import Clearance
from cyme.models.fields import SCALAR_TYPES, Kind
from cyme.models.records import PARAMETERS, App, Broker, Instance, WorkerSpec, env_map
from cyme.models.scaling import Mark
from cyme.models.status import ChangeState, InstanceState
from cyme.values import replace

_BROKERS_CACHED_MAX = 512
_BROKER_FIELDS = ("hostname", "port", "userid", "password", "virtual_host")

#: Fields of a worker's broker statistics that every caller may see, and that no caller may see.
_BROKER_STATS = frozenset(
    {"connect_timeout", "heartbeat", "hostname", "insist", "port", "transport", "virtual_host"}
)
_BROKER_STATS_SECRET = frozenset({"alternates", "login_method", "uri_prefix"})

#: Texts in which the passwords of URLs are masked.
_MASKED_TEXTS = ("result_backend", "arguments", "extra_config")


class BrokerReply(msgspec.Struct, frozen=True):
    """The connection parameters of a broker."""

    hostname: str | None
    port: int | None
    userid: str | None
    password: str | None
    virtual_host: str
    url: str


#: The type of a parameter in replies, if it is not a string.
_REPLY_TYPES: Mapping[Kind, Any] = {
    **SCALAR_TYPES,
    Kind.BROKER: BrokerReply,
    Kind.CHOICES: Sequence[str],
    Kind.ENV: Mapping[str, str],
    Kind.LABELS: Mapping[str, str],
    Kind.LINKS: Mapping[str, str],
}

WorkerReply: Any = msgspec.defstruct(
    "WorkerReply",
    [
        ("name", str),
        *(
            (name, _REPLY_TYPES.get(each.kind, str) | None)
            for name, each in PARAMETERS["app"].items()
        ),
    ],
    frozen=True,
    kw_only=True,
    module=__name__,
    namespace={"__doc__": "The parameters that apps and instances share."},
)


class AppReply(WorkerReply, frozen=True, kw_only=True):  # type: ignore[misc, call-arg]
    """The configuration of an app: the defaults of its instances, and their names.

    ``told`` names the parameters that are set explicitly. The broker is always shown. If it is not
    set, it is the broker that the Celery application names, or else the default.
    """

    told: Sequence[str]
    instances: Sequence[str]
    paused_queues: Sequence[str]
    follows_beat: bool
    version: int
    created_at: datetime
    updated_at: datetime


class MarkReply(msgspec.Struct, frozen=True, kw_only=True):
    """The scaler's mark on an instance.

    The scaler deletes an instance that it has added, and a temporary one after ``until``.
    ``concurrency`` is the limit to which it has raised the pool.
    """

    is_added: bool
    is_retiring: bool
    concurrency: int | None
    until: datetime | None
    stopped_until: datetime | None


class InstanceReply(WorkerReply, frozen=True, kw_only=True):  # type: ignore[misc, call-arg]
    """An instance: its effective parameters, including inherited defaults, and its status.

    ``own`` names the parameters that are set on the instance itself. ``env`` has all its
    variables: those of its app that ``unset_env`` does not name, and ``own_env``.
    """

    app: str
    branch: str
    queues: Sequence[str]
    own: Sequence[str]
    own_env: Mapping[str, str] | None
    unset_env: Sequence[str] | None
    pinned: bool
    scaling: MarkReply | None
    state: InstanceState
    reason: str
    change: ChangeState
    since: datetime
    pids: Sequence[int]
    restarts: int
    crashes: int | None
    as_of: datetime
    version: int
    created_at: datetime
    updated_at: datetime


def app_reply(
    app: App, instances: Sequence[str], clearance: Clearance, *, broker: Broker
) -> AppReply:
    """Return an app with the broker that it uses, which may be its application's or the default."""
    shown = spec_shown(replace(app.spec, broker=broker), clearance)
    return reply(AppReply, app, told=_named_in(app.spec), instances=instances, **shown)


def instance_reply(
    instance: Instance, spec: WorkerSpec, fresh: FreshStatus, mark: Mark, clearance: Clearance
) -> InstanceReply:
    """Return the reply for an instance; ``spec`` is its effective spec."""
    status = fresh.status
    return reply(
        InstanceReply,
        instance,
        branch=instance.owner,
        own=[*_named_in(instance.spec), *(["unset_env"] if instance.spec.unset_env else [])],
        own_env=_env_shown(instance.spec, clearance),
        unset_env=instance.spec.unset_variables or None,
        scaling=None if mark.is_blank else mark,
        state=status.state,
        reason=status.reason,
        change=status.change or ChangeState.NONE,
        since=status.since or instance.created_at,
        pids=status.pids,
        restarts=status.restarts,
        crashes=status.crashes,
        as_of=fresh.as_of,
        **spec_shown(spec, clearance),
    )


def _named_in(spec: WorkerSpec) -> Sequence[str]:
    return [name for name in PARAMETERS["app"] if getattr(spec, name) is not None]


def spec_shown(spec: WorkerSpec, clearance: Clearance) -> dict[str, Any]:
    sees_all = clearance is Clearance.ALL
    shown = {name: getattr(spec, name) for name in PARAMETERS["app"]}
    shown["broker"] = _broker_reply(spec.broker.url, clearance) if spec.broker else None
    shown["result_backend"] = masked(spec.result_backend) if spec.result_backend else None
    if not sees_all:
        shown["arguments"] = masked_in(spec.arguments or "") or None
        shown["extra_config"] = masked_in(spec.extra_config or "") or None
    shown["env"] = _env_shown(spec, clearance)
    if spec.labels is not None:
        shown["labels"] = dict(spec.labels)
    if spec.links is not None:
        shown["links"] = dict(spec.links)
    return shown


def stats_shown(stats: Mapping[str, Any], clearance: Clearance) -> Mapping[str, Any]:
    """Return a worker's statistics without the secrets of its broker connection.

    Transports accept passwords and keys in their options, in the user name and in the URLs of
    alternate brokers. Viewers see only harmless fields. Callers without a token see masked options.
    """
    broker = stats.get("broker")
    if not isinstance(broker, Mapping):
        return stats
    names = broker.keys() - _BROKER_STATS_SECRET
    if clearance is Clearance.NONE:
        names &= _BROKER_STATS
    shown = {name: value for name, value in broker.items() if name in names}
    if clearance is not Clearance.ALL and isinstance(shown.get("transport_options"), Mapping):
        shown["transport_options"] = harmless_options(shown["transport_options"])
    return {**stats, "broker": shown}


def _env_shown(spec: WorkerSpec, clearance: Clearance) -> Mapping[str, str] | None:
    if spec.env is None:
        return None
    return {name: value if clearance is Clearance.ALL else MASK for name, value in spec.env}


@functools.lru_cache(_BROKERS_CACHED_MAX)
def _broker_reply(url: str, clearance: Clearance) -> BrokerReply:
    """Return the reply for a broker. Cached, as parsing the URL would dominate reads."""
    broker = Broker(url)
    is_well_known = clearance is Clearance.WELL_KNOWN and broker.has_default_login
    may_see = clearance is Clearance.ALL or is_well_known
    # The reply has only one password field, which a client would apply to all passwords.
    is_shown = not broker.password or (may_see and has_one_password(url))
    return reply(
        BrokerReply, broker, password=broker.password if is_shown else MASK, url=broker.masked_url
    )


def app_changes(service: Service, name: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the changes that request parameters make to an app.

    Replies show the broker that the Celery application names. Sending it back does not pin it.
    """
    try:
        app = service.find.app(name)
    except NotFound:
        return _first_changes(given, WorkerSpec(broker=service.parts.default_broker))
    if app.spec.broker is not None:
        return worker_changes(given, app.spec)
    shown = service.find.broker_of(app)
    changes = worker_changes(given, replace(app.spec, broker=shown))
    if isinstance(given.get("broker"), BrokerFields) and changes["broker"] == Broker(shown.url):
        del changes["broker"]
    return changes


def instance_changes(
    service: Service, app: str, name: str | None, given: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the changes that request parameters make to an instance; it is new if unnamed."""
    find = service.find
    with suppress(NotFound):
        return worker_changes(given, find.effective(find.instance(name or "", app)))
    with suppress(NotFound):
        record = find.app(app)
        return _first_changes(given, replace(record.spec, broker=find.broker_of(record)))
    return _first_changes(given, WorkerSpec(broker=service.parts.default_broker))


def _first_changes(given: Mapping[str, Any], inherited: WorkerSpec) -> dict[str, Any]:
    """Return the parameters of a new record. Its masks stand for the secrets that it inherits."""
    names_broker = "broker" in given or "hostname" in given
    return worker_changes(given, inherited if names_broker else replace(inherited, broker=None))


def worker_changes(accepted: Mapping[str, Any], before: WorkerSpec | None = None) -> dict[str, Any]:
    """Return the changes that request parameters make to a ``WorkerSpec``. None resets a field.

    The five broker fields are combined into one ``broker``. Without ``hostname``, a password
    applies to the broker's URL and the other three fields are ignored, as the API reference
    specifies. ``before`` has the secrets that masks stand for.
    """
    current_spec = before or WorkerSpec()
    changes = {name: value for name, value in accepted.items() if name not in _BROKER_FIELDS}
    hostname = accepted.get("hostname")
    password = accepted.get("password")
    url = current_spec.broker.url if current_spec.broker else None
    if "broker" in accepted:
        if hostname is not None:
            raise InvalidRequest.of(
                "broker", "cannot be combined with hostname; give only one of them"
            )
        changes["broker"] = _broker(accepted["broker"], url, password)
    elif hostname is not None:
        changes["broker"] = _broker_from_fields(accepted, url)
    elif "hostname" in accepted:
        changes["broker"] = None
    elif password is not None and url is not None:
        changes["broker"] = _restored_broker(url, url, password)
    for name in changes.keys() & _MASKED_TEXTS:
        changes[name] = _restored_text(name, changes[name], getattr(current_spec, name))
    if changes.get("env"):
        variables = env_map(current_spec)
        changes["env"] = {
            name: _restored_text("env", value, variables.get(name), name)
            for name, value in changes["env"].items()
        }
    return changes


def _broker(
    value: str | BrokerFields | None, current_url: str | None, password: str | None
) -> Broker | None:
    match value:
        case None:
            return None
        case str():
            return _restored_broker(value, current_url, password)
        case BrokerFields(url=str() as url):
            # The form of replies: the password is masked in the URL and given in its own field.
            return _restored_broker(url, current_url, value.password if MASK in url else None)
    if value.hostname is None:
        raise InvalidRequest.of("broker", "must have a hostname or a url")
    return _broker_from_fields(msgspec.structs.asdict(value), current_url)


def _broker_from_fields(given: Mapping[str, Any], current_url: str | None) -> Broker:
    if ":" in given["hostname"]:
        try:
            ipaddress.IPv6Address(given["hostname"])
        except ValueError:
            raise InvalidRequest.of(
                "hostname", "must not contain the port; give it as port"
            ) from None
    fields: dict[str, Any] = {name: given.get(name) for name in _BROKER_FIELDS}
    broker = Broker.from_fields(**fields)
    if broker.password != MASK:
        return broker
    # The password must not follow its mask to another server, or to another user.
    if current_url is None or _login_at(Broker(current_url)) != _login_at(broker):
        raise _masked("broker")
    return Broker(current_url)


def _login_at(broker: Broker) -> tuple[object, ...]:
    return broker.hostname, broker.port, broker.userid or "guest", broker.virtual_host


def _restored_broker(url: str, current_url: str | None, password: str | None) -> Broker:
    """Return the broker of a URL, with masked parts restored from ``current_url``."""
    restored_url = restored(url, current_url, password)
    if restored_url is None:
        raise _masked("broker")
    return Broker(normal(restored_url))


def _restored_text(
    parameter: str, text: str | None, current_text: str | None, name: str = ""
) -> str | None:
    """Return a text, with masked parts restored from ``current_text``."""
    if text is None or not _has_mask(text):
        return text
    if current_text is not None and text in {MASK, masked(current_text), masked_in(current_text)}:
        return current_text
    raise _masked(parameter, name)


def _has_mask(text: str) -> bool:
    """Return whether a text has a mask at a position where replies have one, such as ``?key=``."""
    if MASK not in text:
        return False
    return text == MASK or "://" in text or MASK in masked_in(text.replace(MASK, "x"))


def _masked(parameter: str, name: str = "") -> InvalidRequest:
    what = f"of {name} " if name else ""
    return InvalidRequest.of(
        parameter,
        f"has a masked secret {what}that this branch does not know; send the secret itself",
    )
