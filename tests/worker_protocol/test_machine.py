"""What is read of processes, and of the files in which workers report their health."""

import os
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from cyme import probe
from cyme.worker_protocol import health, linux, system, user_files


@pytest.fixture
def processes(monkeypatch, tmp_path):
    """Return what adds a process to a ``/proc`` in a directory."""

    def add(pid, parent, state="S", started=100):
        (tmp_path / str(pid)).mkdir()
        (tmp_path / f"{pid}/stat").write_text(f"{pid} (a b) {state} {parent} {'0 ' * 17}{started}")

    listdir = os.listdir
    (tmp_path / "self").mkdir()
    monkeypatch.setattr(linux, "HAS_PROC", True)
    monkeypatch.setattr(linux, "proc_path", lambda pid, name: f"{tmp_path}/{pid}/{name}")
    monkeypatch.setattr(os, "listdir", lambda path: listdir(tmp_path if path == "/proc" else path))
    return add


def test_descendants_are_living_and_new_enough(processes):
    processes(2, parent=1)
    processes(3, parent=2)
    processes(4, parent=1, state="Z")
    processes(5, parent=1, started=10)
    processes(6, parent=9)
    assert [each.pid for each in system.descendants([1], since=50)] == [2, 3]


def test_a_process_that_ends_while_it_is_read_is_gone(processes, tmp_path):
    processes(2, parent=1)
    (tmp_path / "2/stat").write_text("")
    assert system.process(2) is None


def test_an_age_is_counted_on_the_clock_of_the_starts(processes, monkeypatch):
    monkeypatch.setattr(linux, "since_boot_s", lambda: 30)
    assert system.start_before(10) == 20 * os.sysconf("SC_CLK_TCK") - 2


def test_the_control_group_of_a_process_is_found_below_the_root(processes, monkeypatch, tmp_path):
    monkeypatch.setattr(linux, "_CONTROL_GROUPS", tmp_path)
    (tmp_path / "self/cgroup").write_text("0::/shop\n")
    assert linux.control_group("cpu") == tmp_path
    (tmp_path / "shop").mkdir()
    assert linux.control_group("cpu") == tmp_path / "shop"


@pytest.fixture
def ask(monkeypatch, tmp_path, capsys):
    """Return what runs the probe beside the file of a worker that has ended."""

    def ask(*arguments):
        monkeypatch.setattr(sys, "argv", ["cyme-probe", *arguments])
        return probe.main(), "".join(capsys.readouterr())

    monkeypatch.setenv("CYME_PROBE_DIR", str(tmp_path))
    (tmp_path / f"{health.FILE_PREFIX}ended").write_bytes(health.CONSUMING.code)
    return ask


def test_the_file_of_an_ended_worker_passes_no_probe(ask):
    assert ask("alive") == (1, "No attached worker runs here.\n")


def test_only_the_files_of_living_workers_count(ask, monkeypatch, tmp_path):
    for name in (f"{health.FILE_PREFIX}living", "another-program.lock"):
        (tmp_path / name).touch()
    monkeypatch.setattr(
        probe, "health_in", lambda it: health.ENDED if it.endswith("ended") else health.CONSUMING
    )
    assert ask("ready") == (0, "The worker consumes.\n")


@pytest.mark.parametrize(("word", "status"), [("--help", 0), ("healthy", 2)])
def test_any_other_word_shows_the_usage(ask, word, status):
    assert ask(word) == (status, probe.__doc__)


def test_root_writes_nothing_in_the_directory_of_a_workers_user(monkeypatch, tmp_path):
    monkeypatch.setattr(os, "chown", lambda *_: None)
    with patch.dict(os.environ, {"CYME_WORKER": str(tmp_path)}, clear=True):
        (descriptor,) = user_files.open_files(1001)
    os.close(descriptor)
    assert (tmp_path / "worker.pid").readlink() == Path("user-1001/worker.pid")
    assert list((tmp_path / "user-1001").iterdir()) == []
