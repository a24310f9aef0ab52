"""With Redis's ``queue_order_strategy=priority``, a worker serves its queues in their order."""

import pytest
from celery import Celery

from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(300)]

WAIT_S = 60

APPLICATION = """
import os, time
from celery import Celery
from kombu import Queue

app = Celery("shop", broker={url!r})
app.conf.broker_transport_options = {{"queue_order_strategy": "priority"}}
app.conf.task_queues = [Queue(name, routing_key=name) for name in ("urgent", "bulk")]
app.conf.task_acks_late, app.conf.worker_prefetch_multiplier = True, 1

@app.task(name="work")
def work(queue):
    with open("ran", "a") as ran:
        print(queue, file=ran)
    while os.path.exists("gate"):
        time.sleep(0.02)
"""


def test_the_order_applies_at_the_start_after_a_change_and_after_a_pause(
    start_branch, redis_url, tmp_path
):
    (tmp_path / "shop.py").write_text(APPLICATION.format(url=redis_url))
    ran, gate = tmp_path / "ran", tmp_path / "gate"
    celery = Celery(broker=redis_url, set_as_current=False)
    branch = start_branch()
    branch.put("/shop/", celery_app="shop", workdir=str(tmp_path))
    branch.put("/shop/queues/normal/", routing_key="usual")  # -Q cannot name it

    def send(*queues):
        for queue in queues:
            celery.send_task("work", [queue], queue=queue)

    def served(count):
        eventually(lambda: len(ran.read_text().split()) == count, WAIT_S)
        return ran.read_text().split()

    def consumes(*queues):
        asked = celery.control.inspect(["w1@branch1"], timeout=5).active_queues() or {}
        return [each["name"] for each in asked.get("w1@branch1", ())] == ["dq.w1", *queues]

    def serves(*queues):
        eventually(lambda: consumes(*queues), WAIT_S)
        ran.write_text("")
        gate.touch()
        send("dq.w1")  # it occupies the worker while the queues fill
        served(1)
        send(*reversed(queues))
        gate.unlink()
        assert served(4) == ["dq.w1", *queues]

    ran.touch()
    send("bulk", "normal", "urgent")
    branch.put("/shop/instances/w1/", queues="urgent,normal,bulk")
    assert served(3) == ["urgent", "normal", "bulk"]
    branch.running("shop", "w1")
    pid = branch.main_pid("shop", "w1")

    branch.put("/shop/instances/w1/", queues="normal,bulk,urgent")
    serves("normal", "bulk", "urgent")

    assert branch.post("/shop/queues/normal/pause/").status == 200
    eventually(lambda: consumes("bulk", "urgent"), WAIT_S)
    assert branch.post("/shop/queues/normal/resume/").status == 200
    serves("normal", "bulk", "urgent")
    assert branch.main_pid("shop", "w1") == pid
