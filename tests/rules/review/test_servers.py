"""The items about brokers and containers."""

import pytest

from cyme.models.broker import RABBITMQ, SQS
from cyme.models.inspection import Container, RedisInfo, StoredResults
from cyme.watching.diagnosis.rules.drops import SAMPLES_MAX
from cyme.watching.review.rules.items import Check
from tests.rules.diagnosis.builders import active, looks, scheduled
from tests.rules.review.builders import Past, facts, outcome, run, task, worker

MIB = 2**20
LATE = {"acks_late": True}

# --- the memory of Redis -------------------------------------------------------------------------


def drops(*used_mib, every_s=60.0, **info):
    info = {"max_bytes": 100 * MIB, "policy": "allkeys-lru", "machine_bytes": 999 * MIB} | info
    return looks(*(RedisInfo(used_bytes=it * MIB, **info) for it in used_mib), every_s=every_s)


def of_redis(*used_mib, results=None, address=("-h", "r"), **info):
    broker = {"drops": drops(*used_mib, **info), "address": address}
    return outcome(Check.REDIS_FILLING, facts(broker=broker, results=results))


def test_results_that_fill_a_redis():
    results = StoredResults(database=1, size_bytes=25 * MIB, expires_s=None)
    item = of_redis(10, 20, 30, results=results)
    assert "30% of its maxmemory, and evicts waiting tasks (allkeys-lru)" in item.reason
    assert item.evidence[1:] == (
        "It has grown by 600M an hour for 2 min.",
        "Results take about 25M, and never expire.",
    )
    assert item.distance == "At this rate, it is full in 7 min."
    assert item.cure == "app.conf.result_expires = app.conf.CELERY_RESULT_EXPIRES = 200"
    assert item.advice.endswith("sed 's/.*/EXPIRE & 200/' | redis-cli -h r -n 1")
    assert of_redis(45, 45, 85, results=results, max_bytes=50 * MIB).cure.startswith("redis-cli")
    assert of_redis(45, results=results, max_bytes=50 * MIB).cure.endswith("= 3600")


def test_the_cure_shortens_an_expiry_that_is_short_already():
    results = StoredResults(database=0, size_bytes=80 * MIB, expires_s=400)
    assert of_redis(90, results=results).cure.endswith("= 100")


def test_a_redis_without_a_known_address_gets_no_command():
    results = StoredResults(database=0, size_bytes=80 * MIB, expires_s=None)
    for item in (of_redis(90, results=results, address=()), of_redis(90, address=())):
        assert "redis-cli" not in item.cure + item.advice


RAISE = "redis-cli -h r config set maxmemory 200mb"


@pytest.mark.parametrize(
    ("info", "harm", "cure"),
    [
        ({"policy": "noeviction"}, "refuses new tasks", RAISE),
        ({"policy": "volatile-lru"}, "evicts results and then", RAISE),
        ({"machine_bytes": 150 * MIB}, "evicts waiting tasks", ""),
        ({"address": ()}, "evicts waiting tasks", ""),
        ({"max_bytes": 0, "machine_bytes": 100 * MIB}, "the system kills it", ""),
    ],
)
def test_a_redis_that_is_nearly_full(info, harm, cure):
    item = of_redis(88, **info)
    assert harm in item.reason
    assert (item.distance, item.cure) == ("A backlog of 12M fills it.", cure)


def test_a_backlog_and_a_trend_that_is_too_short_for_a_forecast_are_no_item():
    assert of_redis(10, 60, 10, 10, 70, 10) is True
    assert of_redis(10, 11, 12) is True


def test_a_redis_that_hides_its_memory_has_not_passed_and_another_broker_has_no_such_check():
    assert "does not report its memory" in of_redis(0, max_bytes=0, machine_bytes=0)
    assert outcome(Check.REDIS_FILLING, facts(kind=RABBITMQ)) is False


def test_the_samples_have_a_bound_and_belong_to_one_server():
    many = drops(*range(500))
    assert len(many.samples) <= SAMPLES_MAX
    assert many.growth().bytes_per_s == pytest.approx(MIB / 60)
    assert len(drops(1, 2, 3, every_s=1.0).samples) == 1
    assert len(many.after(RedisInfo(server="new"), 0, many.at + 60).samples) == 1


# --- timeouts ------------------------------------------------------------------------------------


def near(check, own, runs=(), run_s=1, **more):
    return outcome(check, facts(task(Past().runs(run_s), own, runs=runs), **more))


def test_a_countdown_near_the_visibility_timeout():
    runs = [run(5, countdown_s=3000, wait_s=None)]
    item = near(Check.VISIBILITY_TIMEOUT_NEAR, worker(), runs)
    assert item.reason == "mail has countdowns of up to 50 min."
    assert item.distance == "With 10 min more, Redis delivers it again and it runs twice."
    assert item.cure == 'app.conf.broker_transport_options["visibility_timeout"] = 6000'
    for cure in ({"visibility_timeout_s": 6000}, {"keeps_messages": True}):
        assert near(Check.VISIBILITY_TIMEOUT_NEAR, worker(**cure), runs) is True


def test_a_run_counts_only_if_it_is_acknowledged_late():
    assert near(Check.VISIBILITY_TIMEOUT_NEAR, worker(active(4000))) is True
    item = near(Check.VISIBILITY_TIMEOUT_NEAR, worker(active(4000), options=LATE))
    assert item.reason == "mail runs for up to 67 min and is acknowledged late."
    assert item.distance.startswith("That is past the limit")


@pytest.mark.parametrize(
    ("broker", "timeout"), [({}, "visibility_timeout"), ({"kind": RABBITMQ}, "consumer_timeout")]
)
def test_no_line_makes_a_task_acknowledge_later_than_its_broker_allows(broker, timeout):
    item = near(Check.EARLY_ACK, worker(stop_timeout_s=10), run_s=4000, **broker)
    assert (item.cure, f"First raise the {timeout}" in item.advice) == ("", True)
    assert near(Check.EARLY_ACK, worker(stop_timeout_s=10), run_s=60, **broker).cure


def test_each_broker_has_only_its_own_timeout():
    assert near(Check.VISIBILITY_TIMEOUT_NEAR, worker(), kind=RABBITMQ) is False
    assert near(Check.CONSUMER_TIMEOUT_NEAR, worker()) is False
    assert "its own timeout" in near(Check.VISIBILITY_TIMEOUT_NEAR, worker(), kind=SQS)


def test_a_countdown_near_the_consumer_timeout():
    own = worker(scheduled(1500))
    item = near(Check.CONSUMER_TIMEOUT_NEAR, own, kind=RABBITMQ)
    assert "consumer_timeout, max(3000000," in item.cure
    assert near(Check.CONSUMER_TIMEOUT_NEAR, worker(scheduled(600)), kind=RABBITMQ) is True
    newer = {"rabbitmq_version": (4, 3)}
    assert "quorum queue" in near(Check.CONSUMER_TIMEOUT_NEAR, own, kind=RABBITMQ, broker=newer)


def test_a_delivery_that_has_outlasted_the_default_shows_a_raised_timeout():
    late = worker(options=LATE)
    assert near(Check.CONSUMER_TIMEOUT_NEAR, late, [run(5000, 4000)], kind=RABBITMQ) is True
    assert near(Check.CONSUMER_TIMEOUT_NEAR, late, [run(5000, 1700)], kind=RABBITMQ) is not True


# --- containers ----------------------------------------------------------------------------------


def contained(peak_mib=None, slots=8, is_plain=True, least=None, **limits):
    own = worker(
        slots=slots,
        is_plain=is_plain,
        container=Container(**limits),
        least_slots=least,
        main_bytes=60 * MIB,
        model={"group": "mails"},
    )
    runs = [run(each, peak_bytes=peak_mib and peak_mib * MIB) for each in range(3)]
    return outcome(Check.TOO_MANY_PROCESSES, facts(task(Past().runs(1), own, runs=runs)))


def test_more_processes_than_the_quota_carries():
    throttled = {"processors": 1.5, "periods": 1000, "throttled": 400}
    item = contained(**throttled)
    assert (item.subject, item.cure) == ("mails", "--concurrency 2")
    assert item.reason == "w1 has 8 processes and a quota of 1.5 CPU."
    assert contained(least=1, **throttled).cure == "--autoscale 2,1"
    assert contained(is_plain=False, least=1, **throttled).cure == "cyme autoscale w1 2 1"
    assert contained(is_plain=False, least=8, **throttled).cure == "cyme autoscale w1 2 2"
    assert contained(slots=2, **throttled) is True
    assert contained(**throttled | {"throttled": 100}) is True  # its tasks wait for others


def test_more_processes_than_the_memory_carries():
    item = contained(200, memory_bytes=1024 * MIB)
    assert item.evidence == ("A run of mail typically needs 200M.",)
    assert item.distance == "With 5 such runs at once, the kernel may kill a process."
    assert item.cure == "--concurrency 4"
    assert contained(200, slots=4, memory_bytes=1024 * MIB) is True


def test_a_plain_worker_reports_no_limits():
    assert "cyme_worker.attach" in outcome(Check.TOO_MANY_PROCESSES, facts(workers=[worker()]))


# --- versions ------------------------------------------------------------------------------------


def with_versions(rabbitmq, *celery):
    workers = [worker(name=f"w{n}", model={"celery": it}) for n, it in enumerate(celery)]
    known = facts(workers=workers, kind=RABBITMQ, broker={"rabbitmq_version": rabbitmq})
    return outcome(Check.CELERY_TOO_OLD, known)


def test_a_celery_that_the_next_rabbitmq_refuses():
    item = with_versions((4, 2), "5.5.3", "5.7.0", "5.6.1")
    assert item.reason == "Celery 5.5.3 does not work with the defaults of RabbitMQ 4.3."
    assert item.evidence == ("w0 and w2 run with it on RabbitMQ 4.2.",)
    assert with_versions((4, 2), "5.7.0") is True
    assert with_versions((3, 13), "5.5.3") is True
    assert "no heartbeats" in with_versions((4, 2), "")
