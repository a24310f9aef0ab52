"""No task is lost on Redis through kills, power cuts, partitions and pauses.

Three hosts run a worker each, with late acknowledgement. The same faults hit plain workers, which
the test restarts as systemd would. It prints both results: ``pytest -m soak -s`` on this file.
"""

import json
import os
import random
import signal
import subprocess
import sys
import time
from ast import literal_eval
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from math import inf

import gevent
import psutil
import pytest

from cyme.worker_protocol.sessions.returns import DEATHS_MAX
from tests.house.checkout import ROOT
from tests.system.branches import clean_environment
from tests.system.cluster.test_hosts import new_site
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(3600)]

TASKS = int(os.environ.get("CYME_TEST_TASKS", "20000"))
SEED = int(os.environ.get("CYME_TEST_SEED", "1"))
FAULTS = TASKS // 2000
TASKS_PER_S = 100

#: The kinds of faults, and how many seconds each lasts. A worker counts as dead after a minute.
KINDS = [
    *[("kill", 0)] * 3,
    ("kill with branch", 3),
    ("power cut", 5),
    ("power cut", 80),
    ("partition", 20),
    ("partition", 80),
    ("pause", 10),
    ("pause", 30),
]
COUNTS_AS_DEAD_S = 50

#: A worker still has a task for at most this many seconds after the task's last line.
ACKNOWLEDGED_S = 3.0

#: The run ends when no task has ended for this many seconds.
QUIET_S = 90

POOLS = ("prefork", "threads", "gevent")
SLOTS = 8

SHOP = """
import json, os, time
import redis
from celery import Celery

app = Celery("shop", broker={broker!r})
app.conf.update(task_acks_late=True, broker_connection_max_retries=None)
ledger = os.open({ledger!r}, os.O_WRONLY | os.O_APPEND)

def work(number, seconds):
    os.write(ledger, f"start {{number}} {{os.getpgrp()}} {{time.time()}}\\n".encode())
    time.sleep(seconds)
    os.write(ledger, f"end {{number}} {{os.getpgrp()}} {{time.time()}}\\n".encode())

app.task(name="work")(work)
app.task(name="limited")(work)

def print_records():
    records = redis.from_url({broker!r}, decode_responses=True).hgetall("unacked")
    print(json.dumps(records))

def send(count, per_s, seed):
    from tests.support.days import Flow, Span, TaskKind, Traffic

    def flow(share, name="work", median_s=0.02, **kind):
        kind = TaskKind(name=name, median_s=median_s, longest_s=10, priorities=6, **kind)
        return Flow(kind, share * per_s)

    rare = flow(0.01, countdown=Span(10, 20)), flow(0.002, median_s=10)
    traffic = Traffic(seed=seed, flows=(flow(0.888), flow(0.1, "limited"), *rare))
    began = time.monotonic()
    for number, job in zip(range(count), traffic.jobs()):
        time.sleep(max(0, began + job.at_s - time.monotonic()))
        (task,) = job.tasks
        options = dict(countdown=job.countdown_s or None, priority=task.priority)
        app.send_task(task.kind.name, (number, task.run_s), **options)
"""


@dataclass
class Fault:
    kind: str
    began_at: float
    seconds: float
    workers: set[int]  # their process groups

    @property
    def is_deadly(self):
        return self.kind not in {"partition", "pause"} or self.seconds > COUNTS_AS_DEAD_S


def is_excused(faults, worker, ended_at):
    """Return whether a run was on a worker that died with it, or counted as dead."""
    acknowledged_at = ended_at + ACKNOWLEDGED_S
    for fault in faults:
        if worker in fault.workers and fault.began_at < acknowledged_at:
            if fault.is_deadly:
                return True
            # The worker cannot acknowledge during the fault, and the next may follow at once.
            back_at = fault.began_at + fault.seconds
            acknowledged_at = max(acknowledged_at, back_at + ACKNOWLEDGED_S)
    return False


class CymeHost:
    def __init__(self, branch):
        self.branch, self.host = branch, branch.host

    def processes(self):
        return self.branch.worker_processes()

    def end_supervisor(self):
        self.branch.kill()

    def supervise(self):
        if self.branch.process.poll() is not None:
            self.branch.launch()


class PlainHost:
    def __init__(self, host, pool, room):
        command = [sys.executable, "-m", "celery", "-A", "shop", "worker", f"-n{host.name}"]
        self.host, self.room = host, room
        # Celery applies gevent's patches for this spelling, and not for ``-Pgevent``.
        self._command = host.command(*command, f"--pool={pool}", f"-c{SLOTS}")
        self._process = None

    def processes(self):
        with suppress(psutil.NoSuchProcess):
            worker = psutil.Process(self._process.pid)
            return [worker, *worker.children()]
        return []

    def end_supervisor(self):
        pass

    def supervise(self):
        if self._process is None or self._process.poll() is not None:
            with (self.room / "plain.log").open("ab") as log:
                self._process = subprocess.Popen(
                    self._command,
                    cwd=self.room,
                    env=clean_environment(self.room),
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )


def send_signal(processes, number):
    for each in processes:
        with suppress(psutil.NoSuchProcess):
            each.send_signal(number)


def number_in(record):
    message, *_ = json.loads(record)
    return literal_eval(message["headers"]["argsrepr"])[0]


class Run:
    def __init__(self, site):
        self.site, self.faults, self.machines = site, [], []
        self.ledger = site.room / "ledger"
        self.ledger.touch()
        code = SHOP.format(broker=site.broker, ledger=str(self.ledger))
        (site.room / "shop.py").write_text(code)
        self._faulty, self._cut = set(), set()

    def python(self, code, **options):
        command = self.site.network.hosts[0].command(sys.executable, "-c", code)
        env = {**os.environ, "PYTHONPATH": str(ROOT)}  # the sender imports the generator of days
        return subprocess.Popen(command, cwd=self.site.room, env=env, **options)

    def go(self):
        chance = random.Random(SEED)
        kinds = [KINDS[number % len(KINDS)] for number in range(FAULTS)]
        chance.shuffle(kinds)
        supervising = gevent.spawn(self._supervise)
        sender = self.python(f"import shop; shop.send({TASKS}, {TASKS_PER_S}, {SEED})")
        try:
            hits = []
            for kind, seconds in kinds:
                gevent.sleep(TASKS / TASKS_PER_S / (FAULTS + 1))
                machine = chance.choice(eventually(self._healthy, 300))
                self._faulty.add(machine)
                hits.append(gevent.spawn(self._hit, machine, kind, seconds))
            gevent.joinall(hits, raise_error=True)
            assert sender.wait() == 0
            eventually(lambda: time.time() - self.ledger.stat().st_mtime > QUIET_S, 1800)
        finally:
            supervising.kill()
            sender.kill()
            for machine in self.machines:
                machine.end_supervisor()
                send_signal(machine.processes(), signal.SIGKILL)

    def _healthy(self):
        return [each for each in self.machines if each not in self._faulty and each.processes()]

    def _supervise(self):
        while True:
            for machine in set(self.machines) - self._faulty:
                machine.supervise()
            gevent.sleep(1)

    def _hit(self, machine, kind, seconds):
        processes, groups = machine.processes(), set()
        for each in processes:
            with suppress(ProcessLookupError):
                groups.add(os.getpgid(each.pid))
        self.faults.append(Fault(kind, time.time(), seconds, groups))
        if kind == "partition":
            self._set_cut(self._cut | {machine.host})
        elif kind == "pause":
            send_signal(processes, signal.SIGSTOP)
        else:
            if kind == "power cut":
                self.site.network.unplug(machine.host)
            if kind != "kill":
                machine.end_supervisor()
            send_signal(machine.processes(), signal.SIGKILL)
        gevent.sleep(seconds)
        if kind == "partition":
            self._set_cut(self._cut - {machine.host})
        elif kind == "pause":
            send_signal(processes, signal.SIGCONT)
        elif kind == "power cut":
            self.site.network.plug_in(machine.host)
        self._faulty.discard(machine)

    def _set_cut(self, hosts):
        network, self._cut = self.site.network, hosts
        network.heal()
        for host in hosts:
            network.cut(host, *(each for each in network.hosts if each != host))

    def result(self):
        runs = defaultdict(list)  # of each task: its worker, its start and its end
        for line in self.ledger.read_text().splitlines():
            step, number, worker, at = line.split()
            if step == "start":
                runs[int(number)].append([int(worker), float(at), inf])
            else:
                run = next(each for each in runs[int(number)] if each[::2] == [int(worker), inf])
                run[2] = float(at)
        ended = {number: sum(run[2] < inf for run in each) for number, each in runs.items()}
        reader = self.python("import shop; shop.print_records()", stdout=subprocess.PIPE)
        records = json.loads(reader.communicate()[0])
        # After three deaths during its runs, a task is meant to wait for the visibility timeout.
        delayed = {tag: number_in(records[tag]) for tag in records if tag.startswith("delayed-")}
        return {
            "faults": len(self.faults),
            "never ended": TASKS - len({*filter(ended.get, ended), *delayed.values()}),
            "delayed": {number: runs[number] for number in delayed.values()},
            "stranded": {tag: records[tag] for tag in records if tag not in delayed},
            "ended twice": sum(count > 1 for count in ended.values()),
            "repeated without a death": {
                number: each for number, each in runs.items() if self._unexcused(each) > 1
            },
        }

    def _unexcused(self, runs):
        return sum(not is_excused(self.faults, worker, ended_at) for worker, _, ended_at in runs)


def test_no_task_is_lost_or_stranded_and_only_a_death_repeats_one():
    with new_site() as site:
        run, branches = Run(site), site.three()
        first = branches[0]
        first.put("/shop/", celery_app="shop", workdir=str(site.room), max_concurrency=SLOTS)
        first.put("/shop/limits/limited/", at_once=4)
        for pool, branch in zip(POOLS, branches, strict=True):
            first.put(f"/shop/instances/{pool}/", pool=pool, branch=branch.name, pinned=False)
            branch.running("shop", pool, 180)
        run.machines = list(map(CymeHost, branches))
        run.go()
        result = run.result()
    print("Cyme:", json.dumps(result))  # noqa: T201 - the figures
    assert (result["never ended"], result["stranded"]) == (0, {})
    assert result["repeated without a death"] == {}
    assert all(len(runs) >= DEATHS_MAX for runs in result["delayed"].values())


def test_the_same_faults_strand_tasks_of_plain_workers():
    with new_site() as site:
        run = Run(site)
        hosts = [site.network.add_host(f"host{number}") for number in (1, 2, 3)]
        run.machines = [PlainHost(*each, site.room) for each in zip(hosts, POOLS, strict=True)]
        run.go()
        result = run.result()
    for name in ("stranded", "repeated without a death"):
        result[name] = len(result[name])
    print("Plain Celery:", json.dumps(result))  # noqa: T201 - the figures
    assert result["stranded"] > 0
