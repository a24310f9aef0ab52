"""Chosen replies of a branch, a user at a terminal, and a clock that only pauses move."""

import inspect
import io
import sys
from functools import wraps
from types import SimpleNamespace

import pytest

from cyme.cli import environment
from cyme.cli.given import Given
from cyme.cli.session import CommandSession
from cyme.client import Instance
from tests.support import FakeClock

_WAITING_MODULES = (
    "waiting", "releases", "commands.adopt", "commands.membership", "reruns",
    "commands.wait",
)  # fmt: skip


@pytest.fixture(name="answer")
def made_answer(monkeypatch):
    """Return a function that gives a method its replies in turn; the last one stays.

    An exception is raised. The function returns the list that gets the arguments of each call.
    """

    def answer(owner, name, *replies):
        real = getattr(owner, name)
        signature = inspect.signature(real)
        calls = []

        @wraps(real)
        def method(*args, **kwargs):
            calls.append(signature.bind(*args, **kwargs).arguments)
            reply = replies[min(len(calls), len(replies)) - 1]
            if isinstance(reply, BaseException):
                raise reply
            return reply

        monkeypatch.setattr(owner, name, method)
        return calls

    return answer


@pytest.fixture(name="terminal")
def made_terminal(monkeypatch):
    """Return a function that seats a user who types a text at each question."""

    def terminal(typed):
        monkeypatch.setenv("NO_COLOR", "1")
        monkeypatch.setattr(sys, "stdin", io.StringIO(typed))
        monkeypatch.setattr(environment, "is_terminal", lambda stream: stream is not sys.stdout)

    return terminal


@pytest.fixture(name="clock", autouse=True)
def made_clock(monkeypatch):
    """The time of the commands that wait. It passes only in their pauses."""
    clock = FakeClock()
    time = SimpleNamespace(monotonic=clock.monotonic, sleep=clock.advance)
    for module in _WAITING_MODULES:
        monkeypatch.setattr(f"cyme.cli.{module}.time", time)
    return clock


@pytest.fixture(name="session")
def made_session():
    """A session without options. A test gives some in ``session.given.values``."""
    session = CommandSession(Given())
    yield session
    session.close()


def model(kind, /, **members):
    """Return a model of the client that has been read."""
    return kind(None, (members.get("app", ""), kind.kind, members.get("name", "")), members)


def instance(name, **members):
    usual = {"app": "shop", "state": "running", "reason": "", "created_at": ""}
    usual |= {"is_enabled": True, "change": "none"}
    return model(Instance, name=name, **usual | members)


def piped(monkeypatch, name):
    """Buffer a standard stream as for a pipe, and return what has reached its reader."""
    arrived = io.BytesIO()
    monkeypatch.setattr(sys, name, io.TextIOWrapper(io.BufferedWriter(arrived), newline="\n"))
    return arrived
