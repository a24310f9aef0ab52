"""Which processes of a machine are workers to adopt, and what they show of themselves."""

import pytest

from cyme.controller.application.environment import MARKER
from cyme.hosting.adoption.foreign_workers import LocalForeignWorkers
from tests.hosting.process_table import made_table  # noqa: F401 - the fixture "table"

ARGUMENTS = ("-A", "shop", "worker")


def title(arguments):
    return f"[celeryd: mail@web1:MainProcess] -active- ({arguments})"


def the_worker():
    (worker,) = LocalForeignWorkers().find()
    return worker


@pytest.fixture
def link(tmp_path):
    """Return a function that makes a link to the interpreter ``system/python3``."""
    (tmp_path / "system").mkdir()
    (tmp_path / "system/python3").touch()

    def link(path):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(tmp_path / "system/python3")
        return path

    return link


def with_packages(table, process, prefix):
    library = f"{prefix}/lib/python3.11/site-packages/title.so"
    table.file(process, "maps").write_text(f"7f00-7f01 r-xp 0 0:0 1 {library}\n")


def test_only_the_main_process_of_a_worker_that_no_branch_has_started_is_found(table):
    main = table.add("celery", *ARGUMENTS)
    table.add("celery", *ARGUMENTS, parent=main)
    table.add("celery", *ARGUMENTS, env={MARKER: "/var/lib/cyme/instances/w1"})
    table.add("celery", "-A", "shop", "beat")
    table.add("python", "server.py")
    table.add("sshd")
    assert the_worker().process == main


def test_an_environment_that_a_title_has_overwritten_is_unknown(table):
    process = table.add("celery", *ARGUMENTS, env={"ROLE": "mail"})
    assert the_worker().env == {"ROLE": "mail"}
    table.file(process, "environ").write_text("-active- \0\0ROLE=mail\0")
    assert the_worker().env is None


def test_a_worker_is_found_by_the_command_of_its_application(table):
    table.add("python", "manage.py", "celery", "worker")
    assert "manage.py celery" in the_worker().command.parameters["worker_command"]


@pytest.mark.parametrize(
    ("arguments", "command"), [("celery worker", "indico celery worker"), ("-A shop worker", None)]
)
def test_a_title_without_an_application_stands_for_an_installed_program(
    table, tmp_path, link, arguments, command
):
    link(tmp_path / "venv/bin/indico")
    with_packages(table, table.add(title(arguments)), tmp_path / "venv")
    assert the_worker().command.parameters.get("worker_command") == command


@pytest.mark.parametrize(("entered", "workdir"), [("current", "current"), ("41", "42")])
def test_a_directory_keeps_the_name_of_its_link_while_that_leads_there(
    table, tmp_path, entered, workdir
):
    for name in ("41", "42"):
        (tmp_path / name).mkdir()
    (tmp_path / "current").symlink_to("42")
    process = table.add("celery", *ARGUMENTS, env={"PWD": tmp_path / entered})
    table.file(process, "cwd").symlink_to(tmp_path / "42")
    assert the_worker().workdir == str(tmp_path / workdir)


def test_an_interpreter_with_an_absolute_path_counts_after_an_upgrade_too(table, tmp_path, link):
    python = link(tmp_path / "venv/bin/python")
    table.add(python, "-m", "celery", *ARGUMENTS)
    assert the_worker().python == str(python)


def test_an_interpreter_with_a_relative_path_is_found_in_the_directory(table, tmp_path, link):
    python = link(tmp_path / "venv/bin/python")
    process = table.add("venv/bin/python", "-m", "celery", *ARGUMENTS)
    table.file(process, "cwd").symlink_to(tmp_path)
    link(table.file(process, "exe"))
    assert the_worker().python == str(python)


@pytest.mark.parametrize(
    ("file", "python"), [("pyvenv.cfg", "prefix/bin/python"), ("README", "system/python3")]
)
def test_the_libraries_of_a_process_show_its_virtual_environment(
    table, tmp_path, link, file, python
):
    link(tmp_path / "prefix/bin/python")
    (tmp_path / "prefix" / file).touch()
    process = table.add(title("-A shop worker"))
    with_packages(table, process, tmp_path / "prefix")
    link(table.file(process, "exe"))
    assert the_worker().python == str(tmp_path / python)


@pytest.mark.parametrize(("by_interrupt", "name"), [(False, "SIGTERM"), (True, "SIGINT")])
def test_an_old_worker_gets_only_the_signal_for_a_warm_shutdown(table, by_interrupt, name):
    process = table.add("celery", *ARGUMENTS)
    LocalForeignWorkers().shut_down(process, by_interrupt=by_interrupt)
    assert table.signals == [(process.pid, name)]
