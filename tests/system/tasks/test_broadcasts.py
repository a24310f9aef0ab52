"""A task that is sent to a ``Broadcast`` queue runs once on each worker."""

import os
import sys
from collections import Counter
from itertools import count

import pytest
from celery import Celery
from kombu import Exchange
from kombu.common import Broadcast

from tests.system.clusters import together
from tests.waiting import eventually

pytestmark = [
    pytest.mark.soak,
    pytest.mark.slow,
    pytest.mark.timeout(300),
]

PYTHON = os.environ.get("CYME_TEST_WORKER_PYTHON", sys.executable)
WAIT_S = 40
EXCHANGE = Exchange("all", "fanout")

APPLICATION = """
from celery import Celery
from kombu import Queue
from kombu.common import Broadcast

app = Celery("news", broker={url!r})
app.conf.task_queues = [Queue("celery"), Broadcast("all"), Queue("mail.v2", alias="mail")]

@app.task(name="hear", bind=True)
def hear(self, word):
    with open("heard", "a") as heard:
        heard.write(f"{{word}} {{self.request.hostname}}\\n")
"""


@pytest.fixture
def branches():
    """Each test has its own, because the broker of an earlier test is gone and raises an alert."""
    with together(branch1=(), branch2=()) as both:
        yield both


class Newsroom:
    def __init__(self, url, place):
        self.celery = Celery(broker=url, set_as_current=False)
        self.celery.conf.task_queues = [Broadcast("all")]
        self._heard, self._words = place / "heard", count()
        self._heard.touch()

    def hearers(self, word):
        lines = map(str.split, self._heard.read_text().splitlines())
        return Counter(node for heard, node in lines if heard == word)

    def broadcast(self, running, hearing):
        """Return how often each worker runs one broadcast."""
        word = f"word{next(self._words)}"
        # On Redis a sender that has not declared the exchange takes it for a direct one.
        self.celery.send_task("hear", (word,), queue="all", declare=[EXCHANGE])
        # A broker keeps no order between queues, so a later task can overtake the broadcast.
        eventually(lambda: self.hearers(word).keys() >= set(hearing), WAIT_S)
        # Each worker runs one task at a time, so two later tasks come after any second delivery.
        for later in (f"{word}a", f"{word}b"):
            for node in running:
                self.celery.send_task("hear", (later,), queue=f"dq.{node.partition('@')[0]}")
            eventually(lambda later=later: self.hearers(later).keys() == set(running), WAIT_S)
        return self.hearers(word)

    def queues_of(self, node):
        asked = self.celery.control.inspect([node], timeout=5).active_queues() or {}
        return sorted(each["alias"] or each["name"] for each in asked.get(node, ()))


def test_each_worker_runs_a_broadcast_once(branches, tmp_path, empty_broker_url):
    url, (branch, _) = empty_broker_url, branches
    broker = url.partition(":")[0]
    (tmp_path / "news.py").write_text(APPLICATION.format(url=url))
    app, room = broker, Newsroom(url, tmp_path)
    names = plain, named, late = [f"{broker}-{each}" for each in ("plain", "named", "late")]
    nodes = [f"{name}@branch1" for name in names]
    branch.put(f"/{app}/", celery_app="news", workdir=str(tmp_path), python=PYTHON)
    branch.put(f"/{app}/queues/mail/")
    for name, queues in ((plain, []), (named, ["all", "mail"]), (late, ["celery"])):
        branch.put(f"/{app}/instances/{name}/", queues=queues, branch="branch1")
    for name in names:
        branch.running(app, name)

    def hear_once(*hearing):
        for node in nodes:
            wanted = node in hearing
            eventually(lambda n=node, w=wanted: ("all" in room.queues_of(n)) is w, WAIT_S)
        assert room.broadcast(nodes, hearing) == dict.fromkeys(hearing, 1)

    hear_once(*nodes[:2])
    assert room.queues_of(nodes[1]) == ["all", f"dq.{named}", "mail"]
    branch.put(f"/{app}/instances/{late}/queues/all/")
    hear_once(*nodes)
    stats = branch.get(f"/{app}/queues/all/stats/")
    assert (stats["depth"], stats["error"]) == (0, "")
    sent = branch.post(f"/{app}/tasks/?name=hear&queue=all&args=%5B%22cyme%22%5D")
    assert sent.status in {200, 201, 202}, sent.body
    eventually(lambda: room.hearers("cyme") == dict.fromkeys(nodes, 1), WAIT_S)

    assert branch.post(f"/{app}/queues/all/pause/").status == 200
    hear_once()
    assert branch.post(f"/{app}/queues/all/resume/").status == 200
    hear_once(*nodes)

    # A worker that stops leaves no broadcast behind that it has not begun.
    room.celery.send_task("hear", ("late",), queue="all", declare=[EXCHANGE], countdown=3600)
    hear_once(*nodes)
    assert branch.post(f"/{app}/instances/{named}/move/?branch=branch2").status == 200
    eventually(lambda: not branch.worker_processes(named), WAIT_S)
    nodes[1] = f"{named}@branch2"
    hear_once(*nodes)
    assert branch.member("/cluster/vitals/", "alerts") == []
    if broker == "redis":
        with room.celery.connection_for_read() as connection:
            assert connection.default_channel.client.keys("bcast.*") == []
    for name in names:
        branch.put(f"/{app}/instances/{name}/", is_enabled=False)
