"""Two operators act on the same failures while replies get lost and the watch restarts."""

import json
import os
import random
import signal
import socket
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

import gevent
import pytest
from celery import Celery

from cyme.client import Client
from cyme.errors import ClientError
from tests.system.branches import clean_environment
from tests.waiting import eventually

SHOP = """
import os, time
from celery import Celery
if os.environ["QUEUE"] == "kept":
    import cyme.attach

app = Celery("shop")
app.conf.worker_prefetch_multiplier = 1

def note(*words):
    with open("ledger", "a") as ledger:
        print(*words, file=ledger)

@app.task(name="charge", bind=True)
def charge(self, order, bank):
    if not os.path.exists("mended"):
        raise ConnectionError("the bank does not answer")
    note("charge", order, self.request.id, bank)
    time.sleep(0.3)  # so that some tasks wait when a cancel comes
    return order

@app.task(name="ship", bind=True)
def ship(self, order):
    note("ship", order, self.request.id, "-")
"""

KINDS = ("kept", "plain", "chain")
ORDERS = 36


class Answer(NamedTuple):
    """What an operator was told: that the task was ``sent``, sent ``earlier``, or ``cancelled``."""

    order: int
    what: str
    successor: str = ""
    bank: str = ""


@contextmanager
def worker(room, url, queue):
    words = ["-A", "shop", "worker", "-n", f"{queue}@box", "-Q", queue, "-c", "1", "-E"]
    process = subprocess.Popen(
        [sys.executable, "-m", "celery", *words, "--without-mingle", "--without-gossip"],
        cwd=room,
        env=clean_environment(room) | {"CELERY_BROKER_URL": url, "QUEUE": queue},
        start_new_session=True,
    )
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Operator:
    def __init__(self, branch, bank, uuids, answers):
        self.branch = branch
        self.bank = bank
        self.uuids = uuids
        self.answers = answers
        self.chance = random.Random(bank)
        self.client = Client(branch.url, token=branch.admin_token, retries=0)

    def work(self, orders):
        for order in orders:
            ways = [self.retry, self.correct, self.correct, self.lose_reply, self.cancel]
            if KINDS[order % 3] == "chain":
                ways += [self.continue_] * 2
            for way in self.chance.choices(ways, k=3):
                try:
                    way(order, self.uuids[order])
                except ClientError:  # a refusal, or the watch is away
                    eventually(self.is_served, 60)

    def is_served(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.branch.port)) == 0

    def retry(self, order, uuid):
        for each in self.client.retry(uuid, anew=True):
            if each.rerun:
                what = "sent" if each.sent else "earlier"
                bank = "north" if each.sent else ""
                self.answers.append(Answer(order, what, each.rerun.successor, bank))

    def correct(self, order, uuid):
        sent = self.client.correct(uuid, kwargs={"bank": self.bank})
        what = "earlier" if sent.is_repeated else "sent"
        self.answers.append(Answer(order, what, sent.uuid, self.bank))

    def continue_(self, order, uuid):
        retry = self.client.continue_workflow(uuid).retry
        if retry.sent or retry.repeated:
            self.answers.append(Answer(order, "sent" if retry.sent else "earlier", uuid))

    def cancel(self, order, uuid):
        if self.client.cancel(uuid).count:
            self.answers.append(Answer(order, "cancelled"))

    def lose_reply(self, _order, uuid):
        """Ask for a correction, and hang up."""
        body = json.dumps({"kwargs": {"bank": self.bank}})
        head = (
            f"POST /cluster/tasks/{uuid}/correct/ HTTP/1.1\r\nHost: 127.0.0.1\r\n"
            f"Authorization: Bearer {self.branch.admin_token}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        with socket.socket() as line:
            if line.connect_ex(("127.0.0.1", self.branch.port)) == 0:
                line.sendall((head + body).encode())


@pytest.mark.long
@pytest.mark.timeout(420)
def test_no_task_runs_twice_and_each_answer_is_true(start_branch, room, empty_broker_url):
    url = empty_broker_url
    (room / "shop.py").write_text(SHOP)
    (room / "ledger").touch()
    branch = start_branch("--watch", "--broker", url)
    client = Client(branch.url, token=branch.admin_token)

    def ledger(task):
        lines = map(str.split, (room / "ledger").read_text().splitlines())
        return [(int(order), uuid, bank) for name, order, uuid, bank in lines if name == task]

    def is_ready():
        workers = branch.get("/cluster/workers/")
        return sum(bool(each["slots"]) for each in workers) == 2

    with ExitStack() as stack:
        app = stack.enter_context(Celery(broker=url))
        for queue in ("kept", "plain"):
            stack.enter_context(worker(room, url, queue))
        eventually(is_ready, 120)
        [name] = {each["app"] for each in branch.get("/cluster/workers/")}
        branch.put(f"/{name}/", show_arguments=True)

        def send(order):
            kind = KINDS[order % 3]
            chain = [app.signature("ship", queue="kept")] if kind == "chain" else None
            queue = "plain" if kind == "plain" else "kept"
            return app.send_task("charge", [order], {"bank": "north"}, queue=queue, chain=chain).id

        uuids = [send(order) for order in range(ORDERS)]
        eventually(lambda: len(client.tasks(state="FAILURE", limit=99)) == ORDERS, 60)
        eventually(lambda: branch.member(f"/{name}/copies/", "count") == ORDERS * 2 // 3, 60)
        (room / "mended").touch()

        answers = []
        operators = [Operator(branch, bank, uuids, answers) for bank in ("south", "east")]
        working = [gevent.spawn(each.work, range(ORDERS)) for each in operators]
        for after, end in ((ORDERS // 3, branch.kill), (ORDERS * 2 // 3, branch.stop)):
            eventually(lambda after=after: any(it.order >= after for it in answers), 120)
            end()
            branch.start()
        gevent.joinall(working, raise_error=True)

        # A last retry sends what is left, and says how many it cannot tell of.
        eventually(is_ready, 120)
        [begun] = client.retry_tasks(anew=True, app=name)
        [last] = eventually(
            lambda: [it for it in client.task_retries() if it.id == begun.id and it.ended_at], 60
        )
        # A task after all others shows that each queue is done. A chain's step comes a turn later.
        for turn, queue in enumerate(("plain", "kept", "kept"), start=1):
            app.send_task("ship", [-turn], queue=queue)
            eventually(lambda turn=turn: -turn in [it[0] for it in ledger("ship")], 60)

    runs = {order: (uuid, bank) for order, uuid, bank in ledger("charge")}
    assert len(runs) == len(ledger("charge")), "a task has run twice"
    shipped = sorted(order for order, _, _ in ledger("ship") if order >= 0)
    assert shipped == sorted(order for order in runs if KINDS[order % 3] == "chain")
    cancelled = {each.order for each in answers if each.what == "cancelled"}
    assert cancelled.isdisjoint(runs)
    for each in (it for it in answers if it.order not in cancelled):
        uuid, bank = runs[each.order]
        assert (each.successor, each.bank or bank) == (uuid, bank), each
    assert max(Counter(it.order for it in answers if it.what == "sent").values()) == 1
    assert len(set(range(ORDERS)) - runs.keys() - cancelled) <= last.unsure + last.cancelled
    assert {"sent", "earlier"} <= {each.what for each in answers}
