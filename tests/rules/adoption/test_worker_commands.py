"""Which command lines are an application's own worker command, and what they become."""

import shlex

import pytest

from cyme.controller.application.worker_commands import (
    is_worker_command,
    program_name,
    read_worker_command,
)

FILES = {
    "work.py": "app.worker_main(argv)",
    "shop/jobs/__main__.py": "celery_app.Worker(concurrency=2).start()",
    "*/management/commands/consume.py": "app.start(argv=['-A', 'shop', 'worker'])",
    "web.py": "app.run()",
}


def is_found(line):
    return is_worker_command(shlex.split(line), lambda name: [FILES.get(name, "")])


@pytest.mark.parametrize(
    ("line", "command", "name"),
    [
        ("/v/bin/python3 /v/bin/airflow celery worker", "airflow celery worker", "airflow"),
        (
            "/v/bin/python /o/bin/indico celery worker",
            "python /o/bin/indico celery worker",
            "indico",
        ),
        (
            "nautobot-server -c a.py celery beat",
            "nautobot-server -c a.py celery worker",
            "nautobot",
        ),
        ("./shop-server celery worker -z 1", "./shop-server celery worker -z 1", "shop"),
        ("/a/v/bin/python v/bin/indico celery worker", "indico celery worker", "indico"),
        ("python -u -W ignore work.py", "python work.py", "work"),
        ("python -m shop.jobs worker", "python -m shop.jobs worker", "shop.jobs"),
        ("python manage.py consume", "python manage.py consume", "manage"),
    ],
)
def test_a_command_is_recognized(line, command, name):
    assert is_found(line)
    assert read_worker_command(shlex.split(line)).parameters == {"worker_command": command}
    assert program_name(command) == name


@pytest.mark.parametrize(
    "line",
    [
        "python",
        "python -c pass",
        "python web.py",
        "python work.py serve",
        "python manage.py runserver",
        "airflow scheduler",
        "tracer celery worker -A shop",
    ],
)
def test_other_commands_are_not(line):
    assert not is_found(line)


def test_the_options_of_airflow_become_parameters_and_its_own_ones_stay():
    line = "airflow celery worker -qa,b -c 4 -s --team red -H box -D --pid=/run/a.pid"
    command = read_worker_command(line.split())
    assert (command.queues, command.node, command.options) == (("a", "b"), "box", {})
    assert command.parameters == {
        "worker_command": "airflow celery worker -s --team red",
        "min_concurrency": 4,
        "max_concurrency": 4,
    }


def test_beat_in_the_command_of_an_unknown_program_is_noticed():
    assert read_worker_command(["shop", "celery", "worker", "-B"]).runs_beat
