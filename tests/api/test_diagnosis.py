"""Why something is stuck, what runs now and where, as the API tells it."""

import pytest

from cyme.models.inspection import Container, HeldTask, Holding, WorkerAnswer, WorkerSettings
from cyme.models.stacks import StackFrame, Thread
from tests.support import WALL_S

TASK = "0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa"


@pytest.fixture(autouse=True)
def worker(client, branch):
    """A worker that has run a task for a while, and holds another one."""
    client.put("/shop/")
    client.put("/shop/queues/orders/")
    client.put("/shop/instances/w1/?queues=orders")
    branch.supervisor.runs("w1", 7)
    running = HeldTask(uuid=TASK, name="mail", began_at=WALL_S - 60, queue="orders", pid=7)
    branch.inspections.answers["w1@branch1"] = WorkerAnswer(
        queues=("orders",),
        tasks=(running, HeldTask(uuid="b", name="bill", holding=Holding.RESERVED)),
        slots=1,
        reserved=1,
    )
    branch.stacks.threads = (Thread(frames=(StackFrame(function="mail", file="shop.py", line=3),)),)


def test_the_cause_comes_with_its_evidence_and_what_mends_it(client, branch):
    branch.queue_monitor.depths["orders"] = 5
    answer = client.get("/cluster/why/?subject=orders").json
    assert answer["stuck"] is True
    assert answer["summary"] == answer["findings"][0]["reason"]
    finding = answer["findings"][0]
    assert (finding["cause"], finding["queue"], finding["app"]) == ("slots-busy", "orders", "shop")
    assert finding["command"] == "cyme scale shop 2 --like w1"
    assert finding["tasks"] == [TASK]
    assert {"text": "5 messages in orders", "age_s": 0.0} in finding["evidence"]


def test_a_task_that_a_worker_has_taken_and_not_begun_waits_too(client, branch):
    assert not client.get("/cluster/why/").json["findings"], "one task may wait behind a long one"
    branch.queue_monitor.depths["orders"] = 1
    (finding,) = client.get("/cluster/why/").json["findings"]
    assert finding["reason"] == "The only slot is busy with mail for 60 s, and 2 more wait."
    assert (finding["remedy"]["action"], finding["remedy"]["size"]) == ("scale", 2)


def test_nothing_is_stuck_without_a_finding(client, branch):
    branch.inspections.answers["w1@branch1"] = WorkerAnswer(queues=("orders",), slots=1)
    answer = client.get("/cluster/why/").json
    assert (answer["stuck"], answer["summary"], answer["findings"]) == (
        False,
        "Nothing is stuck.",
        [],
    )
    assert client.get("/cluster/why/?subject=nobody").status_code == 404


def test_lists_what_runs_now(client):
    (worker,) = client.get("/cluster/tasks/running/?app=shop").json
    assert (worker["instance"], worker["answers"], worker["reserved"]) == ("w1", True, 1)
    running, waiting = worker["tasks"]
    assert (running["uuid"], running["state"], running["runs_s"]) == (TASK, "active", 60.0)
    assert running["since"].endswith("Z")
    assert (waiting["state"], waiting["since"], waiting["usual_s"]) == ("reserved", None, None)
    assert client.get("/cluster/tasks/running/?instance=nobody").status_code == 404


def test_shows_the_stack_of_a_running_task(client, branch):
    answer = client.get(f"/cluster/tasks/{TASK}/stack/").json
    assert (answer["instance"], answer["pid"], branch.stacks.read_pids) == ("w1", 7, [7])
    assert answer["threads"][0]["frames"] == [{"function": "mail", "file": "shop.py", "line": 3}]


def test_the_review_has_its_items_with_their_mutes(client, branch):
    def review():
        return client.get("/cluster/review/").json

    assert not review()["open"]
    limits = Container(processors=1, periods=1000, throttled=900)
    branch.inspections.answers["w1@branch1"] = WorkerAnswer(queues=("orders",), slots=8)
    branch.inspections.set_ups["w1@branch1"] = WorkerSettings(has_processes=True, container=limits)
    (item,) = review()["open"]
    assert (item["check"], item["app"], item["subject"]) == ("too-many-processes", "shop", "w1")
    assert client.get("/cluster/why/").json["verdict"].startswith("All is well")

    client.put("/other/")
    assert not client.get("/cluster/review/?app=other").json["open"]
    assert client.get("/cluster/review/?app=nobody").status_code == 404

    client.post("/cluster/mutes/?cause=too-many-processes&subject=w1")
    assert (review()["open"], len(review()["muted"][0]["mutes"])) == ([], 1)
