"""``cyme import`` for the directory of a project, and the table that it prints."""

import tomllib

import pytest

from cyme.cli.exits import Exit
from cyme.cli.project.interpreters import Interpreter
from cyme.client import Client
from cyme.client.replies.workers import RunningWorkerInfo
from tests.cli.dev.projects import write

pytestmark = pytest.mark.usefixtures("still_branch")

WORKER = "celery -A shop worker"


@pytest.fixture(autouse=True)
def _project(tmp_path, answer):
    write(tmp_path, {"shop.py": "app = Celery()\n"})
    answer(Interpreter, "version", "")


def workers_in(ran):
    return tomllib.loads(ran.out)["tool"]["cyme"]["workers"]


@pytest.mark.parametrize(
    ("words", "refusal"),
    [
        ("Procfile --table", "--table takes the directory of a project"),
        (". --table -f fleet.toml", "--table takes the directory of a project"),
        (". --from-worker a@box", "--from-worker needs --table."),
        ("Procfile --workers-from Procfile", "--workers-from needs the directory"),
        ("Procfile -f out --env-file ./out", "--file and --env-file must be two files."),
    ],
)
def test_options_that_do_not_go_together_are_refused(cli, tmp_path, words, refusal):
    write(tmp_path, {"Procfile": f"w: {WORKER}"})
    assert refusal in cli(f"import {words}", code=Exit.USAGE).err


@pytest.mark.parametrize(
    ("path", "error"),
    [(".", "starts a worker of shop:app."), ("Procfile", "The files have no Celery worker")],
)
def test_without_a_worker_no_file_is_written(cli, tmp_path, path, error):
    write(tmp_path, {"Procfile": "web: gunicorn shop"})
    assert error in cli(f"import {path} -f fleet.toml", code=Exit.FAILED).err
    assert not (tmp_path / "fleet.toml").exists()


def test_a_line_of_a_procfile_is_imported_once(cli, tmp_path):
    write(tmp_path, {"Procfile": f"w: {WORKER}"})
    assert "Imported: 1 worker of shop." in cli("import .").err


def test_a_secret_that_the_files_have_is_not_asked_for(cli, tmp_path):
    write(tmp_path, {"Procfile": f"w: API_KEY=hush-hush {WORKER}"})
    printed = cli("import Procfile").err
    assert "refers to secret variables" in printed
    assert "No file has a value" not in printed


def test_the_table_has_the_workers_of_the_files(cli, tmp_path):
    write(tmp_path, {"Procfile": f"w: {WORKER} -Q mails -P threads"})
    assert workers_in(cli("import . --table")) == [{"queues": ["mails"], "pool": "threads"}]


def test_the_table_has_no_password_of_a_worker_command(cli, tmp_path):
    write(tmp_path, {"Procfile": f"w: {WORKER} --db=postgres://u:hush@db"})
    table = cli("import . --table").out
    assert "postgres://u:********@db" in table
    assert "hush" not in table


def test_the_table_takes_the_named_worker_without_its_direct_queue(cli, answer):
    rows = [
        {"node": "a@box", "state": "gone", "queues": ["old"]},
        {"node": "b@box", "state": "running", "queues": ["other"]},
        {"node": "a@box", "state": "running", "queues": ["mails", "a@box.dq2"], "slots": 0},
    ]
    answer(Client, "workers", [RunningWorkerInfo(each) for each in rows])
    assert workers_in(cli("import . --table --from-worker a@box")) == [{"queues": ["mails"]}]
