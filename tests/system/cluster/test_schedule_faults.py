"""Periodic tasks while branches, brokers and what is between them fail: each run comes once."""

import json
import os
import random
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit, urlunsplit

import pytest
import redis

from tests.own_servers import answers, free_port, rabbitmq_server, redis_server
from tests.system.branches import Branch, clean_environment
from tests.system.clusters import know_each_other, launch_all, show
from tests.system.links import Links, two_ports
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(7200)]

BRANCHES = 3
PERIODS_S = {"second": 1.0, "tenth": 0.1}

#: A branch is started again on a machine that is busy, in seconds.
READY_S = 120.0

#: A broker is full for no longer, in seconds; what it cannot take in time was missed.
AWAY_S_MAX = 5.0

#: No run comes later, unless its broker was away, in seconds.
LATE_S_MAX = 15.0

#: A fault also hits a run that was due this many seconds before it, and is still being sent.
SENDING_S = 0.5

#: What writes down each run as it comes.
RUNS = """
import json, os, time
from celery import Celery

app = Celery("runs")
app.conf.broker_connection_max_retries = None
app.conf.broker_connection_retry_on_startup = True

@app.task(name="run", bind=True, ignore_result=True)
def run(self):
    asked = self.request
    row = [asked.id, asked.cyme_schedule, asked.cyme_due, asked.cyme_sent_at, time.time(),
           bool(asked.delivery_info.get("redelivered"))]
    with open(os.environ["RUNS"], "a") as file:
        file.write(json.dumps(row) + "\\n")
"""


@dataclass
class Broker:
    """A broker of the test's own that can be started again.

    ``fill`` has it take no more messages, or again. ``given`` returns the runs that it was given,
    where it may lose what a worker is just taking.
    """

    url: str
    restart: object
    end_connections: object
    fill: object
    given: object = list


def runs_in(directory):
    """Read which runs a Redis server was given in what it writes down."""
    for file in (directory / "appendonlydir").glob("*.aof"):
        for line in file.read_bytes().splitlines():
            if line.startswith(b'{"body"') and b'"cyme_due"' in line:
                headers = json.loads(line)["headers"]
                if not headers.get("redelivered"):  # the worker has put it back
                    yield headers["cyme_schedule"], headers["cyme_due"]


@contextmanager
def redis_broker(directory):
    port, keeps = free_port(), ("--appendonly", "yes", "--auto-aof-rewrite-percentage", "0")
    client = redis.Redis(port=port)
    with ExitStack() as stack:
        server = stack.enter_context(ExitStack())

        def start():
            server.enter_context(redis_server(directory, *keeps, port=port))
            eventually(partial(answers, client))

        def restart():
            server.close()
            time.sleep(random.uniform(0, 3))
            start()

        def end_connections():
            for each in client.client_list():
                if each["name"].endswith("-schedules"):
                    client.client_kill_filter(_id=each["id"])

        def fill(is_full):
            # A worker would not survive a real lack of memory.
            if is_full:
                client.client_pause(60_000, all=False)
            else:
                client.client_unpause()

        start()
        yield Broker(
            f"redis://127.0.0.1:{port}/0",
            restart,
            end_connections,
            fill,
            partial(runs_in, directory),
        )


@contextmanager
def rabbitmq_broker(directory):
    with rabbitmq_server(directory) as (url, control):

        def restart():
            control("stop_app")
            control("start_app")

        def fill(is_full):
            control("set_vm_memory_high_watermark", *(("absolute", "1") if is_full else ("0.4",)))

        yield Broker(url, restart, partial(control, "close_all_connections", "a test"), fill)


@dataclass
class Site:
    """Branches, their broker, and the wires between them."""

    branches: list
    broker: Broker
    to_broker: Links
    to_branches: dict
    runs: object  # the file that the worker writes

    def sender(self):
        """Return the branch that sends the runs, as far as one is known."""
        found = {each.name: each for each in self.branches}
        with suppress(OSError, AssertionError):
            for event in self.branches[0].get("/events/?follow=0&kind=schedules.taken&limit=1"):
                return found[event["branch"]]
        return self.branches[0]

    def rows(self):
        return [json.loads(line) for line in self.runs.read_text().splitlines()]


@contextmanager
def site(room, broker):
    """Yield three branches that send runs, and a worker that takes them and is never hit."""
    with ExitStack() as stack:
        branches, to_branches = [], {}

        def pids():
            return {each.name: each.process.pid for each in branches}

        def linked(server, **options):
            links = Links(server, pids, **options)
            links.start()
            stack.callback(links.stop)
            return links

        parts = urlsplit(broker.url)
        to_broker = linked((parts.hostname, parts.port))
        login, at, _ = parts.netloc.rpartition("@")
        netloc = f"{login}{at}127.0.0.1:{to_broker.port}"
        for number in range(1, BRANCHES + 1):
            name, port = f"branch{number}", two_ports()
            # Others know it by another address, which leads through wires that can be cut.
            to_branches[name] = [
                linked(("127.0.0.1", each), at=("127.0.0.2", each)) for each in (port, port + 1)
            ]
            options = (
                *("--cluster", room.name, "--broker", urlunsplit(parts._replace(netloc=netloc))),
                *("--bind", f"127.0.0.1:{port}", "--advertise", "127.0.0.2"),
            )
            # The test measures how late runs are, so the branches have real time.
            branches.append(Branch(room / name, options, name, timer_factor=1.0))
            stack.callback(branches[-1].clean_up)
        runs = room / "runs"
        runs.touch()
        (room / "runs.py").write_text(RUNS)
        command = [sys.executable, "-m", "celery", "-A", "runs", "worker", "-Q", "runs"]
        environment = {"CELERY_BROKER_URL": broker.url, "RUNS": str(runs)}
        with (room / "worker.log").open("wb") as log:
            worker = subprocess.Popen(
                [*command, "--pool", "solo", "--without-mingle", "--without-gossip"],
                cwd=room,
                env={**clean_environment(room), **environment},
                stdout=log,
                stderr=log,
            )
        stack.callback(worker.wait)
        stack.callback(worker.kill)
        launch_all(branches, READY_S)
        know_each_other(branches, READY_S)
        yield Site(branches, broker, to_broker, to_branches, runs)


# --- faults: each is done to a branch, and lasts so long -----------------------------------------


def killed(_site, branch, duration_s):
    branch.kill()
    time.sleep(duration_s)
    branch.launch()
    branch.wait_ready(READY_S)


def paused(_site, branch, duration_s):
    branch.pause()
    time.sleep(duration_s)
    branch.wake()


def stalled(site, branch, duration_s, **ways):
    """Let what is said on the way to the broker and back wait, as where a cable is pulled."""
    site.to_broker.stall(branch.name, **ways)
    time.sleep(duration_s)
    site.to_broker.mend(branch.name)


def unheard(site, branch, duration_s):
    stalled(site, branch, duration_s, back=False)


def deaf(site, branch, duration_s):
    stalled(site, branch, duration_s, there=False)


def refused(site, branch, duration_s):
    site.to_broker.refuse(branch.name)
    time.sleep(duration_s)
    site.to_broker.mend(branch.name)


def cut_short(site, branch, _duration_s):
    site.to_broker.end(branch.name)


def alone(site, branch, duration_s):
    """Cut a branch off from the others, and them from it."""
    wires = [
        (each, name)
        for owner, links in site.to_branches.items()
        for each in links
        for name in site.to_branches
        if branch.name in {owner, name}
    ]
    for each, name in wires:
        each.stall(name)
    time.sleep(duration_s)
    for each, name in wires:
        each.mend(name)


def restarted(site, _branch, _duration_s):
    site.broker.restart()


def disconnected(site, _branch, _duration_s):
    site.broker.end_connections()


def filled(site, _branch, duration_s):
    site.broker.fill(True)
    time.sleep(min(duration_s, AWAY_S_MAX))
    site.broker.fill(False)


FAULTS = (
    *(killed, paused, stalled, unheard, deaf, refused),
    *(cut_short, alone, restarted, disconnected, filled),
)
#: By default, each kind of fault comes once.
SOAKED_FAULTS = int(os.environ.get("CYME_TEST_FAULTS", len(FAULTS)))


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(rabbitmq_broker, marks=pytest.mark.rabbitmq),
        pytest.param(redis_broker, marks=pytest.mark.redis),
    ],
)
def test_each_run_comes_once_whatever_fails(room, kind):
    (room / "broker").mkdir()
    with kind(room / "broker") as broker, site(room, broker) as ground:
        first = ground.branches[0]
        first.put("/shop/")
        first.put("/shop/queues/runs/")
        for name, every in PERIODS_S.items():
            first.put(f"/shop/schedules/{name}/", task="run", queue="runs", every=every)
        eventually(ground.rows)
        told = []
        for number in range(SOAKED_FAULTS):
            fault = FAULTS[number % len(FAULTS)]
            branch = ground.sender() if random.random() < 0.7 else random.choice(ground.branches)
            duration_s = 60.0 if random.random() < 0.03 else random.uniform(0.5, 15.0)
            began = time.time()
            fault(ground, branch, duration_s)
            time.sleep(random.uniform(1.0, 6.0))
            told.append((fault.__name__, branch.name, began, time.time()))
            show(f"{number} {fault.__name__} {branch.name}", told[-1][3] - began)
        ended = time.time()
        eventually(lambda: ground.rows()[-1][2] > ended, 60)
        judge(ground.rows(), Counter(broker.given()), told)


def judge(rows, given, faults):
    """Fail for each run that did not come, that came twice or too late, and say what was wrong."""
    # A broker that is restarted may deliver a message again that the worker has taken already.
    rows = {tuple(row[:4]) for row in rows}
    assert not [run for run, times in given.items() if times > 1]

    def under_way(moment):
        return [fault for fault in faults if fault[2] - SENDING_S <= moment < fault[3]]

    def is_excused(moment):
        """Tell whether the broker was away for so long that the run was missed."""
        return any(
            name in ("restarted", "filled") and end - moment > LATE_S_MAX - 5.0
            for name, _, _, end in under_way(moment)
        )

    wrong = []
    for name, every_s in PERIODS_S.items():
        due = [row[2] for row in rows if row[1] == f"shop/{name}"]
        first = min(due)
        lost = {due for schedule, due in given if schedule == f"shop/{name}"} - set(due)
        came = Counter(round((each - first) / every_s) for each in (*due, *lost))
        for number in range(max(came) + 1):
            moment = first + number * every_s
            if came[number] > 1 or not (came[number] or is_excused(moment)):
                wrong.append((name, came[number], moment, under_way(moment)))
        show(f"runs of {name}; a dying broker lost {len(lost)}", len(due), "")
    for number, (name, branch, begin, end) in enumerate(faults):
        delays = [row[3] - row[2] for row in rows if begin <= row[2] < end]
        show(f"latest during {number}, {name} {branch}", max(delays, default=0.0))
    assert not wrong, (len(wrong), wrong[:50])
    assert max(row[3] - row[2] for row in rows if not is_excused(row[2])) < LATE_S_MAX
