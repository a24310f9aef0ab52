"""Computes the environment variables of a worker's launch."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence

from cyme.brokers.keys import channel_name
from cyme.brokers.urls import settled
from cyme.controller.application.specs import (
    WorkerDefaults,
    result_backend_of,
)
from cyme.errors import InvalidRequest
from cyme.models.application import Application
from cyme.models.records import (
    Broker,
    Instance,
    Queue,
    WorkerSpec,
    env_map,
)
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.additions import DISABLED_VARIABLE
from cyme.worker_protocol.failed_tasks import INSTANCE_APP_VARIABLE
from cyme.worker_protocol.worker_command import COMMAND_VARIABLE

#: Where Celery looks for the URL of its broker before it asks the application.
BROKER_VARIABLE = "CELERY_BROKER_URL"

BACKEND_VARIABLE = "CELERY_RESULT_BACKEND"

#: With these flags the variables above win over all others; see ``cyme/tasks/bin/celery``.
SETS_BROKER = {"CYME_SETS_BROKER": "1"}

SETS_BACKEND = {"CYME_SETS_RESULT_BACKEND": "1"}
#: Settings that Celery prefers to its broker's variable, and the variables that it prefers to them.
_BY_DIRECTION = {
    "broker_read_url": "CELERY_BROKER_READ_URL",
    "broker_write_url": "CELERY_BROKER_WRITE_URL",
}

#: The default result backend, which sends results back to the task's sender.
RPC_BACKEND = "rpc://"


def _sets_backend(spec: WorkerSpec) -> bool:
    # Celery's variable would override the application's own result backend.
    return spec.result_backend is not None or spec.application_name is None


def digested_variables(spec: WorkerSpec, defaults: WorkerDefaults) -> dict[str, str]:
    """Return the variables that the digest covers. A change of one restarts the worker."""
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


def worker_variables(
    digested: Mapping[str, str],
    instance: Instance,
    spec: WorkerSpec,
    queues: Sequence[Queue],
    named: Sequence[str],
    defaults: WorkerDefaults,
    application: Application | None,
) -> dict[str, str]:
    """Return all variables of a worker. Its option ``-Q`` has the queues that are ``named``."""
    broker = spec.broker or Broker("")
    variables = dict(_with_broker(digested, spec, application))
    if _sets_backend(spec):
        variables.update(SETS_BACKEND)
    variables.update(_declarations(queues, named))
    if broker.kind.needs_local_channel:
        variables.update(_local_channel(spec, broker, defaults))
    variables[INSTANCE_APP_VARIABLE] = instance.app
    if not defaults.failed_tasks:
        variables["CYME_KEEP_FAILED_TASKS"] = "0"
    if defaults.cancelled_tasks is not None:
        variables["CYME_CANCELLED_TASKS"] = defaults.cancelled_tasks
    if defaults.limits is not None:
        variables["CYME_LIMITS"] = f"{defaults.limits}/{instance.app}.json"
    return variables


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
