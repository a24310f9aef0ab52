"""With only a URL, a watch reaches all lists of a queue, and no list of another one."""

from contextlib import closing

import pytest
from kombu import Connection, Exchange, Queue

from cyme.brokers.connection import redis_layouts
from cyme.brokers.connection.redis_layouts import (
    CHECK_PERIOD_S,
    SEARCH_PERIOD_S,
    STATED_S,
    layouts_of,
    learn_layouts,
)
from cyme.brokers.connection.redis_lists import MESSAGE_BYTES_MAX
from cyme.brokers.connection.redis_scans import KEYS_AT_ONCE
from cyme.brokers.control.strays import strays
from cyme.brokers.control.surveys import CelerySurveys
from cyme.brokers.priorities import Layout
from cyme.brokers.queues.browser import KombuBrowser
from cyme.brokers.queues.probe import KombuProbe
from cyme.models.inspection import StraySearch
from tests.adapters.redis import REDIS, redis_with

T = 60.0
PRETIX = {"sep": ":", "priority_steps": [0, 4, 8]}
OPTIONS = [
    PRETIX,
    {"priority_steps": list(range(10))},
    {"sep": "|", "priority_steps": [0, 5, 9]},
    {"sep": "::", "priority_steps": [0, 5, 9], "global_keyprefix": "shop:"},
]
SEARCH = StraySearch(known=frozenset({"mail"}), queues=("mail",))


@pytest.fixture(autouse=True)
def _in_a_watch(_nothing_is_known_of_any_broker):
    learn_layouts()


@pytest.fixture
def probe(redis):
    with closing(KombuProbe(REDIS, "b1")) as probe:
        yield probe


def send(options, *priorities, queue="mail", url=REDIS.url, binds=True):
    """Send a task for each priority as an application does. Its id is that priority."""
    with Connection(url, transport_options=options) as connection:
        if binds:
            Queue(queue, Exchange("shop"), f"{queue}.#")(connection).declare()
        for each in priorities:
            headers = {"id": str(each), "task": "send"}
            connection.Producer().publish([[], {}, {}], queue, headers=headers, priority=each)


def status(probe, queue="mail"):
    observed = probe.poll([queue], timeout_s=T)[queue]
    return observed.depth, observed.depth_doubt


def browse(broker=REDIS):
    with KombuBrowser("b1").browse(broker, ["mail"], may_take=False, timeout_s=T) as tasks:
        return [each.uuid for each in tasks], tasks.unreadable


def fill_with_a_cache(redis, commands):
    redis.keys.update({f"cache.{number}": "" for number in range(commands * KEYS_AT_ONCE)})


@pytest.mark.parametrize("binds", [True, False])
@pytest.mark.parametrize("options", OPTIONS)
def test_without_a_worker_every_reader_reaches_all_priorities(any_redis, options, binds):
    send(options, 9, 0, 5, url=any_redis.broker.url, binds=binds)
    broker = redis_with(any_redis.broker, global_keyprefix=options.get("global_keyprefix", ""))
    assert browse(broker) == (["0", "5", "9"], {})
    with closing(KombuProbe(broker, "b1")) as probe:
        assert status(probe) == (3, "")
        assert [it.uuid for it in probe.waiting("mail", count=2, timeout_s=T)] == ["0", "5"]
        assert probe.purge("mail", count_max=3, timeout_s=T) == 3
    assert browse(broker) == ([], {})


def test_a_queue_that_is_named_like_a_priority_is_neither_counted_nor_purged(redis, probe):
    send({}, 0, queue="gpu")
    send({}, 0, 0, queue="gpu:1")
    redis.keys |= {"gpu:2": ["of another program"], "gpu:3": "a text"}
    assert status(probe, "gpu") == (1, "")
    assert probe.purge("gpu", count_max=9, timeout_s=T) == 1
    assert {"gpu:1", "gpu:2", "gpu:3"} <= redis.keys.keys()


def test_a_list_whose_message_is_too_large_counts_once_its_separator_is_known(redis, probe):
    redis.keys["mail:4"] = ["x" * (MESSAGE_BYTES_MAX + 1)]
    assert status(probe) == (0, "the list 'mail:4' may have one of its priorities")
    send(PRETIX, 8)
    status(probe)
    assert status(probe) == (2, "")


def test_a_large_redis_is_searched_in_small_steps_and_the_depth_says_so(redis, probe, clock):
    fill_with_a_cache(redis, redis_layouts.SCANS_MAX + 1)
    send({"sep": "|"}, 3, binds=False)
    depth, doubt = status(probe)
    assert (depth, "could not search all keys" in doubt) == (0, True)
    assert doubt in browse()[1]["mail"]
    assert len(redis.arguments_of("SCAN")) == redis_layouts.SCANS_MAX
    clock.advance(SEARCH_PERIOD_S)
    assert status(probe) == (1, "")


def test_a_usual_separator_or_a_binding_needs_no_scan(redis, probe):
    redis.forbidden.add("SCAN")
    assert status(probe)[1]
    send(PRETIX, 5, binds=False)
    assert status(probe) == (1, "")
    send({"sep": "|"}, 3, queue="shop")
    assert status(probe, "shop") == (1, "")


def test_the_queues_of_a_large_redis_are_named_in_the_end(redis):
    fill_with_a_cache(redis, 101)
    send(PRETIX)
    surveys = CelerySurveys("b1")
    assert [surveys.named_queues(REDIS) for _ in range(2)] == [{"celery"}, {"celery", "mail"}]


def test_a_queue_with_a_worker_costs_no_scan_and_one_more_command_now_and_then(redis, probe, clock):
    layouts_of(REDIS).note_worker(["mail"], Layout(":", (0, 4, 8)))
    status(probe)
    redis.asked.clear()
    status(probe)
    clock.advance(CHECK_PERIOD_S)
    status(probe)
    assert [each[0] for each in redis.asked if each[0] != "PING"] == ["EXISTS"] * 3


def test_lists_that_the_workers_do_not_read_are_named_beside_the_depth(probe, clock, connected):
    layouts_of(REDIS).note_worker(["mail"], Layout())
    send(PRETIX, 0, 5, 5)
    depth, doubt = status(probe)
    assert (depth, doubt.endswith("do not read have 2 more messages")) == (1, True)
    assert browse() == (["0", "5", "5"], {})
    (stray,) = strays(connected(REDIS), REDIS, "test", SEARCH)
    assert (stray.name, stray.depth, stray.is_priority) == ("mail", 2, True)
    clock.advance(STATED_S)
    assert status(probe) == (3, "")
    assert list(strays(connected(REDIS), REDIS, "test", SEARCH)) == []


def test_the_priorities_of_an_unknown_queue_are_strays_of_that_queue(connected):
    send(PRETIX, 5, queue="reports")
    assert [each.name for each in strays(connected(REDIS), REDIS, "test", SEARCH)] == ["reports"]


def test_a_watch_sends_to_lists_that_the_workers_read(redis, connected):
    layouts_of(REDIS).note_worker(["mail"], Layout(":", (0, 4, 8)))
    send(PRETIX, queue="reports")
    producer = connected(REDIS).Producer()
    producer.publish("", "mail", priority=5)
    producer.publish("", "reports.#", exchange="shop", priority=5)
    lists = {key for key, value in redis.keys.items() if isinstance(value, list)}
    assert lists == {"mail:4", "reports"}


def test_a_branch_that_is_no_watch_goes_by_its_options(probe, monkeypatch):
    monkeypatch.setattr(redis_layouts._learned, "is_on", False)
    send(PRETIX, 0, 5)
    assert status(probe) == (1, "")
