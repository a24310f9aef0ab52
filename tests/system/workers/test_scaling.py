"""Scaling by waiting time on real workers of two branches."""

import os

import pytest
from celery import Celery

from cyme import Client
from tests.system.clusters import together
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(300)]

SHOP = """
import pathlib, time
from celery import Celery
app = Celery("shop", broker={url!r})
app.conf.task_default_queue = "orders"
app.conf.worker_prefetch_multiplier = 1
app.conf.broker_transport_options = {{"global_keyprefix": {prefix!r}}}

@app.task(name="hold", ignore_result=True, acks_late=True)
def hold(name):
    pathlib.Path(name + ".begun").touch(exist_ok=False)
    while not pathlib.Path("open").exists():
        time.sleep(0.2)
    pathlib.Path(name + ".done").touch()
"""


@pytest.mark.long
@pytest.mark.feature("scaling")
def test_an_app_grows_from_zero_and_shrinks_without_ending_a_task(tmp_path, redis_url):
    prefix = os.urandom(4).hex()
    (tmp_path / "shop.py").write_text(SHOP.format(url=redis_url, prefix=prefix))
    with (
        together(branch1=(), branch2=()) as branches,
        Celery(broker=redis_url, set_as_current=False) as celery,
    ):
        celery.conf.broker_transport_options = {"global_keyprefix": prefix}
        apps = [Client(each.url, token=each.admin_token).apps.of("shop") for each in branches]
        # A stop would drop the tasks at once, so only a worker without tasks may be stopped.
        branches[0].put("/shop/", celery_app="shop", workdir=str(tmp_path), stop_timeout=0)
        apps[0].scaling.set(wait_under="2s", min=0, max=2, max_concurrency=2, calm=3)
        assert eventually(apps[0].scaling.wanted, 60).wanted == 0
        for number in range(4):
            celery.send_task("hold", (str(number),), queue="orders")
        eventually(lambda: len(list(tmp_path.glob("*.begun"))) == 4, 90)
        assert [each.scaling.concurrency for each in apps[0].instances.values()] == [2, 2]

        decider = apps[0].scaling.wanted().branch
        (app,) = (app for app, each in zip(apps, branches, strict=True) if each.name != decider)
        next(each for each in branches if each.name == decider).kill()
        app.scaling.set(max=1)
        eventually(lambda: any(each.scaling.is_retiring for each in app.instances.values()), 60)
        assert len(app.instances.values()) == 2

        (tmp_path / "open").touch()
        eventually(lambda: len(list(tmp_path.glob("*.done"))) == 4, 30)
        eventually(lambda: not app.instances.values(), 120)


@pytest.mark.soak
def test_a_group_stops_at_its_maximum_and_a_pause_removes_its_workers(tmp_path, redis_url):
    prefix = os.urandom(4).hex()
    (tmp_path / "shop.py").write_text(SHOP.format(url=redis_url, prefix=prefix))
    with (
        together(branch1=()) as (branch,),
        Celery(broker=redis_url, set_as_current=False) as celery,
    ):
        celery.conf.broker_transport_options = {"global_keyprefix": prefix}
        branch.put("/shop/", celery_app="shop", workdir=str(tmp_path), pool="threads")
        app = Client(branch.url, token=branch.admin_token).apps.of("shop")
        app.queues.add("mails")
        app.scaling.set(min=0, max=9)
        app.scaling.group("mails").set(wait_under="2s", max=2)
        for number in range(6):
            celery.send_task("hold", (str(number),), queue="mails")
        eventually(lambda: len(list(tmp_path.glob("*.begun"))) == 2, 90)
        eventually(lambda: "the group may have 2" in str(app.scaling.wanted().obstacles), 30)
        assert [list(each.info.queues) for each in app.instances.values()] == [["mails"]] * 2

        app.scaling.pause()
        (tmp_path / "open").touch()
        eventually(lambda: not app.instances.values(), 60)
        app.scaling.resume()
        eventually(lambda: len(list(tmp_path.glob("*.done"))) == 6, 60)
