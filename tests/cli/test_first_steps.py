"""The command takes what a new user types first."""

import sys
from pathlib import Path

import pytest

from cyme.cli.exits import Exit
from tests.api.branch import ADMIN
from tests.cli.conftest import shown

pytestmark = pytest.mark.usefixtures("url")


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The current directory of an administrator, who has entered it through a link."""
    (tmp_path / "v1/.venv/bin").mkdir(parents=True)
    (tmp_path / "v1/.venv/bin/python").symlink_to(sys.executable)
    current = tmp_path / "current"
    current.symlink_to("v1")
    monkeypatch.chdir(current)
    monkeypatch.setenv("PWD", str(current))
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    return current


def test_relative_paths_are_resolved_and_keep_their_links(cli, branch, project):
    cli("create app shop workdir=. python=.venv/bin/python")
    app = shown(branch, "/shop/")
    assert (app["workdir"], app["python"]) == (str(project), f"{project}/.venv/bin/python")


@pytest.mark.parametrize("command", ["set app shop", "set app shop --rolling", "deploy shop"])
def test_every_command_resolves_paths(cli, branch, project, command):
    cli("create app shop")
    cli(f"{command} workdir=~/v1")
    assert shown(branch, "/shop/")["workdir"] == str(project.with_name("v1"))


def test_an_interpreter_without_a_directory_is_found_on_path(cli, branch, project, monkeypatch):
    monkeypatch.setenv("PATH", f"{project}/.venv/bin")
    monkeypatch.setenv("PWD", "/")  # as a program leaves it that changes its directory
    cli("create app shop python=python workdir=.")
    app = shown(branch, "/shop/")
    assert (app["workdir"], app["python"]) == (str(Path.cwd()), f"{project}/.venv/bin/python")
    assert "no 'pypy' on PATH" in cli("set app shop python=pypy", code=Exit.USAGE).err


def test_a_relative_path_is_refused_for_another_machine(cli, monkeypatch):
    monkeypatch.setattr("cyme.cli.local_paths.LOOPBACK", ())
    ran = cli("create app shop workdir=.", code=Exit.USAGE)
    assert "the branch is on another machine" in ran.err


def test_tasks_and_workers_are_listed_without_get(cli):
    cli("create app shop")
    cli("create instance w1 -a shop")
    assert "w1" in cli("workers -a shop").out
    assert cli("tasks --state FAILURE") == cli("get tasks --state FAILURE")


def test_an_import_without_workers_keeps_the_old_ones(cli, tmp_path):
    (tmp_path / "Procfile").write_text("beat: celery -A shop beat\nworker: ./start-worker")
    steps = cli("import Procfile").err
    assert "Keep the old workers" in steps
    assert "Stop the old workers" not in steps
