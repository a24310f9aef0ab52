"""A machine whose branch is only an entry in the registry, and whose API answers from a table."""

import json
import os
import subprocess
from types import SimpleNamespace

import pytest

from cyme.branch import command_line
from cyme.branch.hosting import terminal
from cyme.branch.hosting.setup import commands, machine, process, systemd_service, upgrading
from cyme.client import Reply
from tests.branch.parts import announce
from tests.client.scripts import fake_time

HERE = {"id": "m1", "state": "alive"}
ROUNDS_MAX = 100


class Computer:
    """Runs commands. A start and a signal only change the registry.

    Attributes:
        answers: The replies of the API by request, such as ``GET /cluster/``.
        done: The starts and the signals so far.
        processes: The command lines of other processes, by pid.
        start_fails: What a start prints before it fails; empty if it succeeds.
    """

    url = "https://127.0.0.1:1"

    def __init__(self, state, capsys):
        self.state = state
        self.directory = state / "branch"
        self.asked = []
        self.done = []
        self.processes = {}
        self.start_fails = ""
        self.heeds_signals = True
        self.answers = {"POST /cluster/invitations/": {"command": "cyme login"}}
        self.meet({"id": "m2", "state": "alive"})
        self._capsys = capsys
        self._unregister = None

    def meet(self, *others, **view):
        view = {"branch": "m1", "fenced": False, "caught_up": True} | view
        self.answers["GET /cluster/"] = view | {"branches": [HERE, *others]}

    def run(self, *arguments):
        """Return the exit code of a command line, and all that it has printed."""
        code = command_line.run([str(each) for each in arguments])
        return code, "".join(self._capsys.readouterr())

    def refusal(self, *arguments):
        code, printed = self.run(*arguments)
        assert code != 0, printed
        return printed

    def set_up(self):
        assert self.run("init", "--advertise", "127.0.0.1")[0] == 0
        self.done.clear()
        self.asked.clear()

    def give_data(self):
        self.directory.mkdir(mode=0o700, parents=True)
        (self.directory / "branch.id").write_text("m1")

    def start(self, _command=(), *, stderr=None, **_options):
        self.done.append("start")
        if self.start_fails:
            stderr.write(self.start_fails)
            return 1
        (self.directory / "admin.token").write_text("cyme_a_first")
        self._unregister = announce(self.state, self.directory, "m1", url=self.url)
        return 0

    def kill(self, _pid, number):
        self.done.append(number.name)
        if self.heeds_signals:
            self._unregister()

    def process_iter(self, _attributes):
        return [SimpleNamespace(pid=at, info={"cmdline": it}) for at, it in self.processes.items()]

    def send(self, request, _deadline):
        self.asked.append(f"{request.method} {request.target}")
        answer = self.answers.get(self.asked[-1]) or self.answers[str(request)]
        return Reply(200, {}, json.dumps(answer).encode())

    def close(self):
        pass


@pytest.fixture
def computer(state, monkeypatch, capsys):
    def sleep(seconds):
        pauses.append(seconds)
        assert len(pauses) < ROUNDS_MAX, "the wait has no end"
        clock.advance(600.0)

    it, pauses = Computer(state, capsys), []
    clock = fake_time(monkeypatch, machine, process)
    machine.time.sleep = process.time.sleep = sleep
    monkeypatch.setattr(process, "os", SimpleNamespace(path=os.path, kill=it.kill))
    monkeypatch.setattr(process, "psutil", it)
    monkeypatch.setattr(process, "lives", lambda branch: branch in process.running(state))
    monkeypatch.setattr(subprocess, "call", it.start)
    monkeypatch.setattr(systemd_service, "is_available", lambda: False)
    monkeypatch.setattr(commands, "is_container_process", lambda: False)
    monkeypatch.setattr(upgrading, "_is_in_foreground", lambda _pid: False)
    for module in (machine, terminal):
        monkeypatch.setattr(module, "Connections", lambda *_, **__: it)
    return it
