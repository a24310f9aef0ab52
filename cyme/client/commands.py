"""One-off commands in the code and the variables of an app."""

from __future__ import annotations

import time
from base64 import b64decode
from collections.abc import Iterator, Sequence
from typing import Any, Literal, NamedTuple

from cyme.client.calls import Calls
from cyme.client.errors import ConnectionFailed, Timeout, Unavailable
from cyme.client.info import Info
from cyme.client.messages import path_of

#: A read is tried again for this long, after such pauses. Both in seconds.
RECONNECT_S = 60.0
RECONNECT_PAUSE_S = 1.0
#: A read has this many seconds, because the branch waits for output before it answers.
OUTPUT_TIMEOUT_S = 20.0


class CommandResult(NamedTuple):
    """The outcome of a command. The output lacks ``lost_bytes`` after a long disconnection."""

    exit_code: int
    stdout: bytes
    stderr: bytes
    detail: str
    lost_bytes: int


class Command:
    """A command on a branch. Iterating yields ``"stdout"`` or ``"stderr"``, and the next bytes.

    Attributes:
        exit_code: None until all output is read.
        detail: A remark of the branch, such as why the program could not start.
        lost_bytes: The output that the branch has dropped, because nobody read it for minutes.
    """

    def __init__(self, calls: Calls, app: str, command_id: str) -> None:
        self.id = command_id
        self.exit_code: int | None = None
        self.detail = ""
        self.lost_bytes = 0
        self._calls = calls
        self._segments = app, "commands", command_id
        self._offsets = {"stdout_offset": 0, "stderr_offset": 0}

    def __iter__(self) -> Iterator[tuple[str, bytes]]:
        while self.exit_code is None:
            reply = self._read()
            for stream in ("stdout", "stderr"):
                data = b64decode(reply[stream])
                offset = f"{stream}_offset"
                self.lost_bytes += reply[offset] - self._offsets[offset]
                self._offsets[offset] = reply[offset] + len(data)
                if data:
                    yield stream, data
            self.exit_code = reply["exit_code"]
            self.detail = reply["detail"]

    def wait(self) -> CommandResult:
        """Wait for the end, and return the output that was not read yet."""
        output = {"stdout": bytearray(), "stderr": bytearray()}
        for stream, data in self:
            output[stream] += data
        assert self.exit_code is not None
        stdout, stderr = map(bytes, output.values())
        return CommandResult(self.exit_code, stdout, stderr, self.detail, self.lost_bytes)

    def send_signal(self, name: Literal["INT", "TERM", "KILL"] = "TERM") -> None:
        """Signal the command and its children, unless it has ended."""
        self._calls.ask("POST", path_of(*self._segments, "signal"), members={"signal": name})

    def _read(self) -> Info:
        path = path_of(*self._segments)
        deadline = time.monotonic() + RECONNECT_S
        while True:
            try:
                return self._calls.info(
                    "GET", path, query=self._offsets, timeout_s=OUTPUT_TIMEOUT_S
                )
            except (ConnectionFailed, Timeout, Unavailable):
                if time.monotonic() > deadline:
                    raise
            time.sleep(RECONNECT_PAUSE_S)

    def __repr__(self) -> str:
        return f"<Command {self.id}>"


class Commands:
    """The one-off commands of an app."""

    def __init__(self, calls: Calls, app: str) -> None:
        self._calls = calls
        self._app = app

    def start(
        self,
        command: Sequence[str],
        *,
        branch: str | None = None,
        instance: str | None = None,
        merge_output: bool = False,
        time_limit: float | None = None,
    ) -> Command:
        """Start a program without a shell. The client never repeats a start that may have arrived.

        Args:
            command: The program and its arguments.
            branch: Where it runs; by default on a machine with a worker of the app.
            instance: An instance whose own settings apply.
            merge_output: Send standard error to standard output, which keeps their order.
            time_limit: The seconds after which the branch kills it; by default a day.
        """
        if isinstance(command, str):
            raise TypeError("Give the program and its arguments as a list.")
        members: dict[str, Any] = {"command": list(command), "branch": branch, "instance": instance}
        members["merge_output"] = merge_output
        if time_limit is not None:
            members["time_limit"] = time_limit
        return self.get(
            self._calls.info("POST", path_of(self._app, "commands"), members=members)["id"]
        )

    def get(self, command_id: str) -> Command:
        """Return a command that was started earlier. This sends no request."""
        return Command(self._calls, self._app, command_id)

    def __repr__(self) -> str:
        return f"<Commands of {path_of(self._app)}>"
