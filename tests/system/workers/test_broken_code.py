"""Code that does not load costs no instance its queues, its broker or its worker."""

import os
import signal

import pytest
from celery import Celery

from tests.system.clusters import know_each_other, together
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(200)]

SHOP = """
from celery import Celery
app = Celery("shop", broker={url!r}, backend={url!r})
app.conf.task_default_queue = {queue!r}
app.conf.broker_transport_options = {{"global_keyprefix": {queue!r}}}

@app.task(name="release")
def release():
    return {release!r}
"""
BROKEN = "import a_package_that_is_missing\n"


class Shop:
    """Releases of an application that names its own broker and queue."""

    def __init__(self, directory, url):
        self.directory, self.url, self.queue = directory, url, f"orders-{os.urandom(4).hex()}"

    def write(self, release, *, before=""):
        (self.directory / release).mkdir(exist_ok=True)
        code = SHOP.format(url=self.url, queue=self.queue, release=release)
        (self.directory / release / "shop.py").write_text(before + code)
        return str(self.directory / release)

    def release(self):
        """Return the release that runs a task now."""
        with Celery(broker=self.url, backend=self.url, set_as_current=False) as celery:
            celery.conf.broker_transport_options = {"global_keyprefix": self.queue}
            return celery.send_task("release", queue=self.queue).get(timeout=30)


@pytest.fixture
def shop(tmp_path, redis_url):
    return Shop(tmp_path, redis_url)


def failures(branch):
    return branch.member("/shop/application/", "load_failures")


def kinds(branch):
    return [each["kind"] for each in branch.get("/events/?follow=0&app=shop")]


@pytest.mark.soak
def test_the_last_good_release_outlasts_a_crash_a_restart_and_a_takeover(shop):
    with together(branch1=(), branch2=()) as (one, two):
        one.put("/shop/", celery_app="shop", workdir=shop.write("old"))
        one.put("/shop/instances/w1/", is_enabled=False)
        owner, other = (one, two) if one.owner("shop", "w1") == one.name else (two, one)
        owner.put("/shop/instances/w1/", is_enabled=True)
        pids = owner.running("shop", "w1")["pids"]
        other.get("/shop/application/")

        owner.put("/shop/", workdir=shop.write("new", before=BROKEN))
        (failure,) = eventually(lambda: failures(other), 30)
        assert "a_package_that_is_missing" in failure["error"]
        assert (failure["branch"], failure["instances"]) == (owner.name, ["w1"])
        assert failure["has_fallback"]
        eventually(lambda: "app.code-broken" in kinds(owner))

        owner.stop()
        owner.start()
        know_each_other([one, two])
        eventually(lambda: "a_package_that" in owner.instance("shop", "w1")["reason"], 30)
        assert failures(owner) == [failure]
        assert owner.running("shop", "w1")["pids"] == pids
        assert shop.release() == "old"

        os.kill(pids[0], signal.SIGKILL)
        eventually(lambda: owner.instance("shop", "w1")["pids"][:1] not in ([], pids[:1]), 60)
        assert shop.release() == "old"

        owner.die_with_workers()
        eventually(lambda: other.owner("shop", "w1") == other.name, 120)
        other.running("shop", "w1")
        assert shop.release() == "old"

        shop.write("new")
        eventually(lambda: shop.release() == "new", 90)
        assert failures(other) == []
        eventually(lambda: "app.code-mended" in kinds(other))


@pytest.mark.soak
def test_a_change_waits_for_code_that_broke_in_place(shop):
    with together(branch1=()) as (branch,):
        branch.put("/shop/", celery_app="shop", workdir=shop.write("only"))
        branch.put("/shop/instances/w1/")
        pids = branch.running("shop", "w1")["pids"]
        shop.write("only", before=BROKEN)
        eventually(lambda: "app.code-broken" in kinds(branch), 40)  # though nobody asked

        branch.put("/shop/instances/w1/", pool="threads")
        eventually(lambda: "a_package_that" in branch.instance("shop", "w1")["reason"], 30)
        assert branch.running("shop", "w1")["pids"] == pids
        assert shop.release() == "only"
        assert [each["has_fallback"] for each in failures(branch)] == [False]

        shop.write("only")
        eventually(lambda: branch.instance("shop", "w1")["pids"][:1] not in ([], pids[:1]), 90)
