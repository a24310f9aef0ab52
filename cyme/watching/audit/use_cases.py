"""Records requests, shares the entries with other branches, and searches them.

Unlike the task history, the record is small and has no sums, so every branch keeps all of it. It
is a set of entries with unique ids, and two copies merge by their union. Each branch sends all
that is new in its file to the next two branches of a ring, so every entry reaches every branch.
The receiver remembers how far it has got, so a new or emptied branch receives everything.
"""

from __future__ import annotations

import logging
import secrets
import zlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, TypeVar

import gevent
import msgspec
from gevent.lock import BoundedSemaphore
from msgspec import Struct

from cyme.base.clock import ExpiryClock
from cyme.base.formats.compressed import inflated
from cyme.base.greenlets.dormancy import Dormancy
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.greenlets.threads import in_thread
from cyme.base.runtime.timers import timer_s
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, StorageUnavailable, Unavailable
from cyme.models.records import BranchId
from cyme.peers.failures import Failures
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.audit.file import AuditFile
from cyme.watching.audit.rules import (
    AUDIT_KEPT_S,
    GAPS,
    KIND_OF_POOL,
    AuditFilter,
    Entry,
    Unwritten,
    gap,
    is_false_change,
)
from cyme.watching.history.missing_periods import Reason, Span, within

logger = logging.getLogger(__name__)

AUDIT_PERIOD_S: Final = timer_s(2.0)
AUDIT_CALL_TIMEOUT_S: Final = 3.0
#: Without news, a branch checks this often that the next ones still have everything, in seconds.
AUDIT_CHECK_PERIOD_S: Final = timer_s(300.0)

FOLLOWERS: Final = 2
PAGE_MAX: Final = 500
PAGE_BYTES_MAX: Final = 16 * 1024 * 1024

T = TypeVar("T")


class AuditPage(Struct, frozen=True):
    """Entries, the newest first. ``cursor`` is the ``before`` of the next page, if there is one."""

    entries: Sequence[Entry]
    cursor: str | None


class Audit(UseCases):
    def __init__(self, context: Context, file: AuditFile) -> None:
        super().__init__(context)
        self._file = file
        self._expiry = ExpiryClock(self._clock, AUDIT_KEPT_S)
        self._unwritten = Unwritten()
        self._failures = Failures(self._peers)
        self._is_used = BoundedSemaphore()
        self._changes = 0  # counts the changes of the file
        self._checked_at = float("-inf")
        #: For the branches that are up to date: their start, and the changes that they have.
        self._sent: dict[BranchId, tuple[int, int]] = {}
        self._log = RateLimitedLog(logger, self._clock)
        # A branch that does not answer must not delay the writing.
        self._rounds = [
            PeriodicTask(step, period_s=AUDIT_PERIOD_S, what="keeping the audit record")
            for step in (self.write, self.share)
        ]

    def start(self) -> None:
        for each in self._rounds:
            each.start()

    def sleep_during(self, dormancy: Dormancy) -> None:
        """Share nothing until there is another branch."""
        dormancy.add(self._rounds[1])

    def stop(self, timeout_s: float) -> None:
        for each in self._rounds:
            each.stop(timeout_s)
        with gevent.Timeout(timeout_s, False):
            self.write()
            self.share()

    def _on_disk(self, work: Callable[[], T]) -> T:
        with self._is_used:
            return in_thread(work)

    # --- writing --------------------------------------------------------------------------------

    def note(self, entry: Entry) -> None:
        """Queue an entry. Never waits. Without a running branch, nothing is recorded."""
        if self._rounds[0].is_running:
            self._unwritten.add(entry)

    def write(self) -> None:
        for since, until in self._failures.last_seconds(self._clock.wall()):
            self.note(gap(since, until, secrets.token_hex(4)))
        entries = list(self._unwritten.entries.values())
        now = self._clock.monotonic()
        if now - self._checked_at > AUDIT_CHECK_PERIOD_S and self._file.path.exists():
            self._checked_at = now
        elif not entries:
            return
        try:
            self._on_disk(partial(self._file.add, entries, self._expiry.now()))
        except StorageUnavailable as exc:
            self._log.warn("cannot write the audit record", exc.detail)
            return
        self._unwritten.note_written(entries)
        self._note_change()

    def _note_change(self) -> None:
        self._changes += 1
        self._rounds[1].wake()

    # --- sharing --------------------------------------------------------------------------------

    def share(self) -> None:
        if not self._changes:
            return
        here = self._peers.here
        sent = dict[BranchId, tuple[int, int]]()
        able = (each for each in self._peers.infos() if each.is_alive)
        for info in sorted(able, key=lambda each: (each.id <= here, each.id)):
            if info.id == here or len(sent) == FOLLOWERS:
                break
            state = info.boot, self._changes
            try:
                if self._sent.get(info.id) != state:
                    self._send_to(info.id)
            except CymeError as exc:
                logger.debug("branch %s has not got the audit record: %s", info.id, exc.detail)
            else:
                sent[info.id] = state
        self._sent = sent

    def _send_to(self, branch: BranchId) -> None:
        file, end = self._on_disk(self._file.end)

        def send(entries: Sequence[Entry], after: int, last: int) -> int:
            return self._peers.ask(
                branch,
                self.keep_audit_here,
                file=file,
                after=after,
                last=last,
                packed=packed_entries(entries),
                timeout_s=AUDIT_CALL_TIMEOUT_S,
            )

        reached = send((), end, end)
        while reached < end:
            entries, last = self._on_disk(partial(self._file.after, reached, PAGE_MAX))
            reached = send(entries, reached, last if entries else end)

    @remote(writes=False)
    def keep_audit_here(self, file: str, after: int, last: int, packed: bytes) -> int:
        entries = entries_in(packed)
        now = self._expiry.now()
        reached = self._on_disk(partial(self._file.receive, file, after, last, entries, now))
        if entries:
            self._note_change()
        return reached

    # --- reading --------------------------------------------------------------------------------

    def page(self, wanted: AuditFilter) -> AuditPage:
        """Search all branches, because the latest entries have not reached this one yet."""
        parts = self._peers.ask_all(
            self._peers.present(),
            self.audit_here,
            wanted=replace(wanted, limit=wanted.limit + 1),
            timeout_s=AUDIT_CALL_TIMEOUT_S,
        )
        if not parts:
            slow = Unavailable("The audit record did not answer in time. Try again.")
            raise parts.errors.get(self._peers.here, slow)
        found = (entry for part in parts.values() for entry in entries_in(part))
        by_id = {each.id: each for each in sorted(found, key=lambda each: each.requests)}
        entries = sorted(by_id.values(), reverse=True)[: wanted.limit]
        cursor = entries[-1].id if len(by_id) > wanted.limit else None
        return AuditPage([each for each in entries if not is_false_change(each)], cursor)

    def pages(self) -> Iterator[Sequence[Entry]]:
        """Yield the whole record."""
        for kind in (None, GAPS):
            page = self.page(AuditFilter(kind=kind, limit=PAGE_MAX))
            yield page.entries
            while page.cursor is not None:
                page = self.page(AuditFilter(kind=kind, limit=PAGE_MAX, before=page.cursor))
                yield page.entries

    @remote(writes=False)
    def audit_here(self, wanted: AuditFilter) -> bytes:
        self.write()
        exists = self._file.path.exists()
        return packed_entries(self._on_disk(partial(self._file.search, wanted)) if exists else ())

    def missing_periods(self, wanted: AuditFilter) -> list[Span]:
        now = self._clock.wall()
        kept_since = now - AUDIT_KEPT_S
        full = self._on_disk(self._file.full_since) if self._file.path.exists() else {}
        periods = [
            Span(kept_since, at, Reason.SIZE_LIMIT)
            for pool, at in full.items()
            if wanted.kind in {None, KIND_OF_POOL.get(pool, pool)}
        ]
        gaps = AuditFilter(kind=GAPS, since=wanted.since, until=wanted.until, limit=PAGE_MAX)
        periods += (
            Span(each.at, each.last_at, Reason.MACHINE_LOST)
            for each in entries_in(self.audit_here(gaps))
        )
        if wanted.since is not None and wanted.since < kept_since - 1:
            periods.append(Span(wanted.since, kept_since, Reason.EXPIRED))
        return within(periods, wanted.since or kept_since, wanted.until or now)


def packed_entries(entries: Sequence[Entry]) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(entries), 1)


def entries_in(packed: bytes) -> list[Entry]:
    rows = msgspec.msgpack.decode(inflated(packed, PAGE_BYTES_MAX), type=list[list[object]])
    return msgspec.convert([row[: len(Entry._fields)] for row in rows], list[Entry])
