"""The figures of the page, ``cyme rank`` and ``/metrics`` agree with what real tasks have recorded.

``CYME_TEST_SEED`` chooses other traffic, and ``CYME_TEST_SECONDS`` how long it lasts. The checks of
rates, queues and workers add about four minutes. ``-s`` prints each figure beside its truth.
"""

import json
import os
import random
import shutil
import sys
import time
from contextlib import ExitStack
from math import ceil
from statistics import mean

import psutil
import pytest
from celery import Celery, chain
from prometheus_client.parser import text_string_to_metric_families

from cyme.client import Client
from tests import servers
from tests.system.command import Cyme
from tests.system.tasks import ledger_app
from tests.system.tasks.ledger_app import LEAK_BYTES, MIB, PEAK_BYTES
from tests.waiting import eventually

SEED = int(os.environ.get("CYME_TEST_SEED", "6200"))
SECONDS = float(os.environ.get("CYME_TEST_SECONDS", "60"))

pytestmark = [
    pytest.mark.soak,
    pytest.mark.redis,
    pytest.mark.rabbitmq,
    pytest.mark.timeout(SECONDS + 1200),
]

#: The broker and the pool of each app, whether it reports its sendings, and its tasks beside the
#: common ones.
APPS = {
    "shop": (servers.redis_database, "prefork", True, ["computes", "peaks"]),
    "books": (servers.rabbitmq, "prefork", True, ["computes", "leaks"]),
    "mail": (servers.rabbitmq, "threads", False, ["computes"]),
    "feeds": (servers.redis_database, "gevent", True, []),
}
COMMON = ["sleeps", "later", "fails", "retries", "step"]
SLOTS = 2
BACKLOG = 40

#: Celery's times include its own work around a task, which the task cannot measure.
OVERHEAD_S = 0.05


class App:
    def __init__(self, name, broker, client, directory):
        _, self.pool, self.reports_sendings, own = APPS[name]
        self.name, self.names, self.worker = name, COMMON + own, f"{name}1"
        self.ledger, self.runs_sent, self.workflows = directory / name, 0, 0
        self.ledger.touch()
        self.sender = Celery(
            broker=broker, set_as_current=False, task_send_sent_event=self.reports_sendings
        )
        code = {"celery_app": "ledger_app", "workdir": str(directory), "python": sys.executable}
        app = client.add(name, broker=broker, env={"LEDGER": str(self.ledger)}, **code)
        app.instances.add(self.worker, pool=self.pool, min_concurrency=SLOTS, max_concurrency=SLOTS)

    def send(self, name, seconds):
        call = self.sender.signature(name, (seconds, time.time()), immutable=True)
        self.runs_sent += 2 if name in {"step", "retries"} else 1
        if name == "step":
            self.workflows += 1
            chain(call, call.clone(), app=self.sender).apply_async()
        else:
            call.apply_async(countdown=5 if name == "later" else None)

    def runs(self, name=None):
        entries = map(json.loads, self.ledger.read_text().split("\n")[:-1])
        return [each for each in entries if name in {None, each["name"]}]


class Audit:
    """Collects all wrong figures, because a run is too long to stop at the first."""

    def __init__(self, branch, client, apps):
        self.branch, self.client, self.apps, self.wrong = branch, client, apps, []

    def check(self, what, shown, true, part=0.0, margin=0.0):
        line = f"{what}: shown {shown}, true {true}"
        sys.stdout.write(line + "\n")
        is_exact = true is None or not (part or margin)
        if shown != (true if is_exact else pytest.approx(true, rel=part, abs=margin)):
            self.wrong.append(line)

    def scrape(self):
        families = text_string_to_metric_families(self.client.metrics())
        samples = [each for family in families for each in family.samples]
        return lambda metric, **labels: sum(
            it.value for it in samples if it.name == metric and labels.items() <= it.labels.items()
        )

    def vitals(self):
        return self.branch.get("/cluster/vitals/")

    def queue(self, app):
        return next(
            it for it in self.vitals()["queues"] if (it["app"], it["name"]) == (app.name, "celery")
        )

    def settle(self):
        eventually(lambda: all(len(app.runs()) >= app.runs_sent for app in self.apps), 180)
        eventually(lambda: all(map(self.has_counted, self.apps)), 60)

    def has_counted(self, app):
        """Return whether the history has written all runs of an app, and all its tasks."""
        ranking = self.branch.get(f"/cluster/performance/?app={app.name}")["names"]
        names = self.branch.get(f"/cluster/tasks/names/?hours=24&app={app.name}")
        runs = app.runs()
        ended = len(runs) - total(runs, "retried")
        return total(ranking, "runs") >= len(runs) and total(names, "ended") >= ended


@pytest.fixture
def audit(start_branch, tmp_path, monkeypatch):
    shutil.copy(ledger_app.__file__, tmp_path)
    with ExitStack() as stack:
        brokers = {name: stack.enter_context(server()) for name, (server, *_) in APPS.items()}
        branch = start_branch()
        monkeypatch.setenv("CYME_TOKEN", branch.admin_token)
        client = stack.enter_context(Client(branch.url, token=branch.admin_token))
        apps = [App(name, broker, client, tmp_path) for name, broker in brokers.items()]
        for app in apps:
            stack.enter_context(app.sender)
            branch.running(app.name, app.worker, 180)
        yield Audit(branch, client, apps)


def test_each_figure_agrees_with_the_ledger(audit, tmp_path):
    chance = random.Random(SEED)
    send_traffic(audit, chance, SECONDS / 2)
    replace_workers(audit)
    send_traffic(audit, chance, SECONDS / 2)
    check_rates(audit)
    for app in audit.apps:
        check_ranking(audit, app)
        check_lists(audit, app)
        for name in app.names:
            check_waits(audit, app, name)
    check_task_metrics(audit)
    check_busy_workers(audit, tmp_path / "spin")
    assert not audit.wrong, "\n".join(audit.wrong)


def send_traffic(audit, chance, seconds):
    """Send a burst each minute, so that tasks wait in their queues, and single tasks in between."""
    until, burst_at = time.monotonic() + seconds, 0
    while time.monotonic() < until:
        if is_burst := time.monotonic() > burst_at:
            burst_at = time.monotonic() + 60
        for app in audit.apps:
            for name in app.names * 12 if is_burst else [chance.choice(app.names)]:
                app.send(name, chance.uniform(0.1, 0.4) / (10 if name == "computes" else 1))
        time.sleep(chance.expovariate(2))
    audit.settle()


def replace_workers(audit):
    branch, (restarted, killed, *_) = audit.branch, audit.apps
    branch.post(f"/{restarted.name}/instances/{restarted.worker}/restart/")
    psutil.Process(branch.main_pid(killed.name, killed.worker)).kill()
    for app in (restarted, killed):
        eventually(lambda app=app: branch.instance(app.name, app.worker)["restarts"], 120)
        branch.running(app.name, app.worker, 120)
        row = branch.instance(app.name, app.worker)
        audit.check(
            f"{app.name} restarts, crashes",
            [row["restarts"], row["crashes"]],
            [1, int(app is killed)],
        )
    metric = audit.scrape()
    audit.check("metric of restarts", metric("cyme_restarts_total"), 2)
    audit.check("metric of crashes", metric("cyme_crashes_total"), 1)


def check_rates(audit):
    """A rate covers a minute, so the traffic is steady for longer than that."""
    began, rate = time.monotonic(), 4
    for number in range(75 * rate):
        time.sleep(max(0, began + number / rate - time.monotonic()))
        for app in audit.apps:
            app.send("sleeps", 0.1)
        if number % (2 * rate) == 0:
            audit.vitals()  # as an open page does
    audit.check("tasks a second", audit.vitals()["tasks"]["rate"], rate * len(audit.apps), 0.1)
    for app in audit.apps:
        for figure in ("in_rate", "out_rate"):
            audit.check(f"{app.name} {figure}", audit.queue(app)[figure], rate, 0.1)
    audit.settle()


def total(runs, figure):
    return sum(each[figure] for each in runs)


def mean_of(runs, figure):
    return mean(each[figure] for each in runs)


def check_ranking(audit, app):
    printed = json.loads(
        Cyme()("--url", audit.branch.url, "rank", "-a", app.name, "-o", "json").out
    )
    rows = {each["name"]: each for each in printed["items"]}
    for name in app.names:
        row, runs, what = rows[name], app.runs(name), f"rank {app.name} {name}"
        audit.check(f"{what} runs", row["runs"], len(runs))
        audit.check(f"{what} timed runs", row["run_s"]["samples"], len(runs))
        for count in ("failed", "retried"):
            audit.check(f"{what} {count}", row[count], total(runs, count))
        audit.check(f"{what} run", row["run_s"]["mean"], mean_of(runs, "run_s"), 0.05, OVERHEAD_S)
        share = total(runs, "run_s") / total(app.runs(), "run_s")
        audit.check(f"{what} share", row["time_share"], share, margin=0.03)
        cpu_s = None if app.pool == "gevent" else mean_of(runs, "cpu_s")
        audit.check(f"{what} cpu", row["cpu_s"] and row["cpu_s"]["mean"], cpu_s, 0.05, 0.01)
        if app.pool == "prefork":
            kept, peak = LEAK_BYTES * (name == "leaks"), PEAK_BYTES * (name == "peaks")
            if name not in {"fails", "retries"}:  # their processes grow outside the task's code
                audit.check(f"{what} kept", row["kept_bytes"]["mean"], kept, margin=LEAK_BYTES / 4)
            audit.check(f"{what} peak", row["peak_bytes"]["largest"], peak, margin=5 * MIB)
        else:
            audit.check(f"{what} memory", row["kept_bytes"] or row["peak_bytes"], None)


def has_known_wait(app, name):
    """The ledger cannot tell when the second step of a chain was sent."""
    return name == "later" or (app.reports_sendings and name != "step")


def check_waits(audit, app, name):
    shown = audit.branch.get(f"/cluster/performance/task/?app={app.name}&name={name}")
    waits, what = sorted(each["wait_s"] for each in app.runs(name)), f"screen {app.name} {name}"
    audit.check(f"{what} runs in steps", total(shown["steps"], "runs"), len(waits))
    # A very short task may end before the event of its sending arrives.
    is_partial = shown["partial_waits"] >= len(waits) / 2
    audit.check(f"{what} lacks the queue", is_partial, not has_known_wait(app, name))
    if has_known_wait(app, name):
        for figure, share in (("median", 0.5), ("p95", 0.95)):
            true = waits[ceil(share * len(waits)) - 1]
            audit.check(f"{what} wait {figure}", shown["wait_s"][figure], true, 0.08, OVERHEAD_S)


def check_lists(audit, app):
    get = audit.branch.get
    ended = [each for each in app.runs() if not each["retried"]]
    rows = {it["name"]: it for it in get(f"/cluster/tasks/names/?hours=24&app={app.name}")}
    for name in app.names:
        row, what = rows[name], f"by name {app.name} {name}"
        runs = [each for each in ended if each["name"] == name]
        counts = [len(runs), total(runs, "failed"), total(app.runs(name), "retried")]
        audit.check(f"{what} counts", [row["ended"], row["failed"], row["retried"]], counts)
        audit.check(
            f"{what} ran", row["run_s"] / len(runs), mean_of(runs, "run_s"), 0.05, OVERHEAD_S
        )
        if has_known_wait(app, name):
            audit.check(
                f"{what} waited",
                row["wait_s"] / len(runs),
                mean_of(runs, "wait_s"),
                0.05,
                OVERHEAD_S,
            )
    points = get(f"/cluster/tasks/series/?hours=24&app={app.name}")["points"]
    audit.check(f"{app.name} chart", total(points, "ended"), len(ended))
    failed = total(ended, "failed")
    audit.check(
        f"{app.name} states",
        states_of(audit, app),
        {"SUCCESS": len(ended) - failed, "FAILURE": failed},
    )
    page = get(path := f"/cluster/workflows/?app={app.name}")
    workflows = {each["uuid"] for each in page["workflows"]}
    audit.check(f"{app.name} first page of workflows", len(workflows), min(25, app.workflows))
    while page["cursor"]:
        page = get(f"{path}&cursor={page['cursor']}")
        workflows |= {each["uuid"] for each in page["workflows"]}
    audit.check(f"{app.name} workflows", len(workflows), app.workflows)


def states_of(audit, app):
    counts = audit.branch.get(f"/cluster/tasks/states/?app={app.name}")
    return {each["state"]: each["count"] for each in counts if each["count"]}


def check_task_metrics(audit):
    metric = audit.scrape()
    for name in ledger_app.WORK:
        runs = [each for app in audit.apps for each in app.runs(name)]
        succeeded = [each for each in runs if not (each["failed"] or each["retried"])]
        counts = {"received": len(runs), "started": len(runs), "succeeded": len(succeeded)}
        for kind, count in (counts | {it: total(runs, it) for it in ("failed", "retried")}).items():
            audit.check(
                f"metric {name} {kind}", metric(f"celery_task_{kind}_total", name=name), count
            )
        shown = metric("celery_task_runtime_sum", name=name)
        audit.check(
            f"metric {name} run", shown, total(succeeded, "run_s"), 0.05, OVERHEAD_S * len(runs)
        )
    for family, name, figure, apps in (
        ("celery_task_queue_wait_time", "later", "wait_s", audit.apps),
        (
            "celery_task_queue_wait_time",
            "sleeps",
            "wait_s",
            [it for it in audit.apps if it.reports_sendings],
        ),
        ("cyme_task_cpu_seconds", "computes", "cpu_s", audit.apps),
    ):
        runs = [each for app in apps for each in app.runs(name)]
        audit.check(f"{family} {name} count", metric(f"{family}_count", name=name), len(runs), 0.02)
        audit.check(
            f"{family} {name} sum", metric(f"{family}_sum", name=name), total(runs, figure), 0.15
        )


def check_busy_workers(audit, flag):
    """On each broker, all slots of a worker compute while a backlog and a scheduled task wait."""
    apps = [each for each in audit.apps if each.pool == "prefork"]
    flag.touch()
    for app in apps:
        app.sender.send_task("later", (0, 0), countdown=900)
        for _ in range(SLOTS):
            app.sender.send_task("spins", [str(flag)])
        for _ in range(BACKLOG):
            app.send("sleeps", 0)
    sent_at = time.time()
    for app in apps:
        check_processes(audit, app)
    for app in apps:
        queue, states = audit.queue(app), states_of(audit, app)
        with app.sender.connection() as connection:
            depth = connection.default_channel.queue_declare("celery", passive=True).message_count
        for figure, true in (("waiting", BACKLOG), ("depth", depth), ("consumers", 1)):
            audit.check(f"{app.name} {figure}", queue[figure], true)
        audit.check(f"{app.name} oldest", queue["oldest_s"], time.time() - sent_at, margin=35)
        audit.check(f"{app.name} scheduled", states.get("SCHEDULED"), 1)
        audit.check(f"{app.name} running", states.get("STARTED"), SLOTS)
    metric = audit.scrape()
    audit.check("metric of waiting tasks", metric("cyme_queue_waiting"), BACKLOG * len(apps))
    audit.check("metric of active tasks", metric("celery_worker_tasks_active"), SLOTS * len(apps))
    audit.check("metric of workers", metric("celery_worker_up"), len(audit.apps))
    flag.unlink()


def check_processes(audit, app):
    main = psutil.Process(audit.branch.main_pid(app.name, app.worker))
    processes = [main, *main.children(recursive=True)]

    def watch(seconds):
        for _ in range(seconds):
            time.sleep(1)
            yield audit.vitals()["instances"][app.worker]

    list(watch(15))  # the figure is a recent mean, so it needs time to rise
    for each in processes:
        each.cpu_percent()
    shown, metric = list(watch(20)), audit.scrape()
    cores = sum(each.cpu_percent() for each in processes) / 100
    audit.check(f"{app.name} cpu", mean_of(shown, "cpu"), cores, 0.2)
    audit.check(f"{app.name} slots", [shown[-1]["busy"], shown[-1]["slots"]], [SLOTS, SLOTS])
    for figure, family, size in (
        ("memory_bytes", "cyme_instance_memory_bytes", "rss"),
        ("used_bytes", "cyme_instance_used_memory_bytes", "pss"),
    ):
        true = sum(getattr(each.memory_full_info(), size) for each in processes)
        audit.check(f"{app.name} {figure}", shown[-1][figure], true, 0.15)
        audit.check(f"{app.name} {family}", metric(family, app=app.name), true, 0.15)
