"""A fork server notices that a cold start would load other code."""

import os
from types import SimpleNamespace

import pytest

from cyme.inside.programs.fork_server import loaded_code
from cyme.inside.programs.fork_server.loaded_code import LoadedCode
from tests.programs.processes import module

BEFORE, STARTED, AFTER = 1, 2, 3


@pytest.fixture
def project(monkeypatch, tmp_path):
    """It has the loaded module ``shop.py``, and ``unused.py``."""

    def version(path):
        return (os.stat(path).st_mtime_ns,)  # noqa: PTH116 - a test cannot set the ctime

    for name in ("shop.py", "unused.py", "python", ".env", "."):
        change(tmp_path / name, BEFORE)
    modules = {"shop": module("shop", __file__=str(tmp_path / "shop.py")), "odd": module("odd")}
    process = SimpleNamespace(modules=modules, path=[str(tmp_path)], executable=None)
    monkeypatch.setattr(loaded_code, "sys", process)
    monkeypatch.setattr(loaded_code, "_version", version)
    monkeypatch.setattr(loaded_code, "_started_ns", lambda: STARTED)
    return tmp_path


def change(path, moment):
    path.touch()
    os.utime(path, ns=(moment, moment))


@pytest.mark.parametrize("name", ["shop.py", "new.py", ".env.local"])
def test_a_changed_module_or_a_new_one_is_named(project, name):
    code = LoadedCode()
    assert code.changed() == ""
    change(project / name, AFTER)
    assert code.changed() == str(project / name)


def test_a_new_log_changes_no_code(project):
    code = LoadedCode()
    change(project / "shop.log", AFTER)
    assert code.changed() == ""


@pytest.mark.parametrize(
    ("names", "doubtful"),
    [(["shop.py"], "shop.py"), (["new.py"], "new.py"), (["unused.py"], ""), ([".env", "."], "")],
)
def test_a_module_that_may_have_been_read_in_either_version_is_named(project, names, doubtful):
    for name in names:
        change(project / name, AFTER)
    assert LoadedCode().changed() == (doubtful and str(project / doubtful))
