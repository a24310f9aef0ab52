"""A branch beside plain workers, and a branch as a container starts it."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from functools import partial

import pytest
from celery import Celery

from tests.branch.running import start_refused
from tests.system.branches import clean_environment
from tests.system.command import Cyme
from tests.waiting import eventually

SHOP = """
import os
from celery import Celery
import cyme.inside.keep_failed_tasks

app = Celery("shop")
app.conf.worker_direct = True

@app.task(name="pay")
def pay():
    print("paying")
    os.stat("mended")
"""

FLEET = """
[apps.shop]
celery_app = "shop"
workdir = "${ROOM}"
instances.w1 = { pool = "solo" }
"""


@contextmanager
def plain_worker(room, url):
    (room / "shop.py").write_text(SHOP)
    words = ["-A", "shop", "worker", "-n", "plain@box", "-Q", "orders", "-c", "1"]
    process = subprocess.Popen(
        [sys.executable, "-m", "celery", *words, "--without-mingle"],
        cwd=room,
        env=clean_environment(room) | {"CELERY_BROKER_URL": url},
        start_new_session=True,
    )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.rare
@pytest.mark.timeout(300)
def test_a_plain_worker_is_watched_until_its_queue_has_none(start_branch, room, broker_url):
    branch = start_branch("--watch", "--broker", broker_url)
    cyme = partial(Cyme(), "--url", branch.url)

    def rows(*words):
        return Cyme().data("--url", branch.url, "get", *words)["items"]

    with Celery(broker=broker_url) as app:
        with plain_worker(room, broker_url) as worker:
            eventually(lambda: rows("queues"), 90)
            (row,) = eventually(lambda: [each for each in rows("workers") if each["slots"]], 60)
            assert (row["name"], row["queues"][0]) == ("plain@box", "orders")
            assert "cannot watch" not in branch.log.read_text()

            def failed():
                app.send_task("pay", queue="orders")
                return rows("tasks", "--state", "FAILURE")

            uuid = eventually(failed, 60)[0]["uuid"]
            (room / "mended").touch()
            cyme("retry", uuid)
            eventually(lambda: branch.member(f"/cluster/tasks/{uuid}/", "state") == "SUCCESS", 60)
            worker.terminate()
            worker.wait(60)
        app.send_task("pay", queue="orders")
    eventually(lambda: "No worker consumes from orders." in cyme("status", code=None).out, 60)


@pytest.mark.rare
@pytest.mark.redis
@pytest.mark.timeout(300)
def test_a_fleet_file_runs_a_worker_whose_lines_reach_the_output(start_branch, room, redis_url):
    (room / "shop.py").write_text(SHOP)
    (room / "fleet.toml").write_text(FLEET.replace("${ROOM}", str(room)))
    options = ("--apply", str(room / "fleet.toml"), "--log-workers", "--stop-workers-at-exit")
    branch = start_branch(*options, "--broker", redis_url)
    assert branch.get("/shop/instances/") == ["w1"]
    branch.running("shop", "w1")
    with Celery(broker=redis_url) as app:
        app.send_task("pay")
    eventually(lambda: "paying" in branch.log.read_text(), 60)
    assert branch.stop() == 0
    branch.start()
    assert "fleet.toml: 0 changes" in branch.log.read_text()
    (line,) = (each for each in branch.log.read_text().splitlines() if each.endswith("paying"))
    assert line.startswith("w1 | ")


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        pytest.param(FLEET, "ROOM", marks=pytest.mark.rare, id="unreadable"),
        pytest.param(
            "[apps.a.instances.w1]\nmax_concurrency = -1", "max_concurrency", id="refused"
        ),
    ],
)
def test_a_fleet_file_with_a_fault_ends_the_branch(room, text, fault):
    (room / "fleet.toml").write_text(text)
    start_refused(room, 2, "--apply", fault, arguments=("--apply", str(room / "fleet.toml")))
