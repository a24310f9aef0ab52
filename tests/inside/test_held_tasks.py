"""A branch counts the tasks that wait in a worker for a rate limit, so it sees no stall there."""

from contextlib import closing

import pytest

from cyme.brokers.control.control import CeleryControl
from cyme.models.records import Broker
from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique
from tests.system.marks import soak
from tests.waiting import eventually

APPLICATION = """
from celery import Celery
app = Celery("shop")

@app.task(name="note", rate_limit="1/h", ignore_result=True)
def note():
    print("has run")
"""


@pytest.mark.slow
@pytest.mark.redis
@pytest.mark.long
@pytest.mark.parametrize(("disabled", "count"), [("", 2), soak("cancel", 0)])
def test_a_task_that_waits_for_its_rate_is_held(redis_url, tmp_path, disabled, count):
    (tmp_path / "shop.py").write_text(APPLICATION)
    to = queue(unique("q"))
    env = {"CYME_WORKER": str(tmp_path), "CYME_DISABLED_ADDITIONS": disabled}
    worker = Worker(redis_url, tmp_path, [to], app="shop", include="cyme.tasks", env=env)
    with celery_app(redis_url) as app:
        for _ in range(3):
            app.send_task("note", queue=to.name)
    with running(worker), closing(CeleryControl(Broker(redis_url), "test")) as control:
        eventually(lambda: "has run" in worker.log.read_text(), 60)
        eventually(lambda: control.held(f"{worker.name}@test", timeout_s=30) == count, 30)
