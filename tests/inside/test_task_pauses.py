"""Real workers hold back a paused task, or the calls with a paused value, and go on with others."""

import pytest

from tests.inside.limited_shop import opened
from tests.system.marks import RABBITMQ, REDIS

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]


@pytest.fixture(params=[REDIS, RABBITMQ])
def url(request):
    return request.getfixturevalue(f"{request.param}_url")


@pytest.mark.parametrize(
    ("url", "numbers"),
    [
        pytest.param("redis", {"at_once": 1}, marks=pytest.mark.redis, id="redis-one-limit"),
        pytest.param(
            "rabbitmq", {"at_once": 1}, marks=pytest.mark.rabbitmq, id="rabbitmq-one-limit"
        ),
        pytest.param("redis", {}, marks=[pytest.mark.redis, pytest.mark.soak], id="redis-no-limit"),
        pytest.param(
            "rabbitmq",
            {"at_once": 1, "per": "tenant"},
            marks=[pytest.mark.rabbitmq, pytest.mark.soak],
            id="rabbitmq-same-argument",
        ),
        pytest.param(
            "redis",
            {"at_once": 1, "per": "then"},
            marks=[pytest.mark.redis, pytest.mark.soak],
            id="redis-other-argument",
        ),
    ],
    indirect=["url"],
)
@pytest.mark.long
def test_a_paused_value_waits_and_the_limit_holds_before_and_after(url, tmp_path, numbers):
    with opened(url, tmp_path) as shop:
        shop.set_limit(**numbers, paused_for=("tenant=7",))
        shop.start("prefork")
        for number in range(8):
            shop.send(f"held-{number}", 7)
            shop.send(f"free-{number}", tenant="b")
        free = [f"free-{number}" for number in range(8)]
        shop.until(lambda: shop.names("end") == free and shop.usage() == (0, 8))
        shop.stays(lambda: shop.names("start") == free, 0.5)

        shop.set_limit(**numbers)
        shop.until(lambda: len(shop.names("end")) == 16 and shop.usage() == (0, 0))
        assert len(shop.names("start")) == 16
        assert not numbers or shop.most_at_once() == 1
        assert "Traceback" not in shop.output()


@pytest.mark.soak
def test_the_last_worker_leaves_paused_calls_in_their_line(url, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.set_limit(at_once=0)
        shop.start("prefork")
        shop.send("held")
        shop.until(lambda: shop.usage() == (0, 1))
        shop.workers[0].terminate()
        shop.workers[0].wait(60)
        assert shop.usage() == (0, 1)


@pytest.mark.soak
def test_a_pause_reaches_tasks_that_already_wait_for_the_limit(url, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.set_limit(at_once=1)
        shop.start("prefork")
        shop.send("first", "a", held=True)
        shop.until(lambda: shop.names("start") == ["first"])
        shop.send("a", "a")
        shop.send("b", "b")
        shop.until(lambda: shop.usage() == (1, 2))

        shop.set_limit(at_once=1, paused_for=("tenant=a",))
        shop.open("a")
        shop.until(lambda: shop.names("end") == ["b", "first"] and shop.usage() == (0, 1))

        shop.set_limit(at_once=0)
        shop.send("c", "c")
        shop.send("free", task="other")
        shop.until(lambda: shop.names("other") == ["free"] and shop.usage() == (0, 2))
        shop.stays(lambda: shop.names("start") == ["b", "first"], 0.5)

        shop.set_limit()
        shop.until(lambda: shop.names("end") == ["a", "b", "c", "first"])
