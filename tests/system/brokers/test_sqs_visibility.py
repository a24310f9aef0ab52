"""On SQS, a live worker keeps its messages, and those of a dead worker return."""

import base64
import json
import os
import signal
from functools import partial

import pytest

from cyme.inside.worker.sqs.visibility import EXTENSION_S_MIN
from tests.system.branches import lives
from tests.system.brokers.sqs_front import DENIED
from tests.system.brokers.sqs_shop import call, on_sqs, python_with
from tests.system.clusters import seconds_of, show
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

soak = pytest.mark.soak

#: The visibility timeout of the queue, and a task that outlasts it and its first extension.
SHORT_S, LONG_S = 6, 20


def with_timeout(seconds, **more):
    def options(port):
        attributes = {"VisibilityTimeout": str(seconds)}
        call(port, "CreateQueue", QueueName="celery", Attributes=attributes)
        return more

    return options


def visible(shop):
    """Take the messages that SQS shows, as a plain worker would."""
    url = call(shop.port, "GetQueueUrl", QueueName="celery")["QueueUrl"]
    return call(shop.port, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=1).get("Messages", [])


def assert_hidden_until(shop, word):
    def is_done():
        assert visible(shop) == []
        return shop.runs()[word]

    eventually(is_done, 120)


def polls(shop):
    return sum(action == "ReceiveMessage" and "/celery" in body for action, body in shop.front.seen)


def releases(shop):
    batches = [body for action, body in shop.front.seen if action.endswith("VisibilityBatch")]
    entries = [each for body in batches for each in json.loads(body)["Entries"]]
    return sum(each["VisibilityTimeout"] < EXTENSION_S_MIN for each in entries)


@soak
@pytest.mark.parametrize(
    ("pool", "kombu"), [("solo", None), ("eventlet", None), ("prefork", "5.2.4")]
)
def test_a_blocked_worker_keeps_its_messages_while_its_branch_is_away(pool, kombu):
    with on_sqs("task_acks_late=True", with_timeout(SHORT_S)) as shop:
        shop.python(f"mail.apply_async(['next'], countdown={3 * LONG_S})")
        shop.python(f"block.delay('long', {LONG_S})")
        own = {"python": python_with(kombu)} if kombu else {}
        shop.branch.put("/shop/instances/w1/", branch=shop.branches[1].name, pool=pool, **own)
        shop.ran("long", 120)
        shop.branches[1].kill()
        assert_hidden_until(shop, "long-done")
        eventually(lambda: shop.runs() == {"long": 1, "long-done": 1, "next": 1}, 90)
        assert shop.front.amazon.refused == []


@soak
def test_a_task_behind_a_long_one_goes_to_another_worker_and_runs_once():
    with on_sqs("task_acks_late=True", with_timeout(SHORT_S)) as shop:
        shop.python(f"block.delay('long', {3 * LONG_S}); mail.delay('next')")
        shop.branch.put("/shop/instances/w1/", pool="prefork")
        shop.ran("long", 120)
        shop.start("w2")
        shop.ran("next", 30)
        assert "long-done" not in shop.runs()
        shop.ran("long-done", 90)
        shop.python("mail.delay('last')")
        shop.ran("last", 30)
        assert shop.runs() == {"long": 1, "long-done": 1, "next": 1, "last": 1}


@soak
def test_a_worker_that_finishes_its_last_task_keeps_it_and_that_is_no_finding():
    with on_sqs("task_acks_late=True", with_timeout(SHORT_S)) as shop:
        shop.start("w1")
        shop.python(f"block.delay('long', {LONG_S + 10})")
        eventually(lambda: shop.front.count("ChangeMessageVisibilityBatch") >= 2, 60)
        assert "visibility_timeout is" not in shop.cyme("why", None)
        shop.branch.put("/shop/instances/w1/", is_enabled=False)
        assert_hidden_until(shop, "long-done")
        eventually(lambda: shop.front.count("DeleteMessage") == 1, 30)
        assert (shop.runs()["long"], releases(shop)) == (1, 0)


@soak
def test_the_tasks_of_a_killed_worker_return_once_its_branch_is_back():
    with on_sqs("task_acks_late=True") as shop:
        shop.start("w1", 1)
        shop.python("block.delay('long', 600); mail.delay('next')")
        uuid = shop.python("print(mail.apply_async(['later'], countdown=600).id)")
        shop.reaches(uuid, "RECEIVED")
        pid = shop.branch.main_pid("shop", "w1")
        shop.branches[1].kill()
        os.kill(pid, signal.SIGKILL)
        shop.branches[1].start()
        eventually(lambda: releases(shop) == 3, 60)
        eventually(lambda: shop.runs()["long"] == 2, 60)
        # The branch may have died before it stored the task, which is then unknown at first.
        path = f"/cluster/tasks/{uuid}/"
        eventually(lambda: shop.branch.ask("GET", path).json.get("returned"), 60)


@soak
@pytest.mark.parametrize("pool", ["threads", "gevent"])
def test_the_task_of_a_killed_worker_runs_again_within_ten_seconds(pool):
    with on_sqs("task_acks_late=True", lambda _: {"wait_time_seconds": 10}, timer_factor=1) as shop:
        shop.start("w1", pool=pool)
        shop.python("block.delay('long', 600)")
        shop.ran("long")
        os.kill(shop.branch.main_pid("shop", "w1"), signal.SIGKILL)
        runs_again = partial(eventually, lambda: shop.runs()["long"] == 2, 60)
        show("the task runs again", took_s := seconds_of(runs_again))
        assert took_s < 10


@soak
def test_the_open_poll_of_a_killed_worker_does_not_take_its_task_again():
    with on_sqs("task_acks_late=True", lambda _: {"wait_time_seconds": 20}) as shop:
        shop.start("w1", stop_timeout=1)
        shop.python("block.delay('long', 600)")
        shop.ran("long")
        eventually(lambda: polls(shop) > 1, 60)
        os.kill(shop.branch.main_pid("shop", "w1"), signal.SIGSTOP)  # it returns nothing itself
        shop.branch.put("/shop/instances/w1/", is_enabled=False)
        eventually(lambda: releases(shop), 60)
        shop.start("w2")
        eventually(lambda: shop.runs()["long"] == 2, 40)


@soak
def test_a_solo_worker_does_not_run_what_returned_while_its_answer_lay_unread():
    with on_sqs("task_acks_late=True", with_timeout(SHORT_S, wait_time_seconds=10)) as shop:
        call(shop.port, "CreateQueue", QueueName="other")
        shop.cyme("create queue other -a shop")
        shop.start("w1", pool="solo", queues=["celery", "other"])
        before = shop.front.count("ReceiveMessage")
        eventually(lambda: shop.front.count("ReceiveMessage") > before + 1, 60)
        shop.python(
            "block.apply_async(('long', 25), queue='other')\n"
            "while 'long' not in open(LEDGER).read(): time.sleep(0.05)\n"
            "mail.delay('next')".replace("LEDGER", repr(str(shop.ledger)))
        )
        shop.start("w2", queues=["celery"])
        shop.ran("next")
        eventually(lambda: shop.front.count("DeleteMessage") == 2, 60)
        shop.python("mail.apply_async(['last'], queue='other')")
        shop.ran("last")
        assert shop.runs()["next"] == 1


@soak
def test_a_countdown_runs_once_and_a_backoff_follows_an_extension():
    def options(port):
        with_timeout(SHORT_S)(port)
        url = call(port, "GetQueueUrl", QueueName="celery")["QueueUrl"]
        queue = {"url": url, "backoff_policy": {1: 900}, "backoff_tasks": ["weigh"]}
        return {"predefined_queues": {"celery": queue}}

    with on_sqs("task_acks_late=True, task_acks_on_failure_or_timeout=False", options) as shop:
        shop.start("w1")
        shop.python("weigh.apply_async(['x'], countdown=8); mail.apply_async(['y'], countdown=30)")
        assert_hidden_until(shop, "y")
        assert (shop.runs(), shop.front.count("ChangeMessageVisibility")) == ({"y": 1}, 1)


@soak
def test_the_tasks_of_a_deleted_instance_return():
    with on_sqs("task_acks_late=True") as shop:
        shop.start("w1", stop_timeout=1)
        shop.python("block.delay('long', 600)")
        shop.ran("long")
        pid = shop.branch.main_pid("shop", "w1")
        shop.cyme("delete instance w1 --yes", None)
        eventually(lambda: not lives(pid), 60)
        show("tasks return", seconds_of(lambda: eventually(lambda: visible(shop), 30)))


@soak
def test_a_task_that_ran_at_three_deaths_waits_and_its_neighbour_does_not():
    with on_sqs("task_acks_late=True") as shop:
        shop.python("block.delay('fatal', 600); mail.apply_async(['later'], countdown=600)")
        for death, (name, branch) in enumerate([("w1", 0), ("w2", 1), ("w3", 0)], 1):
            shop.start(name, branch, stop_timeout=1)
            eventually(lambda n=death: shop.runs()["fatal"] == n, 60)
            os.kill(shop.branch.main_pid("shop", name), signal.SIGSTOP)  # it returns nothing itself
            shop.branch.put(f"/shop/instances/{name}/", is_enabled=False)
            eventually(lambda n=death: releases(shop) == min(2 * n, 5), 60)
        [message] = eventually(lambda: visible(shop), 30)
        assert "later" in base64.b64decode(message["Body"]).decode()
        assert (visible(shop), releases(shop)) == ([], 5)


@soak
def test_a_worker_that_may_not_extend_runs_its_tasks_and_the_timeout_is_a_finding():
    with on_sqs("task_acks_late=True", with_timeout(3)) as shop:
        shop.front.faults = {"ChangeMessageVisibilityBatch": DENIED}
        shop.start("w1", min_concurrency=2, max_concurrency=2)
        shop.cyme("send shop mail long 100")
        eventually(lambda: "its visibility_timeout is 3 s" in shop.cyme("why", None), 60)
