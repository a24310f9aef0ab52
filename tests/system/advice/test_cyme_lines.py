"""The ``cyme`` lines of an advice, run against a real branch and against a real watch."""

import re
import sys
from contextlib import contextmanager

import pytest

from tests.own_servers import process
from tests.system.command import Cyme
from tests.system.incidents import Incident, incident_of
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def retry_line_in(text):
    return re.search(r"'(cyme retry [^']*)'", text)[1]


def failed(branch):
    return branch.get("/cluster/tasks/?state=FAILURE&limit=500")


@pytest.mark.parametrize(
    "printed_by",
    [
        pytest.param("note", marks=pytest.mark.long),
        pytest.param("finding", marks=pytest.mark.soak),
        pytest.param("rollback", marks=pytest.mark.soak),
    ],
)
def test_after_a_rollback(printed_by, start_branch, redis_url, room):
    with incident_of("rollback", start_branch, redis_url, room) as shop:
        finding = shop.first_finding("rollback")
        shop.traffic = lambda: None
        printed = {"finding": finding["advice"]}
        printed["rollback"] = Cyme()(*finding["command"].split()[1:]).err
        printed["note"] = shop.diagnosis_with(lambda it: "rollback" in it["verdict"])["verdict"]
        assert failed(shop.branch)
        shop.run(retry_line_in(printed[printed_by]))
        eventually(lambda: not failed(shop.branch))
        shop.diagnosis_with(lambda it: it["verdict"].startswith("All is well"))


@contextmanager
def watched(start_branch, url, room, *options):
    """Yield an incident with a worker that a platform has started."""
    branch = start_branch("--broker", url, "--watch")
    shop = Incident(branch, url, room)
    celery = (sys.executable, "-m", "celery", "--workdir", room, "-b", url, "-A", "clinic")
    worker = (*celery, "worker", "-E", "-P", "threads", "--without-mingle", *options)
    with pytest.MonkeyPatch.context() as patch, shop.sender, process(*worker):
        patch.setenv("CYME_URL", branch.url)
        patch.setenv("CYME_TOKEN", branch.admin_token)
        shop.diagnosis_with(lambda it: it["basis"]["workers"])
        yield shop


@pytest.mark.soak
@pytest.mark.parametrize("options", [(), ("--include", "cyme.attach")], ids=["plain", "attached"])
def test_after_an_outage_beside_a_watch(options, start_branch, redis_url, room):
    with watched(start_branch, redis_url, room, *options) as shop:
        shop.send("mail", times=50)
        shop.wait_for(50)
        (room / "outage").touch()
        shop.keep_sending("mail", per_s=2)
        finding = shop.first_finding("failed-tasks")
        shop.traffic = lambda: None
        (room / "outage").unlink()
        shop.diagnosis_with(lambda it: not (it["basis"]["running"] or it["waiting"]))
        shop.run(finding["command"])
        if options:
            shop.run(retry_line_in(finding["advice"]))
            eventually(lambda: not failed(shop.branch))
        else:
            assert "'cyme " not in finding["advice"]


@pytest.mark.soak
@pytest.mark.cure("short-behind-long")
def test_a_long_task_gets_an_instance_that_takes_nothing_else(start_branch, redis_url, room):
    with incident_of("consume", start_branch, redis_url, room) as shop:
        shop.write("@app.task(name='long')\ndef long(): time.sleep(7)")
        shop.run("cyme restart w1 --wait")
        for rounds in (1, 2, 3):
            shop.send("long")
            shop.wait_for(1, "STARTED")
            shop.send("mail", times=3)
            shop.wait_for(4 * rounds)
        [item] = eventually(lambda: shop.branch.get("/cluster/review/")["open"])
        shop.run(re.search(r"'(cyme [^']*)'", item["advice"])[1])
        [added] = set(shop.branch.get("/shop/instances/")) - {"w1"}
        shop.branch.running("shop", added)
        assert list(shop.branch.get(f"/shop/instances/{added}/queues/")) == ["slow"]
