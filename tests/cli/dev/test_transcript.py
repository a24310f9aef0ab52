"""``cyme dev`` shows the worker's log in short form."""

import re

import pytest

from cyme.cli.dev.transcript import Transcript
from cyme.cli.given import Given
from cyme.cli.session import CommandSession

AT = "[2030-01-02 03:04:05,678:"
ID = "[0b5c1a3e-8f0e-4b7a-9d55-3f1c2a7e6d10]"


@pytest.fixture
def logged(tmp_path, capsys):
    transcript = Transcript(CommandSession(Given()))
    transcript.add(tmp_path / "worker.log")

    def log(text):
        with (tmp_path / "worker.log").open("a") as file:
            file.write(text)
        transcript.follow()
        return re.sub(r"(?m)^\d\d:\d\d:\d\d ", "", capsys.readouterr().out)

    yield log
    transcript.close()


def test_records_lose_their_dates_processes_and_ids(logged):
    assert logged(f"{AT} INFO/MainProcess] dev@dev ready.\n") == ""
    assert logged(f"{AT} INFO/ForkPoolWorker-1] shop.add{ID}: hi\n") == "info     shop.add: hi\n"
    assert logged(f"{AT} INFO/cyme-dev] SUCCESS shop.add(1)\n") == "SUCCESS  shop.add(1)\n"


def test_a_line_appears_when_it_is_whole_and_cannot_control_the_terminal(logged):
    assert logged("half") == ""
    assert logged(" \x1b]0;title\n") == "half \\x1b]0;title\n"


def test_a_traceback_keeps_the_frames_of_the_project(logged):
    own = '  File "/shop/tasks.py", line 3, in add\n    1 / 0\nZeroDivisionError\n'
    celery = '  File "/e/site-packages/celery/app/trace.py", line 9, in run\n    f()\n    ^^^\n'
    assert logged(celery + own) == own
