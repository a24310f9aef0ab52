"""A worker tells its branch which tasks have left memory in which process."""

import json

import pytest

from cyme.inside.other_user import MARKER
from cyme.inside.worker import kept_memory
from cyme.inside.worker.kept_memory import STEP_KIB, KeptMemory
from tests.doubles import double


@pytest.fixture
def living(tmp_path, monkeypatch):
    processes = dict.fromkeys((7, 8), "alive")
    monkeypatch.setenv(MARKER, str(tmp_path))
    monkeypatch.setattr(kept_memory, "system", double(kept_memory.system, process=processes.get))
    return processes


def written(folder):
    return [json.loads(each.read_text()) for each in folder.glob("worker.kept")]


def test_the_file_follows_each_large_change(living, tmp_path):
    memory, before = KeptMemory(), []
    memory.add(7, "tidy", 0)
    for sign, total_kib in ((1, STEP_KIB), (1, 2 * STEP_KIB), (-1, STEP_KIB)):
        memory.add(7, "leak", sign * (STEP_KIB - 1))
        assert written(tmp_path) == before
        memory.add(7, "leak", sign)
        assert (before := written(tmp_path)) == [{"7": {"leak": total_kib}}]


def test_an_ended_process_is_forgotten(living, tmp_path):
    memory = KeptMemory()
    assert [memory.add(7, "leak", 1) for _ in range(2)] == [1, 2]
    del living[7]
    memory.add(8, "tidy", 0)
    assert memory.add(7, "leak", 1) == 1
    memory.add(8, "leak", STEP_KIB)
    assert written(tmp_path) == [{"8": {"leak": STEP_KIB}}]
