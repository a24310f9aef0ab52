"""The command in this process, against the real API of a branch over fakes."""

from __future__ import annotations

import os
import shlex
import time
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from cyme.api.http.server import HttpServer
from cyme.cli import waiting
from cyme.cli.root import run
from cyme.models.status import InstanceState, InstanceStatus
from tests.api.branch import BRANCH_ID, OPERATOR, FakeBranch
from tests.support import FakeClock


@dataclass(frozen=True)
class Ran:
    """What a command printed and returned."""

    code: int
    out: str
    err: str

    @property
    def lines(self):
        return self.out.splitlines()


class Cli:
    """Runs the command as its user would."""

    def __init__(self, capfd):
        self._capfd = capfd

    def __call__(self, *arguments, code=0):
        """Run a command line, or its words, and see the exit code; None takes any."""
        if len(arguments) == 1:
            arguments = shlex.split(arguments[0])
        self._capfd.readouterr()
        returned = run(arguments)
        out, err = self._capfd.readouterr()
        ran = Ran(int(returned), out, err)
        assert code is None or ran.code == code, ran
        return ran


@pytest.fixture(autouse=True)
def _own_room(tmp_path, monkeypatch):
    """Keep what this machine's user has out of it."""
    for name in list(os.environ):
        if name.startswith(("CYME_", "XDG_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("CYME_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("COLUMNS", "120")
    for name in ("_WAIT_POLL_S", "_WAIT_POLL_S_MAX"):
        monkeypatch.setattr(waiting, name, 0.02)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def cli(capfd):
    """The command."""
    return Cli(capfd)


@pytest.fixture
def branch():
    """A branch over fakes."""
    branch = FakeBranch()
    # Instances with labels run only where these are.
    branch.members.change(BRANCH_ID, labels=(("disk", "ssd"), ("zone", "a")))
    yield branch
    branch.stop()


@pytest.fixture
def url(branch, monkeypatch):
    """The URL of the branch, which the command takes from its environment."""
    with served(branch.app) as url:
        monkeypatch.setenv("CYME_URL", url)
        yield url


@pytest.fixture(scope="session")
def _still_url():
    branch = FakeBranch()
    for path in ("/shop/", "/blog/", "/shop/instances/w1/", "/blog/instances/w2/",
                 "/shop/queues/orders/",
                 "/shop/schedules/nightly/?task=shop.report&every=60&queue=orders"):  # fmt: skip
        branch.client.simulate_put(path)
    with served(branch.app) as url:
        yield url
    branch.stop()


@pytest.fixture
def still_branch(_still_url, monkeypatch):
    """Have the command talk to a branch that all tests share which change nothing."""
    monkeypatch.setenv("CYME_URL", _still_url)


@pytest.fixture
def here(monkeypatch):
    """Return what takes the reader to another time zone."""

    def go(zone):
        monkeypatch.setenv("TZ", zone)
        time.tzset()

    yield go
    monkeypatch.undo()
    time.tzset()


class served:  # noqa: N801 - used as a function
    """Serves an app on a port of its own."""

    def __init__(self, app):
        self._server = HttpServer(app, ("127.0.0.1", 0))  # type: ignore[arg-type]

    def __enter__(self):
        self._server.start()
        return "http://{}:{}".format(*self._server.address[:2])

    def __exit__(self, *_):
        self._server.stop(0.1)


def shown(branch, path):
    """Return what the API says of something."""
    return branch.client.simulate_get(path, headers=OPERATOR).json


def put_in_state(branch, instance, state, reason="", **more):
    """Have the supervisor say how an instance is."""
    status = InstanceStatus(state=InstanceState(state), reason=reason, **more)
    branch.supervisor.statuses[instance] = status


@pytest.fixture
def in_next_pause(monkeypatch):
    """Return a function that plans an action for the next pause of a command that waits.

    The command has then seen the state before the action. Its time passes only in its pauses.
    """
    actions, clock = [], FakeClock()

    def sleep(seconds):
        while actions:
            actions.pop(0)()
        clock.advance(seconds)
        time.sleep(seconds)

    monkeypatch.setattr(waiting, "time", SimpleNamespace(monotonic=clock.monotonic, sleep=sleep))
    return actions.append
