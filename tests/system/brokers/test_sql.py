"""Faults of a SQL database that is the broker."""

import pytest

from tests import servers
from tests.proxy import FreezingProxy
from tests.system.brokers.shop import shop_with
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(700), pytest.mark.postgres]


@pytest.mark.soak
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
