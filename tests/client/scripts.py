"""A transport whose answers a test writes down, and a clock that a sleep moves."""

import json
from types import SimpleNamespace

import pytest

from cyme.client import Client, Reply
from tests.support import FakeClock

URL = "http://127.0.0.1:1"
REQUESTS_MAX = 100


class Script:
    """Gives each answer in turn, and the last one again. An error is raised."""

    url = URL

    def __init__(self, *answers):
        self.answers = list(answers)
        self.requests = []
        self.client = Client(transport=self, retries=0)
        self.app = self.client.apps.of("shop")

    @property
    def members(self):
        """The JSON body of the last request."""
        return json.loads(self.requests[-1].body)

    def send(self, request, deadline):
        return Reply(200, {}, json.dumps(self.open(request, deadline)).encode(), URL)

    def open(self, request, _deadline):
        self.requests.append(request)
        if len(self.requests) > REQUESTS_MAX:
            pytest.fail("the client does not give up")
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    def close(self):
        pass


class Body:
    """A streamed answer. A part may be an error to raise, or a function that returns the part."""

    status = 200
    url = URL

    def __init__(self, *parts, kind="text/event-stream"):
        self.headers = {"content-type": kind}
        self.timeouts_s = []
        self._parts = list(parts)

    def read(self, timeout_s):
        self.timeouts_s.append(timeout_s)
        if len(self.timeouts_s) > REQUESTS_MAX:
            pytest.fail("the client reads on after the end")
        part = self._parts.pop(0) if self._parts else b""
        if isinstance(part, Exception):
            raise part
        return part() if callable(part) else part

    def close(self):
        pass


def fake_time(monkeypatch, *modules):
    """Give modules a clock that stands still unless they sleep, and return it."""
    clock = FakeClock()
    for module in modules:
        monkeypatch.setattr(
            module, "time", SimpleNamespace(monotonic=clock.monotonic, sleep=clock.advance)
        )
    return clock
