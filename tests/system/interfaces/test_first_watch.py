"""A reader follows the first part of the tutorial: a plain worker, a watch, an attached worker."""

import pytest

from tests.house.tutorial import Command, SavedFile, steps
from tests.system.interfaces.test_guides import desk, office, start_redis  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.soak, pytest.mark.timeout(600)]


def test_a_worker_is_watched_and_then_attached(desk):  # noqa: F811
    """The tests have the large wheel. ``tests/inside/attached`` builds and runs the small one."""
    start_redis(desk)
    for step in steps("watch"):
        match step:
            case SavedFile(path, text):
                desk.save(path, text)
            case Command(line=line):
                follow(desk, step, line.removeprefix(".venv/bin/").replace("cyme_worker", "cyme"))


def follow(desk, command, line):  # noqa: F811
    if line.startswith("uv "):
        return
    if line.endswith("'[4712]'"):
        desk.press_ctrl_c(terminal=1)
    if " worker " in line:
        desk.serve(f"exec {line}", ready="[queues]")
    elif line.startswith("cyme watch"):
        desk.serve(line)
    elif line.startswith(("cyme get", "cyme why")):
        desk.ask_until(line, command.shown, command.exit_code)
    else:
        desk.run(line)
