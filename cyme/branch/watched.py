"""``--watch``: turns its options into the parameters of its app, and finds the broker."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.branch.default_broker import LAST_RESORT, DefaultBroker
from cyme.branch.directory import APPLICATIONS_DIR
from cyme.branch.settings import Settings, shared_dir, take_loaded_application, worker_environment
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S, ShutdownStack
from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.controller.application.loader import ApplicationLoader
from cyme.controller.application.sources import source_of
from cyme.errors import BrokerUnavailable, InvalidRequest, SettingsError, WorkerStartFailed
from cyme.interpreter import homes
from cyme.interpreter.programs import Interpreter
from cyme.models.application import Application, ApplicationSource
from cyme.models.changes import spec_with
from cyme.models.parameters import check_changes
from cyme.models.records import Broker, WorkerSpec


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


def keep_application(settings: Settings, lifetimes: ShutdownStack) -> KeptApplication | None:
    """Return the application of ``cyme flower``. It stays loaded if callers may send tasks."""
    loaded = take_loaded_application()
    if not (settings.watches_application and (loaded or _can_send(settings))):
        return None
    interpreter = Interpreter(Path.cwd(), worker_environment())
    lifetimes.at_end(partial(interpreter.stop, PART_STOP_TIMEOUT_S))
    kept = KeptApplication(_watched_source(settings), interpreter, SystemClock())
    lifetimes.at_end(kept.stop)
    if loaded is not None:
        kept.take_over(*loaded)
    if _can_send(settings):
        lifetimes.run(PeriodicTask(kept.keep, period_s=1.0, what="keeping the application loaded"))
    return kept


def _can_send(settings: Settings) -> bool:
    has_callers = settings.flower_open_api or settings.basic_auth or settings.trusted_proxies
    return bool(settings.flower and has_callers and not settings.read_only)


def read_application(settings: Settings, kept: KeptApplication | None) -> Mapping[str, object]:
    """Load the application before the watch has a directory, or raise ``WorkerStartFailed``."""
    if kept is not None:
        with suppress(BrokerUnavailable):  # the loader finds the line that is at fault
            return kept.settings()
    outputs = shared_dir(settings) / APPLICATIONS_DIR
    with suppress(OSError):  # the loader does without its files
        outputs.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    interpreter = Interpreter(Path.cwd(), worker_environment())
    try:
        return ApplicationLoader(outputs, interpreter).read(_watched_source(settings))
    finally:
        interpreter.stop(PART_STOP_TIMEOUT_S)


def load_failure(cause: WorkerStartFailed) -> SettingsError:
    return SettingsError(f"The application to watch does not load. {cause.detail}")


def broker_of_application(
    settings: Settings,
    loader: ApplicationLoader,
    kept: KeptApplication | None,
    answers: Mapping[str, object] | None,  # of ``read_application``
    lifetimes: ShutdownStack,
) -> DefaultBroker:
    """Load the application before any command goes to its workers, and return their broker."""
    source = _watched_source(settings)
    name = source.celery_app
    lifetimes.at_end(partial(loader.stop, PART_STOP_TIMEOUT_S))
    try:
        if answers is None:
            application = lifetimes.step(f"loading {name}", partial(_load, source, loader, kept))
        else:
            application = loader.adopt(source, lambda: answers)
    except WorkerStartFailed as exc:
        raise load_failure(exc) from exc
    if kept is not None and not _can_send(settings):
        kept.close()  # its memory has no use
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


def _watched_source(settings: Settings) -> ApplicationSource:
    spec = spec_with(WorkerSpec(), watched_parameters(settings))
    spec = homes.localized(spec, str(settings.instance_dir.resolve()), settings.watched_app or "")
    source = source_of(spec, sys.executable)
    assert source is not None
    return source


def _load(
    source: ApplicationSource, loader: ApplicationLoader, kept: KeptApplication | None
) -> Application:
    if kept is not None:
        # After a failure, the loader has stored settings, or finds the line that is at fault.
        with suppress(BrokerUnavailable):
            return loader.adopt(source, kept.settings)
    return loader.load(source)


def check_watchable(broker: Broker) -> None:
    if broker.kind.is_relayed:
        raise SettingsError(
            f"Workers on {broker.kind.name} cannot be watched, because only their own branch could "
            "reach them. Let Cyme start them: 'cyme import' translates their configuration."
        )
