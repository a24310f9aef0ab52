"""The logs of workers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Annotated, Literal

import msgspec

from cyme.api.auth import still_welcome
from cyme.api.http.requests import MUST_END
from cyme.api.inputs import Flag, Since, moment_meant, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.models.access import Clearance, Role
from cyme.models.worker_log import LINES_MAX, LogCounts, LogCursor, LogMasks, LogPosition, LogSearch
from cyme.watching.logs.use_cases import LogReading

MEDIA_TYPE = "text/plain; charset=utf-8"

#: The default number of lines.
LINES = 100


Cursor = Annotated[
    str,
    msgspec.Meta(
        pattern=r"^[0-9]{1,11}:([0-9]{1,20}-[0-9]{1,10}-[0-9]{1,18}-[01])?:.+$",
        max_length=400,
        description="the cursor of the previous chunk",
    ),
]


Search = Annotated[
    str,
    msgspec.Meta(
        pattern=r"^[^\x00-\x08\x0a-\x1f]+$",
        max_length=200,
        description="a text in one line, or a /pattern/, of at most 200 characters",
    ),
]


class LogParameters(msgspec.Struct, kw_only=True):
    """The lines of a log to return, and whether to follow new lines.

    ``q`` and ``level`` search all lines ``since`` a time. ``lines`` then counts the found ones.
    """

    lines: Annotated[int, whole(0, LINES_MAX)] | None = None
    since: Since | None = None
    follow: Flag = False
    q: Search | None = None
    level: Literal["DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"] | None = None


class ChunkParameters(msgspec.Struct, kw_only=True):
    """The start of a chunk: after ``cursor``, or else as ``lines`` and ``since`` select.

    ``q`` searches. ``context`` returns the other lines too, and ``marks`` puts U+001F around each
    match. ``counts`` counts the lines also without ``q``.
    """

    lines: Annotated[int, whole(0, LINES_MAX)] | None = None
    since: Since | None = None
    cursor: Cursor | None = None
    q: Search | None = None
    context: Flag = False
    marks: Flag = False
    counts: Flag = False


class ChunkReply(msgspec.Struct, frozen=True):
    """Whole lines of a log. ``has_more`` is true if more lines already follow the cursor.

    Only a search has ``counts``. They cover the lines up to the cursor.
    """

    text: str
    cursor: str
    has_more: bool
    counts: LogCounts | None


class TaskLogReply(msgspec.Struct, frozen=True):
    """The last 256 KiB that a task has logged or printed. A record may have several lines.

    Single lines in Celery's default format are left out: they name the task in the log itself.
    """

    records: Sequence[str]


class LogsResource(Resource):
    @operation(
        "Read or follow the log of a worker",
        "GET /{app}/instances/{name}/log",
        "GET /instances/{name}/log",
        takes=LogParameters,
        content={MEDIA_TYPE: str},
    )
    def read_log(self, req: ApiRequest, name: str, app: str | None = None) -> None:
        req.resp.content_type = MEDIA_TYPE
        # Without this header, nginx would buffer the stream.
        req.resp.set_header("X-Accel-Buffering", "no")
        if req.method == "HEAD":
            self._service.find.instance(name, app)
            return
        lines = req.given.get("lines")
        since = req.given.get("since")
        search = _search_of(req)
        reading = self._service.logs.open(
            name,
            app,
            lines=LINES if lines is None and since is None else lines,
            since=moment_meant(since, self._service.events.now()),
            follow=req.given["follow"],
            search=search,
        )
        must_end: Callable[[], bool] = req.env.get(MUST_END, bool)
        is_welcome = still_welcome(req)
        shown = self._shown(req, name, search)
        req.resp.stream = _LogStream(reading, shown, lambda: must_end() or not is_welcome())

    @operation(
        "Read the next lines of the log of a worker",
        "GET /instances/{name}/log/chunk",
        takes=ChunkParameters,
    )
    def read_chunk(self, req: ApiRequest, name: str) -> ChunkReply:
        lines, since, cursor = (req.given.get(each) for each in ("lines", "since", "cursor"))
        search = _search_of(req)
        chunk = self._service.logs.chunk(
            name,
            lines=LINES if lines is None and since is None else lines,
            since=moment_meant(since, self._service.events.now()),
            cursor=None if cursor is None else _cursor_of(cursor),
            search=search,
        )
        text = self._shown(req, name, search)(chunk.text).decode()
        return ChunkReply(text, _text_of(chunk.cursor), chunk.has_more, chunk.counts)

    @operation("Read what a task wrote to a log", "GET /instances/{name}/log/tasks/{task}")
    def read_of_task(self, req: ApiRequest, name: str, task: str) -> TaskLogReply:
        records = self._service.logs.of_task(name, task)
        shown = self._shown(req, name)
        return TaskLogReply([shown(each.encode()).decode() for each in records])

    def _shown(
        self, req: ApiRequest, name: str, search: LogSearch | None = None
    ) -> Callable[[bytes], bytes]:
        """The lines of a search have their masks already."""
        return bytes if search else self._service.logs.masking(name, _masks_of(req))


def _masks_of(req: ApiRequest) -> LogMasks:
    if req.caller.clearance is Clearance.ALL:
        return LogMasks.NONE
    return LogMasks.SECRETS if req.caller.role >= Role.OPERATOR else LogMasks.VALUES


def _search_of(req: ApiRequest) -> LogSearch | None:
    given = req.given
    if not (given.get("q") or given.get("level") or given.get("counts")):
        return None
    return LogSearch(
        masks=_masks_of(req),
        text=given.get("q") or "",
        level=given.get("level") or "",
        has_context=given.get("context", False),
        has_marks=given.get("marks", False),
    )


def _text_of(cursor: LogCursor) -> str:
    at = cursor.position
    position_text = "" if at is None else f"{at.inode}-{at.head}-{at.offset}-{at.in_line:d}"
    return f"{int(cursor.read_at)}:{position_text}:{cursor.branch}"


def _cursor_of(text: str) -> LogCursor:
    read_at, position_text, branch = text.split(":", 2)
    position = None
    if position_text:
        inode, head, offset, in_line = map(int, position_text.split("-"))
        position = LogPosition(inode=inode % 2**64, head=head, offset=offset, in_line=bool(in_line))
    return LogCursor(branch=branch, position=position, read_at=float(read_at))


class _LogStream:
    """Streams a log until it must end. The server closes it, even if it was never iterated."""

    def __init__(
        self, reading: LogReading, shown: Callable[[bytes], bytes], is_over: Callable[[], bool]
    ) -> None:
        self.close = reading.close
        self._reading = reading
        self._shown = shown
        self._is_over = is_over

    def __iter__(self) -> Iterator[bytes]:
        for text in self._reading:
            yield self._shown(text)
            if self._is_over():
                return
