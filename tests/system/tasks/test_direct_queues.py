"""What is sent to one instance waits for it, though it is deleted and made again."""

import kombu
import pytest
from amqp.exceptions import ChannelError
from celery import Celery

from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(240)]

DAY_S = 24 * 3600
STOP_S = 60.0


@pytest.fixture
def branch(broker_url, start_branch):
    branch = start_branch("--broker", broker_url)
    branch.put("/foo/instances/w1/")
    branch.running("foo", "w1")
    return branch


def waiting(broker_url):
    """Return how many messages are in the instance's queue and at no worker."""
    with kombu.Connection(broker_url) as connection:
        try:
            declared = connection.channel().queue_declare(queue="dq.w1", passive=True)
        except ChannelError:  # Redis keeps no queue that is empty
            return 0
        return int(declared.message_count)


def delete(branch):
    """Delete the instance, and wait until nothing of it is left."""
    assert branch.ask("DELETE", "/foo/instances/w1/").status == 200
    eventually(lambda: not (branch.workers_directory / "w1").exists(), STOP_S)


def test_what_waits_for_an_instance_reaches_the_next_one_of_its_name(branch, broker_url, target):
    with (
        Celery(broker=broker_url, set_as_current=False) as celery,
        celery.producer_pool.acquire() as way,
    ):

        def send(path):
            celery.send_task(
                "cyme.tasks.webhook",
                kwargs={"method": "GET", "url": target.url + path},
                queue="dq.w1",
                producer=way,
                ignore_result=True,
            )

        send("/before")
        eventually(lambda: [seen.target for seen in target.seen] == ["/before"])
        later = {"X-Cyme-Countdown": str(DAY_S)}
        queued = branch.ask("GET", "/foo/queue/dq.w1/http://127.0.0.1:1/", headers=later)
        assert queued.status == 202
        eventually(lambda: waiting(broker_url) == 0)

        delete(branch)
        eventually(lambda: waiting(broker_url) == 1)  # what the worker held for later
        send("/between")
        branch.put("/foo/instances/w1/")
        eventually(lambda: [seen.target for seen in target.seen] == ["/before", "/between"], STOP_S)
        eventually(lambda: waiting(broker_url) == 0)
