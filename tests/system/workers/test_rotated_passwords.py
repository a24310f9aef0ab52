"""Schedules, limits and sent tasks outlast a rotated password, wherever that comes from."""

import time
from itertools import pairwise
from uuid import uuid4

import pytest

from tests.logins import user_of
from tests.system.clusters import together
from tests.system.tasks.test_sending_hooks import noted, post
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(300)]

#: The branch sends the runs of ``plain``, and the application those of ``hooked``.
SHOP = """
import json, pathlib, subprocess, time
from celery import Celery, Task

app = Celery("shop", broker={broker}, backend={backend})
app.conf.task_default_queue = {queue!r}

def note(name, value):
    with open(name, "a") as file: print(json.dumps(value), file=file)

class Hooked(Task):
    def apply_async(self, *args, **options): return super().apply_async(*args, **options)

@app.task(name="plain", bind=True)
def plain(self): note("plain", self.request.cyme_due)

@app.task(name="hooked", bind=True, base=Hooked)
def hooked(self): note("hooked", self.request.cyme_due)

@app.task(name="limited")
def limited(word):
    note("limited", "begin")
    time.sleep(0.3)
    note("limited", "end")
    return word
"""
FILE = "pathlib.Path({!r}).read_text()"
COMMAND = "subprocess.check_output(['cat', {!r}], text=True)"


def has_run_since(place, moment):
    return all(max(noted(place / name), default=0) > moment for name in ("plain", "hooked"))


def send_through_each(branches, place):
    """Send two limited tasks through each branch, and wait until they have run."""
    before, sent = len(noted(place / "limited")), []
    for branch in 2 * branches:
        reply = post(branch, "/shop/tasks/", name="limited", args=["word"])
        assert reply.status == 202, reply.body
        sent.append((branch, reply.member("uuid")))
    eventually(lambda: len(noted(place / "limited")) >= before + 2 * len(sent), 90)
    return sent


@pytest.mark.parametrize(
    ("kind", "read", "has_backend", "disconnects"),
    [
        pytest.param("redis", FILE, False, False, marks=pytest.mark.redis),
        pytest.param("redis", COMMAND, False, True, marks=pytest.mark.redis),
        pytest.param("rabbitmq", FILE, True, True, marks=pytest.mark.rabbitmq),
    ],
    ids=["redis-file", "redis-command", "rabbitmq-backend"],
)
def test_nothing_is_lost_or_sent_twice(
    request, redis_url, tmp_path, kind, read, has_backend, disconnects
):
    url, vault, results = request.getfixturevalue(f"{kind}_url"), "vault", "results"
    backend = read.format(vault if kind == "redis" else results) if has_backend else None
    code = SHOP.format(broker=read.format(vault), backend=backend, queue=uuid4().hex)
    (tmp_path / "shop.py").write_text(code)
    with (
        user_of(url, tmp_path / vault) as user,
        user_of(redis_url, tmp_path / results) as results_user,
        together(branch1=(), branch2=()) as branches,
    ):
        one = branches[0]
        one.put("/shop/", celery_app="shop", workdir=str(tmp_path))
        for name in ("w1", "w2"):
            one.put(f"/shop/instances/{name}/", max_concurrency=2, min_concurrency=2)
        pids = {name: one.running("shop", name)["pids"][0] for name in ("w1", "w2")}
        one.put("/shop/limits/limited/", at_once=1)
        for name in ("plain", "hooked"):
            one.put(f"/shop/schedules/{name}/", task=name, every=1)
        eventually(lambda: has_run_since(tmp_path, 0), 60)
        send_through_each(branches, tmp_path)

        user.rotate("second-secret", disconnects=disconnects)
        results_user.rotate("second-secret")
        send_through_each(branches, tmp_path)
        if not disconnects:  # no login is refused, so the user restarts the workers
            for name in pids:
                assert post(one, f"/shop/instances/{name}/restart/").status in (200, 202)
        for name, pid in pids.items():
            eventually(lambda n=name, p=pid: one.running("shop", n, 90)["pids"][0] != p, 90)
        moment = time.time()
        eventually(lambda: has_run_since(tmp_path, moment + 2), 60)
        for branch, uuid in send_through_each(branches, tmp_path) if has_backend else ():
            assert branch.get(f"/shop/query/{uuid}/wait/")["result"] == "word"

        limited = noted(tmp_path / "limited")
        assert limited == ["begin", "end"] * (6 if has_backend else 4) * 2
        for name in ("plain", "hooked"):
            runs = sorted(noted(tmp_path / name))
            gaps = [round(later - due, 3) for due, later in pairwise(runs)]
            assert set(gaps) == {1.0}, (name, gaps)
        assert not any("-secret" in each.log.read_text() for each in branches)
