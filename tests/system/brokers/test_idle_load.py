"""What an idle worker and its branch ask of Redis."""

import time
from collections import Counter

import pytest
import redis

from cyme.brokers.control.inspection import CeleryInspections
from cyme.models.records import Broker
from tests.redis_scripts import recorded_commands
from tests.system.post_office import PostOffice
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(300)]

WIDE = """
app.conf.broker_transport_options = {"priority_steps": list(range(10))}
names = [os.environ["POST_QUEUE"], *(f"q{number}" for number in range(49))]
app.conf.task_queues = {name: {"exchange": name, "routing_key": name} for name in names}
"""
COUNTDOWNS = 1_000

#: In a minute. A plain worker sends about 100 commands.
COMMANDS_MAX = 170
BYTES_MAX = 200_000


def without_fetching(commands):
    """Leave out the commands and scripts of the reliable fetch, which has its own tests."""
    is_fetching = False
    for each in commands:
        if each.client != "lua":
            is_fetching = any(b"unacked.cyme" in word for word in each.arguments)
        if not is_fetching:
            yield each


def test_polls_cost_little_with_many_queues_priorities_and_countdowns(
    start_branch, room, redis_url
):
    post = PostOffice(
        start_branch("--sup-interval", "10", timer_factor=1), room, redis_url, "", WIDE
    )
    with post.app, redis.Redis.from_url(redis_url) as client:
        for _ in range(COUNTDOWNS):
            post.send("stamp", countdown=3000)
        eventually(lambda: not client.exists(post.queue), 90)
    with recorded_commands(redis_url) as commands:
        end = time.monotonic() + 60
        eventually(lambda: time.monotonic() > end, 90)
    polls = list(without_fetching(commands))
    assert 0 < len(polls) <= COMMANDS_MAX, Counter(each.name for each in polls)
    assert sum(len(word) for each in polls for word in each.arguments) < BYTES_MAX

    inspection = CeleryInspections("test").inspect(Broker(redis_url), ["w1@branch1"], timeout_s=20)
    assert inspection.workers["w1@branch1"].scheduled == COUNTDOWNS
