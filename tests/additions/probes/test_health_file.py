"""A health file lasts as long as its worker."""

import atexit
import os
import stat
from uuid import UUID

import pytest

from cyme.inside.worker.probes import health_file
from cyme.inside.worker.probes.health_file import HealthFile
from cyme.worker_protocol import health
from tests.doubles import double, recorder


@pytest.fixture(autouse=True)
def at_exit(tmp_path, monkeypatch):
    handlers = []
    monkeypatch.setenv("CYME_PROBE_DIR", str(tmp_path))
    monkeypatch.setattr(health_file, "atexit", double(atexit, register=handlers.append))
    return handlers


def test_a_new_file_is_private_and_shows_a_start():
    path = HealthFile().path
    assert path.read_bytes() == health.STARTING.code + health.NO_TASK_RUNS
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_its_directory_is_created(monkeypatch, tmp_path):
    monkeypatch.setenv("CYME_PROBE_DIR", str(tmp_path / "shm/mail"))
    path = HealthFile().path
    assert health.health_files() == [str(path)]


def test_a_file_that_somebody_has_put_in_its_place_is_not_used(monkeypatch, tmp_path):
    uuid = UUID(int=1)
    monkeypatch.setattr(health_file, "uuid4", lambda: uuid)
    (tmp_path / f"{health.FILE_PREFIX}{uuid.hex}").touch()
    with pytest.raises(FileExistsError):
        HealthFile()


def test_the_exit_of_the_worker_removes_it_and_that_of_a_fork_does_not(at_exit, monkeypatch):
    path, (on_exit,) = HealthFile().path, at_exit
    for pid in (os.getpid() - 1, os.getpid() + 1):
        with monkeypatch.context() as fork:
            fork.setattr(os, "getpid", recorder(os.getpid, return_value=pid))
            on_exit()
    assert path.exists()
    on_exit()
    assert not path.exists()
    on_exit()  # a task may have deleted it


@pytest.mark.parametrize(
    ("text", "found", "other_user", "stays"),
    [
        ("c0", health.ENDED, 0, False),
        ("c0", health.CONSUMING, 0, True),
        ("", health.ENDED, 0, True),
        ("c0", health.ENDED, +1, True),
        ("c0", health.ENDED, -1, True),
    ],
)
def test_a_new_worker_removes_only_the_files_of_its_users_killed_workers(
    tmp_path, monkeypatch, text, found, other_user, stays
):
    (earlier := tmp_path / f"{health.FILE_PREFIX}1").write_text(text)
    monkeypatch.setattr(health, "health_in", lambda _: found)
    monkeypatch.setattr(os, "geteuid", recorder(os.geteuid, return_value=os.geteuid() + other_user))
    HealthFile()
    assert earlier.exists() is stays
