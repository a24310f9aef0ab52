"""The parts that serve the fetcher: its loop, its waiting links, its lists and its keeper."""

import os
from math import inf
from types import SimpleNamespace
from unittest.mock import call

import pytest
from billiard.pool import ApplyResult
from billiard.process import BaseProcess
from celery.app.utils import Settings
from celery.concurrency.asynpool import AsynPool
from celery.worker.consumer import Consumer
from kombu.asynchronous import Hub
from kombu.transport import redis as kombu_redis
from kombu.utils.eventio import _poll
from kombu.utils.scheduling import cycle_by_name
from redis import ConnectionPool

from cyme.inside.worker.fetching import keeper, loop, waiting
from cyme.inside.worker.fetching.link import Link
from cyme.inside.worker.fetching.lists import Lists
from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.running_jobs import flush_unsent_jobs
from cyme.worker_protocol.sessions.returns import SILENT
from cyme.worker_protocol.sessions.store import Observer, SessionStore
from tests.additions.worker import timer_double
from tests.doubles import double, recorder


@pytest.fixture(params=["event loop", "greenlets"])
def joined(request, clock, monkeypatch):
    """A started loop, and the descriptors that the consumer polls."""
    monkeypatch.setattr(loop, "time", clock)
    polled = {}
    hub = poller = None
    timer = timer_double()
    if request.param == "event loop":
        hub = double(Hub, add_reader=polled.__setitem__, remove=polled.pop, on_tick=set())
    else:
        poller = double(_poll, register=polled.__setitem__, unregister=polled.pop)
    started = loop.Loop(
        double(Consumer, hub=hub, timer=timer),
        double(kombu_redis.MultiChannelPoller, poller=poller),
    )
    started.start(print)
    (fd,) = polled
    yield SimpleNamespace(loop=started, polled=polled, hub=hub, timer=timer, fd=fd)
    started.stop()


def was_woken(joined):
    try:
        return bool(os.read(joined.fd, 99))
    except BlockingIOError:
        return False


def test_a_stopped_loop_leaves_nothing_in_the_consumer(joined):
    joined.loop.add(999, print)
    assert set(joined.polled) == {joined.fd, 999}
    assert not joined.hub or joined.hub.on_tick == {print}
    joined.loop.stop()
    joined.loop.wake()
    assert joined.polled == {}
    assert not (joined.hub and joined.hub.on_tick)


def test_many_calls_wake_the_loop_once_and_none_of_them_blocks(joined):
    for _ in range(1000):
        joined.loop.wake()
    for _ in range(2):
        joined.loop.readers[joined.fd]()
    assert not was_woken(joined)


def test_only_an_earlier_time_sets_another_timer(joined, clock):
    for after_s in (inf, 5, 5, 7, 2, -1):
        joined.loop.wake_at(clock.now + after_s)
    assert was_woken(joined) is bool(joined.hub)
    joined.timer.call_after.call_args.args[1]()
    assert was_woken(joined)
    joined.loop.wake_at(clock.now + 9)
    assert [each.args[0] for each in joined.timer.call_after.mock_calls] == [5, 2, 0, 9]


# --- waiting links -------------------------------------------------------------------------------


@pytest.fixture
def lines(monkeypatch, clock, threads):
    links = [double(Link, fd=fd) for fd in range(3)]
    readers = {}
    monkeypatch.setattr(waiting, "Link", recorder(waiting.Link, side_effect=links))
    monkeypatch.setattr(waiting, "time", clock)
    monkeypatch.setattr(waiting, "threading", threads)
    made = waiting.WaitingLinks(
        None, double(loop.Loop, add=readers.__setitem__, remove=readers.pop)
    )
    made.links, made.readers = links, readers
    return made


def closed(lines):
    return [each.fd for each in lines.links if each.close.called]


def test_links_open_one_at_a_time_and_beside_the_consumer(lines, threads):
    for count in range(3):
        assert (lines.resize(3), lines.resize(3), len(threads.started)) == (count, count, 1)
        threads.started.pop()()
    assert (lines.resize(3), threads.started, closed(lines)) == (3, [], [])


def test_only_an_idle_link_is_closed_as_surplus(lines, threads):
    for _ in range(3):
        lines.open()
    lines.resize(3)
    busy = lines.acquire("mail")
    assert [lines.resize(0) for _ in range(3)] == [2, 1, 1]
    assert (list(lines.readers), busy.close.called, threads.started) == ([busy.fd], False, [])
    lines.release("mail")
    assert (lines.resize(0), closed(lines)) == (0, [0, 1, 2])


def test_a_refused_link_is_tried_again_after_a_pause(lines, threads, clock):
    lines.links[0].open.side_effect = ConnectionError
    lines.open()
    for pause_s, tries in ((waiting.REOPEN_PAUSE_S - 1, 0), (1, 1)):
        clock.sleep(pause_s)
        assert (lines.resize(1), len(threads.started)) == (0, tries)


def test_a_link_that_becomes_readable_without_a_wait_is_dropped(lines):
    lines.open()
    lines.resize(1)
    link = lines.acquire("mail")
    lines.readers[link.fd]()
    lines.release("mail")
    lines.readers[link.fd]()
    assert (link.read.mock_calls, closed(lines)) == ([call(link.receive())], [link.fd])


def test_a_link_that_opens_after_the_end_is_closed_too(lines):
    lines.open()
    lines.close()
    lines.open()
    assert closed(lines) == [0, 1]


# --- lists ---------------------------------------------------------------------------------------


def lists_of(queues, strategy="round_robin", priority=None):
    channel = double(
        kombu_redis.Channel, global_keyprefix="", priority_steps=[0, 3, 6], _q_for_pri="{}{}".format
    )
    channel.active_queues = channel._active_queues = queues
    channel._queue_cycle = cycle_by_name(strategy)(list(queues))
    settings = Settings({"task_default_priority": priority, "task_default_queue": "main"})
    lists = Lists(channel, settings)
    assert [lists.follow(), lists.follow()] == [True, False]
    return lists


@pytest.mark.parametrize(("priority", "step"), [(None, 0), (3, 3)])
def test_the_default_queue_is_likeliest_and_the_direct_one_least_likely(priority, step):
    keys = lists_of(["dq.w", "mail", "main", "zip"], priority=priority).by_likelihood()
    assert keys[:4] == [f"{queue}{step}" for queue in ("main", "mail", "zip", "dq.w")]


@pytest.mark.parametrize(
    ("strategy", "ranks"), [("round_robin", [0, 0, 1, 1, 2, 2]), ("priority", [0, 1, 2, 3, 4, 5])]
)
def test_a_tasks_priority_counts_before_the_order_of_the_queues(strategy, ranks):
    lists = lists_of(["b", "a"], strategy)
    sources = lists.in_order(lists.by_likelihood())
    assert [each.key for each in sources] == ["b0", "a0", "b3", "a3", "b6", "a6"]
    assert [each.rank for each in sources] == ranks


def test_the_lists_of_a_cancelled_consumer_are_forgotten():
    lists = lists_of(queues := ["a", "b"])
    queues.pop()
    assert (lists.follow(), lists.by_likelihood()) == (True, ["a0", "a3", "a6"])


# --- across connections --------------------------------------------------------------------------


def test_one_keeper_closes_silent_sessions_and_soon_repeats_a_failed_round(
    monkeypatch, clock, threads
):
    monkeypatch.setattr(keeper, "threading", threads)
    monkeypatch.setattr(keeper, "has_greenlets", lambda: False)
    monkeypatch.setattr(keeper, "Observer", lambda: double(Observer, silent=list))
    stores = [double(SessionStore), double(SessionStore)]
    monkeypatch.setattr(keeper, "SessionStore", recorder(SessionStore, side_effect=stores))
    renewing = keeper.Keeper(
        double(Messages, **{"keep.side_effect": [ConnectionError, ["dead"], []]}), Life()
    )
    for _ in stores:
        channel = double(kombu_redis.Channel)
        channel._get_pool.return_value = double(ConnectionPool, connection_kwargs={})
        renewing.follow(channel)
        (thread,) = threads.started
    usual_s = keeper.KEEPER_ROUND_PERIOD_S
    assert clock.pauses_of(thread, 3) == [usual_s, keeper.RETRY_S, usual_s]
    stores[-1].close_dead.assert_called_once_with("dead", SILENT)
    assert channel._get_pool().disconnect.call_count == 3


def test_an_older_pool_keeps_its_running_jobs_at_a_reconnect():
    def job(fd, *, is_alive=True, is_ready=False):
        process = double(BaseProcess, is_alive=lambda: is_alive)
        process.inqW_fd = fd  # Celery's pool adds it
        return double(ApplyResult, _write_to=process, ready=lambda: is_ready)

    jobs = {
        "runs": job(1),
        "ended": job(2, is_ready=True),
        "died": job(3, is_alive=False),
        "unsent": double(ApplyResult, _write_to=None),
    }
    pool = double(AsynPool, _cache=jobs, _busy_workers=set())
    flush_unsent_jobs(lambda _: jobs.clear(), pool)
    assert (list(jobs), pool._busy_workers) == (["runs"], {1})
