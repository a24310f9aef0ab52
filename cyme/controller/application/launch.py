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
from collections.abc import Mapping, Sequence
from hashlib import sha256

from cyme.brokers.urls import worker_settings
from cyme.controller.application.launch_options import (
    is_loglevel_chosen,
    worker_options,
)
from cyme.controller.application.launch_variables import (
    digested_variables,
    worker_variables,
)
from cyme.controller.application.specs import (
    WorkerDefaults,
    direct_queue_of,
    pool_of,
)
from cyme.models.application import Application
from cyme.models.names import node_name
from cyme.models.parameters import check_options
from cyme.models.pools import settings_of
from cyme.models.records import (
    Broker,
    Instance,
    Queue,
    WorkerSpec,
)
from cyme.models.worker_options import read_arguments
from cyme.models.worker_settings import read_settings
from cyme.models.workers import Launch
from cyme.worker_protocol.task_logs import NO_RESULTS_VARIABLE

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
    env = digested_variables(spec, defaults)
    node = node_name(instance.name, defaults.branch)
    # No other worker can take a task of the direct queue, so it must not wait behind a backlog.
    consumed = [direct_queue_of(instance), *queues]
    named = [queue.name for queue in consumed if _is_named(queue, application)]
    covered: dict[str, object] = {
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
    }
    # A worker asks for messages in another way where one of its queues is of this type.
    if any(_is_quorum(queue, application) for queue in queues):
        covered["quorum"] = True
    if broker.kind.needs_local_channel:
        covered["local_channel"] = True
    variables = worker_variables(env, instance, spec, consumed, named, defaults, application)
    if not (spec.show_arguments or is_loglevel_chosen(dict(given), defaults, application)):
        variables[NO_RESULTS_VARIABLE] = "1"
    return Launch(
        instance=instance.name,
        node=node,
        python=spec.python or defaults.python,
        options=worker_options(spec, named, dict(given), config, defaults, application),
        config=tuple(config.items()),
        env=variables,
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
