"""Real branches, started as a user starts them, and everything they leave behind."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path

import psutil

from cyme.brokers.embedded.broker import EmbeddedBroker
from tests.system.copies import LOADING_TIMEOUT_S, Copy
from tests.waiting import WORKER_START_S, eventually

STOP_TIMEOUT_S = 40.0
REQUEST_TIMEOUT_S = 30.0

#: The timers of a test branch take this part of their time; see :mod:`cyme.base.runtime.timers`.
TIMER_FACTOR = 0.25

#: A program after which the hosting half cannot be imported.
WITHOUT_HOSTING = """
import sys
half = ("cyme.hosting", "cyme.api.service.hosting", "cyme.branch.hosting")
loaded = [name for name in sys.modules if name.startswith(tuple(f"{it}." for it in half))]
sys.modules.update(dict.fromkeys([*half, *loaded]))
"""
#: A watch logs this if it needs that half and cannot start it.
LACKS_HOSTING = "the watch cannot run instances"


@dataclass(frozen=True)
class Reply:
    """An HTTP reply."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self):
        return json.loads(self.body)

    def member(self, name):
        """Return a member of the JSON object that the body is."""
        value = self.json
        assert isinstance(value, dict), value
        return value[name]


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@dataclass
class Branch:
    """One ``cyme-branch`` process.

    Attributes:
        python: The interpreter that starts it; without one it is a copy of a process that has
            loaded the program, which is quicker.
        timer_factor: 1 for real time. A branch with its own ``python`` always has real time.
        may_host: Whether a watch can import the hosting half. Other branches always can.
    """

    directory: Path
    arguments: tuple[str, ...] = ()
    name: str = "branch1"
    port: int = field(default_factory=free_port)
    process: subprocess.Popen[bytes] | Copy | None = None
    python: str | None = None
    timer_factor: float = TIMER_FACTOR
    may_host: bool = False

    @property
    def url(self):
        return f"http://127.0.0.1:{self.port}"

    @property
    def log(self):
        return self.directory.parent / f"{self.name}.log"

    @property
    def workers_directory(self):
        return self.directory / "workers"

    @property
    def admin_token(self):
        return (self.directory / "admin.token").read_text().strip()

    @property
    def options(self):
        """Its command line, without the program."""
        return [
            f"127.0.0.1:{self.port}",
            *("-i", self.name),
            *("-D", str(self.directory)),
            *("--state-dir", str(self.directory.parent / "state")),
            *("--webhook-allow", "loopback"),
            *self.arguments,
        ]

    def start(self):
        self.launch()
        self.wait_ready()

    def launch(self):
        """Start the process, and wait for nothing."""
        environment = clean_environment(self.directory.parent)
        if self.python is None:
            change = WITHOUT_HOSTING if "--watch" in self.arguments and not self.may_host else ""
            self.process = Copy(self.options, self.log, environment, change, self.timer_factor)
            return
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command(),
                stdout=log,
                stderr=log,
                stdin=subprocess.DEVNULL,
                env=environment,
                start_new_session=True,
            )

    def command(self):
        """Return the command line that starts it anew."""
        return [self.python, "-m", "cyme", *self.options]

    def wait_ready(self, timeout_s=LOADING_TIMEOUT_S):
        try:
            eventually(self._is_ready, timeout_s)
        except AssertionError as exc:
            exc.add_note(f"The log of {self.name} ends with:\n{self.log.read_text()[-4000:]}")
            raise

    def _is_ready(self):
        assert self.process is not None
        assert self.process.poll() is None, self.log.read_text()
        try:
            reply = self.ask("GET", "/readyz")
            # It may wait for the tokens of a branch that the test starts later.
            return reply.status == 200 or "refuses the tokens" in str(reply.body)
        except OSError:
            return False

    def stop(self):
        """End it as an operator does; its workers stay."""
        assert self.process is not None
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(STOP_TIMEOUT_S)

    def kill(self):
        """End it as the kernel does."""
        assert self.process is not None
        self.process.kill()
        self.process.wait(STOP_TIMEOUT_S)

    def clean_up(self):
        """End it and all that it started."""
        self.end()
        EmbeddedBroker(self.directory.parent / "state", self._cluster()).stop(STOP_TIMEOUT_S)
        assert not self.log.exists() or LACKS_HOSTING not in self.log.read_text(errors="replace")

    def _cluster(self):
        """Return the name of its cluster: each has a broker."""
        if "--cluster" not in self.arguments:
            return "default"
        return self.arguments[self.arguments.index("--cluster") + 1]

    def end(self):
        """End it and its workers, be it paused or not; a broker that it shares stays."""
        if self.process is not None and self.process.poll() is None:
            self.kill()
        self.kill_workers()

    def kill_workers(self):
        """Kill every process of its workers."""
        for process in self.worker_processes():
            with suppress(psutil.NoSuchProcess):
                process.kill()

    def worker_processes(self, instance=None):
        """Return every living process that a worker of this branch is, or came from."""
        wanted = str(self.workers_directory.resolve() / (instance or ""))
        return [process for process in psutil.process_iter() if _mark(process).startswith(wanted)]

    # --- HTTP -----------------------------------------------------------------------------------

    def connection(self):
        """Return a connection to its API, which may be kept for many requests."""
        return HTTPConnection("127.0.0.1", self.port, timeout=REQUEST_TIMEOUT_S)

    def ask(self, method, path, *, body=None, headers=None):
        connection = self.connection()
        try:
            connection.request(method, path, body=body, headers=dict(headers or {}))
            response = connection.getresponse()
            return Reply(
                response.status,
                {name.lower(): value for name, value in response.getheaders()},
                response.read(),
            )
        finally:
            connection.close()

    def get(self, path):
        reply = self.ask("GET", path)
        assert reply.status == 200, (path, reply.status, reply.body)
        return reply.json

    def member(self, path, name):
        """Return a member of the JSON object that a GET returns."""
        value = self.get(path)
        assert isinstance(value, dict), value
        return value[name]

    def put(self, path, **parameters):
        """PUT a JSON body with the admin token, and see it accepted."""
        reply = self.ask(
            "PUT",
            path,
            body=json.dumps(parameters).encode(),
            headers={
                "Content-Type": "application/json",
                "Authorization": f"Bearer {self.admin_token}",
            },
        )
        assert reply.status in {200, 201}, (path, reply.status, reply.body)
        return reply

    def post(self, path):
        """POST with the admin token."""
        return self.ask("POST", path, headers={"Authorization": f"Bearer {self.admin_token}"})

    # --- the cluster ----------------------------------------------------------------------------

    def states(self):
        """Return what every known branch is held to be, by id."""
        view = self.get("/cluster/")
        assert isinstance(view, dict)
        return {each["id"]: each["state"] for each in view["branches"]}

    def digest(self):
        """Return what sums up all that this branch knows."""
        return self.member("/cluster/", "digest")

    def owner(self, app, name):
        """Return the branch that owns an instance, as this one knows it."""
        return self.instance(app, name)["branch"]

    def die_with_workers(self):
        """End as a machine does whose power fails."""
        self.kill()
        self.kill_workers()

    def pause(self):
        """Stand still, as under SIGSTOP."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def wake(self):
        """Go on."""
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    def instance(self, app, name):
        value = self.get(f"/{app}/instances/{name}/")
        assert isinstance(value, dict)
        return value

    def running(self, app, name, timeout_s=WORKER_START_S):
        """Wait until an instance runs; return its representation."""

        def look():
            value = self.instance(app, name)
            return value if value["state"] == "running" else None

        try:
            value = eventually(look, timeout_s)
        except AssertionError:
            raise AssertionError((self.instance(app, name), self.log.read_text()[-4000:])) from None
        assert value is not None
        return value

    def main_pid(self, app, name):
        pids = self.instance(app, name)["pids"]
        assert isinstance(pids, list)
        assert pids, self.instance(app, name)
        pid = pids[0]
        assert isinstance(pid, int)
        return pid


def clean_environment(home):
    """Return this process's environment without what would colour a branch."""
    kept = {
        name: value
        for name, value in os.environ.items()
        # The processes of pytest-xdist inherit a size, which would hide that of a terminal.
        if not name.startswith(("CYME_", "CELERY_", "XDG_")) and name not in {"COLUMNS", "LINES"}
    }
    # The RabbitMQ of the tests is not the broker of an application that names none.
    return {**kept, "HOME": str(home), "NO_COLOR": "1", "CYME_EMBEDDED_BROKER": "true"}


def lives(pid):
    """Tell whether a process runs; one that waits to be reaped does not, nor one that is ending.

    A process that ends gives up its memory, and with it the environment that a worker is known by
    and its command line, some time before it is a zombie.
    """
    try:
        process = psutil.Process(pid)
        return process.status() != psutil.STATUS_ZOMBIE and bool(process.cmdline())
    except psutil.NoSuchProcess:
        return False


def _mark(process):
    try:
        return str(process.environ().get("CYME_WORKER", ""))
    except (psutil.Error, OSError):
        return ""
