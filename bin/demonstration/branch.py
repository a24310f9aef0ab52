"""A branch of the demo."""

from __future__ import annotations

import json
import os
import shlex
import socket
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

from demonstration.progress import DemoFailed

REPLY_S = 90.0
BRANCH_STOP_S = 60.0
BROKER_STOP_S = 60.0
LOG_LINES = 30


class Branch:
    """A branch as a child process, and its HTTP API."""

    def __init__(self, python: Path, directory: Path, name: str) -> None:
        self.name = name
        self.directory = directory
        self.log = directory / f"{name}.log"
        self.url = f"http://127.0.0.1:{free_port()}"
        self._state = ["--state-dir", str(directory / "state")]
        self._arguments = ["-i", name, "-D", str(directory / name), *self._state]
        self._command = [str(python), "-m", "cyme"]
        self.program = python.with_name("cyme")
        self._token_file = directory / name / "admin.token"
        self._process: subprocess.Popen[bytes] | None = None
        self._opener = build_opener(ProxyHandler({}))

    def start(self) -> None:
        """Start the process, away from this terminal's Ctrl-C."""
        address = self.url.removeprefix("http://")
        options = ["--webhook-allow", "loopback", "--stop-workers-at-exit", "--embedded-broker"]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                [*self._command, address, *self._arguments, *options],
                cwd=self.directory,
                env=self._env(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    @property
    def command_line(self) -> str:
        """The arguments with which it was started."""
        return " ".join([self.url.removeprefix("http://"), *self._arguments])

    def is_ready(self) -> bool | None:
        """Return True once the branch answers and can work, None before.

        Raises:
            DemoFailed: The process has ended.
        """
        if self._process is None or self._process.poll() is not None:
            raise DemoFailed("the branch ended")
        try:
            self.ask("GET", "/readyz")
        except DemoFailed:
            return None
        return True

    def ask(
        self, method: str, path: str, parameters: Mapping[str, str] | None = None
    ) -> dict[str, object]:
        """Make a request and return the JSON object of the reply.

        Raises:
            DemoFailed: The branch cannot be reached or refuses; the message is its own.
        """
        body = urlencode(parameters).encode() if parameters else None
        request = Request(  # noqa: S310 - the URL is that of the branch started here
            f"{self.url}{path}", data=body, method=method
        )
        try:
            with self._opener.open(request, timeout=REPLY_S) as response:
                reply: dict[str, object] = json.load(response)
        except HTTPError as exc:
            raise DemoFailed(f"{method} {path}: {exc.code} {exc.read().decode()}") from exc
        except (URLError, OSError, ValueError) as exc:
            raise DemoFailed(f"{method} {path}: {exc}") from exc
        return reply

    def cyme(
        self,
        *words: str,
        given: str = "",
        exit_codes: tuple[int, ...] = (0,),
        show: Callable[[str], None] = lambda _: None,
    ) -> list[str]:
        """Run the command ``cyme`` against this branch, and return the lines of its output.

        Each command has a deadline of its own.

        Args:
            given: Its standard input.
            show: Gets each line as it comes.

        Raises:
            DemoFailed: The command has ended with another exit code.
        """
        lines = []
        with subprocess.Popen(
            [str(self.program), "--url", self.url, *words],
            cwd=self.directory,
            env=self._env() | {"CYME_TOKEN": self._token_file.read_text().strip()},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            assert process.stdin
            assert process.stdout
            with process.stdin:
                process.stdin.write(given)
            for line in process.stdout:
                lines.append(line.rstrip())
                show(lines[-1])
        if process.returncode not in exit_codes:
            ending = f"cyme {shlex.join(words)} exited with {process.returncode}:"
            raise DemoFailed("\n".join([ending, *lines]))
        return lines

    def stop(self) -> None:
        """Stop the branch with its workers."""
        if self._process is None:
            return
        self._process.terminate()
        try:
            self._process.wait(BRANCH_STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def stop_broker(self) -> None:
        """Stop the embedded broker, which both branches have used."""
        if self._process is None:
            return
        subprocess.run(
            [*self._command, "broker", "stop", *self._state],
            cwd=self.directory,
            env=self._env(),
            stdout=subprocess.DEVNULL,
            timeout=BROKER_STOP_S,
            check=False,
        )

    def last_words(self) -> str:
        """Return the end of the branch's log."""
        if not self.log.exists():
            return "(it wrote no log)"
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-LOG_LINES:])

    @staticmethod
    def _env() -> dict[str, str]:
        """Return the environment without settings for another branch."""
        return {name: value for name, value in os.environ.items() if not name.startswith("CYME_")}


def free_port() -> int:
    """Return a TCP port of 127.0.0.1 that was free a moment ago."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port: int = probe.getsockname()[1]
    return port
