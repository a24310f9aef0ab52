"""A worker reports the queue of each task, although the sender sends no event."""

import pytest
from kombu import Exchange, Queue

from tests.system.marks import RABBITMQ
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

QUEUES = """
from kombu import Exchange, Queue
name = os.environ["POST_QUEUE"]
express = Queue(f"{name}.express", Exchange(f"{name}.topic", "topic"), "express.#")
app.conf.task_queues = [Queue(name), express]
"""


def send_express(post):
    """Send a task whose routing key does not name its queue."""
    topic = Exchange(f"{post.queue}.topic", "topic")
    express = Queue(f"{post.queue}.express", topic, "express.#")
    post.send("stamp", "routed", queue=express, routing_key="express.north")


@pytest.mark.soak
@pytest.mark.parametrize("broker", [RABBITMQ])
def test_tasks_have_their_queue_when_a_worker_has_several(open_post, broker):
    post = open_post(broker, code=QUEUES)
    post.send("mail", "plain")
    send_express(post)
    eventually(lambda: len(post.tasks("state=SUCCESS")) == 2)
    queues = {each["name"]: each["queue"] for each in post.tasks("state=SUCCESS")}
    assert queues == {"post.mail": post.queue, "post.stamp": f"{post.queue}.express"}


@pytest.mark.soak
@pytest.mark.redis
def test_a_queue_has_rates_when_its_worker_has_several(open_post):
    post = open_post(code=QUEUES)

    def rates():
        send_express(post)
        stats = post.branch.get(f"/post/queues/{post.queue}.express/stats/")
        return stats["in_rate"] and stats["out_rate"]

    # Rates cover a minute, in which the consumers must not have changed.
    assert eventually(rates, 150) > 0
