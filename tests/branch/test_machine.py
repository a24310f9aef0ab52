"""What a machine lacks for a worker."""

import os
import socket
import subprocess
import sys

import psutil
import pytest

from cyme.branch.machine import LocalMachine
from cyme.models.records import Broker
from tests.waiting import eventually


@pytest.mark.parametrize(
    ("python", "workdir", "lacks"),
    [
        (sys.executable, ".", ""),
        ("link", None, ""),
        ("missing", None, "no interpreter"),
        (".", None, "no interpreter"),
        ("text", None, "may not execute"),
        (None, "missing", "no working directory"),
        (None, "program", "no working directory"),
        (None, "closed", "may not enter"),
    ],
)
def test_names_what_a_worker_would_lack(tmp_path, monkeypatch, python, workdir, lacks):
    for name, mode in (("program", 0o755), ("text", 0o644)):
        (tmp_path / name).touch()
        (tmp_path / name).chmod(mode)
    (tmp_path / "link").symlink_to(tmp_path / "program")
    (tmp_path / "closed").mkdir()
    # Root may enter every directory, so the kernel's answer is stood in for.
    access = os.access
    monkeypatch.setattr(os, "access", lambda at, how: "closed" not in str(at) and access(at, how))
    python, workdir = (each and str(tmp_path / each) for each in (python, workdir))
    lack = LocalMachine().lacks(python, workdir)
    assert (lacks in lack) if lacks else not lack


@pytest.mark.parametrize(("option", "has_beat"), [("-B", True), ("--beat", True), ("-E", False)])
def test_the_command_line_of_a_worker_shows_its_beat(option, has_beat):
    words = [sys.executable, "-c", "print(flush=True); input()", "celery", "worker", option]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert LocalMachine().runs_beat(process.pid, 0.0) is has_beat
        assert not LocalMachine().runs_beat(process.pid, 3600.0), "another machine's process"
        process.communicate(b"\n")


@pytest.mark.parametrize(
    ("words", "env", "is_in_workdir", "is_found"),
    [
        ("celery -A shop beat", {}, True, True),
        ("celery --app=shop.celery:app worker -B", {}, True, True),
        ("manage.py celery beat", {}, True, True),
        ("celery -A shop worker -Q beat", {}, True, False),
        ("celery -A blog beat", {}, True, False),
        ("celery -A shop beat", {}, False, False),
        ("celery -A shop beat", {"CELERY_BROKER_URL": "redis://localhost:1/7"}, True, False),
    ],
)
def test_the_beats_of_an_application_are_found(tmp_path, words, env, is_in_workdir, is_found):
    command = [sys.executable, "-c", "input()", *words.split()]
    cwd = tmp_path if is_in_workdir else tmp_path.parent
    with subprocess.Popen(command, stdin=subprocess.PIPE, cwd=cwd, env=env) as process:
        eventually(lambda: "input()" in psutil.Process(process.pid).cmdline())
        found = LocalMachine().beats_of("shop", str(tmp_path), Broker("redis://localhost:1/0"))
        process.kill()
    assert found == ([process.pid] if is_found else [])


def test_a_port_is_listening_only_while_its_server_runs():
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert LocalMachine().is_listening(port)
    assert not LocalMachine().is_listening(port)
