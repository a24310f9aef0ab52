"""Runs a watch with a store: as its writer, or as a second watch while another one writes.

A watch starts its parts again whenever it changes from one to the other.
"""

from __future__ import annotations

import gc
import logging
import secrets
import shutil
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.greenlets.threads import in_thread
from cyme.branch.directory import TASKS_FILE, BranchDirectory
from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.registry import ADMIN_TOKEN_FILE
from cyme.branch.second_watch import DIRECTORY_CHECK_PERIOD_S, SecondWatch
from cyme.branch.settings import Loaded
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.signals import Signals
from cyme.branch.storing import files
from cyme.branch.storing.index import LOADED, UNLOADED, Index, Link, link_in
from cyme.branch.storing.mirror import Mirror
from cyme.branch.storing.server import BRIEF_S, LoginRefused, Server, Stored
from cyme.branch.system_clock import SystemClock
from cyme.errors import (
    DatabaseUnusable,
    DirectoryLocked,
    DirectoryUnusable,
    StorageUnavailable,
)
from cyme.store.interfaces import OutsideStore
from cyme.values import replace
from cyme.watching.history.volume_store import COPIES_DIR

logger = logging.getLogger(__name__)

#: A watch that stops has this many seconds to send the rest.
LAST_ROUND_TIMEOUT_S: Final = 10.0

#: Starts the parts of a watch, and reports that it is ready.
Start = Callable[[Loaded, ShutdownStack, OutsideStore], None]


class StoredWatch:
    def __init__(self, loaded: Loaded, workers: str, signals: Signals, start: Start) -> None:
        """``workers`` names the broker and the key prefix. A store belongs to one such name."""
        assert loaded.settings.store is not None
        self._loaded = loaded
        self._directory = loaded.settings.instance_dir.absolute()
        self._signals = signals
        self._start = start
        self._server = Server(loaded.settings.store, workers)
        self._log = RateLimitedLog(logger, SystemClock())
        self._heard: _Heard | None = None
        self._second: _SecondWatch | None = None  # the last one, until its tokens are passed on

    def serve(self) -> None:
        """Run until the process is asked to stop. Raises ``StartupError`` like ``start_branch``."""
        with closing(self._server):
            while not self._signals.is_stop_asked():
                parts = ShutdownStack(self._signals.is_stop_asked)
                try:
                    is_over = self.begin(parts)
                    while not self._signals.wait(DIRECTORY_CHECK_PERIOD_S) and not is_over():
                        pass
                finally:
                    parts.stop()
                    gc.unfreeze()  # these parts are garbage now

    def begin(self, parts: ShutdownStack) -> Callable[[], bool]:
        """Start the parts, and return a function that tells when to start them again."""
        try:
            if self._claim():
                return self._begin_writing(parts)
        except LoginRefused as exc:
            raise DatabaseUnusable(
                f"The store {self._server.name} cannot be used: {exc}. Check the user, the "
                "password and the name of the database."
            ) from None
        return self._begin_waiting(parts)

    # --- the writer -----------------------------------------------------------------------------

    def _claim(self) -> bool:
        """Take the lease and prepare the directory; return whether this watch is the writer."""
        try:
            with _locked(self._directory):
                link = link_in(self._directory / TASKS_FILE)
                try:
                    return self._prepare(link)
                except StorageUnavailable as exc:
                    if link is None and isinstance(exc, LoginRefused):
                        raise
                    return self._may_go_on()
        except DirectoryLocked:
            return False
        except (OSError, sqlite3.Error) as exc:
            raise DirectoryUnusable(
                f"The directory {self._directory} cannot be used: {exc}."
            ) from exc

    def _may_go_on(self) -> bool:
        """Return whether the directory has the state of a store that cannot be written now."""
        link = link_in(self._directory / TASKS_FILE)
        if link is None or not link.directory:
            return False
        with suppress(StorageUnavailable), self._server.transaction(BRIEF_S):
            return link.is_current(self._server.stored())
        return True

    def _prepare(self, link: Link | None) -> bool:
        server = self._server
        with server.transaction(BRIEF_S):
            stored = server.take_lease(link and link.directory)
        if stored is None:
            return False
        if stored.directory is None:
            self._attach(Stored(secrets.token_hex(8), stored.round), LOADED)
            return True
        is_current = link is not None and link.is_current(stored)
        missing = [it for it in files.STORED_FILES if not (self._directory / it).exists()]
        with server.transaction():
            contents = server.files(missing if is_current else files.STORED_FILES)
        if not is_current:
            self._clear(is_unknown=link is None)
        files.restore(self._directory, contents, self._loaded.settings.broker)
        return is_current or self._succeed(stored)

    def _succeed(self, stored: Stored) -> bool:
        """Make the restored directory the one that the store mirrors."""
        own = Stored(secrets.token_hex(8), stored.round)
        with self._server.transaction(BRIEF_S):
            if self._server.take_lease(None) != stored:
                return False
            self._server.set_stored(own)
        # If the last writer has sent nothing meanwhile, no task of the second watch counts twice.
        if self._heard is not None and self._heard.stored == stored and self._heard.path.exists():
            self._heard.path.replace(self._directory / TASKS_FILE)
        self._attach(own, UNLOADED)
        return True

    def _attach(self, stored: Stored, cursor: float) -> None:
        assert stored.directory is not None
        link = Link(stored.directory, stored.round, stored.round)
        _attach(self._directory / TASKS_FILE, link, cursor)

    def _clear(self, *, is_unknown: bool) -> None:
        """Make room for the state of the store. Files that no store has seen are kept aside."""
        directory = self._directory
        names = (TASKS_FILE, COPIES_DIR, *files.STORED_FILES)
        paths = [directory / f"{name}{end}" for name in names for end in ("", "-wal", "-shm")]
        aside = directory / f"before-store-{time.strftime('%Y%m%dT%H%M%S')}-{secrets.token_hex(2)}"
        aside.mkdir(mode=0o700)
        for path in filter(Path.exists, paths):
            path.replace(aside / path.name)
        if is_unknown and any(aside.iterdir()):
            logger.warning("the store is not empty, so the earlier files are now in %s", aside)
        else:
            shutil.rmtree(aside)

    def _begin_writing(self, parts: ShutdownStack) -> Callable[[], bool]:
        if self._heard is not None:
            self._heard.path.unlink(missing_ok=True)
            self._heard = None
        self._pass_tokens_on(self._directory)
        mirror = Mirror(self._server, self._directory, self._loaded.settings)
        parts.run(mirror, end_title="writing the store", stop_timeout_s=LAST_ROUND_TIMEOUT_S)
        self._start(self._loaded, parts, mirror)
        mirror.note_ready()
        if not (self._directory / ADMIN_TOKEN_FILE).exists():
            logger.warning(
                "The store has only the hash of the administrator's token, which stays valid. If "
                "you do not have that token, set a new one in CYME_ADMIN_TOKEN."
            )

        def is_over() -> bool:
            if mirror.outdated:
                logger.warning("starting again from the store: %s", mirror.outdated)
            return bool(mirror.outdated)

        return is_over

    # --- the second watch -----------------------------------------------------------------------

    def _begin_waiting(self, parts: ShutdownStack) -> Callable[[], bool]:
        second = _SecondWatch(self._directory, self._server)
        parts.at_end(second.close)
        try:
            with self._server.transaction(BRIEF_S):
                stored = self._server.stored()
            own = second.open(self._loaded)
        except StorageUnavailable as exc:
            self._log.warn(
                f"the watch starts when it can read its store {self._server.name}", str(exc)
            )
            return lambda: True
        self._pass_tokens_on(own.settings.instance_dir)
        self._second = second
        index = own.settings.instance_dir / TASKS_FILE
        _attach(index, Link("", 0, 0), UNLOADED)  # so its answers name the history as not loaded
        self._heard = _Heard(index.parent.with_suffix(".sqlite"), stored)
        parts.at_end(partial(_move, index, self._heard.path))
        # The first watch has locked the database of --db.
        self._start(replace(own, settings=replace(own.settings, database=None)), parts, second)
        logger.warning(
            "This watch cannot write its store yet, and loads the history as soon as it can. Until "
            "then, it keeps only tokens, limits, pauses and cancelled ids of what you change here."
        )
        return second.is_outdated

    def _pass_tokens_on(self, directory: Path) -> None:
        if self._second is not None:
            DirectoryTokens(directory).merge(self._second.token_changes)
            self._second = None


class _Heard(NamedTuple):
    """The history of a second watch, and the state of the store when that watch began."""

    path: Path
    stored: Stored


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    with closing(BranchDirectory(path)) as directory:
        directory.open()
        yield


def _attach(path: Path, link: Link, cursor: float) -> None:
    with closing(Index(path)) as index:
        in_thread(partial(index.attach, link, cursor, time.time()))


def _move(index: Path, target: Path) -> None:
    target.unlink(missing_ok=True)
    if index.exists() and not Path(f"{index}-wal").exists():  # it was closed in time
        index.replace(target)


class _SecondWatch(SecondWatch):
    """Has its copies from the store, and waits for the lease as well as for the directory."""

    def __init__(self, directory: Path, server: Server) -> None:
        super().__init__(directory)
        self._server = server
        self._fault = ""

    def fault(self) -> str:
        return self._fault

    def has_tokens(self) -> bool:
        return False

    def is_outdated(self) -> bool:
        try:
            is_outdated = self._read(files.TOKEN_FILES) != self._tokens or self._has_lease()
        except StorageUnavailable as exc:
            if not self._fault:
                logger.warning("the store %s fails: %s", self._server.name, exc)
            self._fault = f"its store {self._server.name} fails ({exc})"
            return False
        self._fault = ""
        return is_outdated

    def _has_lease(self) -> bool:
        server = self._server
        with suppress(DirectoryLocked), _locked(self.directory), server.transaction(BRIEF_S):
            return server.take_lease(None) is not None
        return False

    def _read(self, files: tuple[str, ...]) -> dict[str, str]:
        with self._server.transaction(BRIEF_S):
            contents = self._server.files(files)
        return {name: content.decode() for name, content in contents.items()}
