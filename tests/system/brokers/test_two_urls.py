"""An application that sends its tasks to another server than its workers consume from."""

import pytest

from tests import servers
from tests.system.brokers.shop import Shop


@pytest.mark.soak
@pytest.mark.redis
@pytest.mark.timeout(240)
def test_the_worker_answers_and_reports_where_it_consumes(start_branch, empty_broker_url):
    with servers.redis_database() as other:
        settings = f"broker_read_url={empty_broker_url!r}, broker_write_url={other!r}"
        shop = Shop([start_branch()], settings, {})
        shop.create()
        shop.start("w1")
        # This stands for the shovel that moves the tasks.
        uuid = shop.python(
            "print(weigh.apply_async(['a'], connection=app.connection_for_read()).id)"
        )
        shop.reaches(uuid, "FAILURE")
        shop.ledger.with_suffix(".mended").touch()
        shop.cyme(f"retry {uuid}")
        shop.reaches(uuid, "SUCCESS")
