"""Questions about what a branch costs: at rest, and with a history of tasks or with schedules."""

from __future__ import annotations

import random
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from uuid import uuid4

from kombu import Connection, Consumer, Message, Queue

from benchmarks.run import APP, BenchmarkFailed, Run
from cyme.branch.directory import TASKS_FILE
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history.search import search
from cyme.watching.history.writer import DAY_S, HistoryWriter
from cyme.watching.listing.filters import TaskFilter

TRACEBACK = "\n".join(f'  File "/srv/shop/tasks.py", line {line}, in run' for line in range(12))

FIRST_ORDER = 47_000_000
#: The page shows so many rows of a sorted list.
SORTED = 100
_AS_LETTERS = str.maketrans("0123456789", "ghjkqvwxyz")


#: The least that a server on these libraries does before it can answer.
BARE_LIBRARIES = """
from gevent import monkey; monkey.patch_all()
import falcon, kombu.transport.redis, msgspec, peewee, psutil, time, zmq
print(time.process_time())
"""


def start(run: Run) -> None:
    """How much processor time does a branch use until it answers, beside its libraries alone?"""

    def branch_s() -> float:
        branch = run.restart("one")
        used_s = sum(branch.process.cpu_times()[:2])
        branch.process.terminate()
        branch.process.wait()
        return used_s

    # The first start creates the database and the broker, and fills the bytecode caches.
    (first,) = run.branches("one")
    first.process.terminate()
    first.process.wait()
    run.alternate(
        run.either(10, 3),
        ("Cyme, s", branch_s),
        ("bare libraries, s", lambda: float(run.start("-c", BARE_LIBRARIES).stdout.readline())),
    )


def footprint(run: Run) -> None:
    """What do memory and idle CPU of a branch with 0 and 20 instances cost?"""
    (branch,) = run.branches("one")
    app = branch.client.add(APP)
    for instances in (0, 20):
        for number in range(instances):
            app.instances.add(f"w{number}", wait_s=60)
        time.sleep(5.0)  # it comes to rest
        run.add(f"processor with {instances} instances, %", *run.idle_percents(branch.process))
        resident = branch.process.memory_info().rss / 2**20
        run.add(f"resident with {instances} instances, MB", resident)


def history(run: Run) -> None:
    """What does it take to remember a task, and to find it again among a million?"""
    count, searches = run.either((1_000_000, 500), (100_000, 200))
    path = run.directory / "tasks.sqlite"
    began = time.time() - 6 * DAY_S
    writer = HistoryWriter(path, kept_s=7 * DAY_S, bytes_max=1 << 40)
    for first in range(0, count, 1000):
        made = [_task(began + number * 6 * DAY_S / count) for number in range(first, first + 1000)]
        before = time.process_time()
        writer.write(made, made[-1].at)
        run.add("a task, us", 1e6 * (time.process_time() - before) / len(made))
    writer.close()
    run.add("a task, B", path.stat().st_size / count)
    for _ in range(searches):
        wanted = _filter()
        since = time.perf_counter()
        search(path, wanted, wanted.limit, 10.0)
        run.add("a search, ms", 1e3 * (time.perf_counter() - since))


def orders(run: Run) -> None:
    """How long does the API take to find one order among a million tasks with arguments?

    One customer has a hundredth of the tasks, and all of those have failed.
    """
    count = run.either(1_000_000, 100_000)
    path = run.directory / "one" / TASKS_FILE
    path.parent.mkdir(mode=0o700)
    began = time.time() - 6 * DAY_S
    writer = HistoryWriter(path, kept_s=7 * DAY_S, bytes_max=1 << 30)
    for first in range(0, count, 1000):
        made = [
            _order(each, began + each * 6 * DAY_S / count) for each in range(first, first + 1000)
        ]
        writer.write(made, made[-1].at)
    writer.close()
    run.add("a task, B", path.stat().st_size / count)
    (branch,) = run.branches("one")
    branch.client.add("shop", show_arguments=True)
    for number in random.sample(range(count), 200):
        texts = {"an order, ms": str(FIRST_ORDER + number), "a word, ms": _customer(number)}
        for figure, text in texts.items():
            since = time.perf_counter()
            if not branch.client.tasks(q=text):
                raise BenchmarkFailed(f"The search has not found {text}.")
            run.add(figure, 1e3 * (time.perf_counter() - since))
    for _ in range(10):
        since = time.perf_counter()
        if len(branch.client.sorted_tasks("-runtime_s", limit=SORTED)) < SORTED:
            raise BenchmarkFailed("The sort has not answered.")
        run.add("the slowest tasks, ms", 1e3 * (time.perf_counter() - since))
    failed = branch.client.all_tasks(q=_customer(0), state="FAILURE", limit=count)
    run.add("missed failures", count // 100 - len(failed))


def _customer(number: int) -> str:
    """Return one of 50,000 names without a digit."""
    return "acme" if number % 100 == 0 else f"{number % 50_000:05d}".translate(_AS_LETTERS)


def _order(number: int, at: float) -> TaskSnapshot:
    order = FIRST_ORDER + number
    has_failed = number % 100 == 0
    return replace(
        _task(at),
        state="FAILURE" if has_failed else "SUCCESS",
        exception=f"ValueError('order {order} has no address')" if has_failed else None,
        traceback=TRACEBACK if has_failed else None,
        args=f"({order},)",
        kwargs=f"{{'customer': '{_customer(number)}@example.com'}}",
        result=None if has_failed else f"{{'charge': 'ch_{random.getrandbits(32):x}'}}",
    )


def _task(at: float) -> TaskSnapshot:
    task = random.randrange(40)
    worker = random.randrange(40)
    has_failed = random.randrange(32) == 0
    return TaskSnapshot(
        uuid=str(uuid4()),
        name=f"shop.tasks.task{task}",
        app="shop",
        instance=f"w{worker}",
        worker=f"w{worker}@branch{worker % 4}",
        queue=f"queue{task % 12}",
        state="FAILURE" if has_failed else "SUCCESS",
        at=at,
        received_at=at - 3.0 * random.random(),
        started_at=at - random.random(),
        runtime_s=None if has_failed else random.random(),
        exception=f"ValueError('value {random.randrange(300)}')" if has_failed else None,
        traceback=TRACEBACK if has_failed else None,
    )


def _filter() -> TaskFilter:
    """Return what somebody may look for: one thing, or two together."""
    things = {
        "names": (f"shop.tasks.task{random.randrange(40)}",),
        "queues": (f"queue{random.randrange(12)}",),
        "workers": (f"w{(worker := random.randrange(40))}@branch{worker % 4}",),
        "states": ("FAILURE",),
        "text": f"value {random.randrange(300)}",
        "since": time.time() - random.random() * 7 * DAY_S,
    }
    chosen = random.sample(list(things.items()), random.choice((1, 2)))
    return TaskFilter(**dict(chosen))  # type: ignore[arg-type]


def schedules(run: Run) -> None:
    """What do idle schedules cost, and how late do 100 runs a second come?

    9,900 are idle; each of 10 others is due every tenth of a second.
    """
    (branch,) = run.branches("one")
    app = branch.client.add(APP, run.broker)
    app.queues.add("runs")
    add = partial(app.schedules.add, task="run", queue="runs")
    with ThreadPoolExecutor(10) as pool:
        names = [f"idle{number}" for number in range(run.either(9_900, 1_000))]
        list(pool.map(partial(add, cron="0 0 29 2 *"), names))
    time.sleep(5.0)
    run.add("processor with idle schedules, %", *run.idle_percents(branch.process))
    for number in range(10):
        add(f"busy{number}", every=0.1)
    time.sleep(5.0)  # the first runs after a change may come late

    def take(message: Message) -> None:
        late_s = time.time() - message.headers["cyme_due"]
        run.add("from when a run is due until it is taken, ms", 1e3 * late_s)

    with Connection(run.broker) as connection:
        queue = Queue("runs", no_declare=True)(connection)
        queue.purge()
        with Consumer(connection, [queue], on_message=take, no_ack=True):
            deadline = time.monotonic() + run.either(90.0, 10.0)
            while time.monotonic() < deadline:
                connection.drain_events(timeout=5.0)
