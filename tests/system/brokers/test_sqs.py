"""Amazon SQS as people set it up, and faults there. moto stands in for Amazon."""

import json
import os
import shlex
import signal
import time

import gevent
import pytest

from tests import own_servers
from tests.system.branches import lives
from tests.system.brokers.shop import Shop
from tests.system.brokers.sqs_front import DENIED, THROTTLED
from tests.system.brokers.sqs_shop import call, on_sqs, python_with
from tests.system.clusters import know_each_other, seconds_of, show
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]


@pytest.mark.soak
@pytest.mark.parametrize("kombu", ["5.3.7", "5.4.2", "5.5.4"])
def test_an_earlier_kombu_takes_tasks_from_both_queues_through_a_restart(kombu):
    """Other stories have the lowest version and 5.6."""
    with on_sqs() as shop:
        shop.start("w1", python=python_with(kombu))
        for step in ("first", "second"):
            shop.cyme(f"send shop mail {step}")
            shop.cyme(f"send shop mail {step}-direct --queue dq.w1")
            shop.ran(step)
            shop.ran(f"{step}-direct")
            shop.cyme("restart w1 --wait")


@pytest.mark.soak
def test_a_predefined_fifo_queue_is_all_that_a_worker_and_its_gate_need():
    def predefined(port):
        made = call(port, "CreateQueue", QueueName="mail.fifo", Attributes={"FifoQueue": "true"})
        return {"predefined_queues": {"mail.fifo": {"url": made["QueueUrl"]}}}

    with on_sqs("task_default_queue='mail.fifo'", predefined) as shop:
        shop.front.faults = {"CreateQueue": DENIED, "ListQueues": DENIED}
        shop.start("w1")
        uuid = shop.cyme("send shop weigh parcel")
        shop.reaches(uuid, "FAILURE")
        shop.ledger.with_suffix(".mended").touch()
        shop.cyme(f"retry {uuid}")
        shop.ran("parcel")
        shop.cyme(f"deploy shop workdir={shop.release('v2')} --gate selftest --watch 1")
        assert "predefined_queues" in shop.cyme("send shop mail direct --queue dq.w1", None)
        assert (shop.front.count("CreateQueue"), shop.front.count("ListQueues")) == (1, 0)
        eventually(lambda: "Nothing is stuck" in shop.cyme("why", None), 60)


@pytest.mark.soak
def test_a_user_who_may_not_create_or_purge_queues_uses_those_that_exist():
    with on_sqs() as shop:
        for name in ("celery", "parked"):
            call(shop.port, "CreateQueue", QueueName=name)
        shop.front.faults = {"CreateQueue": DENIED, "PurgeQueue": DENIED}
        shop.start("w1")
        shop.cyme("send shop mail first")
        shop.ran("first")
        shop.cyme("create queue parked -a shop")
        shop.cyme("send shop mail parked --queue parked")
        eventually(lambda: shop.depth("parked") == 1, 60)
        assert "AccessDenied" in shop.cyme("purge parked -a shop --yes", None)


@pytest.mark.soak
def test_a_user_who_may_not_list_queues_learns_the_remedy():
    with on_sqs() as shop:
        shop.front.faults = {"ListQueues": DENIED}
        shop.branch.put("/shop/instances/w1/")
        eventually(lambda: "allow sqs:ListQueues, or name" in shop.cyme("why", None), 60)
        assert "Start it" not in shop.cyme("why", None)


@pytest.mark.soak
def test_a_slow_start_and_a_distant_broker_are_no_outage():
    with on_sqs("slow=time.sleep(2)") as shop:
        shop.front.delay_s = 0.6
        for name in "abcd":
            call(shop.port, "CreateQueue", QueueName=name)
            shop.branch.put(f"/shop/queues/{name}/")
        shop.branch.put("/shop/instances/w1/", queues=list("abcd"))
        shop.python("mail.apply_async(['far'], queue='d')")
        answers = []
        eventually(lambda: answers.append(shop.cyme("why", None)) or shop.runs()["far"], 90)
        assert [each for each in answers if "cannot be used" in each] == []
        eventually(lambda: shop.depth("d") == 0, 60)


@pytest.mark.soak
def test_a_worker_outlives_server_errors_and_is_silent_while_they_last():
    with on_sqs(timer_factor=1) as shop:
        shop.start("w1")
        pid = shop.branch.main_pid("shop", "w1")
        shop.front.faults = {"ReceiveMessage": (503, {})}
        eventually(lambda: shop.branch.instance("shop", "w1")["state"] == "unresponsive", 120)
        shop.front.faults = {}
        shop.python("mail.delay('after')")
        shop.ran("after")
        shop.branch.running("shop", "w1")
        assert shop.branch.main_pid("shop", "w1") == pid


@pytest.mark.soak
@pytest.mark.parametrize(
    ("fault", "pool"), [(None, "prefork"), ((503, {}), "gevent")], ids=["silence", "error"]
)
def test_a_worker_whose_request_went_wrong_takes_tasks_again(fault, pool):
    with on_sqs(timer_factor=1) as shop:
        shop.start("w1", pool=pool)
        pid = shop.branch.main_pid("shop", "w1")
        shop.front.faults, asked = {"ReceiveMessage": fault}, shop.front.count("ReceiveMessage")
        eventually(lambda: shop.front.count("ReceiveMessage") > asked, 30)
        time.sleep(3)  # for the requests of the other queue
        shop.front.faults = {}
        shop.python("mail.delay('after')")
        show("tasks run again", seconds_of(lambda: shop.ran("after", 200)))
        assert pool != "prefork" or shop.branch.main_pid("shop", "w1") == pid


@pytest.mark.soak
def test_a_throttled_worker_polls_slowly_and_goes_on():
    with on_sqs(transport=lambda _: {"polling_interval": 0.01}) as shop:
        shop.start("w1", pool="threads")
        pid, asked = shop.branch.main_pid("shop", "w1"), shop.front.count("ReceiveMessage")
        shop.front.faults = {"ReceiveMessage": THROTTLED}
        took_s = seconds_of(
            lambda: eventually(lambda: shop.front.count("ReceiveMessage") > asked + 8, 90)
        )
        shop.front.faults = {}
        shop.python("mail.delay('after')")
        shop.ran("after")
        assert took_s > 1
        assert shop.branch.main_pid("shop", "w1") == pid


@pytest.mark.soak
def test_the_direct_queue_is_created_without_the_attributes_of_fifo_queues():
    attributes = {"ContentBasedDeduplication": "true", "MessageRetentionPeriod": "600"}
    options = {"sqs-creation-attributes": attributes}
    with on_sqs("task_default_queue='mail.fifo'", lambda _: options) as shop:
        shop.start("w1")
        shop.cyme("send shop mail direct --queue dq.w1")
        shop.ran("direct")
        created = {
            body["QueueName"]: body["Attributes"].keys() & attributes.keys()
            for action, text in shop.front.seen
            if action == "CreateQueue" and (body := json.loads(text))
        }
        assert created == {"mail.fifo": set(attributes), "dq-w1": {"MessageRetentionPeriod"}}


@pytest.mark.soak
def test_a_queue_with_hidden_messages_is_not_empty():
    with on_sqs() as shop:
        url = call(shop.port, "CreateQueue", QueueName="parked")["QueueUrl"]
        shop.cyme("create queue parked -a shop")
        call(shop.port, "SendMessage", QueueUrl=url, MessageBody="taken")
        call(shop.port, "ReceiveMessage", QueueUrl=url, VisibilityTimeout=900)
        call(shop.port, "SendMessage", QueueUrl=url, MessageBody="delayed", DelaySeconds=900)
        stats = "/shop/queues/parked/stats/"
        eventually(lambda: shop.branch.ask("GET", stats).json.get("hidden") == 2, 60)
        assert shop.depth("parked") == 0
        assert "still has 2" in shop.cyme("wait queue parked -a shop --wait-timeout 1", 7)
        assert "2 more that the broker hides" in shop.cyme("why parked -a shop", None)
        assert "Deleted 2" in shop.cyme("purge parked -a shop --yes")
        shop.cyme("wait queue parked -a shop --wait-timeout 60")


def with_backoff(port):
    made = call(port, "CreateQueue", QueueName="celery", Attributes={"VisibilityTimeout": "900"})
    backoff = {"backoff_policy": {1: 15}, "backoff_tasks": ["weigh", "mail"]}
    return {"predefined_queues": {"celery": {"url": made["QueueUrl"], **backoff}}}


@pytest.mark.soak
def test_a_failed_task_is_cancelled_during_its_backoff():
    with on_sqs("task_acks_late=True, task_acks_on_failure_or_timeout=False", with_backoff) as shop:
        shop.start("w1")
        uuids = shop.python("print(*(weigh.delay(each).id for each in ('one', 'other')))").split()
        for uuid in uuids:
            shop.reaches(uuid, "FAILURE")
        shop.cyme(f"cancel {uuids[0]}", None)
        shop.cyme("cancel -a shop --name weigh --yes", None)
        shop.ledger.with_suffix(".mended").touch()
        eventually(lambda: shop.front.count("DeleteMessage") == 2, 60)
        assert shop.runs() == {}


@pytest.mark.soak
def test_a_stopping_worker_returns_all_its_tasks_in_spite_of_a_backoff_policy():
    with on_sqs("task_acks_late=True", with_backoff) as shop:
        shop.start("w1")
        uuids = shop.python("print(*(mail.delay(n, 600 * (n == 0)).id for n in range(4)))").split()
        shop.reaches(uuids[0], "STARTED")
        for uuid in uuids[1:]:
            shop.reaches(uuid, "RECEIVED")
        shop.branch.put("/shop/instances/w1/", is_enabled=False)
        shop.start("w2")
        eventually(lambda: shop.runs() == {"1": 1, "2": 1, "3": 1}, 60)


@pytest.mark.soak
def test_events_wait_for_a_branch_that_is_away():
    with on_sqs() as shop:
        shop.start("w1", 1, pool="gevent")
        pid = shop.branch.main_pid("shop", "w1")
        shop.branches[1].kill()
        uuids = shop.python("print(*(mail.delay('away').id for _ in range(5)))").split()
        eventually(lambda: shop.runs()["away"] == 5, 60)
        shop.branches[1].start()
        for uuid in uuids:
            shop.reaches(uuid, "SUCCESS")
        shop.branch.running("shop", "w1")
        assert shop.branch.main_pid("shop", "w1") == pid


@pytest.mark.soak
def test_a_stopped_worker_leaves_no_open_request_that_hides_a_task():
    with on_sqs(transport=lambda _: {"wait_time_seconds": 12}) as shop:
        shop.start("w1")
        shop.branch.put("/shop/instances/w1/", is_enabled=False)
        eventually(lambda: shop.branch.instance("shop", "w1")["state"] == "stopped", 60)
        shop.python("mail.delay('after')")
        shop.start("w1", is_enabled=True)
        shop.ran("after")


WAITING_SENDER = """
import pathlib, time
mail.delay("warm")
pathlib.Path("ready").touch()
deadline = time.monotonic() + 120
while not pathlib.Path("send").exists() and time.monotonic() < deadline:
    time.sleep(0.02)
mail.delay("paused")
"""


@pytest.mark.soak
@pytest.mark.parametrize("kombu", [None, "5.6.2"])
def test_a_paused_queue_leaves_no_open_request_that_hides_a_task_or_polls_twice(kombu):
    own = {"python": python_with(kombu)} if kombu else {}
    with on_sqs(transport=lambda _: {"wait_time_seconds": 10, "polling_interval": 0.1}) as shop:
        shop.start("w1", **own)
        pid = shop.branch.main_pid("shop", "w1")

        def polls():
            return sum(a == "ReceiveMessage" and "/celery" in body for a, body in shop.front.seen)

        def next_poll():
            before = polls()
            eventually(lambda: polls() > before, 60)

        def toggle(verb, kind):
            before = shop.cyme("events").count(kind)
            shop.cyme(f"{verb} celery -a shop")
            eventually(lambda: shop.cyme("events").count(kind) > before, 30)

        # On a busy machine, a sender needs longer for its start than the open request lasts.
        sending = gevent.spawn(shop.python, WAITING_SENDER)
        eventually((shop.code / "ready").exists, 60)
        shop.ran("warm")
        next_poll()
        toggle("pause", "instance.cancel")
        (shop.code / "send").touch()
        sending.get(timeout=60)
        eventually(lambda: shop.front.count("ChangeMessageVisibility"), 30)
        toggle("resume", "instance.consume")
        shop.ran("paused")
        for _ in range(2):
            toggle("pause", "instance.cancel")
            toggle("resume", "instance.consume")
        next_poll()
        assert seconds_of(lambda: [next_poll() for _ in range(2)]) > 15
        assert shop.branch.main_pid("shop", "w1") == pid


@pytest.mark.soak
def test_an_app_without_an_application_requests_urls(start_branch, target):
    with own_servers.moto_server() as (_, port):
        shop = Shop([start_branch()], "", own_servers.aws_variables(port))
        url = f"sqs://made-up:made-up@127.0.0.1:{port}"
        settings = shlex.quote('broker_transport_options={"is_secure": false}')
        shop.branch.put("/shop/", broker=url, env=shop.env, extra_config=settings)
        shop.branch.put("/shop/queues/urls/")
        shop.start("w1", queues=["urls"])
        assert "GET was here" in shop.cyme(f"queue shop urls {target.url}/ -X GET --wait")


@pytest.mark.soak
def test_a_paused_worker_is_replaced_and_a_broken_release_goes_back():
    with on_sqs(timer_factor=1) as shop:
        shop.start("w1")
        pid = shop.branch.main_pid("shop", "w1")
        os.kill(pid, signal.SIGSTOP)

        def replace():
            eventually(lambda: not lives(pid), 200)
            shop.branch.running("shop", "w1")

        show("paused worker replaced", replaced_s := seconds_of(replace))
        deploy = f"deploy shop workdir={shop.release('v2', is_good=False)} --gate selftest"
        show("broken release back", back_s := seconds_of(lambda: shop.cyme(deploy, 1)))
        assert replaced_s < 100
        assert back_s < 60


@pytest.mark.soak
def test_a_silent_broker_is_reported_and_restarts_no_worker():
    with on_sqs(timer_factor=1) as shop:
        shop.start("w1")
        shop.start("w2", 1, pool="gevent")
        shop.server.send_signal(signal.SIGSTOP)
        eventually(lambda: "cannot be used" in shop.cyme("why", None), 120)
        time.sleep(120)
        shop.server.kill()
        restarts = [shop.branch.instance("shop", each)["restarts"] for each in ("w1", "w2")]
        assert restarts == [0, 0], shop.cyme("events")


@pytest.mark.soak
@pytest.mark.timeout(1200)
def test_no_task_is_lost_through_restarts_moves_and_a_restart_of_the_branch():
    with on_sqs("task_acks_late=True", timer_factor=1) as shop:
        shop.start("w1", min_concurrency=2, max_concurrency=2)
        shop.start("w2", 1, pool="threads", max_concurrency=2)
        uuids = []
        steps = [
            "restart w1 --wait",
            "move w1 branch2",
            "move w1 branch1",
            None,
            "restart w2 --wait",
        ]
        for step in steps:
            numbers = range(len(uuids), len(uuids) + 150)
            uuids += shop.python(f"print(*(mail.delay(n, 0.05).id for n in {numbers}))").split()
            if step is None:
                shop.branch.stop()
                shop.branch.start()
                know_each_other(shop.branches)
            else:
                shop.cyme(step)
            for name in ("w1", "w2"):
                shop.branch.running("shop", name, 120)
        eventually(lambda: len(shop.runs()) == len(uuids), 400)
        show("tasks that ran twice", shop.runs().total() - len(uuids), "")
        for uuid in uuids:
            shop.reaches(uuid, "SUCCESS", is_everywhere=True)
