"""A worker reports the queue of each task, although the sender sends no event."""

import pytest
from kombu import Exchange, Queue

from tests.system.marks import BROKERS
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]

QUEUES = """
from kombu import Exchange, Queue
name = os.environ["POST_QUEUE"]
express = Queue(f"{name}.express", Exchange(f"{name}.topic", "topic"), "express.#")
app.conf.task_queues = [Queue(name), express]
"""


@pytest.mark.parametrize("broker", BROKERS)
def test_tasks_and_rates_have_their_queue_when_a_worker_has_several(open_post, broker):
    post = open_post(broker, code=QUEUES)
    topic = Exchange(f"{post.queue}.topic", "topic")
    express = Queue(f"{post.queue}.express", topic, "express.#")

    def is_flowing():
        post.send("stamp", "routed", queue=express, routing_key="express.north")
        stats = post.branch.get(f"/post/queues/{express.name}/stats/")
        return stats["in_rate"] and stats["out_rate"]

    post.send("mail", "plain")
    eventually(is_flowing, 60)
    queues = {(each["name"], each["queue"]) for each in post.tasks("state=SUCCESS")}
    assert queues == {("post.mail", post.queue), ("post.stamp", express.name)}
