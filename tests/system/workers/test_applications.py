"""The user's own application, in the user's own virtual environment or in ours."""

import sys

import pytest
from celery import Celery

from tests.system.clusters import together
from tests.system.remote import broker_url

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

RESULT_TIMEOUT_S = 20

SHOP = """
import os
import sys
from celery import Celery

app = Celery("shop", backend={backend!r})

@app.task(name="shop.describe")
def describe():
    return {{
        "prefix": sys.prefix,
        "cwd": os.getcwd(),
        "colour": os.environ.get("SHOP_COLOUR"),
        "prefetch": app.conf.worker_prefetch_multiplier,
    }}
"""


HERMIT = """
from celery import Celery

app = Celery("hermit")
app.conf.update(
    worker_enable_remote_control=False,
    control_exchange="hermitage",
    task_create_missing_queues=False,
)
"""

POOLS = ("threads", "gevent", "eventlet", "solo")


@pytest.fixture(scope="module")
def branch():
    with together(branch1=()) as (branch,):
        yield branch


def described(branch, instance, results):
    """Return what a worker reports about itself, through the results of its application."""
    with Celery(broker=broker_url(branch, "foo"), backend=results, set_as_current=False) as celery:
        sent = celery.send_task("shop.describe", queue=f"dq.{instance}")
        return sent.get(timeout=RESULT_TIMEOUT_S)


def requests(branch, instance, url):
    """Have a worker request a URL."""
    queued = branch.ask("POST", f"/foo/queue/dq.{instance}/{url}", body=b"x")
    done = branch.ask("GET", f"/foo/query/{queued.member('uuid')}/wait/?timeout=20")
    assert done.member("state") == "SUCCESS", done


@pytest.mark.soak
def test_an_application_keeps_its_own_results_and_its_worker_requests_urls_too(
    branch, tmp_path, redis_url, target
):
    (tmp_path / "shop.py").write_text(SHOP.format(backend=redis_url))
    branch.put(
        "/foo/instances/shop/",
        celery_app="shop",
        workdir=str(tmp_path),
        env={"SHOP_COLOUR": "red"},
        arguments="--max-tasks-per-child=100",
        extra_config="worker_prefetch_multiplier=7",
    )
    branch.running("foo", "shop")
    assert described(branch, "shop", redis_url) == {
        "prefix": sys.prefix,
        "cwd": str(tmp_path.resolve()),
        "colour": "red",
        "prefetch": 7,
    }
    requests(branch, "shop", f"{target.url}/hello")


@pytest.mark.soak
def test_every_pool_requests_urls(branch, target):
    for pool in POOLS:
        branch.put(f"/foo/instances/{pool}/", pool=pool)
    for pool in POOLS:
        branch.running("foo", pool)
        requests(branch, pool, f"{target.url}/hello?from={pool}")
        refused = branch.ask("POST", f"/foo/instances/{pool}/autoscale/?max=3&min=1")
        assert refused.status == (400 if pool in {"threads", "solo"} else 200), refused
    assert [seen.target for seen in target.seen] == [f"/hello?from={pool}" for pool in POOLS]


@pytest.mark.soak
def test_an_application_that_shuts_itself_off_is_managed_all_the_same(branch, tmp_path, target):
    (tmp_path / "hermit.py").write_text(HERMIT)
    branch.put("/foo/instances/hermit/", celery_app="hermit", workdir=str(tmp_path))
    branch.running("foo", "hermit", timeout_s=30)
    requests(branch, "hermit", f"{target.url}/hello")


@pytest.mark.soak
def test_a_restart_stops_no_worker_whose_new_code_is_broken(branch, tmp_path):
    code = tmp_path / "deployed.py"
    code.write_text("from celery import Celery\napp = Celery('deployed')\n")
    branch.put("/foo/instances/steady/", celery_app="deployed", workdir=str(tmp_path))
    pids = branch.running("foo", "steady")["pids"]
    code.write_text("app = = None\n")
    refused = branch.ask("POST", "/foo/instances/steady/restart/")
    assert refused.status == 409
    assert "SyntaxError" in str(refused.json), refused
    assert branch.running("foo", "steady")["pids"] == pids
