"""Imagined processes in a directory that stands for ``/proc``. No signal leaves the test."""

import os
import shutil
import signal
from contextlib import contextmanager
from functools import partial
from itertools import count

import psutil
import pytest

from cyme.hosting.supervisor.celery_multi import processes
from cyme.models.workers import Process
from cyme.worker_protocol import linux, system

#: Linux gives no process such a pid.
FIRST_PID = 2**22 + 1


class ProcessTable:
    """The processes of a machine. ``signals`` has the pid and the name of each that was sent."""

    def __init__(self, root, monkeypatch):
        self.root = root
        self.root.mkdir()
        self.signals = []
        self._numbers = count()
        self._real_path = linux.proc_path
        monkeypatch.setattr(linux, "proc_path", self._path)
        monkeypatch.setattr(linux, "signal_sender", self._sender)
        monkeypatch.setattr(psutil, "pids", self._pids)
        monkeypatch.setattr(processes, "KILL_ROUND_S", 0.0)

    def add(self, *words, env=None, parent=None, pid=None, state="S"):
        """Add a process. Without a parent, it leads its session."""
        number = next(self._numbers)
        pid = pid or FIRST_PID + number
        parent_pid = parent.pid if parent else 0
        fields = dict.fromkeys(range(linux.STATE, linux.RESIDENT_PAGES + 1), 1)
        fields[linux.STATE] = state
        fields[linux.PARENT] = parent_pid
        fields[linux.SESSION] = parent_pid or pid
        fields[linux.START_TICKS] = number
        process = Process(pid, float(number), system.boot_id())
        self.file(process, f"task/{pid}").mkdir(parents=True)
        files = {
            "stat": f"{pid} (python) {' '.join(map(str, fields.values()))}",
            "status": f"PPid:\t{parent_pid}\nUid:\t{os.geteuid()}\n",
            "cmdline": "".join(f"{each}\0" for each in words),
            "environ": "".join(f"{name}={value}\0" for name, value in (env or {}).items()),
            f"task/{pid}/children": "",
        }
        for name, text in files.items():
            self.file(process, name).write_text(text)
        if parent:
            with self.file(parent, f"task/{parent.pid}/children").open("a") as children:
                children.write(f"{pid} ")
        return process

    def end(self, process):
        shutil.rmtree(self.root / str(process.pid))

    def file(self, process, name):
        return self.root / str(process.pid) / name

    def _pids(self):
        return sorted(int(each.name) for each in self.root.iterdir())

    def _path(self, pid, name):
        is_this_one = pid in (linux.SELF, os.getpid()) and pid not in self._pids()
        return self._real_path(pid, name) if is_this_one else f"{self.root}/{pid}/{name}"

    @contextmanager
    def _sender(self, pid):
        yield partial(self._send, pid)

    def _send(self, pid, number):
        self.signals.append((pid, signal.Signals(number).name))
        if number == signal.SIGKILL:
            shutil.rmtree(self.root / str(pid))


@pytest.fixture(name="table")
def made_table(tmp_path, monkeypatch):
    return ProcessTable(tmp_path / "proc", monkeypatch)
