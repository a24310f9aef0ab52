"""Computes from where, and with which settings, the application of a worker is loaded."""

from __future__ import annotations

from cyme.controller.application.launch_variables import (
    BACKEND_VARIABLE,
    BROKER_VARIABLE,
    SETS_BACKEND,
    SETS_BROKER,
)
from cyme.controller.application.specs import (
    settings_in,
)
from cyme.errors import InvalidRequest
from cyme.models.application import ApplicationSource
from cyme.models.records import (
    WorkerSpec,
    env_map,
)
from cyme.models.trust import unconfirmed
from cyme.models.worker_options import read_arguments
from cyme.worker_protocol.pickles import UNCONFIRMED_VARIABLE
from cyme.worker_protocol.worker_command import COMMAND_VARIABLE

#: Options of Celery that take part in loading an application, as do all that it adds.
_LOADING_OPTIONS = frozenset({"--config", "--include", "--loader"})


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
