"""A worker whose main process hangs is replaced, and no task is lost or doubled."""

import pytest
from celery import Celery

from tests.system.branches import lives
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

#: The main process waits in C code for each expired task, as it does for a database.
SHOP = """
import ctypes, os, time
from celery import Celery, signals

app = Celery("shop")
app.conf.task_acks_late = True

@signals.task_revoked.connect
def store_result(**_):
    while not os.path.exists("open"):
        ctypes.CDLL(None).usleep(100_000)

@app.task(name="note")
def note(word, waits=False):
    with open("ledger", "a") as ledger:
        print(word, file=ledger)
    while waits and not os.path.exists("open"):
        time.sleep(0.1)
    if waits:
        note(word + "-done")
"""


def test_a_silent_worker_keeps_its_running_task_and_returns_the_others(
    start_branch, empty_broker_url, tmp_path
):
    (tmp_path / "shop.py").write_text(SHOP)
    ledger = tmp_path / "ledger"
    ledger.touch()
    soon = ("--unresponsive-after", "4", "--wait-after-broker-revived", "1")
    branch = start_branch("--broker", empty_broker_url, *soon)
    branch.put("/shop/", celery_app="shop", workdir=str(tmp_path))
    branch.put("/shop/instances/w1/")
    branch.running("shop", "w1")
    silent = branch.main_pid("shop", "w1")

    def runs():
        return sorted(ledger.read_text().split())

    with Celery(broker=empty_broker_url, set_as_current=False) as sender:
        sender.send_task("note", ["running", True])
        eventually(runs, 30)
        sender.send_task("note", ["reserved"])
        sender.send_task("note", ["expired"], expires=-1)
        sender.send_task("note", ["unread"])
    eventually(lambda: runs() == ["reserved", "running", "unread"], 120)
    assert lives(silent)

    (tmp_path / "open").touch()
    eventually(lambda: not lives(silent), 60)
    assert runs() == ["reserved", "running", "running-done", "unread"]
