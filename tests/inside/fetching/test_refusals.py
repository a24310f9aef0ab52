"""A real worker outlives an access rule that takes away what only Cyme needs."""

import signal

import pytest

from tests.inside.limited_shop import WAIT_S, opened
from tests.system.marks import soak

pytestmark = [pytest.mark.slow, pytest.mark.redis]

NO_SCRIPTS = "-@scripting"
KOMBU_KEYS = "resetkeys ~limits* ~unacked ~unacked_* ~_kombu*"
FALLBACK = "wait for the visibility timeout, because Redis refuses"


def set_rules(client, rules):
    client.execute_command("ACL", "SETUSER", "shop", *rules.split())


@pytest.fixture
def shop(url, client, tmp_path):
    set_rules(client, "on >secret &* ~* +@all")
    with opened(url.replace("//", "//shop:secret@"), tmp_path, task_acks_late=True) as shop:
        yield shop


@pytest.mark.parametrize(
    ("pool", "before", "rules"),
    [
        ("prefork", "", NO_SCRIPTS),
        pytest.param("prefork", "", KOMBU_KEYS, marks=pytest.mark.soak),
        pytest.param("threads", "", NO_SCRIPTS, marks=pytest.mark.soak),
        pytest.param("gevent", "", KOMBU_KEYS, marks=pytest.mark.soak),
        pytest.param("prefork", "", "-mget", marks=pytest.mark.soak),
        pytest.param("prefork", "-client", NO_SCRIPTS, marks=pytest.mark.soak),
    ],
)
def test_a_worker_falls_back_and_runs_each_task_once(shop, client, pool, before, rules):
    set_rules(client, before)
    shop.start(pool)
    shop.send("later", options={"countdown": 4})
    shop.send("running", held=True)
    shop.until(lambda: shop.names("start") and client.hlen("unacked") == 2)
    set_rules(client, rules)
    client.delete("unacked_mutex")  # Kombu takes it at the reconnect, and releases it with a script
    shop.send("new")
    shop.until(lambda: shop.names("end") == ["later", "new"])
    shop.open()
    shop.until(lambda: len(shop.names("end")) == 3 and not client.exists("unacked"))
    assert shop.names("start") == ["later", "new", "running"]
    assert FALLBACK in shop.output()
    assert shop.output().count("] Connected to") == 2
    set_rules(client, "~* +@all")  # the sender of a command needs them
    assert shop.celery.control.ping([f"{shop.name}@0"], timeout=WAIT_S)


@pytest.mark.soak
@pytest.mark.parametrize("rules", [NO_SCRIPTS, soak(KOMBU_KEYS)])
def test_a_stopping_worker_settles_its_messages(shop, client, rules):
    shop.start("prefork")
    shop.send("later", options={"countdown": 600})
    shop.send("running", held=True)
    shop.until(lambda: shop.names("start") and client.hlen("unacked") == 2)
    set_rules(client, rules)
    shop.workers[0].send_signal(signal.SIGTERM)
    shop.until(lambda: "Warm shutdown" in shop.output())
    shop.open()
    shop.until(lambda: shop.workers[0].poll() is not None)
    assert (shop.workers[0].returncode, shop.names("end")) == (0, ["running"])
    assert (client.llen(shop.name), client.hlen("unacked")) == (1, 0)
