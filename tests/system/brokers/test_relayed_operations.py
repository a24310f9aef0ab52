"""Drains, scaling, takeovers and other operations on Amazon SQS, with moto in its place."""

import json
import time
from contextlib import contextmanager
from types import SimpleNamespace

import psutil
import pytest

from cyme.brokers.events import files
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import Broker
from cyme.watching.collecting.collector import JUDGE_PERIOD_S
from cyme.watching.history.chart_figures import ChartFilter
from cyme.watching.history.charts import chart
from cyme.watching.history.writer import HistoryWriter
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.settling.loop import UNREAD_S
from tests import own_servers
from tests.controller.town import Town, put
from tests.support import WALL_S
from tests.system.branches import lives
from tests.system.brokers.shop import shop_with
from tests.system.clusters import copies, know_each_other, show
from tests.waiting import eventually
from tests.watching.collecting.collecting import collector, judge, judged, task_event

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

MORE = """
kept, LOADED_BY = [], os.getpid()

@app.task(name="wait")
def wait(word, leaked=0):
    kept.append(os.urandom(leaked))
    print(f"{word} began")
    while not os.path.exists("open"):
        time.sleep(0.1)
    note(word)

@app.task(name="origin")
def origin():
    note(f"loaded-by-{LOADED_BY}")
"""

COUNT_REQUESTS = """
from botocore.client import BaseClient

def counted(client, action, *arguments, call=BaseClient._make_api_call):
    note("request")
    return call(client, action, *arguments)

BaseClient._make_api_call = counted
"""


@contextmanager
def on_sqs(more=""):
    """Yield the app ``shop``. The variable ``PREFIX`` gives another app its own queues."""
    with own_servers.moto_server() as (_, port):
        prefix = "os.environ.get('PREFIX', 'shop-')"
        options = f"dict(is_secure=False, wait_time_seconds=1, queue_name_prefix={prefix})"
        settings = f"broker_url='sqs://127.0.0.1:{port}', broker_transport_options={options}"
        with shop_with(settings, own_servers.aws_variables(port)) as shop:
            with (shop.code / "shop.py").open("a") as code:
                code.write(MORE + more)
            shop.create()
            yield shop


def start_movable(shop, name):
    """Run an instance on the second branch, without a pin."""
    shop.start(name, 1)
    shop.cyme(f"set instance {name} pinned=false")


def begin(shop, arguments):
    uuid = shop.cyme(f"send shop wait {arguments}")
    shop.reaches(uuid, "STARTED")
    return uuid


def finish(shop, uuid):
    """Let a task end. Return the states that the history shows for it until it has succeeded."""
    (shop.code / "open").touch()
    states = set()

    def has_succeeded():
        states.add(shop.branch.member(f"/cluster/tasks/{uuid}/", "state"))
        return "SUCCESS" in states

    eventually(has_succeeded, 60)
    return states


def runs_on(shop, name, branch):
    eventually(lambda: shop.branch.owner("shop", name) == branch, 120)
    shop.branch.running("shop", name, 120)


@pytest.mark.soak
def test_a_drained_branch_finishes_its_task_and_the_logs_follow_the_instance():
    with on_sqs() as shop:
        start_movable(shop, "w1")
        uuid = begin(shop, "long")
        eventually(lambda: "long began" in shop.cyme("logs w1"), 30)
        shop.cyme("drain branch2 --yes")
        runs_on(shop, "w1", "branch1")
        quick = shop.cyme("send shop mail quick")
        eventually(lambda: f"{quick}] succeeded" in shop.cyme("logs -a shop"), 60)
        assert copies(shop.branches, "w1") == ["branch1", "branch2"]
        assert finish(shop, uuid) <= {"STARTED", "SUCCESS"}
        assert "no worker is left" in shop.cyme("drain branch2 --yes --wait")
        assert shop.runs() == {"long": 1, "quick": 1}


@pytest.mark.soak
def test_a_forked_worker_that_exceeds_its_memory_is_replaced_and_finishes_its_task():
    with on_sqs() as shop:
        shop.start("w1", preload=True, max_memory="300M")
        old = shop.branch.main_pid("shop", "w1")
        uuid = begin(shop, "leak 300000000")
        eventually(lambda: "instance.restarting" in shop.cyme("events"), 90)
        assert "more than max_memory=300M" in shop.cyme("events")
        shop.reaches(shop.cyme("send shop origin"), "SUCCESS")
        (loader,) = (int(each.removeprefix("loaded-by-")) for each in shop.runs())
        assert "fork server" in " ".join(psutil.Process(loader).cmdline())
        assert finish(shop, uuid) <= {"STARTED", "SUCCESS"}
        eventually(lambda: not lives(old), 30)
        assert shop.runs()["leak"] == 1


@pytest.mark.soak
def test_an_app_grows_from_zero_and_shrinks_again():
    with on_sqs() as shop:
        shop.cyme("scale shop --wait-under 2s --min 0 --max 2 --max-concurrency 1 --calm 3s")
        shop.python("[wait.delay(n) for n in range(12)]")
        eventually(lambda: len(shop.branch.get("/shop/instances/")) == 2, 90)
        (shop.code / "open").touch()
        eventually(lambda: len(shop.runs()) == 12, 60)
        eventually(lambda: len(shop.branch.get("/shop/instances/")) < 2, 120)
        assert shop.runs().total() == 12


@pytest.mark.soak
def test_an_app_that_has_shrunk_to_zero_makes_at_most_ten_requests_a_minute():
    with on_sqs(COUNT_REQUESTS) as shop:
        shop.python("mail.delay('first')")
        shop.cyme("scale shop --min 0 --max 2 --calm 3s")
        shop.cyme("""create schedule rare -a shop task=mail 'args=["rare"]' every=1h""")
        shop.ran("first")
        eventually(lambda: not any(each.worker_processes() for each in shop.branches), 120)
        time.sleep(15)  # another branch may start an interpreter when the last instance has gone
        before, until = shop.runs()["request"], time.monotonic() + 60
        while time.monotonic() < until:
            for branch in shop.branches:
                branch.get("/cluster/vitals/")  # as an open page does
            time.sleep(1)
        show("requests in a minute", requests := shop.runs()["request"] - before, "")
        assert 0 < requests <= 10


@pytest.mark.soak
def test_an_instance_is_taken_over_when_its_machine_dies():
    with on_sqs() as shop:
        start_movable(shop, "w1")
        shop.branches[1].die_with_workers()
        runs_on(shop, "w1", "branch1")
        shop.reaches(shop.cyme("send shop mail after --queue dq.w1"), "SUCCESS")


@pytest.mark.soak
def test_one_worker_remains_when_a_killed_branch_returns_after_a_takeover():
    with on_sqs() as shop:
        start_movable(shop, "w1")
        uuid = begin(shop, "long")
        shop.branches[1].kill()
        runs_on(shop, "w1", "branch1")
        assert copies(shop.branches, "w1") == ["branch1", "branch2"]
        (shop.code / "open").touch()
        shop.ran("long")
        shop.branches[1].start()
        know_each_other(shop.branches)
        eventually(lambda: copies(shop.branches, "w1") == ["branch2"], 90)
        runs_on(shop, "w1", "branch2")
        shop.reaches(uuid, "SUCCESS")
        assert shop.runs() == {"long": 1}


@pytest.mark.soak
def test_two_apps_with_one_url_have_their_own_failures_findings_and_metrics():
    with on_sqs() as shop:
        env = {**shop.env, "PREFIX": "bar-"}
        shop.branch.put("/bar/", celery_app="shop", workdir=str(shop.code), env=env)
        shop.branch.put("/bar/instances/x1/")
        shop.start("w1")
        shop.branch.running("bar", "x1")
        # The first ``cyme send`` loads boto3, which outlasts its timeout on a busy machine.
        uuids = {
            app: shop.python(f"print(weigh.delay('parcel-{app}'))", PREFIX=f"{app}-")
            for app in ("shop", "bar")
        }
        for uuid in uuids.values():
            shop.reaches(uuid, "FAILURE")
        shop.cyme("stop x1 --wait")
        shop.ledger.with_suffix(".mended").touch()
        assert shop.cyme("retry --since 1h --yes").count("1 was sent again") == 2
        shop.reaches(uuids["shop"], "SUCCESS")

        def depths():
            pages = (each.ask("GET", "/metrics").body.decode() for each in shop.branches)
            lines = (line for page in pages for line in page.splitlines())
            return sorted(it.split()[-1] for it in lines if it.startswith("celery_queue_length{"))

        eventually(lambda: depths() == ["0.0", "1.0"], 60)
        assert all(row["is_relayed"] for row in shop.branch.member("/cluster/vitals/", "queues"))
        for subject in ("", "bar", "celery -a bar"):
            found = json.loads(shop.cyme(f"why {subject} -o json", 1))
            assert [each["app"] for each in found["findings"]] == ["bar"]
            assert (found["depth"], "w1" in str(found["ruled_out"])) == (1, False)
        for subject in ("shop", "w1", "celery -a shop"):
            assert "x1" not in shop.cyme(f"why {subject}")


# --- branches over fakes --------------------------------------------------------------------------

SQS = Broker("sqs://127.0.0.1:1")


@pytest.fixture
def town():
    """Two branches, and an app on a relayed broker."""
    town = Town()
    town["b1"].admin.apps.put("shop", {"broker": SQS})
    town["b1"].declare("q")
    with judged(town):
        yield town


@pytest.mark.soak
def test_a_task_is_lost_only_after_the_last_events_of_its_worker_were_read(town):
    put(town, "w1", branch="b1")
    town.gossip()
    judge(*town.houses.values())
    eventually(lambda: sum(SQS.url in each.listeners.listening for each in town) == 1)
    leader, _ = collector(town, SQS)
    leader.listeners.deliver(SQS, task_event("started"))
    for after_s, state in ((10.0, "STARTED"), (UNREAD_S - 1, "STARTED"), (1.0, "LOST")):
        leader.clock.advance(after_s)
        leader.service.settling.settle()
        assert leader.service.task_reports.find("u1").state == state


@pytest.mark.soak
def test_a_task_whose_end_another_branch_took_is_neither_running_nor_lost(tmp_path):
    town = Town(2, lambda it: HistoryWriter(tmp_path / it, kept_s=3600, bytes_max=2**30))
    town["b1"].admin.apps.put("shop", {"broker": SQS})
    with judged(town):
        leader, other = collector(town, SQS)
        town["b1"].declare("q")
        put(town, "w1", branch=leader.records.branch_id)
        town.gossip()
        node = f"w1@{leader.records.branch_id}"
        leader.listeners.deliver(SQS, task_event("started", node=node))
        ended = task_event("succeeded", after_s=1, node=node)
        history = other.service.telemetry.history
        history.start()
        history.note(RecentTasks().take(ended), ended)
        history.write()
        for after_s in (10.0, UNREAD_S):
            leader.clock.advance(after_s)
            leader.service.settling.settle()
            assert [each.service.task_reports.find("u1").state for each in town] == ["SUCCESS"] * 2
        assert leader.service.telemetry.known.seen("u1") is None
        history.stop(5)


@pytest.mark.soak
def test_the_chart_adds_up_the_depths_of_two_apps_with_one_url(tmp_path):
    rows = [
        QueueVitals(app=app, name="celery", broker=SQS.url, depth=7, is_relayed=True)
        for app in ("shop", "bar")
    ]
    writer = HistoryWriter(tmp_path / "history", kept_s=3600.0, bytes_max=2**30)
    writer.write([], WALL_S, rows)
    writer.close()
    assert chart(writer.path, ChartFilter(), WALL_S + 60, 5.0)[-1].depth == 14


def test_a_new_leader_reads_no_files_before_the_earlier_one_has_left(monkeypatch):
    waits = []
    monkeypatch.setattr(files, "gevent", SimpleNamespace(sleep=waits.append))
    files.EventFiles(SQS, relay=None, intake=None, slices=None).open()
    assert sum(waits) > JUDGE_PERIOD_S
