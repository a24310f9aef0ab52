"""A release brings four faults among thirty tasks, and each pool measures what it can."""

import json
import statistics
import sys

import pytest
from celery import Celery

from cyme.client import Client
from tests.system.command import Cyme
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]

MIB = 1024**2
FAULTY = ("waits", "computes", "peaks", "leaks")
NAMES = (*FAULTY, *(f"plain{number}" for number in range(26)))
ROUNDS = 12

SHOP = """
import json, os, subprocess, sys, time, celery
app = celery.Celery("shop", task_ignore_result=True, worker_prefetch_multiplier=1)
IS_FAULTY, KEPT = os.environ["RELEASE"] == "faulty", []

def size():
    return int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

def compute(seconds):
    until = time.thread_time() + seconds
    while time.thread_time() < until:
        pass

def work(task):
    name = task.name
    began, cpu, before, held = time.monotonic(), time.process_time(), size(), None
    if name == "waits":
        time.sleep(1 if IS_FAULTY else 0.01)
    elif name == "computes":
        compute(0.15 if IS_FAULTY else 0.01)
    elif name == "peaks" and IS_FAULTY:
        held = b"x" * 300 * 1024**2
    elif name == "leaks" and IS_FAULTY:
        KEPT.append(b"x" * 2 * 1024**2)
    peak = size() - before
    del held
    own = dict(name=name, is_faulty=IS_FAULTY, run_s=time.monotonic() - began, peak_bytes=peak)
    own.update(cpu_s=time.process_time() - cpu, kept_bytes=size() - before)
    with open(os.environ["OUT"], "a") as file:
        file.write(json.dumps(own) + "\\n")

for each in {names!r}:
    app.task(name=each, bind=True)(work)

# A main process inherits the peak of its branch, which would hide that of a task.
BULK = b"x" * 100_000_000 if "solo" in sys.argv else b""

@app.task(name="borrows")
def borrows(size=20 * 1024**2):
    return len(b"x" * size)

@app.task(name="fails")
def fails(ballast):
    compute(0.1)
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 0.2: pass"])
    raise ValueError
"""


class Shop:
    def __init__(self, branch, client, broker, directory):
        self.branch, self.client, self.out = branch, client, directory / "out"
        self.sender = Celery(broker=broker, set_as_current=False)
        (directory / "shop.py").write_text(SHOP.format(names=NAMES))
        self.env = {"OUT": str(self.out), "RELEASE": "good"}
        code = {"celery_app": "shop", "workdir": str(directory), "python": sys.executable}
        self.app = client.add(
            "shop", broker=broker, env=self.env, arguments="--without-mingle", **code
        )

    def cyme(self, *arguments):
        return Cyme()("--url", self.branch.url, *arguments)

    def start(self, name, **parameters):
        self.app.instances.add(name, **parameters)
        self.branch.running("shop", name)

    def send_rounds(self):
        for name in NAMES * ROUNDS:
            self.sender.send_task(name)

    def runs(self):
        return sum(each.runs for each in self.client.performance.ranking(hours=1).names)

    def own_mean(self, name, measure):
        runs = map(json.loads, self.out.read_text().splitlines())
        return statistics.mean(it[measure] for it in runs if it["name"] == name and it["is_faulty"])


@pytest.fixture
def shop(start_branch, redis_url, tmp_path, monkeypatch):
    branch = start_branch()
    monkeypatch.setenv("CYME_TOKEN", branch.admin_token)
    with Client(branch.url, token=branch.admin_token) as client:
        shop = Shop(branch, client, redis_url, tmp_path)
        with shop.sender:
            yield shop


@pytest.mark.soak
def test_four_faults_of_a_release_are_found_and_measured_as_the_tasks_measure(shop):
    shop.start("w1", min_concurrency=2, max_concurrency=2)
    shop.send_rounds()
    eventually(lambda: shop.runs() == len(NAMES) * ROUNDS, 120)
    shop.cyme("deploy", "shop", "env.RELEASE=faulty", "--watch=1", "--skip-comparison")
    shop.send_rounds()
    eventually(lambda: shop.runs() == 2 * len(NAMES) * ROUNDS, 120)

    measures = dict(zip(FAULTY, ("run_s", "cpu_s", "peak_bytes", "kept_bytes"), strict=True))
    printed = shop.cyme("rank", "--by", "change", "--last", "hour")
    for name, measure in measures.items():
        assert f"Since release 1, {name} " in printed.err
        figures = shop.client.performance.task(name)
        assert measure in {each.measure for each in figures.regression.changes}
        before, after = figures.compared
        assert (before.release, before.runs, after.release, after.runs) == (0, ROUNDS, 1, ROUNDS)
        assert after[measure].mean == pytest.approx(shop.own_mean(name, measure), rel=0.1)
    largest = shop.client.performance.ranking(by="memory").names[:2]
    assert [each.name for each in largest] == ["peaks", "leaks"]

    described = shop.cyme("describe", "task", "peaks").out
    uuid = shop.client.performance.task("peaks").largest[0].uuid
    assert uuid in described
    assert shop.client.task(uuid).peak_bytes == pytest.approx(300 * MIB, rel=0.1)
    assert 'cyme_task_peak_memory_bytes_count{name="peaks"} 24' in shop.client.metrics()

    for _ in range(30):
        shop.sender.send_task("leaks")
    shop.app.instances.add("w1", max_memory="130M")
    eventually(lambda: "the task leaks has kept" in shop.cyme("events").out, 120)


@pytest.mark.parametrize(
    ("pool", "cpu_s", "has_memory"),
    [
        ("prefork", 0.3, True),
        pytest.param("solo", 0.3, True, marks=pytest.mark.soak),
        pytest.param("threads", 0.1, False, marks=pytest.mark.soak),
        pytest.param("gevent", None, False, marks=pytest.mark.soak),
    ],
)
@pytest.mark.long
def test_a_pool_reports_only_what_it_can_attribute_to_a_failed_task(shop, pool, cpu_s, has_memory):
    shop.start("w1", pool=pool)
    shop.sender.send_task("fails", ["x" * 4 * MIB], argsrepr="ballast")
    eventually(shop.runs, 60)
    figures = shop.client.performance.task("fails")
    assert (figures.runs, figures.failed) == (1, 1)
    assert figures.run_s.mean > 0.2
    assert (figures.peak_bytes is not None) == has_memory
    assert figures.kept_bytes is None  # the first run warms its process up
    if cpu_s is None:
        assert figures.cpu_s is None
    else:
        assert cpu_s <= figures.cpu_s.mean < cpu_s + 0.15


@pytest.mark.long
@pytest.mark.feature("performance")
def test_a_temporary_block_is_no_kept_memory(shop):
    shop.start("w1", min_concurrency=2, max_concurrency=2)
    for _ in range(16):
        shop.sender.send_task("borrows")
    eventually(lambda: shop.runs() == 16, 60)
    figures = shop.client.performance.task("borrows")
    assert figures.peak_bytes.largest > 19 * MIB
    assert figures.kept_bytes.total < 2 * MIB
