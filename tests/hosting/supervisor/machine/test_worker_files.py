"""The files beside a worker need room, and may be damaged or outdated when they are read."""

import json
import os
from types import SimpleNamespace

import pytest

from cyme.hosting.supervisor.celery_multi import worker_files
from cyme.hosting.supervisor.celery_multi.room import lack_of_room
from cyme.models.workers import Process
from cyme.values import asdict


def test_a_secret_that_is_given_again_is_kept_once(tmp_path):
    worker_files.remember_secrets(tmp_path, ["old", "same"])
    worker_files.remember_secrets(tmp_path, ["same", "new"])
    assert worker_files.given_secrets(tmp_path) == ["old", "same", "new"]


def test_a_damaged_entry_among_the_earlier_workers_is_skipped(tmp_path):
    process = Process(7, 1.0, "boot")
    (tmp_path / "leaving.json").write_text(json.dumps([5, {"pid": 6}, asdict(process)]))
    assert worker_files.recorded_leaving(tmp_path) == [process]


@pytest.mark.parametrize(("pid", "size"), [(7, 30 * 1024), (8, None), (99, None)])
def test_the_fresh_memory_counts_only_for_a_worker_that_has_recorded_its_own(tmp_path, pid, size):
    rollups = {7: "Pss: 10 kB", 8: "", 9: "Pss: 20 kB"}
    (tmp_path / "worker.fresh").write_text(json.dumps(rollups))
    assert worker_files.fresh_bytes(tmp_path, pid) == size


def test_a_pool_of_processes_lacks_room_while_the_shared_memory_is_full(tmp_path, monkeypatch):
    full = SimpleNamespace(f_blocks=100, f_bavail=0, f_frsize=4096)
    monkeypatch.setattr(os, "statvfs", lambda _: full)
    assert "could not create semaphores" in lack_of_room(tmp_path, {"--autoscale": "2,1"})
    assert lack_of_room(tmp_path, {"--autoscale": "2,1", "-P": "gevent"}) == ""
