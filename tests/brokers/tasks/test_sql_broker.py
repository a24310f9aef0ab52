"""A loaded application keeps no transaction open at a database that is its broker."""

import kombu
import pytest

from cyme.models.tasks import TaskRequest

pytestmark = [pytest.mark.slow, pytest.mark.mysql]

#: Its task ``declined`` declares its queue, and then publishes nothing.
SHOP = """
import os
from celery import Celery, Task

app = Celery("shop", broker=os.environ["BROKER"])

class Declining(Task):
    def apply_async(self, *args, **options):
        with app.producer_or_acquire() as producer:
            producer.maybe_declare(app.amqp.default_queue)

@app.task(name="note")
def note(): pass

@app.task(name="declined", base=Declining)
def declined(): pass
"""


def prepare(shop):
    assert shop.prepare([TaskRequest(id="", name="note")], timeout_s=60)[0].message


def decline(shop):
    assert shop.send(TaskRequest(id="a", name="declined"), timeout_s=60).is_declined


@pytest.mark.long
@pytest.mark.parametrize("before", [prepare, decline])
def test_a_task_reaches_a_queue_that_another_process_has_created_since(load, mysql_url, before):
    url = mysql_url.replace("mysql:", "sqla+mysql+pymysql:", 1)
    shop = load(SHOP, BROKER=url)
    with kombu.Connection(url) as connection:
        other = connection.default_channel
        try:
            before(shop)
            other._put("new", {})
            sent = shop.send(TaskRequest(id="b", name="note", queue="new"), timeout_s=60)
            assert (sent.id, sent.why) == ("b", "")
            assert other._size("new") == 2
        finally:
            shop.stop()  # an open transaction would keep the database from being dropped
            other.session.close()
            other.session.bind.dispose()
