"""Runs a branch from its start to its stop."""

from __future__ import annotations

import gc
import logging
import mimetypes
import os
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module

import gevent

from cyme.base.greenlets.closing import close_directories_at_once
from cyme.branch import daemon, logs
from cyme.branch.alerting import alert_secret
from cyme.branch.banner import BranchFacts, banner
from cyme.branch.binding import bind, tls_of
from cyme.branch.containers import ends_with_container, stops_workers
from cyme.branch.history.search import find_history, watched_workers
from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.registry import register
from cyme.branch.second_watch import DIRECTORY_CHECK_PERIOD_S, SecondWatch, may_wait
from cyme.branch.settings import (
    Loaded,
    Settings,
    describe,
    forget_secrets,
    shared_dir,
    take_notify_socket,
)
from cyme.branch.shutdown_stack import ShutdownStack, StopAsked, log_step
from cyme.branch.signals import Signals
from cyme.branch.systemd import ServiceManager
from cyme.branch.watched import keep_application
from cyme.branch.wiring import Apply, start_branch
from cyme.brokers.connection.compression import limit_decompression
from cyme.brokers.connection.redis_layouts import learn_layouts
from cyme.errors import CymeError, DirectoryLocked, SettingsError, StartupError
from cyme.store.interfaces import OutsideStore
from cyme.values import replace

logger = logging.getLogger(__name__)

#: The hub gets the GIL back from the native threads, which write the database and scan processes,
#: after this many seconds. Python's default of 5 ms adds up under load.
SWITCH_INTERVAL_S = 0.0005

#: The garbage collector runs after this many new objects. With Python's default of 700, each batch
#: of tasks starts it several times, although tasks leave no cycles.
GC_THRESHOLD = 10_000


class _WatchStopped(Exception):
    """A second watch, or one with a store, was asked to stop. The message has what that means."""


def serve(loaded: Loaded, *, ready_fd: int | None = None, apply: Apply | None = None) -> int:
    """Run a branch until it is asked to stop; raise ``StartupError`` if it cannot start.

    Returns 0 after a requested stop, and 1 after a bug, which is logged. A detached branch reports
    on ``ready_fd`` that it is ready.
    """
    _tune_interpreter()
    logs.log_to_stderr(_log_level(loaded))
    logs.log_failures_of_greenlets(gevent.get_hub())
    close_directories_at_once()
    limit_decompression()
    if loaded.settings.watch:
        learn_layouts()
    daemon.share_one_heap()
    forget_secrets()
    signals = Signals(is_for_good=stops_workers(loaded.settings))
    signals.install()
    manager = ServiceManager(*take_notify_socket())
    lifetimes = ShutdownStack(signals.is_stop_asked)
    fate_of = partial(_fate_of_workers, loaded.settings)

    def report_ready(facts: BranchFacts, parts: ShutdownStack) -> None:
        nonlocal ready_fd
        # Register at once, because the command finds its token through the registry.
        _register(loaded.settings, facts, parts)
        # The parts are long-lived too, and a full collection would block while it visits them.
        gc.collect()
        gc.freeze()
        daemon.release_free_memory()
        _announce(loaded, facts, fate_of(signals.is_for_good))
        manager.ready()
        if ready_fd is not None:
            daemon.notify_ready(ready_fd)
            ready_fd = None

    try:
        report_ready(_start(loaded, lifetimes, signals, apply, report_ready), lifetimes)
        signals.wait()
        lifetimes.plan_stop(is_for_good=signals.is_for_good)
        fate = fate_of(lifetimes.is_for_good)
        log_step(f"stopping; {fate}")
        logger.info("Cyme stops; %s", fate)
    except StopAsked:
        # An earlier run may have left workers.
        lifetimes.plan_stop(is_for_good=signals.is_for_good)
        logger.info("stopped before the branch was ready")
    except _WatchStopped as fate_of_watch:
        logger.info("the watch stops; %s", fate_of_watch)
    except CymeError as exc:
        # Workers may run already, and the end of their container would kill them.
        lifetimes.plan_stop(is_for_good=signals.is_for_good)
        if logs.goes_to_file():  # the caller prints it on standard error
            logger.error("Cyme cannot run: %s", exc)  # noqa: TRY400 - an expected error
        raise
    except Exception as exc:  # noqa: BLE001 - the program's last handler
        return _report_bug(exc)
    finally:
        manager.stopping(fate_of(lifetimes.is_for_good))
        lifetimes.stop()
    logger.info("Cyme has stopped")
    return 0


def _log_level(loaded: Loaded) -> str:
    """Return the level of the log. On a terminal, a watch shows only its banner and warnings."""
    settings = loaded.settings
    is_on_terminal = sys.stderr.isatty() and settings.logfile is None and not settings.detach
    is_quiet = settings.watch and is_on_terminal and "loglevel" not in loaded.sources
    return "WARNING" if is_quiet else settings.loglevel


def _tune_interpreter() -> None:
    gc.freeze()  # the modules stay, so the collector need not visit them
    gc.set_threshold(GC_THRESHOLD)
    gc.enable()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    mimetypes.knownfiles.clear()  # falcon would read and keep them, and the page has its own types


def _start(
    loaded: Loaded,
    lifetimes: ShutdownStack,
    signals: Signals,
    apply: Apply | None,
    report_ready: Callable[[BranchFacts, ShutdownStack], None],
) -> BranchFacts:
    settings = loaded.settings
    _enter(settings)
    if settings.pidfile is not None:
        take = partial(daemon.take_pid_file, settings.pidfile)
        lifetimes.at_end(lifetimes.step("writing the pid file", take))
    daemon.raise_open_files()
    # Load the key before switching users, because the new user may not be able to read it.
    tls = None if settings.without_http else tls_of(settings)
    listening = lifetimes.step("binding the address", lambda: bind(settings))
    if listening is not None:
        lifetimes.at_end(listening.close)
    daemon.become(settings.uid, settings.gid)
    if settings.uid is not None:
        daemon.check_readable(settings.uid, [sys.executable, os.__file__, __file__])
    secret = alert_secret(settings)
    # It outlasts the parts of a second watch, so that no request waits for another import.
    kept = keep_application(settings, lifetimes)
    loaded, history = find_history(loaded, kept, lifetimes)
    _warn_of_passing_directory(loaded.settings)
    on_halt = signals.stop_because
    start = partial(
        start_branch,
        tls=tls,
        on_halt=on_halt,
        apply=apply,
        secret=secret,
        kept=kept,
        history=history,
    )

    def start_parts(own: Loaded, parts: ShutdownStack, store: OutsideStore | None = None) -> None:
        # The address stays bound, so requests wait while the parts start again.
        copy = None if listening is None else listening.dup()
        if copy is not None:
            parts.at_end(copy.close)
        report_ready(start(own, copy, lifetimes=parts, outside_store=store), parts)

    if settings.store is not None:
        storing = import_module("cyme.branch.storing.serving")  # other branches do not load it
        workers = watched_workers(settings, kept, history)
        storing.StoredWatch(loaded, workers, signals, start_parts).serve()
        raise _WatchStopped(_fate_of_workers(settings, stop_with_it=False))
    while True:
        try:
            return start(loaded, listening, lifetimes=lifetimes)
        except DirectoryLocked:
            if not may_wait(settings):
                raise
        _serve_as_second(loaded, signals, start_parts)


def _warn_of_passing_directory(settings: Settings) -> None:
    needs_disk = settings.watch and settings.task_history_days and settings.store is None
    if needs_disk and ends_with_container(directory := settings.instance_dir.resolve()):
        logger.warning(
            "The history and the tokens in %s end with this container. To keep them, mount a "
            "volume there, or name a PostgreSQL database in CYME_STORE.",
            directory,
        )


def _serve_as_second(
    loaded: Loaded, signals: Signals, start: Callable[[Loaded, ShutdownStack], None]
) -> None:
    """Serve on a temporary directory, until it is time to try the real one again."""
    second = SecondWatch(loaded.settings.instance_dir)
    parts = ShutdownStack(signals.is_stop_asked)
    try:
        start(parts.step("", partial(second.open, loaded), end=second.close), parts)
        logger.warning(
            "Another watch runs on %s. This one takes its history over when it has ended. Until "
            "then, it refuses the changes that it would lose.",
            second.directory,
        )
        while not second.is_outdated():
            if signals.wait(DIRECTORY_CHECK_PERIOD_S):
                raise _WatchStopped("another one keeps its directory")
        logger.info("starting again, because the other watch has ended or has changed its tokens")
    finally:
        parts.stop()
        DirectoryTokens(second.directory).merge(second.token_changes)
        gc.unfreeze()  # these parts are garbage now


def _register(settings: Settings, facts: BranchFacts, lifetimes: ShutdownStack) -> None:
    """Let this user's ``cyme`` command find the branch; without this, it needs the URL."""
    try:
        lifetimes.at_end(register(shared_dir(settings), facts.branch))
    except (OSError, SettingsError) as exc:
        logger.warning("the cyme command will not find this branch automatically: %s", exc)


def _enter(settings: Settings) -> None:
    if settings.umask is not None:
        os.umask(settings.umask)
    if settings.workdir is not None:
        try:
            os.chdir(settings.workdir)
        except OSError as exc:
            raise SettingsError(
                f"--workdir: cannot change to {settings.workdir} ({exc.strerror}). Name a "
                "directory that exists."
            ) from exc


def _fate_of_workers(settings: Settings, stop_with_it: bool) -> str:
    if settings.watch:
        return "the watched workers keep running"
    if stop_with_it:
        return "its workers finish their tasks and stop with it"
    return "its workers keep running, and the next start adopts them"


def _announce(loaded: Loaded, facts: BranchFacts, fate: str) -> None:
    """Print the banner on a terminal, and log a summary unless the log is on that terminal.

    A watch prints its rows without a terminal too, as in a container.
    """
    if sys.stdout.isatty():
        _print(facts, fate)
        if not logs.goes_to_file():
            return
    elif facts.watch_rows:
        _print(replace(facts, commands=(), warnings=()), fate="")
    for warning in facts.warnings:
        logger.warning("%s", warning)
    if logs.goes_to_file() or not facts.watch_rows:
        logger.info("branch %r is ready: %s", facts.branch.id, facts.summary)
    logger.debug("settings: %s", describe(loaded))


def _print(facts: BranchFacts, fate: str) -> None:
    text = banner(facts, fate, shutil.get_terminal_size().columns)
    with suppress(OSError):  # the reader of a pipe may be gone
        sys.stdout.write(text + "\n")
        sys.stdout.flush()


def _report_bug(exc: Exception) -> int:
    logger.critical("the branch ended because of a bug", exc_info=exc)
    if logs.goes_to_file():
        sys.stderr.write(f"cyme-branch: a bug ended it ({type(exc).__name__}); see the log\n")
    return StartupError.exit_code
