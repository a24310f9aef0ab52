"""Computes the launch of a worker from the records of its instance.

Laws:

* parameters set in Cyme take precedence, then the application's settings, then Cyme's defaults; a
  worker gets no option for a setting that its application already has;
* no secret is among the options and settings: every user can read a command line;
* the digest covers only the settings that a running worker cannot change, because a new digest
  restarts the worker. It excludes the branch's own choices (directory, log level, interpreter), so
  that a restarted branch adopts its workers. It also excludes the application's settings, except
  its broker: the user who deploys new code restarts the workers.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from hashlib import sha256

from cyme.brokers.keys import channel_name
from cyme.brokers.urls import in_directory, result_url, settled, worker_settings
from cyme.errors import InvalidRequest
from cyme.models.application import Application, ApplicationSource, FindApplication, no_application
from cyme.models.names import direct_queue, node_name
from cyme.models.parameters import check_options
from cyme.models.pools import PATCHING_POOLS, Pool, pool_named, settings_of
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
    env_map,
)
from cyme.models.trust import unconfirmed
from cyme.models.worker_options import read_arguments
from cyme.models.worker_settings import read_settings
from cyme.models.workers import Launch
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.additions import DISABLED_VARIABLE
from cyme.worker_protocol.pickles import UNCONFIRMED_VARIABLE
from cyme.worker_protocol.worker_command import COMMAND_VARIABLE

#: Cyme's own Celery application, which also has the task that requests a queued URL.
OWN_APP = "cyme.tasks"

#: Where Celery looks for the URL of its broker before it asks the application.
BROKER_VARIABLE = "CELERY_BROKER_URL"
BACKEND_VARIABLE = "CELERY_RESULT_BACKEND"
#: With these flags the variables above win over all others; see ``cyme/tasks/bin/celery``.
SETS_BROKER = {"CYME_SETS_BROKER": "1"}
SETS_BACKEND = {"CYME_SETS_RESULT_BACKEND": "1"}
#: Options of Celery that take part in loading an application, as do all that it adds.
_LOADING_OPTIONS = frozenset({"--config", "--include", "--loader"})
#: Options that Cyme gives unless the environment sets them, and their names there.
_YIELDING = {
    "--loglevel": "loglevel",
    "-E": "task_events",
    "--without-gossip": "without_gossip",
    "--heartbeat-interval": "heartbeat_interval",
}
#: Settings that Celery prefers to its broker's variable, and the variables that it prefers to them.
_BY_DIRECTION = {
    "broker_read_url": "CELERY_BROKER_READ_URL",
    "broker_write_url": "CELERY_BROKER_WRITE_URL",
}

#: How often a worker sends a heartbeat event, in seconds: rarely, because there are many workers.
HEARTBEAT_INTERVAL_S = 60

#: The default result backend, which sends results back to the task's sender.
RPC_BACKEND = "rpc://"

# Workers wait for their broker indefinitely; Celery would give up after 100 tries.
_RETRY_SETTINGS = {
    "broker_connection_retry_on_startup": "(bool)true",
    "broker_connection_max_retries": "(json)null",
}

# Celery kills a pool process that is added later and does not initialize within 4 s, and restarts
# it endlessly. The initial processes have no such limit.
_PROCESS_START = {"worker_proc_alive_timeout": "(float)300"}

# Cyme needs remote control to observe its workers, even if the application turns it off.
_REACHED = {"worker_enable_remote_control": "(bool)true"}

#: Settings that are part of every digest, because running workers may have digests that include
#: them.
_DIGESTED = {
    **_RETRY_SETTINGS,
    **_REACHED,
    "control_exchange": "celery",
    "task_create_missing_queues": "(bool)true",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerDefaults:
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
    limits = application.autoscale or (application.concurrency or 0,)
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


def source_of(own: WorkerSpec, python: str) -> ApplicationSource | None:
    """Return from where the application of a worker is loaded; None for Cyme's own."""
    if own.application_name is None:
        return None
    env = env_map(own)
    if own.worker_command is not None:
        env = {**env, COMMAND_VARIABLE: own.worker_command}
    if own.broker is not None:
        env = {**env, BROKER_VARIABLE: own.broker.url, **SETS_BROKER}
    if own.result_backend is not None:
        env = {**env, BACKEND_VARIABLE: own.result_backend, **SETS_BACKEND}
    if names := unconfirmed(own):
        env = {**env, UNCONFIRMED_VARIABLE: " and ".join(names)}
    settings = settings_in(own.extra_config or "")
    return ApplicationSource(
        celery_app=own.application_name,
        python=own.python or python,
        workdir=own.workdir,
        env=tuple(sorted(env.items())),
        settings=tuple(f"{name}={value}" for name, value in settings),
        options=_loading_options(own.arguments or ""),
        is_command=own.celery_app is None,
    )


def _loading_options(text: str) -> tuple[str, ...]:
    """Return the options that take part in loading, as the words of a command line."""
    try:
        arguments = read_arguments(text)
    except InvalidRequest:  # a newer Cyme wrote them; the launch is refused later
        return ()
    words: list[str] = []
    for name, value in arguments.options:
        if name not in _LOADING_OPTIONS and name not in arguments.added:
            continue
        if value is None:
            words.append(name)
        else:
            words += [f"{name}={value}"] if name.startswith("--") else [name, value]
    return tuple(words)


def direct_queue_of(instance: Instance) -> Queue:
    """Return the queue that an instance alone consumes from."""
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


def launch_of(
    instance: Instance,
    spec: WorkerSpec,
    queues: Sequence[Queue],
    defaults: WorkerDefaults,
    application: Application | None = None,
) -> Launch:
    """Return the launch of the worker of an instance with an effective spec.

    Raises:
        InvalidRequest: The spec's arguments or settings are not acceptable (any more).
    """
    check_options(spec, application)
    given = read_arguments(spec.arguments or "").options
    own = dict(read_settings(spec.extra_config or "").pairs)
    broker = spec.broker or Broker("")
    config = {
        **usual_settings(spec, application),
        **settings_of(pool_of(spec)),
        **own,
        **worker_settings(broker),  # Celery ignores parts of a broker's URL
    }
    env = _environment(spec, defaults)
    node = node_name(instance.name, defaults.branch)
    # No other worker can take a task of the direct queue, so it must not wait behind a backlog.
    consumed = [direct_queue_of(instance), *queues]
    named = [queue.name for queue in consumed if _is_named(queue, application)]
    cancelled = defaults.cancelled_tasks
    limits = defaults.limits
    celery_app = spec.celery_app if spec.application_name else OWN_APP
    covered = {
        "node": node,
        "app": spec.celery_app,
        "python": spec.python,
        "workdir": spec.workdir,
        "pool": spec.pool,
        "limits": None if pool_of(spec).can_autoscale else spec.max_concurrency,
        "options": given,
        # Cyme reaches a worker only through the control exchange that it listens on. The settings
        # that a pool needs restart no worker.
        "config": [
            *{**_DIGESTED, "control_exchange": broker.options.control_exchange, **own}.items()
        ],
        "env": env,
        # A worker asks for messages in another way where one of its queues is of this type.
        **({"quorum": True} if any(_is_quorum(queue, application) for queue in queues) else {}),
        **({"local_channel": True} if broker.kind.needs_local_channel else {}),
    }
    return Launch(
        instance=instance.name,
        node=node,
        python=spec.python or defaults.python,
        options=(
            *([("-A", celery_app)] if celery_app else []),  # else a worker command chooses it
            *([("-Q", ",".join(named))] if named else []),
            *_pool(spec, application),
            *_features(spec, dict(given), config, defaults, application).items(),
        ),
        config=tuple(config.items()),
        env={
            **_with_broker(env, spec, application),
            **(SETS_BACKEND if _sets_backend(spec) else {}),
            **_declarations(consumed, named),
            **(_local_channel(spec, broker, defaults) if broker.kind.needs_local_channel else {}),
            **({} if defaults.failed_tasks else {"CYME_KEEP_FAILED_TASKS": "0"}),
            **({} if cancelled is None else {"CYME_CANCELLED_TASKS": cancelled}),
            **({} if limits is None else {"CYME_LIMITS": f"{limits}/{instance.app}.json"}),
        },
        workdir=spec.workdir,
        digest=sha256(json.dumps(covered, sort_keys=True).encode()).hexdigest(),
    )


def usual_settings(spec: WorkerSpec, application: Application | None) -> Mapping[str, str]:
    """Return Cyme's default settings, except those that the application may and does set."""
    if application is None:
        return {**_RETRY_SETTINGS, **({} if spec.application_name is None else _PROCESS_START)}
    ours = {**_RETRY_SETTINGS, **(_PROCESS_START if pool_of(spec).name == "prefork" else {})}
    reached = _REACHED if spec.broker is None or spec.broker.kind.has_remote_control else {}
    return {
        **{name: value for name, value in ours.items() if name not in application.said},
        **{name: value for name, value in reached.items() if name in application.said},
    }


def _is_named(queue: Queue, application: Application | None) -> bool:
    """Return whether a queue's name is enough for the worker, without a full declaration."""
    return queue.is_plain and (
        application is None
        or application.missing_queue is not None
        or application.declares(queue.name)
    )


def _is_quorum(queue: Queue, application: Application | None) -> bool:
    declared = queue if application is None else application.declared(queue)
    return '"x-queue-type": "quorum"' in (declared.options or "")


def _pool(spec: WorkerSpec, application: Application | None) -> Sequence[tuple[str, str | None]]:
    pool = pool_of(spec)
    is_set = application is not None and (application.pool or "prefork") == pool.name
    options = [] if is_set and pool.name not in PATCHING_POOLS else [("-P", pool.option)]
    if pool.can_autoscale:
        return [*options, ("--autoscale", f"{spec.max_concurrency},{spec.min_concurrency}")]
    return [*options, ("--concurrency", f"{spec.max_concurrency}")]


def _features(
    spec: WorkerSpec,
    given: Mapping[str, str | None],
    config: Mapping[str, str],
    defaults: WorkerDefaults,
    application: Application | None,
) -> Mapping[str, str | None]:
    """Return Cyme's default options, with the user's overrides applied."""
    # The option would override the user's setting.
    is_set = application is not None and "worker_send_task_events" in application.said
    sends_events = defaults.task_events and not (is_set or "worker_send_task_events" in config)
    features: dict[str, str | None] = {
        "--loglevel": defaults.loglevel,
        **({"-E": None} if sends_events else {}),
        "--without-gossip": None,
        "--heartbeat-interval": f"{HEARTBEAT_INTERVAL_S}",
    }
    variables = () if application is None else application.option_variables
    features = {name: value for name, value in features.items() if _YIELDING[name] not in variables}
    features.update(given)
    if spec.application_name is not None and (application is None or application.has_own_tasks):
        # Keep the modules that the user includes.
        included = given.get("--include") or ",".join(application.included if application else ())
        features["--include"] = f"{included},{OWN_APP}" if included else OWN_APP
    return features


def may_have_events_off(spec: WorkerSpec, application: Application | None) -> bool:
    """Return whether a setting decides about task events, and not Cyme's default option."""
    if application is None and spec.application_name is not None:
        return True
    said = application.said if application else ()
    variables = application.option_variables if application else ()
    is_set = "worker_send_task_events" in said or _YIELDING["-E"] in variables
    return is_set or "worker_send_task_events" in (spec.extra_config or "")


def _sets_backend(spec: WorkerSpec) -> bool:
    # Celery's variable would override the application's own result backend.
    return spec.result_backend is not None or spec.application_name is None


def _environment(spec: WorkerSpec, defaults: WorkerDefaults) -> dict[str, str]:
    backend = result_backend_of(spec, defaults.default_broker, defaults.default_result_backend)
    results = spec.result_backend or backend or RPC_BACKEND
    ours = {
        BROKER_VARIABLE: settled(spec.broker).url if spec.broker is not None else "",
        BACKEND_VARIABLE: results if _sets_backend(spec) else "",
        "CYME_RESULT_BACKEND": backend or RPC_BACKEND,
        "CYME_WEBHOOK_ALLOW": ",".join(defaults.webhook_allow),
        DISABLED_VARIABLE: ",".join(spec.disabled_additions or ()),
        COMMAND_VARIABLE: spec.worker_command or "",
    }
    return {**env_map(spec), **{name: value for name, value in ours.items() if value}}


def _local_channel(spec: WorkerSpec, broker: Broker, defaults: WorkerDefaults) -> Mapping[str, str]:
    """Return the variables of a worker on a relayed broker, where ``rpc://`` reaches no branch."""
    path = f"{defaults.channels}/{channel_name(broker)}"
    variables = {local_channel.VARIABLE: path}
    backend = result_backend_of(spec, defaults.default_broker, defaults.default_result_backend)
    if (backend or RPC_BACKEND).startswith(RPC_BACKEND):
        variables["CYME_RESULT_BACKEND"] = f"file://{path}/{local_channel.RESULTS}"
        if spec.application_name is None:
            variables[BACKEND_VARIABLE] = "disabled://"
    return variables


def _with_broker(
    env: Mapping[str, str], spec: WorkerSpec, application: Application | None
) -> Mapping[str, str]:
    """Return the environment with the broker's variables, unless the application names it."""
    broker = env.get(BROKER_VARIABLE)
    if broker is None:
        return env
    application = application or Application()
    if broker == application.broker_url and not application.is_broker_overridden:
        others = {name: value for name, value in env.items() if name != BROKER_VARIABLE}
        return {**env_map(spec), **others}
    return {**env, **broker_overrides(broker, application.said)}


def broker_overrides(
    url: str, settings: Collection[str], variables: Collection[str] = ()
) -> dict[str, str]:
    """Return the variables that make a broker win over the settings and variables of some code."""
    directed = (it for name, it in _BY_DIRECTION.items() if name in settings or it in variables)
    return {**dict.fromkeys((BROKER_VARIABLE, *directed), url), **SETS_BROKER}


def _declarations(queues: Sequence[Queue], named: Sequence[str]) -> Mapping[str, str]:
    """Return the variable with the queues that ``-Q`` cannot name.

    A queue that precedes one of ``-Q`` has its position among all queues.
    """
    fields = ("name", "exchange", "exchange_type", "routing_key")
    last_named = max((at for at, queue in enumerate(queues) if queue.name in named), default=0)
    declared = [
        {name: getattr(queue, name) for name in fields}
        | {"options": _options(queue)}
        | ({"position": position} if position < last_named else {})
        for position, queue in enumerate(queues)
        if queue.name not in named
    ]
    return {"CYME_QUEUES": json.dumps(declared)} if declared else {}


def _options(queue: Queue) -> object:
    """Return the options of a declaration, which another branch may have written."""
    try:
        return None if queue.options is None else json.loads(queue.options)
    except ValueError as exc:
        raise InvalidRequest.of(
            "options", f"of the queue {queue.name!r} are not JSON; declare the queue again"
        ) from exc
