"""Computes the command-line options of a worker's launch."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cyme.controller.application.specs import (
    WorkerDefaults,
    pool_of,
)
from cyme.models.application import Application
from cyme.models.pools import PATCHING_POOLS
from cyme.models.records import (
    WorkerSpec,
)

#: Cyme's own Celery application, which also has the task that requests a queued URL.
OWN_APP = "cyme.tasks"
#: Options that Cyme gives unless the environment sets them, and their names there.
_YIELDING = {
    "--loglevel": "loglevel",
    "-E": "task_events",
    "--without-gossip": "without_gossip",
    "--heartbeat-interval": "heartbeat_interval",
}

#: How often a worker sends a heartbeat event, in seconds: rarely, because there are many workers.
HEARTBEAT_INTERVAL_S = 60


def worker_options(
    spec: WorkerSpec,
    queue_names: Sequence[str],
    given: Mapping[str, str | None],
    config: Mapping[str, str],
    defaults: WorkerDefaults,
    application: Application | None,
) -> tuple[tuple[str, str | None], ...]:
    """Return all options of a worker. The user has set those that are ``given``."""
    options: list[tuple[str, str | None]] = []
    celery_app = spec.celery_app if spec.application_name else OWN_APP
    if celery_app:  # else a worker command chooses it
        options.append(("-A", celery_app))
    if queue_names:
        options.append(("-Q", ",".join(queue_names)))
    options += _pool(spec, application)
    options += _features(spec, given, config, defaults, application).items()
    return tuple(options)


def _pool(spec: WorkerSpec, application: Application | None) -> Sequence[tuple[str, str | None]]:
    pool = pool_of(spec)
    is_set = application is not None and (application.pool or "prefork") == pool.name
    # Celery patches the standard library only if the command line names gevent or eventlet.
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


def is_loglevel_chosen(
    given: Mapping[str, str | None], defaults: WorkerDefaults, application: Application | None
) -> bool:
    """Return whether a worker's log level is the user's choice, and not Cyme's default."""
    variables = application.option_variables if application else ()
    return "--loglevel" in given or "loglevel" in variables or defaults.loglevel != "INFO"


def may_have_events_off(spec: WorkerSpec, application: Application | None) -> bool:
    """Return whether a setting decides about task events, and not Cyme's default option."""
    if application is None and spec.application_name is not None:
        return True
    said = application.said if application else ()
    variables = application.option_variables if application else ()
    is_set = "worker_send_task_events" in said or _YIELDING["-E"] in variables
    return is_set or "worker_send_task_events" in (spec.extra_config or "")
