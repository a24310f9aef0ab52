"""A broker that can never work is refused when its app is created."""

import pytest

from tests.branch.running import start_refused
from tests.system.brokers.shop import Shop


@pytest.mark.rare
@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("rediscluster://127.0.0.1:1/0", "hash tag"),
        ("zookeeper://127.0.0.1:1", "kazoo"),
        ("rabbit://127.0.0.1:1", "No such transport"),
    ],
)
def test_the_app_is_not_created(start_branch, url, reason):
    shop = Shop([start_branch()], f"broker_url={url!r}", {})
    assert reason in shop.create(code=2)
    assert shop.branch.get("/") == []


@pytest.mark.rare
def test_a_relayed_broker_cannot_be_watched(room):
    start_refused(
        room, 2, "cannot be watched", arguments=("--watch", "--broker", "sqla+sqlite:///b")
    )
