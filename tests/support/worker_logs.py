"""In-memory worker logs for tests."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager

from cyme.models.worker_log import NO_LOG, PIECE_BYTES_MAX, LogPiece, LogPosition


class FakeWorkerLogs:
    """The ``WorkerLogs`` port over texts in memory, by instance; none is ever rotated."""

    def __init__(self) -> None:
        self.texts: dict[str, bytes] = {}
        self.given: dict[str, list[str]] = {}

    def marking(
        self, pattern: str, *, ignores_case: bool
    ) -> AbstractContextManager[Callable[[str], str]]:
        # That module needs gevent, which a simulation runs without.
        from cyme.hosting.supervisor.celery_multi.log_patterns import marking  # noqa: PLC0415

        return marking(pattern, ignores_case=ignores_case, env={})

    def secrets(self, instance: str) -> list[str]:
        return self.given.get(instance, [])

    def write(self, instance: str, *lines: str) -> None:
        text = "".join(f"{line}\n" for line in lines).encode()
        self.texts[instance] = self.texts.get(instance, b"") + text

    def begin(
        self, instance: str, *, lines: int | None, since: float | None, whole: bool
    ) -> LogPiece:
        """Return the last lines; a line begins with the seconds at which it was written."""
        if instance not in self.texts:
            return NO_LOG
        text = self.texts[instance]
        kept = text.splitlines(keepends=True)
        if since is not None:
            kept = [line for line in kept if float(line.split()[0]) >= since]
        if lines is not None:
            kept = kept[-lines:] if lines else []
        start = len(text) - sum(map(len, kept))
        return self.read(instance, _position(start), whole=whole)

    def read(
        self,
        instance: str,
        position: LogPosition,
        *,
        whole: bool,
    ) -> LogPiece:
        text = self.texts.get(instance, b"")[position.offset :]
        piece = text[: text.rfind(b"\n", 0, PIECE_BYTES_MAX) + 1 or PIECE_BYTES_MAX]
        return LogPiece(
            text=piece,
            position=_position(position.offset + len(piece)),
            read_bytes=len(piece),
            left_bytes=len(text) - len(piece),
        )

    def of_task(self, instance: str, uuid: str) -> list[str]:
        return [each for each in self.texts.get(instance, b"").decode().split("\n") if uuid in each]

    def has_more(self, instance: str, position: LogPosition | None) -> bool:
        offset = position.offset if position is not None else -1
        return len(self.texts.get(instance, b"")) > offset and instance in self.texts


def _position(offset: int) -> LogPosition:
    return LogPosition(inode=1, head=0, offset=offset)
