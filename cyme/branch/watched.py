"""``--watch``: turns its options into the parameters of its app, and finds the broker."""

from __future__ import annotations

import json
import shlex
import sys
from functools import partial
from pathlib import Path

from cyme.application.loader import ApplicationLoader
from cyme.application.sources import source_of
from cyme.branch.default_broker import LAST_RESORT, DefaultBroker
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S, ShutdownStack
from cyme.errors import InvalidRequest, SettingsError, WorkerStartFailed
from cyme.models.changes import spec_with
from cyme.models.parameters import check_changes
from cyme.models.records import Broker, WorkerSpec
from cyme.settings import Settings


def watched_parameters(settings: Settings) -> dict[str, object]:
    """Return the parameters that the options give to the app, or raise ``SettingsError``."""
    parameters: dict[str, object] = {"broker": settings.broker and Broker(settings.broker)}
    if settings.watches_application:
        python = settings.watch_python and str(settings.watch_python.absolute())
        parameters |= {"celery_app": settings.watch_app, "worker_command": settings.watch_command}
        parameters |= {"workdir": str(Path.cwd()), "python": python}
    # Flower's ``format_task`` must also end the recording that an earlier start has begun.
    if settings.watch_show_arguments or settings.flower:
        parameters["show_arguments"] = settings.watch_show_arguments
    prefix = settings.watch_key_prefix
    given = {
        "broker_transport_options": prefix and json.dumps({"global_keyprefix": prefix}),
        "control_exchange": settings.watch_control_exchange,
        "event_exchange": settings.watch_event_exchange,
    }
    if words := [f"{name}={value}" for name, value in given.items() if value]:
        parameters["extra_config"] = shlex.join(words)
    try:
        check_changes(parameters)
    except InvalidRequest as exc:
        raise SettingsError(
            f"The workers cannot be watched with these options: {exc.detail}"
        ) from exc
    return parameters


def broker_of_application(
    settings: Settings, loader: ApplicationLoader, lifetimes: ShutdownStack
) -> DefaultBroker:
    """Load the application before any command goes to its workers, and return their broker."""
    spec = spec_with(WorkerSpec(), watched_parameters(settings))
    source = source_of(spec, sys.executable)
    name = spec.application_name
    assert source is not None
    lifetimes.at_end(partial(loader.stop, PART_STOP_TIMEOUT_S))
    try:
        application = lifetimes.step(f"loading {name}", partial(loader.load, source))
    except WorkerStartFailed as exc:
        raise SettingsError(f"The application to watch does not load. {exc.detail}") from exc
    url = settings.broker or application.broker_url
    if url is None and settings.flower:
        url = LAST_RESORT.url
    if url is None:
        raise SettingsError(
            f"The application {name!r} names no broker. Give the URL of its workers' "
            "broker too, or set CELERY_BROKER_URL."
        )
    check_watchable(Broker(url, application.broker_options))
    return DefaultBroker(Broker(url), settings.result_backend, f"that of {name}")


def check_watchable(broker: Broker) -> None:
    if broker.kind.is_relayed:
        raise SettingsError(
            f"Workers on {broker.kind.name} cannot be watched, because only their own branch could "
            "reach them. Let Cyme start them: 'cyme import' translates their configuration."
        )
