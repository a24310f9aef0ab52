"""Keeps a store up to date with the directory of the watch that holds its lease."""

from __future__ import annotations

import logging
import sqlite3
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path
from typing import Final, TypeVar

import gevent
import msgspec
from gevent.lock import BoundedSemaphore
from gevent.threadpool import ThreadPool
from gevent.util import wrap_errors

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.branch.directory import TASKS_FILE
from cyme.branch.settings import Settings
from cyme.branch.storing import files
from cyme.branch.storing.index import PAGE_ROWS, Index
from cyme.branch.storing.server import BRIEF_S, LONG_S, Server, Stored
from cyme.branch.storing.tables import ATTEMPTS, SPANS, TASKS, TOTALS, Changes, Table
from cyme.errors import StartupError, StorageUnavailable
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.history.writer import DAY_S

logger = logging.getLogger(__name__)

#: Seconds between two rounds, and between two checks of the store's bounds.
ROUND_PERIOD_S: Final = timer_s(1.0)
BOUNDS_PERIOD_S: Final = timer_s(20.0)

#: A revocation waits this many seconds for the store.
CONFIRM_TIMEOUT_S: Final = 3.0
_CONFIRM_POLL_S: Final = 0.05

#: The totals are loaded after the tasks of this many last seconds.
_RECENT_S: Final = 3600.0

T = TypeVar("T")


class _Outdated(Exception):
    """The directory must not be written to the store."""


class Mirror:
    """Sends what has changed, loads what the index lacks, and removes what is too old.

    Attributes:
        outdated: Why the watch must start again from the store; empty if it need not.
        has_work: Whether the last round has left something to send, load or remove.
    """

    def __init__(self, server: Server, directory: Path, settings: Settings) -> None:
        self.outdated = ""
        self._server = server
        self._directory = directory
        self._kept_s = settings.task_history_days * DAY_S
        self._bytes_max = settings.task_history_bytes
        self._index = Index(directory / TASKS_FILE)
        self._thread = ThreadPool(1)
        self._fault = ""
        self._is_ready = False
        self.has_work = False
        self._inodes = self._inodes_now()
        self._sent: dict[str, files.Look] = {}
        self._cuts: dict[Table, float] = {}
        self._bounded_at = -inf
        self._turn = BoundedSemaphore()
        self._rounds = PeriodicTask(
            self.step, period_s=self._pause_s, what="writing the store", is_due=True
        )

    def start(self) -> None:
        """Keep the lease. Nothing is sent before ``note_ready``, because the start may fail."""
        self._rounds.start()

    def note_ready(self) -> None:
        self._is_ready = True
        self._rounds.wake()

    def stop(self, timeout_s: float) -> None:
        """Send the rest, and leave the lease to the next watch."""
        is_whole = False
        with gevent.Timeout(timeout_s, False), self._turn:
            self._rounds.stop(timeout_s)
            self._try(self._send_rest)
            is_whole = not self._fault
        self._rounds.stop(timeout_s)
        if not (is_whole or self.outdated):
            logger.warning("the store may lack the last changes; only %s has them", self._directory)
        with suppress(StorageUnavailable, StartupError), self._server.transaction(BRIEF_S):
            self._server.release()
        self._in_thread(self._index.close)
        self._thread.kill()

    def fault(self) -> str:
        return self._fault

    def has_tokens(self) -> bool:
        deadline = time.monotonic() + CONFIRM_TIMEOUT_S
        while self._changed(files.TOKEN_FILES):
            if time.monotonic() > deadline:
                return False
            self._rounds.wake()
            gevent.sleep(_CONFIRM_POLL_S)
        return True

    # --- rounds ---------------------------------------------------------------------------------

    def step(self) -> None:
        with self._turn:
            self.has_work = False
            had_fault = bool(self._fault)
            # A full store may still take the files, and a read-only one can be loaded.
            fault = self._try(self._renew)
            if self._is_ready:
                if not fault:
                    fault = self._try(self._send_files, self._bound, self._send_history)
                fault = self._try(self._load) or fault
            self._fault = fault and f"its store {self._server.name} fails ({fault})"
        if self._fault and not had_fault:
            logger.warning("the watch goes on, but %s; it catches up afterwards", self._fault)
        elif had_fault and not self._fault:
            logger.info("the store works again")

    def _pause_s(self) -> float:
        return 0.0 if self.has_work and not self._fault else ROUND_PERIOD_S

    def _try(self, *steps: Callable[[], None]) -> str:
        """Take each step, and return the first fault."""
        faults = []
        for step in steps:
            if self.outdated:
                break
            try:
                step()
            except (_Outdated, StartupError) as exc:
                self.outdated = str(exc)
            except (StorageUnavailable, sqlite3.Error, OSError, msgspec.DecodeError) as exc:
                faults.append(str(exc))
        return faults[0] if faults else ""

    def _send_rest(self) -> None:
        self._fault = "it is not written yet"
        if self._is_ready:
            self._renew()
            self._send_files()
            while self._in_thread(self._index.has_changes):
                self._send_history()
        self._fault = ""

    def _in_thread(self, work: Callable[..., T], *arguments: object) -> T:
        done: T | Exception = self._thread.apply(wrap_errors(Exception, work), arguments)
        if isinstance(done, Exception):
            raise done
        return done

    # --- the lease ------------------------------------------------------------------------------

    def _renew(self) -> None:
        with self._holding(BRIEF_S):
            pass

    @contextmanager
    def _holding(self, timeout_s: float = LONG_S) -> Iterator[str]:
        """Begin a transaction that may write, and yield the id of the directory."""
        link = self._in_thread(self._index.link)
        with self._server.transaction(timeout_s):
            stored = self._server.take_lease(link.directory)
            if stored is None or not link.is_current(stored):
                raise _Outdated("another watch has taken the store over")
            self._check_databases()
            if stored.round < link.sent:
                self._begin_again(stored)
            yield link.directory

    @contextmanager
    def _sending(self, number: int) -> Iterator[None]:
        with self._holding() as directory:
            yield
            self._server.set_stored(Stored(directory, number))

    def _begin_again(self, stored: Stored) -> None:
        logger.warning("the store has lost its latest changes, so the watch sends everything again")
        if TOTALS not in self._index.cursors:
            self._server.clear(TOTALS)  # some have been added to wider steps since
        self._sent = {}
        self._in_thread(self._index.send_all_again, stored.round)

    def _inodes_now(self) -> dict[str, int]:
        looks = {it: files.look_at(self._directory / it) for it in (TASKS_FILE, *files.DATABASES)}
        return {name: look[0][0] for name, look in looks.items() if look}

    def _check_databases(self) -> None:
        """An empty file that has replaced a damaged or removed one must not reach the store."""
        inodes = self._inodes_now()
        for name, inode in self._inodes.items():
            if inodes.get(name) != inode:
                self._in_thread(self._index.disown)
                raise _Outdated(f"{self._directory / name} was damaged or removed")
        self._inodes = inodes

    # --- sending --------------------------------------------------------------------------------

    def _changed(self, names: Sequence[str]) -> dict[str, files.Look]:
        looks = {name: files.look_at(self._directory / name) for name in names}
        return {name: look for name, look in looks.items() if look and look != self._sent.get(name)}

    def _send_files(self) -> None:
        changed = self._changed(files.STORED_FILES)
        if not changed:
            return
        settled = {name: look for name, look in changed.items() if files.is_settled(look)}
        contents = {it: self._in_thread(files.content_of, self._directory / it) for it in changed}
        number = self._in_thread(self._index.next_round)
        with self._sending(number):
            for name, content in contents.items():
                self._server.put_file(name, content)
        self._sent |= settled
        self._in_thread(self._index.note_sent, number)

    def _send_history(self) -> None:
        index = self._index
        if not self._in_thread(index.has_changes):
            return
        number = self._in_thread(index.next_round)
        changes = self._in_thread(index.changes)
        with self._sending(number):
            for each in changes:
                if isinstance(each.rows, str) and TASKS in index.cursors:
                    # A stored row may have the beginning of a task. The next round sends both.
                    self._in_thread(index.complete, self._server.namesakes(each.rows))
                self._server.put(each)
        self._in_thread(index.note_sent, number, changes)
        self.has_work |= self._in_thread(index.has_changes)

    # --- loading --------------------------------------------------------------------------------

    def _load(self) -> None:
        cursors = self._index.cursors
        if not cursors:
            return
        now = time.time()
        # Without all spans, an answer would name periods as missing that are not.
        urgency = {**cursors, TOTALS: now - _RECENT_S, SPANS: inf}
        table = max(cursors, key=urgency.__getitem__)
        with self._server.transaction():
            contents, cursor = self._server.page(table, cursors[table], PAGE_ROWS)
        self._in_thread(self._index.load, table, contents, cursor, now)
        self.has_work = True
        if not self._index.cursors:
            logger.info("the history is loaded from the store")

    # --- bounds ---------------------------------------------------------------------------------

    def _bound(self) -> None:
        """Remove the rows that the index has expired, and the oldest tasks beyond the size."""
        is_due = time.monotonic() - self._bounded_at > BOUNDS_PERIOD_S
        if self._index.cursors or not (is_due or self._cuts):
            return
        with self._holding():
            cuts = self._cuts or self._new_cuts()
            remove = self._server.remove_before
            left = {table: moment for table, moment in cuts.items() if not remove(table, moment)}
        self._cuts = left
        self._bounded_at = time.monotonic()
        self.has_work |= bool(left)

    def _new_cuts(self) -> dict[Table, float]:
        expired = self._server.now() - self._kept_s
        oldest = self._in_thread(self._index.oldest)
        cuts = {table: expired if at is None else at for table, at in oldest.items()}
        # Both clocks must agree, so that a watch with a wrong date erases no task.
        cuts |= {table: min(cuts[table], expired) for table in (TASKS, ATTEMPTS, SPANS)}
        if (beyond := self._server.newest_beyond(self._bytes_max)) is not None:
            cuts |= {table: max(cuts[table], beyond) for table in (TASKS, ATTEMPTS)}
            # The index still has these tasks, so only the store records their period.
            span = msgspec.msgpack.encode(Span(0.0, beyond, Reason.SIZE_LIMIT.value))
            row = (Reason.SIZE_LIMIT.value, time.time(), span)
            self._server.put(Changes(SPANS, beyond, [row], ()))
        return cuts
