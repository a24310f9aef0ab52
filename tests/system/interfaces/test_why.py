"""Queues that are stuck on purpose: the right cause is named first, and none where all is well."""

import time
from urllib.parse import quote

import pytest
from celery import Celery, chain

from cyme.client import Client
from tests import servers
from tests.launches import APP_DIRECTORY
from tests.own_servers import free_port
from tests.system.clusters import know_each_other, together
from tests.system.marks import BROKERS, RABBITMQ, REDIS, only_on
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

FOR_EVER = 3600

#: The queues that are fine, and the tasks that are sent to them before each question.
WELL = {
    "empty": [],
    "one": [0.1],
    "short": [0.01] * 30,
    "mixed": [0.3, 0.01, 0.01, 0.2],
    "slow": [1.0, 1.0],
    "burst": [0.05] * 60,
    "few": [0.5] * 3,
    "quick": [0.0] * 100,
    "steady": [0.1] * 10,
    "well": [0.2] * 8,
}


class Shop:
    """A branch to which each test adds the workers that it needs, and a producer of tasks."""

    def __init__(self, branch, url):
        self.branch = branch
        self.url = url

    def add(self, name, **how):
        """Create an instance with a queue of its name, unless it exists; wait until it runs."""
        if name not in self.branch.get("/shop/instances/"):
            self.branch.put(f"/shop/queues/{name}/")
            self.branch.put(f"/shop/instances/{name}/", queues=name, **how)
        if how.get("is_enabled", True):
            self.branch.running("shop", name)

    def send(self, queue, task, *args, times=1, url=None, **options):
        with Celery(broker=url or self.url, set_as_current=False) as celery:
            for _ in range(times):
                sent = celery.send_task(task, args, queue=queue, ignore_result=True, **options)
        return sent.id

    def why(self, subject=""):
        return self.branch.get(f"/cluster/why/?subject={quote(subject)}")

    def comes_to(self, subject, cause, timeout_s=60):
        """Wait until a cause is named first; return it."""
        diagnoses = []

        def first():
            diagnoses[:] = [self.why(subject)]
            return diagnoses[0]["stuck"] and diagnoses[0]["findings"][0]["cause"] == cause

        try:
            eventually(first, timeout_s)
        except AssertionError:
            raise AssertionError((subject, cause, diagnoses)) from None
        return diagnoses[0]["findings"][0]


def delete_queue(url, queue):
    with Celery(broker=url, set_as_current=False) as celery, celery.connection() as way:
        channel = way.default_channel
        channel.queue_purge(queue)  # on Redis nothing else deletes it
        channel.queue_delete(queue)
        if url.startswith("redis"):
            kinds = ("binding", "binding_permanent")
            channel.client.delete(*(f"_kombu.{kind}.{queue}" for kind in kinds))


@pytest.fixture(scope="module", params=BROKERS)
def url(request):
    with servers.redis_database() if request.param == "redis" else servers.rabbitmq() as url:
        yield url


@pytest.fixture(scope="module")
def shop(url):
    with together(branch1=("--broker", url)) as (branch,):
        shop = Shop(branch, url)
        branch.put("/shop/", celery_app="stuck_app", workdir=str(APP_DIRECTORY), pool="threads")
        yield shop


@pytest.mark.soak
@only_on(REDIS, "url")
def test_a_task_in_a_greenlet_shows_where_it_waits(shop):
    shop.add("green", pool="gevent", max_concurrency=2)
    uuids = [shop.send("green", "nap", FOR_EVER) for _ in range(2)]

    def waits():
        reply = shop.branch.ask("GET", f"/cluster/tasks/{uuids[1]}/stack/")
        return reply.json if reply.status == 200 else None

    [greenlet] = eventually(waits)["threads"]
    assert "nap" in [frame["function"] for frame in greenlet["frames"]]


@pytest.mark.feature("diagnosis")
def test_nobody_consumes_from_the_queue(shop):
    shop.branch.put("/shop/queues/lonely/")
    shop.send("lonely", "nap", 1, times=3)
    assert "3 messages" in shop.comes_to("lonely", "no-consumer")["evidence"][0]["text"]


def test_tasks_were_sent_to_a_name_with_a_slip(shop):
    shop.add("spare")
    shop.send("spares", "nap", 1, times=2)
    try:
        assert "spares" in shop.comes_to("spare", "no-consumer")["reason"]
        command = shop.comes_to("spares", "no-consumer")["command"]
        assert command.endswith(" && cyme create consumer spare spares")
    finally:
        delete_queue(shop.url, "spares")


@pytest.mark.soak
@only_on(RABBITMQ, "url")
def test_all_slots_are_busy_and_then_one_worker_holds_what_another_could_do(shop):
    shop.add("holder")
    shop.add("spare")
    uuid = shop.send("holder", "nap", FOR_EVER)
    shop.send("holder", "late_nap", 1, times=4)
    assert "nap" in shop.comes_to("holder", "slots-busy")["reason"]
    assert shop.why(uuid)["findings"] == []
    stats = shop.branch.get("/shop/queues/holder/stats/")
    assert (stats["waiting"], stats["depth"], stats["reserved"]) == (4, 2, 2)

    stack = shop.branch.get(f"/cluster/tasks/{uuid}/stack/")
    assert stack["threads"][0]["frames"][0]["function"] == "nap"
    (worker,) = shop.branch.get("/cluster/tasks/running/?instance=holder")
    assert [each["state"] for each in worker["tasks"]] == ["active", "reserved", "reserved"]
    assert worker["tasks"][0]["uuid"] == uuid

    shop.branch.put("/shop/instances/spare/queues/holder/")
    # If other tests have shown that naps are short, this one must run for a minute first.
    assert shop.comes_to("holder", "tasks-held", 120)["command"] == "cyme restart holder"


@pytest.mark.soak
@only_on(REDIS, "url")
def test_a_worker_takes_nothing_from_its_queue(shop):
    shop.add("stalled")
    with Celery(broker=shop.url, set_as_current=False) as celery:
        celery.control.broadcast("stall", destination=["stalled@branch1"], reply=True, limit=1)
    shop.send("stalled", "nap", 1, times=3)
    assert shop.comes_to("stalled", "consumer-stalled")["command"] == "cyme restart stalled"


def test_no_worker_knows_the_task(shop):
    shop.add("spare")
    uuid = shop.send("spare", "napp")
    assert "it knows nap" in shop.comes_to("spare", "task-not-registered")["reason"]
    assert shop.comes_to(uuid, "task-not-registered")["tasks"] == [uuid]


@pytest.mark.soak
@only_on(RABBITMQ, "url")
def test_workers_refuse_a_serializer_and_discard_what_has_expired(shop):
    shop.add("picky", pool="solo")
    shop.send("picky", "nap", 3)
    late = shop.send("picky", "nap", 0, expires=1)
    assert shop.comes_to("picky", "tasks-expired")["tasks"] == [late]
    pickled = shop.send("picky", "nap", 0, serializer="pickle")
    assert shop.comes_to("picky", "message-refused")["tasks"] == [pickled]


@pytest.mark.soak
@only_on(REDIS, "url")
def test_the_rest_of_a_failed_chain_is_never_sent(shop):
    shop.add("chained")
    with Celery(broker=shop.url, set_as_current=False) as celery:
        steps = [celery.signature(name, queue="chained") for name in ("broken", "nap")]
        last = chain(*steps, app=celery).apply_async()
    assert shop.comes_to(last.id, "workflow-broken")["tasks"] == [last.parent.id]
    assert "workflow-broken" in [each["cause"] for each in shop.why()["findings"]]


@pytest.mark.soak
@only_on(RABBITMQ, "url")
def test_a_rate_limit_holds_others_up(shop):
    shop.add("limited")
    shop.send("limited", "limited", times=4)
    shop.send("limited", "nap", 0.1, times=4)
    assert "1/m" in shop.comes_to("limited", "prefetch-full")["reason"]


@pytest.mark.soak
def test_tasks_with_a_countdown_hold_others_up(shop):
    shop.add("planned", extra_config="worker_prefetch_multiplier=2 worker_eta_task_limit=2")
    shop.send("planned", "nap", 1, times=4, countdown=FOR_EVER)
    shop.send("planned", "nap", 0.1, times=4)
    assert "ETA" in shop.comes_to("planned", "prefetch-full")["reason"]


@pytest.mark.soak
def test_a_task_ends_each_worker_that_takes_it(shop):
    shop.add("deadly", pool="solo", disabled_additions=["reliable-fetch"])
    uuid = shop.send("deadly", "deadly")
    # Without that addition, Redis gives it to the next worker only after its visibility_timeout.
    if shop.url.startswith("redis"):
        assert shop.comes_to("deadly", "tasks-stranded")["tasks"] == [uuid]
        return
    assert shop.comes_to("deadly", "task-ends-workers")["command"] == f"cyme cancel {uuid}"
    assert shop.branch.post(f"/cluster/tasks/{uuid}/cancel/").status == 202
    assert shop.branch.post("/shop/instances/deadly/restart/").status == 200
    shop.branch.running("shop", "deadly")
    eventually(lambda: not shop.why("deadly")["stuck"])


def test_the_instance_is_stopped(shop):
    shop.add("stopped", is_enabled=False)
    shop.send("stopped", "nap", 1, times=3)
    assert shop.comes_to("stopped", "instance-not-running")["command"] == "cyme start stopped"


@pytest.mark.feature("mutes")
def test_a_muted_finding_is_listed_apart_until_its_mute_ends(shop):
    shop.add("resting", is_enabled=False)
    shop.send("resting", "nap", 1)
    shop.comes_to("resting", "instance-not-running")
    with Client(shop.branch.url) as client:
        mute = client.mutes.add("instance-not-running", "resting")
        diagnosis = shop.why("resting")
        assert diagnosis["findings"] == []
        assert [each["cause"] for each in diagnosis["muted"]] == ["instance-not-running"]
        client.mutes.delete(mute.id)
    shop.comes_to("resting", "instance-not-running")


@pytest.mark.soak
def test_tasks_were_sent_to_another_place_on_the_server(shop):
    shop.add("well", max_concurrency=4)
    other = f"{shop.url.rpartition('/')[0]}/{'0' if shop.url.startswith('redis') else '/'}"
    queue = f"lost-{free_port()}"
    shop.branch.put(f"/shop/queues/{queue}/")
    shop.branch.put(f"/shop/instances/well/queues/{queue}/")
    shop.send(queue, "nap", 1, times=2, url=other)
    try:
        assert "the same server" in shop.comes_to(queue, "sent-elsewhere")["reason"]
    finally:
        delete_queue(other, queue)


@pytest.mark.soak
def test_nothing_is_reported_of_queues_that_are_fine(shop):
    shop.add("well", max_concurrency=4)
    for queue in WELL:
        shop.branch.put(f"/shop/queues/{queue}/")
        shop.branch.put(f"/shop/instances/well/queues/{queue}/")
    for _ in range(3):
        for queue, naps in WELL.items():
            for seconds in naps:
                shop.send(queue, "nap", seconds)
            began = time.monotonic()
            diagnosis = shop.why(queue)
            assert not diagnosis["stuck"], (queue, diagnosis)
            assert time.monotonic() - began < 10


@pytest.mark.soak
@pytest.mark.parametrize("url", [REDIS], indirect=True)
def test_redis_delivers_again_what_takes_longer_than_its_visibility_timeout(shop):
    options = "'{\"visibility_timeout\": 5}'"
    settings = f"broker_transport_options={options}"
    shop.add("keeping", extra_config=settings)
    shop.add("patient", extra_config=settings, disabled_additions=["reliable-fetch"])
    for queue in ("keeping", "patient"):
        shop.send(queue, "nap", 1, countdown=FOR_EVER)
    assert "5 s" in shop.comes_to("patient", "visibility-timeout")["reason"]
    assert not shop.why("keeping")["stuck"]


@pytest.mark.soak
def test_a_branch_that_hangs_keeps_nobody_from_finding_out(redis_url):
    with together(one=("--broker", redis_url), two=("--broker", redis_url)) as (one, two):
        one.put("/shop/")
        one.put("/shop/queues/orders/")
        with Celery(broker=redis_url, set_as_current=False) as celery:
            celery.send_task("shop.sell", queue="orders", ignore_result=True)
        missing = []
        for asked, hanging in ((one, two), (two, one)):
            eventually(lambda asked=asked: Shop(asked, redis_url).why("orders")["stuck"])
            hanging.pause()
            for subject in ("orders", ""):
                diagnosis = Shop(asked, redis_url).why(subject)
                assert "no-consumer" in [each["cause"] for each in diagnosis["findings"]], diagnosis
                missing += [gap for gap in diagnosis["unknown"] if "reads the task events" in gap]
            hanging.wake()
            know_each_other([one, two])
        # One of them reads the events of the broker, so the other does without these.
        assert len(missing) == 2, missing
