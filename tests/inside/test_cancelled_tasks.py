"""Workers do not run what was cancelled before they started, or while they were cut off."""

import celery
import pytest

from tests.brokers.tasks.ground import Worker, queue, running, unique
from tests.proxy import FreezingProxy
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis]


@pytest.fixture
def shop(redis_url, tmp_path):
    return Shop(redis_url, tmp_path)


class Shop:
    """A queue, a file of cancelled tasks, and workers that read it."""

    def __init__(self, url, place):
        self.app = celery.Celery(broker=url, set_as_current=False)
        self.queue = queue(unique("q"))
        self.place = place
        self.file = place / "cancelled-tasks"

    def worker(self, url):
        env = {"CYME_CANCELLED_TASKS": str(self.file)}
        return running(Worker(url, self.place, [self.queue], env=env))

    def send(self, uuid):
        self.app.send_task("cyme.tasks.webhook", queue=self.queue.name, task_id=uuid)

    def cancel(self, *uuids):
        with self.file.open("a") as file:
            file.writelines(f"1.000 {uuid}\n" for uuid in uuids)


def test_a_worker_that_starts_discards_them(shop, redis_url):
    shop.cancel("first", "a b")
    for uuid in ("first", "a b", "other"):
        shop.send(uuid)
    with shop.worker(redis_url) as worker:
        eventually(lambda: "[other] raised" in worker.log.read_text())
        log = worker.log.read_text()
    for uuid in ("first", "a b"):
        assert f"Discarding revoked task: cyme.tasks.webhook[{uuid}]" in log


@pytest.mark.soak
def test_so_does_one_whose_connection_broke(shop, redis_url):
    proxy = FreezingProxy(redis_url)
    proxy.start()
    with shop.worker(proxy.url) as worker:
        eventually(lambda: proxy.has_polled)  # an idle connection is replaced without a reconnect
        shop.cancel("meanwhile")
        proxy.cut()
        eventually(lambda: worker.log.read_text().count("Connected to") > 1)
        shop.send("meanwhile")
        eventually(lambda: "revoked task: cyme.tasks.webhook[meanwhile]" in worker.log.read_text())
    proxy.stop()
