"""Periodic tasks across an outage in which the broker loses its data."""

import json
import time
from contextlib import contextmanager

import pytest
import redis

from cyme.watching.schedules.broker_schedules import LAST_HOLDER_WAIT_S
from tests.own_servers import answers, free_port, redis_server
from tests.system.clusters import know_each_other
from tests.waiting import eventually

# The holder must return within a few seconds, which a busy machine does not allow.
pytestmark = [pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(240)]


@contextmanager
def empty_redis(directory, port):
    directory.mkdir()
    with redis_server(directory, port=port), redis.Redis(port=port, retry=None) as client:
        eventually(lambda: answers(client))
        yield client


def waiting_runs(client):
    """Return the due times of the runs in the queue, which no worker consumes."""
    return [json.loads(each)["headers"]["cyme_due"] for each in client.lrange("ticks", 0, -1)]


def test_no_run_is_sent_twice_if_another_branch_reaches_the_broker_first(start_branch, room):
    port = free_port()
    with empty_redis(room / "before", port) as client:
        branches = {name: start_branch(name=name, timer_factor=1) for name in ("b1", "b2")}
        know_each_other(list(branches.values()))
        first = branches["b1"]
        first.put("/clock/", broker=f"redis://127.0.0.1:{port}/0")
        first.put("/clock/queues/ticks/")
        first.put("/clock/schedules/tick/", task="clock.tick", every=1, queue="ticks")
        eventually(lambda: len(waiting_runs(client)) > 5, 60)
        (taken,) = first.get("/events/?follow=0&kind=schedules.taken&limit=1")
        before = waiting_runs(client)

    # The outage outlasts the time that the others give the holder.
    time.sleep(LAST_HOLDER_WAIT_S + 1)
    holder = branches[taken["branch"]]
    holder.pause()
    with empty_redis(room / "after", port) as client:
        time.sleep(LAST_HOLDER_WAIT_S / 2)  # the other branch asks for the empty lease meanwhile
        holder.wake()
        after = eventually(lambda: waiting_runs(client), 60)

    assert not set(before) & set(after)
