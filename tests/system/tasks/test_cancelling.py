"""A cancel reaches the tasks that match wherever they wait, and its counts are what happens."""

from datetime import UTC, datetime, timedelta

import pytest
from celery import chain, group

from tests.system.branches import lives
from tests.system.marks import BROKERS, RABBITMQ, REDIS
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]


def block(post, label="first"):
    """Keep the worker's one slot busy until ``release``."""
    uuid = post.send("sort", label)
    eventually(lambda: label in post.runs("sort"), 30)
    return uuid


def release(post, label="first"):
    """Free the slot, and wait until the worker has been through its queue."""
    post.send("stamp", f"after-{label}")
    (post.place / label).touch()
    eventually(lambda: f"after-{label}" in post.runs("stamp"), 60)


@pytest.mark.parametrize("broker", BROKERS)
@pytest.mark.long
@pytest.mark.feature("cancelling")
def test_waiting_tasks_are_cancelled_and_later_ones_run(open_post, broker):
    post = open_post(broker)
    for number in range(5):
        post.send("mail", f"eta{number}", countdown=3600)
    block(post)
    for number in range(1200):
        post.send("mail", number)
        if number % 400 == 0:
            post.send("stamp", number)

    forecast = post.cyme("cancel -a post --name post.mail --dry-run")
    if broker == "redis":
        assert forecast.startswith("1205 tasks would be cancelled. ")
        assert forecast.endswith(" post.mail ... and 1155 more.")
    else:
        assert "8 tasks would be cancelled" in forecast
        assert f"Up to 1199 messages in {post.queue} may match too" in forecast
        assert "1208 tasks would be cancelled" in post.cyme("cancel -a post --dry-run")
    assert post.result("cancel -a post --name post.mail --yes") == "1205 tasks are cancelled."
    assert post.result("cancel -a post --name post.mail --yes") == "0 tasks are cancelled."
    eventually(lambda: len(post.tasks("state=REVOKED&name=post.mail")) >= 8)
    post.send("mail", "later")
    release(post)
    assert post.runs("mail") == ["later"]
    # On RabbitMQ, the worker may get a later message while a cancel has the earlier ones.
    stamps = post.runs("stamp") if broker == "redis" else sorted(post.runs("stamp"))
    assert stamps == ["0", "400", "800", "after-first"]

    with post.stopped():
        post.send("mail", "offline")
        assert post.result(f"cancel --queue {post.queue} --yes") == "1 task is cancelled."
        post.send("mail", "latest")
    eventually(lambda: post.runs("mail") == ["later", "latest"], 30)


@pytest.mark.soak
@pytest.mark.parametrize("broker", BROKERS)
def test_an_id_of_the_application_is_free_after_its_message_and_a_restart(open_post, broker):
    post = open_post(broker)
    for turn in ("first", "second"):
        post.send("mail", "cancelled", task_id="sync", countdown=3600)
        eventually(lambda: post.tasks("state=RECEIVED&name=post.mail"), 30)
        post.cyme("cancel sync")
        with post.stopped():
            post.send("mail", turn, task_id="sync")
        eventually(lambda turn=turn: post.tasks("state=SUCCESS") and turn in post.runs("mail"), 30)
    assert post.runs("mail") == ["first", "second"]


@pytest.mark.soak
@pytest.mark.parametrize("broker", [RABBITMQ])
def test_another_app_keeps_its_task_of_a_cancelled_id(open_post, broker):
    post = open_post(broker)
    env = post.env | {"POST_QUEUE": f"{post.queue}-twin"}
    post.branch.put("/twin/", celery_app="post", workdir=str(post.place), env=env)
    post.branch.put("/twin/instances/w2/")
    post.branch.running("twin", "w2")
    block(post)
    for number in range(9):  # more than the worker reserves
        post.send("stamp", number)
    post.send("mail", "cancelled", task_id="sync")
    post.cyme("cancel sync -a post")
    post.send("mail", "twin", task_id="sync", queue=env["POST_QUEUE"])
    eventually(lambda: post.runs("mail") == ["twin"], 30)
    release(post)
    post.send("mail", "later", task_id="sync")
    eventually(lambda: post.runs("mail") == ["twin", "later"], 30)


@pytest.mark.soak
@pytest.mark.parametrize("broker", [REDIS])
def test_a_group_is_cancelled_by_its_id(open_post, broker):
    post = open_post(broker)

    def mails(label):
        single = [post.app.signature("post.mail", (label,)) for _ in range(9)]
        links = [post.app.signature("post.mail", (label,), immutable=True) for _ in range(2)]
        return group([*single, chain(*links, app=post.app)], app=post.app).apply_async().id

    block(post)
    unwanted, _ = mails("unwanted"), mails("wanted")
    assert "10 tasks are cancelled" in post.cyme(f"cancel {unwanted}")
    release(post)
    eventually(lambda: len(post.runs("mail")) == 11, 30)
    with post.stopped():
        post.cyme(f"cancel {mails('offline')}")
    release(post, "second")
    assert post.runs("mail") == ["wanted"] * 11


@pytest.mark.soak
@pytest.mark.parametrize("delivery_limit", [0, 1])
def test_a_cancel_costs_a_quorum_queue_no_message(open_post, delivery_limit):
    post = open_post("rabbitmq")
    arguments = {"x-queue-type": "quorum", "x-delivery-limit": delivery_limit}
    with post.stopped(), post.app.connection_for_write() as connection:
        connection.default_channel.queue_delete(post.queue)
        post.app.amqp.queues.add(post.queue, queue_arguments=arguments)
        _, unwanted, _ = post.send("mail", 0), post.send("stamp", 1), post.send("mail", 2)
        declare = connection.default_channel.queue_declare
        eventually(lambda: declare(post.queue, passive=True).message_count == 3)
        by_name = "cancel -a post --name post.stamp --yes"
        if delivery_limit:
            printed = [post.result(by_name) for _ in range(3)]
            assert printed == ["1 task is cancelled.", *["0 tasks are cancelled."] * 2]
        else:
            assert f"not cancelled: 3 messages in {post.queue}." in post.cyme(by_name, code=8)
            post.cyme(f"cancel {unwanted}")
    release(post)
    assert (post.runs("mail"), post.runs("stamp")) == (["0", "2"], ["after-first"])


@pytest.mark.soak
def test_terminate_ends_a_task_that_ignores_term_and_its_child(open_post):
    post = open_post("redis")
    uuid = post.send("stubborn")
    eventually(lambda: len(post.runs("stubborn")) == 2, 30)
    assert "keeps running" in post.cyme(f"cancel {uuid}")
    assert all(lives(int(pid)) for pid in post.runs("stubborn"))
    assert post.cyme(f"cancel {uuid} --terminate") == f"The task {uuid} is ended."
    assert not any(lives(int(pid)) for pid in post.runs("stubborn"))
    release(post)
    assert [each["uuid"] for each in post.tasks("state=REVOKED")] == [uuid]


@pytest.mark.soak
@pytest.mark.parametrize(
    ("broker", "pool"),
    [("rabbitmq", "threads"), ("redis", "solo"), ("redis", "gevent")],
)
def test_every_pool_discards_waiting_tasks_and_says_whether_it_ended_one(open_post, broker, pool):
    post = open_post(broker, pool=pool)
    running = block(post)
    eventually(lambda: post.tasks("state=STARTED"))
    for number in range(10):
        post.send("mail", number)
    if pool == "gevent":
        printed = post.result("cancel -a post --terminate --yes")
        assert printed == "11 tasks are cancelled. 1 of them had started and was ended."
    else:
        printed = post.cyme("cancel -a post --terminate --yes", code=8)
        assert printed.startswith("10 tasks are cancelled.")
        assert "Not ended: 1 task on w1@branch1" in printed
    release(post)
    assert post.runs("mail") == []
    assert post.runs("sorted") == ([] if pool == "gevent" else ["first"])
    state = "REVOKED" if pool == "gevent" else "SUCCESS"
    eventually(lambda: post.branch.get(f"/cluster/tasks/{running}/")["state"] == state)


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["solo", "gevent"])
def test_a_worker_that_cannot_list_its_messages_is_named_with_their_number(open_post, pool):
    post = open_post("rabbitmq", pool=pool)
    block(post)
    for number in range(20):
        post.send("mail", number)
    printed = post.cyme("cancel -a post --name post.mail --yes", code=8)
    release(post)
    cancelled, most = int(printed.split()[0]), int(printed.partition("Up to ")[2].split()[0])
    assert len(post.runs("mail")) == 20 - cancelled <= most


@pytest.mark.soak
def test_hundreds_of_tasks_that_wait_for_a_slot_of_a_grown_pool_are_discarded(open_post):
    post = open_post("rabbitmq", min_concurrency=1, max_concurrency=3)
    for label in "abc":
        post.send("sort", label)
    eventually(lambda: len(post.runs("sort")) == 3, 60)
    eta = datetime.now(UTC) + timedelta(seconds=10)  # a worker takes any number of such tasks
    for number in range(600):
        post.send("mail", number, eta=eta)
    eventually(lambda: post.branch.get("/cluster/tasks/running/")[0]["reserved"] > 0, 30)
    assert post.result("cancel -a post --name post.mail --yes") == "600 tasks are cancelled."
    release(post, "a")
    block(post, "d")
    assert post.runs("mail") == []
    assert post.branch.instance("post", "w1")["restarts"] == 0


@pytest.mark.soak
def test_hundreds_of_prefetched_tasks_are_discarded_without_exhausting_the_stack(open_post):
    post = open_post("redis", extra_config="worker_prefetch_multiplier=900")
    block(post)
    for number in range(800):
        post.send("mail", number)
    eventually(lambda: len(post.tasks("state=RECEIVED")) == 500, 30)
    assert post.result("cancel -a post --name post.mail --yes") == "800 tasks are cancelled."
    log = post.branch.workers_directory / "w1" / "worker.log"
    eventually(lambda: log.read_text().count("Discarding revoked task") == 800, 30)
    release(post)
    assert post.runs("mail") == []
    assert "RecursionError" not in log.read_text()
