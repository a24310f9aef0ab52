"""The settings that the workers of an app run with, and the origin of each.

Parameters set in Cyme take precedence, then the application's settings, then the default: Cyme's if
it has one, else Celery's.
"""

from __future__ import annotations

import re
from ast import literal_eval
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum

from msgspec import Struct

from cyme.base.text.masking import harmless_options
from cyme.base.text.urls import masked, masked_in
from cyme.controller.application.launch import usual_settings
from cyme.controller.application.specs import (
    broker_of,
    effective_spec,
    explicit_spec,
    result_backend_of,
    settings_in,
)
from cyme.errors import InvalidRequest
from cyme.models.application import Application
from cyme.models.records import App, Broker, BrokerOptions, Instance, WorkerSpec
from cyme.models.running_workers import RunningWorker
from cyme.models.worker_options import BEAT, read_arguments
from cyme.worker_protocol.additions import described

_THIS_MACHINE = frozenset({None, "", "localhost", "127.0.0.1", "::1"})
#: How a value is written on the command line of a worker.
_TYPED = re.compile(r"\A\((?:json|string|bool|int|float)\)")


class Origin(Enum):
    """Where the value of a setting comes from."""

    EXPLICIT = "told"
    APPLICATION = "application"
    DEFAULT = "default"
    WORKERS = "workers"


class SettingInUse(Struct, frozen=True, kw_only=True):
    """A setting by Celery's name for it, its value without secrets, and its origin.

    ``doubt`` says why the workers may get no task with this value; it is usually empty.
    """

    name: str
    value: str | None
    origin: Origin
    doubt: str = ""


def settings_in_use(
    app: App,
    application: Application | None,
    default_broker: Broker,
    default_result_backend: str | None = None,
    *,
    is_watched: bool = False,
) -> Sequence[SettingInUse]:
    """Return the settings of an app's workers, unless an instance overrides them."""
    spec = effective_spec(None, app, default_broker, lambda *_: application)
    results = result_backend_of(spec, default_broker, default_result_backend) or "rpc://"
    if app.spec.result_backend is not None:
        results = app.spec.result_backend
    elif application is not None:
        results = application.result_backend or ""
    broker = spec.broker or default_broker
    mine = app.spec
    ours = {} if is_watched else usual_settings(spec, application)  # Cyme starts no watched worker
    usual = {name: _text(value) for name, value in ours.items()}
    given = settings_in(mine.extra_config or "")
    explicit = {name: masked_in(_text(value)) for name, value in given}
    values = {
        "broker_url": broker.masked_url,
        "result_backend": masked(results) or None,
        "worker_pool": spec.pool,
        "worker_concurrency": _concurrency(spec),
        **({} if application is None else _configured(application, broker.options)),
        **usual,
        **explicit,
    }
    by_cyme = {
        "broker_url": mine.broker,
        "result_backend": mine.result_backend,
        "worker_pool": mine.pool,
        "worker_concurrency": mine.max_concurrency
        or mine.min_concurrency
        or _default_size(mine, application),
        **explicit,
    }
    by_it: dict[str, object] = {}
    if application is not None:
        by_it = {
            "broker_url": application.broker_url,
            "result_backend": application.result_backend,
            **dict.fromkeys(application.said, True),
            **{f"worker_{name}": True for name in application.option_variables},
            # For Celery, None and 0 mean its default.
            "worker_concurrency": application.concurrency or application.autoscale,
            **({} if application.pool else {"worker_pool": None}),
            **dict.fromkeys(usual),
        }

    def origin(name: str) -> Origin:
        if by_cyme.get(name) is not None:
            return Origin.EXPLICIT
        return Origin.APPLICATION if by_it.get(name) else Origin.DEFAULT

    doubted = {"broker_url": _doubt_of_broker(app, application)} if application else {}
    return [
        SettingInUse(name=name, value=value, origin=origin(name), doubt=doubted.get(name, ""))
        for name, value in values.items()
    ]


def _doubt_of_broker(app: App, application: Application) -> str:
    """Return why the workers listen at another broker than the application sends to, if they do."""
    of_workers = app.spec.broker or application.broker
    own = Broker(application.senders_url) if application.senders_url else application.broker
    if of_workers is None or own is None or _address(of_workers) == _address(own):
        return ""
    if app.spec.broker is not None:
        cause = f"Workers use the broker that is set in Cyme, {of_workers.masked_url}."
    else:
        cause = (
            f"The variable {application.broker_variable} sends the workers to "
            f"{of_workers.masked_url}, because Celery's command takes it for --broker."
        )
    return (
        f"{cause} The application itself names {own.masked_url}, so no worker receives the tasks "
        "that it sends from other programs."
    )


def as_reported(
    settings: Iterable[SettingInUse], workers: Sequence[RunningWorker]
) -> Sequence[SettingInUse]:
    """Return the settings of an app whose workers others start, with their own command lines."""
    reported = {
        "worker_pool": sorted({each.pool for each in workers if each.pool}),
        "worker_concurrency": list(map(str, sorted({it.slots for it in workers if it.slots}))),
    }
    return [
        SettingInUse(name=it.name, value=", ".join(values) or None, origin=Origin.WORKERS)
        if (values := reported.get(it.name)) is not None
        else it
        for it in settings
    ]


def soft_shutdown_s(spec: WorkerSpec, application: Application | None) -> float:
    """Return how long a worker lets its tasks go on after QUIT."""
    if application is not None:  # it was loaded with the settings in ``extra_config``
        return application.soft_shutdown_s
    given = dict(settings_in(spec.extra_config or "")).get("worker_soft_shutdown_timeout", "null")
    return 0.0 if _text(given) == "null" else float(_text(given))


def doubts(app: App, application: Application, default_broker: Broker) -> Sequence[str]:
    """Return warnings for a user who expects an application to run unchanged."""
    warnings = []
    explicit = app.spec.broker
    own = application.broker
    if doubt := _doubt_of_broker(app, application):
        warnings.append(doubt)
    if explicit is None and own is None:
        warnings.append(
            "The application names no broker, so its workers use the branch's default broker, "
            f"{default_broker.masked_url}. For programs that send tasks, set CELERY_BROKER_URL to "
            "that URL, with its password."
        )
    kind = broker_of(None, app, default_broker, lambda *_: application).kind
    if kind.is_per_app:
        warnings.append(
            f"The broker is {kind.name}, so Cyme reaches it through the application. There, "
            f"{'; '.join(kind.restrictions)}."
        )
    elif application.left_out:
        warnings.append(
            f"Cyme connects to the broker without {', '.join(application.left_out)}, because "
            "their values are Python objects."
        )
    if "beat" in application.option_variables:
        warnings.append(
            "The variable CELERY_WORKER_BEAT is set. If it is true, each worker runs beat and "
            "sends every periodic task."
        )
    if not application.has_own_tasks:
        warnings.append(
            "The workers cannot request queued URLs, because cyme.tasks does not load in their "
            "interpreter."
        )
    warnings += [f"In its workers, {described(*each)}." for each in application.missing_additions]
    return warnings


def left_to_do(
    app: App, instances: Sequence[Instance], application: Application, *, is_watched: bool = False
) -> Sequence[str]:
    """Return what Celery's own commands would do for an application, and Cyme does not yet."""
    reminders = []
    specs = [explicit_spec(each, app) for each in instances] or [app.spec]
    is_sent = app.follows_beat or "beat" in application.option_variables
    if "beat_schedule" in application.said and not (is_sent or any(map(_runs_beat, specs))):
        reminders.append(
            "The application has a beat_schedule, which Cyme does not send. Keep its beat running, "
            f"or stop it and run 'cyme take-over {app.name}'."
        )
    is_unset = not (application.concurrency or application.autoscale or is_watched)
    if is_unset and all(_has_default_concurrency(each, application) for each in specs):
        reminders.append(
            "Each instance runs one task at a time, where Celery would run one for each core. "
            f"'cyme set app {app.name} max_concurrency=N' changes that."
        )
    return reminders


def _runs_beat(spec: WorkerSpec) -> bool:
    try:
        return BEAT in dict(read_arguments(spec.arguments or "").options)
    except InvalidRequest:  # a newer Cyme wrote them
        return False


def _has_default_concurrency(spec: WorkerSpec, application: Application) -> bool:
    is_solo = (spec.pool or application.pool) == "solo"
    return not (is_solo or spec.max_concurrency or spec.min_concurrency or spec.default_concurrency)


def _configured(application: Application, options: BrokerOptions) -> Mapping[str, str | None]:
    seconds = application.process_start_timeout_s
    prefetch = application.prefetch_multiplier
    return {
        "broker_transport_options": _harmless(literal_eval(options.transport)),
        "broker_use_ssl": "false" if options.ssl == "False" else "true",
        "task_serializer": options.serializer,
        "accept_content": ", ".join(options.accepts),
        "control_exchange": options.control_exchange,
        "event_exchange": options.event_exchange,
        "worker_prefetch_multiplier": None if prefetch is None else f"{prefetch}",
        "worker_proc_alive_timeout": None if seconds is None else f"{seconds:g}",
        "worker_direct": _truth(application.is_direct),
        "task_acks_late": _truth(application.acks_late),
        "task_create_missing_queues": _truth(application.missing_queue is not None),
        "timezone": application.timezone,
    }


def _default_size(spec: WorkerSpec, application: Application | None) -> int | None:
    is_overridden = application is not None and (application.concurrency or application.autoscale)
    return None if is_overridden else spec.default_concurrency


def _concurrency(spec: WorkerSpec) -> str:
    least = spec.min_concurrency
    most = spec.max_concurrency
    return f"{most}" if least == most else f"{least} to {most}"


def _text(value: str) -> str:
    return _TYPED.sub("", value)


def _truth(value: bool) -> str:
    return "true" if value else "false"


def _harmless(options: Mapping[str, object]) -> str | None:
    """Format transport options, with possible secrets masked."""
    return ", ".join(f"{name}={value}" for name, value in harmless_options(options).items()) or None


def _address(broker: Broker) -> tuple[object, ...]:
    """Return the normalized address of a broker."""
    host = "" if broker.hostname in _THIS_MACHINE else broker.hostname
    return (host, broker.port, broker.virtual_host)
