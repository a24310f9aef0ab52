"""An interpreter whose programs are greenlets, and a store of results in memory."""

import json
import os
import socket

import gevent
import pytest
from gevent.event import Event

from cyme.interpreter.programs import ForkedSender


class Program:
    """Answers each request on its socket as its interpreter says."""

    def __init__(self, interpreter, descriptor):
        self.ended = Event()
        self._channel = socket.socket(fileno=os.dup(descriptor))
        self._serving = gevent.spawn(self._serve, interpreter)

    def _serve(self, interpreter):
        with self._channel.makefile("rb") as lines:
            for line in lines:
                kind = next(iter(json.loads(line)))
                interpreter.asked.append(kind)
                answer = interpreter.answers.get(kind, {})
                answer = answer() if callable(answer) else answer
                self._channel.sendall(json.dumps(answer).encode() + b"\n")

    def end(self):
        self._serving.kill()
        self._channel.close()
        self.ended.set()


class Interpreter:
    """Starts the programs of applications.

    Attributes:
        answers: The answer to each kind of request, or a function that returns it.
        asked: The kinds of the requests so far.
        forks: Whether a fork server has loaded the application.
    """

    def __init__(self):
        self.answers = {}
        self.asked = []
        self.forks = False
        self.programs = []

    def environment(self, variables):
        return dict(variables)

    def fork_sender(self, _source, descriptor):
        return ForkedSender(self.start(input_fd=descriptor), ()) if self.forks else None

    def start(self, *_command, input_fd, **_options):
        self.programs.append(Program(self, input_fd))
        return self.programs[-1]

    def hang_at(self, kind):
        """Never answer a kind of request. Return the event that its arrival sets."""
        has_arrived = Event()
        self.answers[kind] = lambda: has_arrived.set() or Event().wait()
        return has_arrived


@pytest.fixture
def interpreter(clock):
    interpreter = Interpreter()
    yield interpreter
    for each in interpreter.programs:
        each.end()


class KeptResults(dict):
    """The port ``KeptResults``. ``failure`` is raised by each write."""

    failure = None
    fetch_result = dict.get

    def keep_result(self, task_id, payload, _expires_at):
        if self.failure is not None:
            raise self.failure
        self[task_id] = payload


@pytest.fixture
def kept():
    return KeptResults()
