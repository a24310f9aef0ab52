"""Use cases of worker logs: any branch can read or follow the log of any worker.

The owner of an instance reads its log in chunks, from a position that the reader sends. So the
owner keeps no state for a reader. Reading continues at the same position after the branch restarts,
and after the instance moves away and comes back.

A search runs on the owner too, which returns only the lines that it finds.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial

import gevent

from cyme.base.text.masking import masked_text, without_values
from cyme.base.text.words import counted
from cyme.controller.application.interfaces import WorkerLogs
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import (
    CymeError,
    DeadlineExceeded,
    InvalidRequest,
    NotFound,
    NotOwner,
    Overloaded,
    Unavailable,
)
from cyme.models.records import BranchId, Instance
from cyme.models.worker_log import (
    LogChunk,
    LogCounts,
    LogCursor,
    LogFindings,
    LogMasks,
    LogPiece,
    LogPosition,
    LogSearch,
)
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.logs.search import Scan, marking_text, pattern_in

#: Maximum number of clients that follow logs through this branch.
FOLLOWERS_MAX = 100
#: Maximum number of calls that wait here for more of a log. Further calls are answered at once, so
#: that the branch can still serve other calls from the cluster.
WAITING_MAX = 128
#: Maximum number of searches that run on this branch.
SEARCHES_MAX = 32

#: How long one call may search, in seconds. The page and the client wait 30 seconds for a reply.
SEARCH_S_MAX = 20.0

#: If a log has this many lines and none with a level, its format probably has none.
_BANNER_LINES_MAX = 100

#: How long the owner of an instance waits for more of its log, in seconds. Between two waits, the
#: branch checks whether the client is still connected.
LOG_LONG_POLL_S = 2.0

#: Interval between checks for more of a log, in seconds.
POLL_PERIOD_S = 0.2

#: Timeout of a call for a piece, in addition to the wait, in seconds.
PIECE_TIMEOUT_S = 5.0

#: Delay before an unreachable branch is asked again, in seconds.
RETRY_S = 1.0

#: A chunk ends after the piece with which it reaches this size.
CHUNK_BYTES = 256 * 1024

#: A worker starts on its new branch up to this many seconds before the move is complete.
_MOVE_OVERLAP_S = 60.0

#: The ``Retry-After`` for a client when there are too many followers, in seconds.
_RETRY_AFTER_S = 10.0

_TOO_LONG = "The log of {name} cannot be searched in {limit_s:g} s. Choose a shorter period."


class Logs(UseCases):
    def __init__(self, context: Context, log_files: WorkerLogs, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._log_files = log_files
        self._telemetry = telemetry
        self._searches = 0
        self._followers = 0  # readers that follow a log
        self._log_waits = 0  # calls that wait for more of a log

    @remote(writes=False)
    def log_here(
        self,
        name: str,
        *,
        position: LogPosition | None = None,
        lines: int | None = None,
        since: float | None = None,
        whole: bool = False,
        wait_s: float = 0.0,
        left: bool = False,
        timeout_s: float,
    ) -> LogPiece:
        """Return a piece of the log of an instance's worker on this branch.

        Args:
            position: Where the piece begins. Without it, ``lines`` (the last N) and ``since``
                select the start, which defaults to the beginning of the log.
            whole: Whether to include a last line that has no line ending yet.
            wait_s: How long to wait if there is nothing to read.
            left: Whether to read the log even if the instance has moved to another branch.
        """
        instance = self._find.instance(name) if left else self._find.owned(name)
        logs = self._log_files
        if position is None:
            piece = logs.begin(name, lines=lines, since=since, whole=whole)
        else:
            piece = logs.read(name, position, whole=whole)
        has_more = partial(logs.has_more, name, piece.position)
        if not (piece.text or piece.lost) and self._wait_for(has_more, min(wait_s, timeout_s)):
            if piece.position is None:
                piece = logs.begin(name, lines=None, since=None, whole=whole)
            else:
                piece = logs.read(name, piece.position, whole=whole)
        if piece.text and (replaced := self._replaced_secrets(instance)):
            return replace(piece, text=without_values(piece.text.decode(), replaced).encode())
        return piece

    @remote(writes=False, since=(0, 8))
    def search_log_here(
        self,
        name: str,
        search: LogSearch,
        *,
        level: int | None,
        position: LogPosition | None,
        lines: int | None,
        since: float | None,
        whole: bool,
        wait_s: float,
        left: bool,
        timeout_s: float,
    ) -> LogFindings:
        """Like ``log_here``, but return only what a search finds. ``lines`` counts found lines."""
        read = partial(self.log_here, name, whole=whole, left=left, timeout_s=timeout_s)
        piece = read(position=position, lines=0 if lines == 0 else None, since=since, wait_s=wait_s)
        if position is not None and not piece.read_bytes:
            return LogFindings(piece=piece, counts=LogCounts(), level=level)
        if self._searches >= SEARCHES_MAX:
            raise Overloaded(f"{SEARCHES_MAX} searches of logs are running already. Try again.")
        ends_at = time.monotonic() + SEARCH_S_MAX
        size = piece.read_bytes + piece.left_bytes  # a busy worker must not prolong the search
        self._searches += 1
        try:
            with self._marking(search.text) as marked:
                masked = self.masking(name, search.masks)
                scan = Scan(search, masked=masked, marked=marked, last=lines, level=level)
                scan.take(piece)
                while piece.read_bytes and (size := size - piece.read_bytes) > 0:
                    is_late = time.monotonic() >= ends_at
                    if is_late and lines is not None:
                        raise InvalidRequest(_TOO_LONG.format(name=name, limit_s=SEARCH_S_MAX))
                    if is_late or scan.is_full:
                        break
                    piece = read(position=piece.position)
                    scan.take(piece)
                return scan.findings()
        finally:
            self._searches -= 1

    def _marking(self, text: str) -> AbstractContextManager[Callable[[str], str]]:
        if pattern := pattern_in(text):
            return self._log_files.marking(pattern[0], ignores_case=pattern[1])
        return nullcontext(marking_text(text))

    def masking(self, name: str, masks: LogMasks) -> Callable[[bytes], bytes]:
        """Return a function that applies masks to lines of an instance's log."""
        if masks is LogMasks.NONE:
            return bytes
        gate = self._telemetry.values.mask_of(self._find.instance(name).app, name)
        secrets: set[str] = set()

        def masked(lines: bytes) -> bytes:
            # The secrets may change, and the instance may be deleted, while its log is followed.
            with suppress(NotFound):
                secrets.update(self._find.secrets_of_worker(self._find.instance(name)))
            text = masked_text(lines.decode(errors="replace"), secrets)
            return (gate.opened_log(text) if masks is LogMasks.VALUES else text).encode()

        return masked

    def _replaced_secrets(self, instance: Instance) -> set[str]:
        """Only this branch may still know these, so it masks them for every caller."""
        return set(self._log_files.secrets(instance.name)) - self._find.effective(instance).secrets

    def _wait_for(self, has_more: Callable[[], bool], left_s: float) -> bool:
        """Wait up to ``left_s`` for more of a log; return whether there is more."""
        if self._log_waits >= WAITING_MAX:
            return False
        self._log_waits += 1
        try:
            while left_s > 0:
                gevent.sleep(POLL_PERIOD_S)
                left_s -= POLL_PERIOD_S
                if has_more():
                    return True
        finally:
            self._log_waits -= 1
        return False

    def open(
        self,
        name: str,
        app: str | None,
        *,
        lines: int | None,
        since: float | None,
        follow: bool,
        search: LogSearch | None = None,
    ) -> LogReading:
        """Open the log of an instance's worker. The caller must close the reading.

        Of the existing log, only the last ``lines`` lines that were written after ``since`` are
        read. With ``follow``, the reading continues with new lines. With a ``search``, ``lines``
        counts the lines that it finds, and they have its masks.

        Raises:
            Overloaded: Too many clients follow logs already.
        """
        self._find.instance(name, app)
        if follow and self._followers >= FOLLOWERS_MAX:
            raise Overloaded(
                f"{FOLLOWERS_MAX} clients already follow logs through this branch. Use another "
                "branch, or try again.",
                retry_after_s=_RETRY_AFTER_S,
            )
        reading = LogReading(
            self._context, self, name, lines=lines, since=since, follow=follow, search=search
        )
        self._followers += follow
        try:
            reading.begin()
        except BaseException:
            reading.close()
            raise
        return reading

    def chunk(
        self,
        name: str,
        *,
        lines: int | None,
        since: float | None,
        cursor: LogCursor | None,
        search: LogSearch | None = None,
    ) -> LogChunk:
        """Return the lines after a cursor, or the first lines as for ``open``. Never waits."""
        self._find.instance(name)
        reading = LogReading(
            self._context, self, name, lines=lines, since=since, follow=True, search=search
        )
        return reading.chunk(cursor)

    def of_task(self, name: str, uuid: str) -> Sequence[str]:
        """Return the records that an instance's worker has noted for a task, the oldest first."""
        owner = self._find.instance(name).owner
        call = self.task_log_here
        return self._peers.ask(owner, call, name=name, uuid=uuid, timeout_s=PIECE_TIMEOUT_S)

    @remote(writes=False)
    def task_log_here(self, name: str, uuid: str) -> tuple[str, ...]:
        replaced = self._replaced_secrets(self._find.instance(name))
        return tuple(without_values(each, replaced) for each in self._log_files.of_task(name, uuid))

    def leave(self) -> None:
        self._followers -= 1


class LogReading:
    """Reads a log piece by piece, from the branch on which the worker runs.

    Iterating yields text. It yields empty text when there is nothing new, so that the caller can
    decide whether to continue. Cyme's own notes are separate lines.
    """

    def __init__(
        self,
        context: Context,
        logs: Logs,
        name: str,
        *,
        lines: int | None,
        since: float | None,
        follow: bool,
        search: LogSearch | None = None,
    ) -> None:
        self._records = context.records
        self._peers = context.peers
        self._logs = logs
        self._name = name
        self._opened_at = context.clock.wall()
        self._lines = lines
        self._since = since
        self._follow = follow
        self._search = search
        self._counts = LogCounts()
        self._level: int | None = None
        self._branch = BranchId("")
        self._first: LogPiece | None = None
        self._positions: dict[BranchId, LogPosition | None] = {}
        self._silent = False
        self._is_open = True

    def begin(self) -> None:
        """Read the first piece, so that an unreadable log raises before the iteration starts."""
        owner = self._owner()
        if owner is None:
            raise NotFound.of("instance", self._name, "It was just deleted.")
        try:
            self._first = self._read(owner, wait_s=0.0)
        except NotOwner as exc:
            owner = BranchId(exc.owner)
            self._first = self._read(owner, wait_s=0.0)
        self._branch = owner

    def chunk(self, cursor: LogCursor | None) -> LogChunk:
        """Read one chunk, in place of ``begin`` and iterating."""
        read_at = self._opened_at
        text = b""
        if cursor is not None:
            self._branch = BranchId(cursor.branch)
            self._positions[self._branch] = cursor.position
            self._opened_at = cursor.read_at - _MOVE_OVERLAP_S
        owner = self._owner() or self._branch
        if cursor is not None and owner != self._branch:
            text = b"".join(self._move_to(owner, rest_bytes_max=CHUNK_BYTES))
        while True:
            try:
                piece = self._read(owner, wait_s=0.0)
            except NotOwner as exc:
                raise Unavailable(f"Instance {self._name!r} is moving. Try again.") from exc
            text += b"".join(self._chunks(piece))
            has_more = bool(piece.read_bytes and piece.left_bytes)
            if not has_more or len(text) >= CHUNK_BYTES or self._search:
                after = LogCursor(branch=owner, position=piece.position, read_at=read_at)
                counts = self._counts if self._search else None
                return LogChunk(text=text, cursor=after, has_more=has_more, counts=counts)

    def close(self) -> None:
        if self._is_open and self._follow:
            self._logs.leave()
        self._is_open = False

    def __iter__(self) -> Iterator[bytes]:
        first = self._first
        assert first is not None, "it was begun"
        if self._counts.left_out:
            yield _note(f"{counted(self._counts.left_out, 'earlier line')} left out")
        lacks_levels = self._level is None and self._counts.lines >= _BANNER_LINES_MAX
        if self._search and self._search.level and lacks_levels:
            yield _note("the lines have no level, so they count as INFO")
        yield first.text
        yield from self._followed() if self._follow else self._rest(first.left_bytes)

    def _owner(self) -> BranchId | None:
        instance = self._records.instance(self._name)
        return None if instance is None else instance.owner

    def _read(self, branch: BranchId, *, wait_s: float, left: bool = False) -> LogPiece:
        is_known = branch in self._positions
        ask = partial(
            self._peers.ask,
            branch,
            name=self._name,
            whole=not self._follow,
            position=self._positions.get(branch),
            lines=None if is_known else self._lines,
            since=None if is_known else self._since,
            wait_s=wait_s,
            left=left,
        )
        timeout_s = PIECE_TIMEOUT_S + LOG_LONG_POLL_S
        if self._search is None:
            piece: LogPiece = ask(self._logs.log_here, timeout_s=timeout_s)
        else:
            found: LogFindings = ask(
                self._logs.search_log_here,
                search=self._search,
                level=self._level,
                timeout_s=timeout_s + SEARCH_S_MAX,
            )
            piece = found.piece
            self._counts += found.counts
            self._level = found.level
        self._positions[branch] = piece.position
        return piece

    def _rest(self, left_bytes: int) -> Iterator[bytes]:
        """Yield the rest of the log as it was when the first piece was read."""
        while left_bytes > 0:
            try:
                piece = self._read(self._branch, wait_s=0.0, left=True)
            except CymeError as exc:
                yield _note(f"the rest cannot be read: {exc.detail}")
                return
            if not piece.read_bytes:
                return
            left_bytes -= piece.read_bytes
            yield from self._chunks(piece)

    def _followed(self) -> Iterator[bytes]:
        while True:
            owner = self._owner()
            if owner is None:
                yield _note(f"{self._name} was deleted")
                return
            if owner != self._branch:
                yield from self._move_to(owner)
            asked_at = time.monotonic()
            try:
                piece = self._read(owner, wait_s=LOG_LONG_POLL_S)
            except (NotOwner, NotFound):  # the instance is moving, or being deleted
                yield b""
                gevent.sleep(RETRY_S)
            except (Unavailable, DeadlineExceeded):
                yield from self._silence_notice()
                gevent.sleep(RETRY_S)
            except CymeError as exc:
                yield _note(f"the log cannot be read: {exc.detail}")
                return
            else:
                if self._silent:
                    self._silent = False
                    yield _note(f"branch {owner} answers again")
                yield from self._chunks(piece)
                waited_s = time.monotonic() - asked_at
                if not piece.text and waited_s < min(LOG_LONG_POLL_S, POLL_PERIOD_S):
                    gevent.sleep(RETRY_S)  # the owner had too many waiting calls

    def _move_to(self, owner: BranchId, rest_bytes_max: int = sys.maxsize) -> Iterator[bytes]:
        """Read the rest of the log on the old branch, and switch to the new owner."""
        # The worker often moved because the old branch is unreachable.
        with suppress(CymeError):
            piece = self._read(self._branch, wait_s=0.0, left=True)
            yield from self._chunks(piece)
            yield from self._rest(min(piece.left_bytes, rest_bytes_max))
            if piece.left_bytes > rest_bytes_max:
                yield _note(f"the last lines on branch {self._branch} are left out")
        yield _note(f"{self._name} runs on branch {owner} now")
        self._branch = owner
        self._silent = False
        self._lines = None
        self._since = self._opened_at

    def _silence_notice(self) -> Iterator[bytes]:
        if self._silent:
            yield b""
            return
        self._silent = True
        yield _note(f"branch {self._branch} cannot be reached; waiting for it")

    def _chunks(self, piece: LogPiece) -> Iterator[bytes]:
        if piece.lost:
            yield _note(f"lines of {self._name} were rotated away before they could be read")
        yield piece.text


def _note(text: str) -> bytes:
    return f"-- cyme: {text} --\n".encode()
