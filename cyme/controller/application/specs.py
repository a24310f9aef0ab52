"""Computes the effective spec of an instance, with its broker, its queues and its result backend.

Parameters set in Cyme take precedence, then the application's settings, then Cyme's defaults.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import lru_cache

from msgspec import Struct

from cyme.brokers.urls import in_directory, result_url
from cyme.errors import InvalidRequest
from cyme.models.application import Application, FindApplication, no_application
from cyme.models.names import direct_queue
from cyme.models.pools import Pool, pool_named
from cyme.models.records import (
    DEFAULT_SPEC,
    EPOCH_STAMP,
    PLAIN,
    App,
    Broker,
    BrokerOptions,
    Instance,
    Queue,
    QueueName,
    WorkerSpec,
)
from cyme.models.worker_settings import read_settings
from cyme.values import replace


class WorkerDefaults(Struct, frozen=True, kw_only=True):
    """The defaults that a branch gives to all its workers."""

    branch: str
    python: str  # absolute path of the interpreter
    loglevel: str = "INFO"
    default_broker: Broker | None = None
    default_result_backend: str | None = None  # of that broker, if it has one of its own
    webhook_allow: tuple[str, ...] = ()  # non-public targets allowed for queued URLs
    task_events: bool = True  # whether workers send task events
    failed_tasks: bool = True  # whether they keep the messages of failed tasks for retries
    cancelled_tasks: str | None = None  # absolute path of the file that names cancelled tasks
    limits: str | None = None  # absolute path of the directory with the limits of each app
    channels: str = ""  # absolute path of the directory with the local channels


def explicit_spec(instance: Instance | None, app: App | None) -> WorkerSpec:
    """Return the parameters set in Cyme: the instance's spec over its app's."""
    mine = instance.spec if instance is not None else WorkerSpec()
    return mine.over(app.spec if app is not None else WorkerSpec())


def effective_spec(
    instance: Instance | None,
    app: App | None,
    default_broker: Broker | None,
    lookup: FindApplication = no_application,
) -> WorkerSpec:
    """Return an instance's spec from Cyme's parameters, its application and the defaults.

    An unset concurrency limit is derived from the other one. So ``max_concurrency=4`` alone is
    enough for a pool that cannot grow, and ``min_concurrency=3`` alone for a pool that can. Without
    an instance, the result is the app's spec.
    """
    own = explicit_spec(instance, app)
    application = lookup(instance, app) or Application()
    usual = replace(DEFAULT_SPEC, pool=application.pool or DEFAULT_SPEC.pool)
    broker = _broker_of(own, default_broker, application)
    spec = replace(own.over(usual), broker=broker and _of_app(broker, instance, app))
    default = 0 if pool_of(spec).name == "solo" else own.default_concurrency
    limits = application.autoscale or (application.concurrency or default or 0,)
    if own.min_concurrency is None and own.max_concurrency is None and max(limits):
        least = max(1, min(limits)) if pool_of(spec).can_autoscale else max(limits)
        return replace(spec, min_concurrency=least, max_concurrency=max(limits))
    maximum = own.max_concurrency or max(1, own.min_concurrency or 1)
    minimum = own.min_concurrency or (1 if pool_of(spec).can_autoscale else maximum)
    return replace(spec, min_concurrency=minimum, max_concurrency=maximum)


def broker_of(
    instance: Instance | None,
    app: App | None,
    default_broker: Broker,
    lookup: FindApplication = no_application,
) -> Broker:
    """Return the broker of an instance, or of an app alone, with its connection options."""
    specs = [record.spec for record in (instance, app) if record is not None]
    if not any(spec.application_name or spec.extra_config for spec in specs):
        broker = next((spec.broker for spec in specs if spec.broker is not None), None)
    else:
        broker = _broker_of(explicit_spec(instance, app), default_broker, lookup(instance, app))
    return _of_app(broker or default_broker, instance, app)


def _of_app(broker: Broker, instance: Instance | None, app: App | None) -> Broker:
    """Return a relayed broker with the name of its app, and any other as it is."""
    if not broker.kind.is_per_app:
        return broker
    name = instance.app if instance is not None else app.name if app is not None else ""
    return replace(broker, options=replace(broker.options, app=name))


def _broker_of(
    own: WorkerSpec, default_broker: Broker | None, application: Application | None
) -> Broker | None:
    if own.application_name is None:
        broker = own.broker or default_broker
        options = _options_in(own.extra_config or "")
    elif application is None:
        return own.broker or default_broker
    else:
        broker = own.broker or application.broker or default_broker
        options = application.broker_options
    # No record names the directory of a bundle.
    workdir = application.workdir if own.bundle and application else own.workdir
    return broker and in_directory(replace(broker, options=options), workdir)


@lru_cache(maxsize=1024)
def _options_in(extra_config: str) -> BrokerOptions:
    """Return the broker options in the ``extra_config`` of Cyme's own application."""
    settings = dict(settings_in(extra_config))
    transport = settings.get("broker_transport_options", "(json){}").removeprefix("(json)")
    control = settings.get("control_exchange", PLAIN.control_exchange).removeprefix("(string)")
    events = settings.get("event_exchange", PLAIN.event_exchange).removeprefix("(string)")
    return BrokerOptions(
        transport=repr(json.loads(transport)), control_exchange=control, event_exchange=events
    )


def settings_in(extra_config: str) -> Sequence[tuple[str, str]]:
    """Return the settings in ``extra_config``, in the form of Celery's command line."""
    try:
        return read_settings(extra_config).pairs
    except InvalidRequest:  # a newer Cyme wrote them; the launch is refused later
        return ()


def direct_queue_of(instance: Instance) -> Queue:
    """Return the queue that an instance alone consumes from.

    Cyme never deletes it, because even an empty one could lose messages. RabbitMQ's test for an
    empty queue ignores the tasks that a stopping worker still has. A sender that has used the queue
    does not declare it again, so RabbitMQ would drop its next messages.
    """
    return Queue(app=instance.app, name=QueueName(direct_queue(instance.name)), stamp=EPOCH_STAMP)


def consumed_queues(
    instance: Instance, queues: Sequence[Queue], application: Application | None
) -> Sequence[Queue]:
    """Return the queues that an instance consumes from, in order, beside its direct one.

    If the instance sets no ``queues``, these are the application's default queues.
    """
    if application is None:
        return queues
    queues_by_name: dict[str, Queue] = {queue.name: queue for queue in queues}
    return [
        queues_by_name.get(name) or Queue(app=instance.app, name=QueueName(name), stamp=EPOCH_STAMP)
        for name in dict.fromkeys([*(instance.queues or application.consumed), *queues_by_name])
        if name in queues_by_name or application.declares(name)
    ]


def pool_of(spec: WorkerSpec) -> Pool:
    return pool_named(spec.pool)


def result_backend_of(
    spec: WorkerSpec, default_broker: Broker | None, default_result_backend: str | None
) -> str | None:
    """Return where results of queued URLs go for an effective spec, None for back to the sender.

    Only its application can use a result backend that is given by a name, such as ``django-db``.
    """
    if spec.result_backend is not None and "://" in spec.result_backend:
        return spec.result_backend
    if spec.broker is None:
        return None
    is_default = default_broker is not None and spec.broker.url == default_broker.url
    if is_default and default_result_backend is not None:
        return default_result_backend
    return result_url(spec.broker) if spec.broker.kind.stores_results else None
