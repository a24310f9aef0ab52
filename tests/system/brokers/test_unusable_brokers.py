"""A broker that can never work is refused when its app is created."""

import pytest

from tests.branch.running import start_refused
from tests.system.brokers.shop import Shop


@pytest.mark.soak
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
    assert "created" not in shop.cyme("events")


@pytest.mark.soak
def test_a_program_asks_for_the_check_and_a_fleet_file_gets_it(start_branch):
    shop = Shop([start_branch()], "broker_url='memory://'", {})
    app = f'[apps.shop]\ncelery_app = "shop"\nworkdir = "{shop.code}"\n'
    (fleet := shop.room / "cyme.toml").write_text(app)
    assert "only inside one process" in shop.cyme(f"apply -f {fleet} --yes", None)
    assert shop.branch.get("/") == []
    shop.branch.put("/other/", celery_app="shop", workdir=str(shop.code))
    own = 'is_enabled = false\nbroker = "redis://127.0.0.1:1"'
    fleet.write_text(f"{app}[apps.shop.instances.w1]\n{own}")
    shop.cyme(f"apply -f {fleet} --yes")
    assert shop.branch.get("/") == ["other", "shop"]


@pytest.mark.soak
def test_a_relayed_broker_cannot_be_watched(room):
    start_refused(
        room, 2, "cannot be watched", arguments=("--watch", "--broker", "sqla+sqlite:///b")
    )
