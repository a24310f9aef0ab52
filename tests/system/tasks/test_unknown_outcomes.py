"""A watch says what it knows of the tasks whose ends it has not heard."""

import os
import signal

import pytest
from celery import Celery

from tests.system.command import Cyme
from tests.system.interfaces.test_watch import plain_worker
from tests.waiting import eventually

SHOP = """
import os, time
from celery import Celery, exceptions

app = Celery("shop")
app.conf.task_default_queue = "orders"

@app.task(name="decline")
def decline():
    raise exceptions.Ignore()

@app.task(name="pay")
def pay(gate):
    while not os.path.exists(gate):
        time.sleep(0.1)
    open(gate + ".done", "w").close()
"""


@pytest.mark.long
@pytest.mark.feature("settling")
@pytest.mark.timeout(300)
def test_only_a_task_that_dies_with_its_worker_is_lost(start_branch, room, empty_broker_url):
    url = empty_broker_url
    branch = start_branch("--watch", "--broker", url)

    def states(*uuids):
        by_id = {each["uuid"]: each["state"] for each in branch.get("/cluster/tasks/")}
        return [by_id.get(each) for each in uuids]

    with Celery(broker=url) as app, plain_worker(room, url, SHOP, ("-c", "2", "-E")) as worker:
        app.conf.task_send_sent_event = True
        eventually(lambda: any(each["slots"] for each in branch.get("/cluster/workers/")), 90)
        declined = app.send_task("decline", queue="orders").id
        missed, doomed = (app.send_task("pay", [it], queue="orders").id for it in ("open", "shut"))
        eventually(lambda: states(declined, missed, doomed) == ["UNKNOWN", *["STARTED"] * 2], 60)

        branch.stop()
        (room / "open").touch()
        eventually((room / "open.done").exists)
        branch = start_branch("--watch", "--broker", url)
        eventually(lambda: states(missed, doomed) == ["UNKNOWN", "STARTED"], 60)
        assert "its outcome is unknown" in Cyme()("--url", branch.url, "why", missed).out

        os.killpg(worker.pid, signal.SIGKILL)
        eventually(lambda: states(declined, missed, doomed) == [*["UNKNOWN"] * 2, "LOST"], 60)
