"""Faults of a SQL database that is the broker."""

import pytest

from tests import servers
from tests.logins import user_of
from tests.proxy import FreezingProxy
from tests.system.brokers.shop import shop_with
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(700)]


@pytest.mark.soak
@pytest.mark.postgres
def test_a_worker_whose_connection_hangs_is_replaced():
    with servers.postgres_database() as url:
        proxy = FreezingProxy(url)
        proxy.start()
        broker = proxy.url.replace("postgresql:", "sqla+postgresql+psycopg:")
        with shop_with(f"broker_url={broker!r}", timer_factor=1) as shop:
            shop.create()
            shop.start("w1")
            pid = shop.branch.main_pid("shop", "w1")
            proxy.forget()
            eventually(lambda: shop.branch.instance("shop", "w1")["state"] == "unresponsive", 150)
            eventually(lambda: shop.branch.instance("shop", "w1")["restarts"], 330)
            shop.branch.running("shop", "w1", 120)
            shop.python("mail.delay('after')")
            shop.ran("after")
            assert shop.branch.main_pid("shop", "w1") != pid
        proxy.stop()


@pytest.mark.soak
@pytest.mark.mysql
def test_the_workers_of_all_branches_get_a_rotated_password(mysql_url, tmp_path):
    vault = tmp_path / "vault"
    with (
        user_of(mysql_url, vault) as user,
        shop_with(f"broker_url=open({str(vault)!r}).read()") as shop,
    ):
        shop.create()
        shop.start("w1", 0)
        shop.start("w2", 1, preload=True)
        shop.cyme("send shop mail before")
        shop.ran("before")
        pids = {name: shop.branch.main_pid("shop", name) for name in ("w1", "w2")}
        user.rotate("second-secret")
        shop.cyme("send shop mail after")
        for name, pid in pids.items():
            eventually(
                lambda n=name, p=pid: p not in shop.branch.running("shop", n, 90)["pids"], 90
            )
        shop.ran("after")
        events = shop.cyme("events")
        assert events.count("instance.restarting") == 2, events
        assert "has not answered for" not in events
        assert shop.runs() == {"before": 1, "after": 1}
        assert not any("-secret" in each.log.read_text() for each in shop.branches)
