"""The files that a worker writes for its branch before its first task, and during its last."""

import json
import os
from types import SimpleNamespace

from celery.platforms import Pidfile

from cyme.inside.worker import finishing, fresh_memory, handover
from cyme.inside.worker.life.lifecycle import Life
from cyme.worker_protocol.other_user import FILES_VARIABLE, MARKER
from tests.doubles import double


def test_a_process_that_has_ended_is_not_measured(worker, monkeypatch, tmp_path):
    monkeypatch.setenv(FILES_VARIABLE, str(tmp_path))
    monkeypatch.setattr(fresh_memory.system, "memory_rollup", {os.getpid(): "Pss: 1 kB"}.get)
    monkeypatch.setattr(worker.pool_cls, "info", {"processes": [-1]})
    worker.start(fresh_memory.install)
    worker.receive("t1")
    assert json.loads((tmp_path / "worker.fresh").read_text()) == {str(os.getpid()): "Pss: 1 kB"}


def test_without_a_branch_no_thread_lists_the_last_tasks(threads, monkeypatch):
    monkeypatch.delenv(MARKER, raising=False)
    monkeypatch.setattr(finishing, "threading", threads)
    finishing.FinishingReport().start()
    assert threads.started == []


def test_a_cold_stop_keeps_its_pid_file_until_the_end(threads, monkeypatch, tmp_path):
    monkeypatch.setenv(MARKER, str(tmp_path))
    monkeypatch.setattr(finishing, "threading", threads)
    lock = double(Pidfile)
    handover.release_files(double(Life, is_cold=True), SimpleNamespace(pidlock=lock))
    lock.release.assert_not_called()
