"""What a broker shows of plain workers and their queues, without an answer of theirs."""

import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager

import gevent
import kombu
import pytest

from cyme.brokers.control.surveys import CelerySurveys
from cyme.errors import AWAIT_LOAD, BrokerUnavailable
from cyme.models.records import Broker, BrokerOptions
from cyme.watching.workers.interfaces import WORKER_SURVEY_TIMEOUT_S
from tests.launches import unique
from tests.waiting import eventually

APP = """
from celery import Celery
app = Celery(broker={url!r})
app.conf.update(control_exchange={name!r}, task_default_queue={name!r})
app.conf.control_queue_exclusive = False  # otherwise RabbitMQ refuses a second worker of one name
app.worker_main(["worker", "-Psolo", "-nw@box", "--without-mingle", "--without-gossip"])
"""


@contextmanager
def worker(broker):
    code = APP.format(url=broker.url, name=broker.options.control_exchange)
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def own(url):
    return Broker(url, options=BrokerOptions(control_exchange=unique("shop")))


@pytest.mark.long
def test_a_silent_worker_is_connected_until_it_ends(url):
    broker, surveys = own(url), CelerySurveys("test")

    def connected():
        return surveys.connected(broker, ["w@box", "gone@box"], others=0)

    assert connected() == set()
    with worker(broker) as process:
        eventually(lambda: surveys.nodes(broker, wait_s=0.5))
        os.kill(process.pid, signal.SIGSTOP)
        assert connected() == {"w@box"}
    eventually(lambda: connected() == set())


@pytest.mark.long
def test_each_worker_of_a_shared_name_reports_its_statistics(url):
    broker, surveys = own(url), CelerySurveys("test")

    def pids():
        namesakes = surveys.namesakes(broker, ["w@box"], timeout_s=1.0)["w@box"]
        return {each.pid for each in namesakes.profiles}

    with worker(broker) as first, worker(broker) as second:
        eventually(lambda: pids() == {first.pid, second.pid})


@pytest.mark.redis
@pytest.mark.parametrize("part", ["serialize", "decoder_of"])
def test_a_roll_call_reports_a_slow_load_before_its_survey_ends(redis_url, part):
    surveys = CelerySurveys("test", **{part: lambda *_: time.sleep(15)})
    with (
        gevent.Timeout(0.9 * WORKER_SURVEY_TIMEOUT_S, AssertionError),
        pytest.raises(BrokerUnavailable) as error,
    ):
        surveys.roll_call(own(redis_url), enables_events=True, wait_s=0.5)
    assert error.value.suggests(AWAIT_LOAD)


@pytest.mark.long
@pytest.mark.redis
def test_two_workers_of_one_name_are_noticed(redis_url):
    broker, surveys = own(redis_url), CelerySurveys("test")
    with worker(broker):
        eventually(lambda: surveys.nodes(broker, wait_s=0.5))
        assert not surveys.roll_call(broker, enables_events=True, wait_s=0.5).shared
        with worker(broker):
            eventually(
                lambda: (
                    surveys.roll_call(broker, enables_events=True, wait_s=0.5).shared == {"w@box"}
                )
            )


@pytest.mark.redis
@pytest.mark.parametrize("priority", [0, 6])
@pytest.mark.parametrize("transport", [{}, {"global_keyprefix": "shop:"}])
def test_a_message_that_has_passed_through_a_queue_is_noticed(redis_url, transport, priority):
    broker = Broker(redis_url, options=BrokerOptions(transport=repr(transport)))
    surveys, name = CelerySurveys("test"), unique("orders")
    with kombu.Connection(redis_url, transport_options=transport) as connection:
        queue = connection.SimpleQueue(name, no_ack=True)
        assert surveys.passed(broker, {name}) is None
        assert surveys.passed(broker, {name}) == set()
        queue.put("passes", priority=priority)
        queue.get_nowait()
        assert surveys.passed(broker, {name}) == {name}
        queue.put("waits", priority=priority)
        assert surveys.passed(broker, {name}) is None
        queue.get_nowait()
        assert not surveys.passed(broker, set()), "it was seen to wait"


@pytest.mark.redis
def test_a_delivery_is_counted_although_no_worker_reports_it(redis_url):
    broker, surveys = Broker(redis_url), CelerySurveys("test")
    before = surveys.deliveries(broker)
    with kombu.Connection(redis_url) as connection:
        queue = connection.SimpleQueue(unique("orders"))
        for _ in range(3):
            queue.put("dropped")
            queue.get_nowait().ack()
    assert surveys.deliveries(broker) >= before + 3


@pytest.mark.redis
def test_a_survey_of_a_redis_opens_one_connection_and_keeps_none(redis_url, monkeypatch):
    broker, surveys = own(redis_url), CelerySurveys("test")
    opened = []
    connect = kombu.Connection._establish_connection
    monkeypatch.setattr(
        kombu.Connection, "_establish_connection", lambda it: opened.append(it) or connect(it)
    )
    surveys.roll_call(broker, enables_events=True, wait_s=0.05)
    surveys.profiles(broker, ["w@box"], timeout_s=0.05)
    assert surveys.deliveries(broker) is not None
    assert [each.connected for each in opened] == [False]

    surveys.profiles(broker, ["w@box"], timeout_s=0.05)  # outside a survey
    assert [each.connected for each in opened] == [False, False]
