"""Applications whose own code takes part in sending, on real branches, brokers and workers."""

import json
import subprocess
import sys
import time

import pytest

from tests.system.branches import clean_environment
from tests.system.clusters import know_each_other
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

#: Its task class writes down each call of ``apply_async``, and sends nothing while a lock exists.
FARM = """
import json, os
from celery import Celery, Task

app = Celery("farm", broker=os.environ["FARM_BROKER"])
app.conf.task_default_queue = "farm"
app.conf.beat_schedule = {"water": {"task": "farm.water", "schedule": 1.0}}

def note(name, value):
    with open(name, "a") as file: print(json.dumps(value), file=file)

class Once(Task):
    def apply_async(self, args=None, kwargs=None, **options):
        note("calls", options.get("headers", {}).get("cyme_due"))
        if not os.path.exists("lock"):
            return super().apply_async(args, kwargs, **options)

@app.task(name="farm.water", base=Once, bind=True)
def water(self): note("runs", self.request.cyme_due)
"""

#: Its serializer writes nothing that could be read as JSON, and it accepts no other.
CELLAR = """
import json, os, zlib
from celery import Celery
from kombu.serialization import register

register(
    "crate", lambda value: zlib.compress(json.dumps(value).encode()),
    lambda data: json.loads(zlib.decompress(data)), "application/x-crate", "binary",
)
app = Celery("cellar", broker=os.environ["CELLAR_BROKER"], backend=os.environ["CELLAR_RESULTS"])
app.conf.update(
    task_default_queue="cellar", accept_content=["application/x-crate"], task_serializer="crate",
    result_serializer="crate", event_serializer="crate",
)

@app.task(name="cellar.double")
def double(value):
    if not os.path.exists("mended"): raise RuntimeError("not yet")
    return 2 * value
"""


def noted(path):
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def post(branch, path, **body):
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {branch.admin_token}"}
    return branch.ask("POST", path, body=json.dumps(body).encode(), headers=headers)


def events(branch, kind):
    return branch.get(f"/events/?follow=0&kind={kind}")


@pytest.mark.long
def test_the_application_sends_each_run_once_whichever_branch_dies(start_branch, room, broker_url):
    def more_runs(count):
        wanted = len(noted(room / "runs")) + count
        eventually(lambda: len(noted(room / "runs")) >= wanted, 60)

    (room / "farm.py").write_text(FARM)
    branches = [start_branch(name=name) for name in ("branch1", "branch2")]
    know_each_other(branches)
    one = branches[0]
    one.put("/farm/", celery_app="farm", workdir=str(room), env={"FARM_BROKER": broker_url})
    one.put("/farm/instances/w1/", pool="solo")
    one.running("farm", "w1")
    assert post(one, "/farm/schedules/take-over/").status == 200
    assert one.member("/farm/schedules/water/", "hook") == "Once overrides apply_async"
    more_runs(3)

    holder = events(one, "schedules.taken")[-1]["branch"]
    [dying], [living] = (
        [it for it in branches if (it.name == holder) is so] for so in (True, False)
    )
    dying.kill()
    # Only a run that is due later shows that the other branch has loaded the application.
    killed_at = time.time()
    eventually(lambda: max(noted(room / "runs")) > killed_at + 3, 60)
    (room / "farm.py").write_text("import missing")
    more_runs(14)  # longer than new code takes to be noticed
    (room / "farm.py").write_text(FARM)
    runs, calls = noted(room / "runs"), noted(room / "calls")
    assert (runs, calls) == (sorted(set(runs)), sorted(set(calls))), "each once, in its order"
    assert set(runs) <= set(calls)
    # Runs that the dead branch had committed are lost. Those that wait too long are reported.
    skipped = [each["data"]["due"] for each in events(living, "schedule.skipped")]
    seconds = {round(due - runs[0]) for due in (*runs, *skipped)}
    missing = [runs[0] + second for second in range(max(seconds)) if second not in seconds]
    assert [due for due in missing if due > killed_at] == []

    (room / "lock").touch()
    eventually(lambda: events(living, "schedule.skipped")[len(skipped) :], 30)
    for path, body in (("tasks", {"name": "farm.water"}), ("schedules/water/run", {})):
        refused = post(living, f"/farm/{path}/", **body)
        assert (refused.status, "did not send farm.water" in refused.body.decode()) == (409, True)
    assert noted(room / "calls").count(None) == 1, "the task that was sent by hand"


@pytest.mark.soak
def test_a_serializer_of_the_project_serves_for_all(
    start_branch, room, broker_url, redis_url, target
):
    def becomes(task, state):
        path = f"/cluster/tasks/{task}/"
        eventually(lambda: branch.ask("GET", path).json.get("state") == state, 30)

    (room / "cellar.py").write_text(CELLAR)
    branch, env = start_branch(), {"CELLAR_BROKER": broker_url, "CELLAR_RESULTS": redis_url}
    branch.put("/cellar/", celery_app="cellar", workdir=str(room), env=env)
    # The other test leaves JSON messages in this virtual host, so these queues have other names.
    branch.put("/cellar/instances/cooper/")
    branch.running("cellar", "cooper")

    branch.put("/cellar/queues/cellar-urls/")
    branch.put("/cellar/instances/cooper/queues/cellar-urls/")
    queued = branch.ask("GET", f"/cellar/queue/cellar-urls/{target.url}/page").member("uuid")
    assert branch.get(f"/cellar/query/{queued}/wait/")["result"]["status_code"] == 200

    task = post(branch, "/cellar/tasks/", name="cellar.double", args=[21]).member("uuid")
    becomes(task, "FAILURE")
    (room / "mended").touch()
    eventually(lambda: post(branch, f"/cluster/tasks/{task}/retry/").status == 202, 30)
    becomes(task, "SUCCESS")
    assert branch.get(f"/cellar/query/{task}/result/")["result"] == 42

    branch.put("/cellar/schedules/often/", task="cellar.double", args=[1], every=1)
    path = "/cellar/schedules/often/"
    eventually(lambda: "SUCCESS" in {it["state"] for it in branch.member(path, "last_runs")}, 30)

    assert branch.get("/cellar/instances/cooper/stats/")["total"]
    log = (branch.workers_directory / "cooper" / "worker.log").read_text()
    assert "ContentDisallowed" not in log
    assert not events(branch, "broker.unavailable")
    ping = [sys.executable, "-m", "celery", "-A", "cellar", "inspect", "ping", "-t", "3"]
    subprocess.run(ping, cwd=room, env={**clean_environment(room), **env}, check=True)
