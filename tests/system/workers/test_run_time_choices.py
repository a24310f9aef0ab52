"""Deploys of tasks that decide at run time where they send to, and whether they have an outcome."""

import threading
from uuid import uuid4

import pytest
from celery import Celery

from cyme import Client
from cyme.client import ReleaseFailed
from tests.system.clusters import together
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.timeout(300)]

SHOP = """
from celery import Celery
from celery.exceptions import Ignore
app = Celery("shop", broker={url!r})
app.conf.task_default_queue = {queue!r}

@app.task(name="receipt")
def receipt():
    pass

@app.task(name="charge")
def charge():
    receipt.apply_async(queue={to!r})
    {end}
"""


@pytest.mark.soak
def test_a_queue_without_a_worker_fails_a_deploy_and_an_ignored_task_does_not(
    tmp_path, rabbitmq_url
):
    queue, is_over = f"orders-{uuid4().hex}", threading.Event()

    def write(name, to, end="raise Ignore()"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "shop.py").write_text(
            SHOP.format(url=rabbitmq_url, queue=queue, to=to, end=end)
        )
        return str(tmp_path / name)

    def send():
        with Celery(broker=rabbitmq_url, set_as_current=False) as celery:
            while not is_over.wait(0.3):
                celery.send_task("charge", queue=queue)

    with together(branch1=()) as (branch,):
        branch.put("/shop/", celery_app="shop", workdir=write("41", queue, "pass"))
        branch.put("/shop/instances/w1/")
        branch.running("shop", "w1")
        threading.Thread(target=send, daemon=True).start()
        try:
            eventually(lambda: len(branch.get("/cluster/tasks/?app=shop&state=SUCCESS")) > 20, 60)
            releases = Client(branch.url, token=branch.admin_token).apps.get("shop").releases
            good = releases.add(workdir=write("42", queue), watch=30).wait(90)
            (doubt,) = good.doubts
            assert doubt.startswith("charge ends as ignored in 100 %")
            with pytest.raises(ReleaseFailed, match=f"No worker consumes from {queue}-typo"):
                releases.add(workdir=write("43", f"{queue}-typo"), watch=30).wait(90)
            assert not branch.get("/cluster/tasks/?app=shop&state=LOST")
        finally:
            is_over.set()
