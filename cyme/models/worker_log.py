"""Positions and chunks for reading a worker's log from any branch.

A log is a sequence of files: the current one and the rotated ones. A position records where a
reader is, so that the next chunk follows the last one even after a rotation. The position
identifies a file by its inode and its first bytes, because rotation changes its name.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

#: Maximum number of earlier lines that are shown.
LINES_MAX = 10_000

#: Maximum number of bytes that are read for one piece.
PIECE_BYTES_MAX = 64 * 1024

#: A line is truncated after this many bytes.
LINE_BYTES_MAX = 16 * 1024

#: Stands before and after a match. No line has it, because control characters are escaped.
MARK = "\x1f"


class LogPosition(Struct, frozen=True, kw_only=True):
    """A reader's position in a log."""

    inode: int
    head: int  # a checksum of the file's first bytes, as many as were read, up to a bound
    offset: int
    in_line: bool = False  # whether the position is inside a line that was truncated


class LogPiece(Struct, frozen=True, kw_only=True):
    """A piece of a log."""

    text: bytes  # whole UTF-8 lines with their line endings; empty if nothing is new
    position: LogPosition | None  # where the next piece begins; None if there is no log yet
    read_bytes: int = 0  # bytes of the log that were read for this piece
    left_bytes: int = 0  # bytes that remain after this piece
    lost: bool = False  # whether lines before this piece were rotated away unread


class LogMasks(StrEnum):
    """What a reader does not see of a log."""

    NONE = "none"
    SECRETS = "secrets"  # those of the app and the instance
    VALUES = "values"  # also what the app masks in the values of its tasks


class LogSearch(Struct, frozen=True, kw_only=True):
    """The lines that a reader wants."""

    masks: LogMasks
    text: str = ""  # in any case, or a pattern between slashes; all lines match an empty one
    level: str = ""  # the lowest one
    has_context: bool = False  # whether the lines without the text are wanted too
    has_marks: bool = False


class LogCounts(Struct, frozen=True, kw_only=True):
    """How many ``lines`` were searched, are ``matching``, and are ``left_out`` as too early."""

    lines: int = 0
    matching: int = 0
    left_out: int = 0

    def __add__(self, other: LogCounts) -> LogCounts:
        return LogCounts(
            lines=self.lines + other.lines,
            matching=self.matching + other.matching,
            left_out=self.left_out + other.left_out,
        )


class LogFindings(Struct, frozen=True, kw_only=True):
    """What a search has found up to the position of its piece."""

    piece: LogPiece
    counts: LogCounts
    level: int | None  # of the record at that position, if the search has a level and knows it


class LogCursor(Struct, frozen=True, kw_only=True):
    """Where a client that polls a log continues."""

    branch: str
    position: LogPosition | None  # None if that branch has no log yet
    read_at: float  # if the worker moves, its log on the new branch is read from this time on


class LogChunk(Struct, frozen=True, kw_only=True):
    """The next lines of a log for a client that polls."""

    text: bytes
    cursor: LogCursor
    has_more: bool
    counts: LogCounts | None = None  # only a search counts


NO_LOG = LogPiece(text=b"", position=None)
