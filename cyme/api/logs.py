"""The logs of workers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Annotated

import msgspec

from cyme.api.auth import still_welcome
from cyme.api.inputs import Flag, Since, moment_meant, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.controller.logs import LogReading
from cyme.errors import NotFound
from cyme.http.requests import MUST_END
from cyme.masking import masked_text, secrets_of
from cyme.models.access import Clearance
from cyme.models.records import WorkerSpec, env_map
from cyme.models.worker_log import LINES_MAX

MEDIA_TYPE = "text/plain; charset=utf-8"

#: Lines that are shown where nobody says how many.
LINES = 100


class LogParameters(msgspec.Struct, kw_only=True):
    """Which lines of a log, and whether to go on with those that are written from now on."""

    lines: Annotated[int, whole(0, LINES_MAX)] | None = None
    since: Since | None = None
    follow: Flag = False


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
        # nginx would gather what is to be seen at once.
        req.resp.set_header("X-Accel-Buffering", "no")
        if req.method == "HEAD":
            self._service.find.instance(name, app)
            return
        lines, since = req.given.get("lines"), req.given.get("since")
        reading = self._service.logs.open(
            name,
            app,
            lines=LINES if lines is None and since is None else lines,
            since=moment_meant(since, self._service.events.now()),
            follow=req.given["follow"],
        )
        must_end: Callable[[], bool] = req.env.get(MUST_END, bool)
        is_welcome = still_welcome(req)
        shown = bytes if req.caller.clearance is Clearance.ALL else self._masking(name)
        req.resp.stream = _LogStream(reading, shown, lambda: must_end() or not is_welcome())

    def _masking(self, name: str) -> Callable[[bytes], bytes]:
        """Return a function that masks the secrets of an instance in lines of its log."""
        find = self._service.find
        secrets: set[str] = set()

        def masked(lines: bytes) -> bytes:
            # The secrets may change, and the instance may go, while its log is followed.
            with suppress(NotFound):
                secrets.update(_secrets(find.effective(find.instance(name))))
            return masked_text(lines.decode(errors="replace"), secrets).encode()

        return masked


def _secrets(spec: WorkerSpec) -> frozenset[str]:
    return secrets_of(
        env_map(spec), (spec.broker.url if spec.broker else None, spec.result_backend)
    )


class _LogStream:
    """What is read of a log, until it has to end; the server closes it, begun or not."""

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
