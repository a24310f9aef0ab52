"""A real branch forks workers, and each of them runs the right code."""

import os
import signal
import sys

import pytest
from celery import Celery

from cyme.client import Client
from tests.system.branches import lives
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]

PYTHON = os.environ.get("CYME_TEST_WORKER_PYTHON", sys.executable)
WAIT_S = 90

APPLICATION = """
import os, time
from pathlib import Path
from celery import Celery, signals

app = Celery("shop")
LOADED_BY, GREETING, kept = os.getpid(), Path("greeting.txt").read_text(), []

@signals.worker_ready.connect
def report(**_):
    Path({reports!r}, str(os.getpid())).write_text(f"{version} {{GREETING}} {{LOADED_BY}}")

@app.task(name="leak")
def leak(gate):
    kept.append(os.urandom(150_000_000))
    Path(gate).write_text(str(os.getppid()))
    while Path(gate).exists():
        time.sleep(0.05)
    Path(gate + ".done").touch()
"""


class Shop:
    """An app whose working directory is a link to one of its versions."""

    def __init__(self, branch, place, url, **parameters):
        self.branch, self.place = branch, place
        (place / "reports").mkdir()
        self.link("a")
        client = Client(branch.url, token=branch.admin_token)
        code = {"celery_app": "shop", "workdir": str(place / "current"), "python": PYTHON}
        parameters |= {"preload": True, "restart_order": "start-first"}
        self.client, self.app = client, client.add("shop", url, **code, **parameters)

    def link(self, version):
        directory = self.place / version
        directory.mkdir()
        code = APPLICATION.format(reports=str(self.place / "reports"), version=version)
        (directory / "shop.py").write_text(code)
        (directory / "greeting.txt").write_text("hello")
        (self.place / "current").unlink(missing_ok=True)
        (self.place / "current").symlink_to(directory)

    def worker(self, name, but=None):
        """Wait for a worker; return its pid, its code and the process that loaded the code."""

        def look():
            pid = self.branch.running("shop", name, WAIT_S)["pids"][0]
            report = self.place / "reports" / str(pid)
            return pid != but and report.exists() and (text := report.read_text()) and (pid, text)

        pid, text = eventually(look, WAIT_S)
        code, _, loaded_by = text.rpartition(" ")
        return pid, code, int(loaded_by)


def test_forked_workers_follow_releases_and_outlive_their_branch(start_branch, tmp_path, redis_url):
    branch = start_branch()
    shop = Shop(branch, tmp_path, redis_url)
    for name in ("w1", "w2"):
        shop.app.instances.add(name)
    (one, _, server), (two, _, other) = shop.worker("w1"), shop.worker("w2")
    assert server == other not in (one, two)

    os.kill(one, signal.SIGKILL)
    one, _, loaded_by = shop.worker("w1", but=one)
    assert loaded_by == server
    assert "signal 9" in shop.client.events(kind="instance.failed")[0].reason

    # No check of files sees this one, so a restart has to load the application again.
    (tmp_path / "a" / "greeting.txt").write_text("moin")
    branch.post("/shop/instances/w1/restart/")
    assert shop.worker("w1", but=one)[1] == "a moin"

    shop.link("b")
    shop.app.releases.add(watch=0).wait(WAIT_S)
    assert [shop.worker(name)[1] for name in ("w1", "w2")] == ["b hello"] * 2
    shop.app.releases.rollback().wait(WAIT_S)
    (one, code, server), (two, same, _) = shop.worker("w1"), shop.worker("w2")
    assert code == same == "a moin"

    branch.kill()
    eventually(lambda: not lives(server), WAIT_S)
    branch.start()
    assert [shop.worker(name)[0] for name in ("w1", "w2")] == [one, two]


def test_a_worker_over_its_memory_limit_finishes_beside_its_successor(
    start_branch, tmp_path, redis_url
):
    branch = start_branch()
    shop, gate = Shop(branch, tmp_path, redis_url, max_memory="160M"), tmp_path / "gate"
    # The task allocates before the branch first measures the worker.
    with Celery(broker=redis_url, set_as_current=False) as celery:
        celery.send_task("leak", (str(gate),), queue="dq.w1")
    shop.app.instances.add("w1", max_concurrency=2)
    eventually(lambda: branch.instance("shop", "w1")["pids"], WAIT_S)
    branch.pause()
    old = int(eventually(lambda: gate.exists() and gate.read_text(), WAIT_S))
    branch.wake()
    new, _, server = shop.worker("w1", but=old)
    assert lives(old)
    gate.unlink()
    eventually((tmp_path / "gate.done").exists, WAIT_S)
    eventually(lambda: not lives(old), WAIT_S)

    shop.app.update(max_memory="10M")
    eventually(lambda: "a fresh worker" in branch.instance("shop", "w1")["reason"], WAIT_S)
    assert branch.stop() == 0
    assert (lives(new), lives(server)) == (True, False)
