"""A branch keeps the parameters of a later Cyme, which is a copy of this one with one more."""

import shutil
import sys
from pathlib import Path

import pytest

import cyme
from tests.system.clusters import know_each_other
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(300)]

WAIT_S = 60
COLOUR = '    colour: str | None = declared(None, Parameter(Kind.TEXT, "Colour"))\n'
MIGRATION = """
TABLES = ("cyme_app", "cyme_instance")
MIGRATIONS = (*MIGRATIONS, [AddColumn(table, "colour", "{text}") for table in TABLES])
"""


@pytest.fixture
def later_python(tmp_path):
    package = tmp_path / "cyme"
    shutil.copytree(Path(cyme.__file__).parent, package)
    spec, last = package / "models/worker_spec.py", "    unknown: UnknownFields"
    spec.write_text(spec.read_text().replace(last, COLOUR + last))
    with (package / "store/database/migrations.py").open("a") as migrations:
        migrations.write(MIGRATION)
    python = tmp_path / "python"
    python.write_text(f'#!/bin/sh\ncd "{tmp_path}" && exec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    return str(python)


def colours(branch):
    paths = ("/shop/", "/shop/instances/w1/")
    replies = [branch.ask("GET", path) for path in paths]
    return [reply.status == 200 and reply.member("colour") for reply in replies]


def test_a_parameter_outlasts_changes_restarts_and_the_upgrade_of_an_earlier_branch(
    start_branch, later_python, redis_url
):
    earlier = start_branch("--broker", redis_url)
    later = start_branch("--broker", redis_url, name="branch2", python=later_python)
    know_each_other([earlier, later])
    later.put("/shop/", colour="red", is_enabled=False)
    later.put("/shop/instances/w1/", colour="blue", branch="branch2", pinned=False)
    assert later.post("/shop/instances/w1/move/?branch=branch1").status == 200
    eventually(lambda: earlier.digest() == later.digest(), WAIT_S)
    later.stop()

    earlier.stop()
    earlier.start()
    earlier.put("/shop/", pool="solo")
    earlier.put("/shop/instances/w1/", max_memory="1G")
    later.start()
    eventually(lambda: earlier.digest() == later.digest(), WAIT_S)
    assert later.member("/shop/instances/w1/", "max_memory") == 2**30
    assert colours(later) == ["red", "blue"]
    assert later.post("/shop/rollback/").status < 300
    eventually(lambda: earlier.member("/shop/", "pool") is None, WAIT_S)
    later.stop()

    earlier.stop()
    earlier.python = later_python
    earlier.start()
    assert colours(earlier) == ["red", "blue"]
