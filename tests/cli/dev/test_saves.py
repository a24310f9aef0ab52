"""``cyme dev`` notices saved files."""

import pytest

from cyme.cli.dev import saves
from tests.cli.dev.projects import write
from tests.support import FakeClock


@pytest.fixture
def look(tmp_path, monkeypatch):
    monkeypatch.setattr(saves, "FILE_SCAN_PAUSE_S", 0.0)
    monkeypatch.setattr(saves, "PAUSE_FACTOR", 0.0)
    found = saves.Saves(write(tmp_path, {"shop/tasks.py": "one"}))
    assert found.look() == ""
    return found.look


@pytest.mark.parametrize("name", ["shop/tasks.py", "shop/new.py", ".env", ".env.local"])
def test_a_save_is_reported_once(tmp_path, look, name):
    write(tmp_path, {name: "other"})
    assert [look(), look()] == [name, ""]


def test_a_deletion_is_reported(tmp_path, look):
    (tmp_path / "shop/tasks.py").unlink()
    assert look() == "shop/tasks.py"


def test_data_environments_and_files_of_editors_do_not_count(tmp_path, look):
    names = ("db.sqlite3", "shop/.#tasks.py", ".env.swp", ".git/a.py", "node_modules/a.py")
    write(tmp_path, dict.fromkeys((*names, "e/pyvenv.cfg", "e/lib/a.py"), ""))
    assert look() == ""


def test_the_files_are_not_read_again_before_a_pause_is_over(tmp_path, monkeypatch):
    clock = FakeClock()
    monkeypatch.setattr(saves, "time", clock)
    found = saves.Saves(tmp_path)
    found.look()
    write(tmp_path, {"tasks.py": ""})
    assert found.look() == ""
    clock.advance(1.0)
    assert found.look() == "tasks.py"
