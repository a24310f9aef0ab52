"""A real worker that was started by hand is adopted, and loses no task."""

import json
import sys

import pytest
from celery import Celery

from cyme import Client
from cyme.client.errors import Conflict, Forbidden
from tests.system.branches import lives
from tests.system.by_hand import SECRET, SHOP, started_by_hand
from tests.waiting import eventually


@pytest.fixture
def old(room, redis_url):
    with started_by_hand(room, redis_url) as process:
        yield process


@pytest.mark.slow
@pytest.mark.redis
@pytest.mark.timeout(300)
@pytest.mark.long
@pytest.mark.feature("adoption")
def test_an_adoption_survives_a_broken_twin_and_the_death_of_its_branch(
    old, start_branch, room, redis_url
):
    branch = start_branch()
    client = Client(branch.url, token=branch.admin_token)

    def reached(state):
        return eventually(lambda: [it for it in client.adoptions.all() if it.state == state], 90)[0]

    def send(*arguments):
        with Celery(broker=redis_url, set_as_current=False) as app:
            app.send_task("work", arguments, queue="orders")

    send("long", "long-may-end")
    eventually((room / "long.began").exists, 60)
    with pytest.raises(Forbidden):
        Client(branch.url).adoptions.add(pid=old.pid, dry_run=True)
    planned = client.adoptions.add(pid=old.pid, dry_run=True)
    assert (planned.parameters["python"], planned.parameters["queues"]) == (
        sys.executable,
        "orders",
    )
    assert (client.all(), client.adoptions.all()) == ([], [])

    (room / "shop.py").write_text(SHOP.replace('name="work"', 'name="renamed"'))
    with pytest.raises(Conflict, match="would discard the tasks work"):
        client.adoptions.add(pid=old.pid)
    (room / "shop.py").write_text(SHOP)

    (room / "broken").touch()
    client.adoptions.add(pid=old.pid)
    assert "the old worker is untouched" in reached("failed").reason
    assert client.all() == []
    (room / "broken").unlink()

    adoption = client.adoptions.add(pid=old.pid)
    assert client.adoptions.add(pid=old.pid).since == adoption.since, "it is the same one"
    branch.kill()
    send("meanwhile")
    eventually(lambda: (room / "meanwhile").exists() and (room / "meanwhile").read_text(), 30)
    branch.start()
    (room / "twin-may-start").touch()
    reached("stopping")
    eventually(lambda: "Warm shutdown" in (room / "old.log").read_text(), 30)
    assert lives(old.pid)
    (room / "long-may-end").touch()
    reached("done")
    send("after")
    eventually(lambda: (room / "after").exists() and (room / "after").read_text(), 30)

    ran = [(room / name).read_text() for name in ("long", "meanwhile", "after")]
    assert ran == [f"old {SECRET}", f"old {SECRET}", f"twin {SECRET}"]
    assert branch.instance("shop", adoption.instance)["max_concurrency"] == 2
    shown = json.dumps([branch.get("/cluster/adoptions/"), dict(planned)], default=str)
    assert SECRET not in shown + branch.log.read_text()
    assert SECRET not in (branch.directory / "adoptions.json").read_text()


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.redis
@pytest.mark.timeout(180)
def test_a_worker_that_drops_its_tasks_at_term_finishes_them_too(start_branch, room, redis_url):
    with started_by_hand(room, redis_url, REMAP_SIGTERM="SIGQUIT") as old:
        branch = start_branch()
        with Celery(broker=redis_url, set_as_current=False) as app:
            app.send_task("work", ("long", "long-may-end"), queue="orders")
        eventually((room / "long.began").exists, 60)
        (room / "twin-may-start").touch()
        Client(branch.url, token=branch.admin_token).adoptions.add(pid=old.pid)
        eventually(lambda: " shutdown" in (room / "old.log").read_text(), 90)
        (room / "long-may-end").touch()
        old.wait(60)
        assert "Cold shutdown" not in (room / "old.log").read_text()
        assert (room / "long").read_text() == f"old {SECRET}"
