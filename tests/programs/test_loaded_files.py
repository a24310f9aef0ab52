"""The files and the packages that belong to an application."""

import os
import sys
from types import SimpleNamespace

import pytest

from cyme.inside.programs import loaded_files
from tests.programs.processes import module


@pytest.fixture
def modules(monkeypatch, tmp_path):
    """The modules of a process in ``tmp_path``, with libraries in ``site-packages`` there."""
    paths = [str(tmp_path), str(tmp_path / "site-packages")]
    process = SimpleNamespace(modules={}, path=paths, addaudithook=sys.addaudithook)
    monkeypatch.setattr(loaded_files, "sys", process)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "site-packages").mkdir()
    for name in ("shop.py", "shop.toml", "state.json", "orders.csv", "site-packages/library.py"):
        (tmp_path / name).touch()
        os.utime(tmp_path / name, ns=(5, 5))
    process.modules["shop"] = module("shop", __file__=str(tmp_path / "shop.py"))
    process.modules["library"] = module("library", __file__=f"{paths[1]}/library.py")
    process.modules["built_in"] = module("built_in")
    return process.modules


def test_only_own_modules_and_configuration_that_is_just_read_count(modules, audit_hooks, tmp_path):
    files = loaded_files.LoadedFiles()
    files.watch()
    (note,) = audit_hooks
    for name in ("shop.toml", "state.json", "orders.csv", "missing.ini", 3):
        note("open", (name, "r", os.O_RDONLY))
    note("open", ("state.json", "w", os.O_WRONLY))
    moments = dict(files.moments())
    assert {path: at for path, at in moments.items() if "-packages" not in path} == {
        str(tmp_path / "shop.py"): 5,
        str(tmp_path / "shop.toml"): 5,
    }
    assert str(tmp_path / "site-packages") in moments
    assert str(tmp_path / "site-packages/library.py") not in moments


def test_a_file_that_is_read_after_the_load_does_not_count(modules, audit_hooks):
    files = loaded_files.LoadedFiles()
    files.watch()
    before = files.moments()
    audit_hooks[0]("open", ("shop.toml", "r", os.O_RDONLY))
    assert files.moments() == before


def test_own_packages_are_at_the_top_level_and_no_libraries(modules, tmp_path):
    modules["shop.tasks"] = modules["__main__"] = modules["shop"]
    assert loaded_files.own_packages(set()) == [["shop", str(tmp_path / "shop.py")]]
