"""A cluster loses all its machines, and starts again from a backup."""

import json
import os
import re
import signal
import sys

import pytest

from cyme.branch.hosting.backup_contents import COPIED, GATHERED, LEFT_OUT
from tests.system.computers import office as open_office
from tests.system.computers import token_after
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(600)]

SHOP = """
from celery import Celery
app = Celery("shop")

@app.task(name="tick")
def tick():
    pass
"""


@pytest.fixture
def office(tmp_path):
    with open_office(tmp_path) as made:
        yield made


def ended(computer):
    listed = computer.output(
        "cyme", "get", "tasks", "--state", "SUCCESS", "--limit", 999, "-o", "json"
    )
    return {each["uuid"]: each["worker"] for each in json.loads(listed)["items"]}


def test_a_backup_through_any_branch_starts_the_cluster_on_an_empty_machine(office, tmp_path):
    first, second, new = map(office.computer, ("machine1", "machine2", "machine3"))
    printed = first.output("cyme-branch", "init", "-i", "m1", CYME_BROKER=office.broker)
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/shop.py").write_text(SHOP)
    code = ("--from", tmp_path / "shop", "celery_app=shop", f"python={sys.executable}")
    first.output("cyme", "deploy", "shop", *code, "--watch", 0)
    first.output("cyme", "create", "schedule", "tick", "-a", "shop", "task=tick", "every=2")
    (instance,) = first.items("instances")
    first.output("cyme", "set", "instance", instance["name"], "pinned=true")
    made = first.output("cyme", "token", "create", "ci", "-o", "json")
    # This branch can run no worker, so it has no shipped code.
    second.output("cyme-branch", "join", token_after("cyme-branch join", printed), "--capacity", 0)
    before, file = eventually(lambda: ended(second), 60), tmp_path / "backup"
    assert json.loads(second.output("cyme", "backup", file, "-o", "json"))["warnings"] == []

    names = {
        re.sub(r"-(wal|shm|journal)$", "", each.name) for each in first.directory.glob("[!.]*")
    }
    assert names - {*COPIED, *GATHERED, *LEFT_OUT} == set()
    assert "still runs" in new.run("cyme-branch", "restore", file).stderr
    assert new.files() == {}
    assert "has a branch already" in first.run("cyme-branch", "restore", file).stderr
    first.kill_all()
    second.kill_all()

    # A restore that was killed leaves its digest and some files, but no settings.
    new.directory.mkdir(mode=0o700, parents=True)
    for name in ("restored", "branch.id", "cyme.sqlite", "cluster.secret"):
        (new.directory / name).write_text("half")
    assert token_after("cyme-branch join", new.output("cyme-branch", "restore", file, "-i", "m3"))
    assert "already" in new.output("cyme-branch", "restore", file)

    assert new.alive(CYME_TOKEN=json.loads(made)["token"]) == 1
    eventually(lambda: f"{instance['name']}@m3" in ended(new).values(), 90)
    assert before.keys() <= ended(new).keys()
    audit = json.loads(new.output("cyme", "get", "audit", "-o", "json"))
    assert {"/cluster/backup/", "/shop/releases/"} <= {each["path"] for each in audit["items"]}
    assert [each["reason"] for each in audit["missing_periods"]] == ["machine-lost"]


def test_a_restore_runs_nothing_until_a_replaced_cluster_is_gone(office, tmp_path):
    first, second, new = map(office.computer, ("machine1", "machine2", "machine3"))
    first.output("cyme-branch", "init", "-i", "m1")
    (tmp_path / "shop.py").write_text(f"{SHOP}\napp.conf.broker_url = {office.broker!r}")
    code = ("celery_app=shop", f"workdir={tmp_path}", f"python={sys.executable}")
    first.output("cyme", "create", "app", "shop", *code)
    first.output("cyme", "create", "instance", "w1", "-a", "shop", "pinned=true")
    first.output("cyme", "backup", file := tmp_path / "backup")
    first.kill_all()
    second.output("cyme-branch", "restore", file, "-i", "m2")
    eventually(lambda: second.items("instances")[0]["state"] == "running", 60)

    refused = new.run("cyme-branch", "restore", file, "-i", "m3")
    assert "the worker w1@m2 answers, and its branch is connected" in refused.stderr
    assert (refused.returncode, new.directory.exists()) == (2, False)

    # The worker outlives its branch.
    os.kill(int((second.directory / "branch.lock").read_text()), signal.SIGKILL)
    new.output("cyme-branch", "restore", file, "-i", "m3")
    eventually(lambda: new.items("instances")[0]["state"] == "running", 60)
