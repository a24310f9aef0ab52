"""Each operation on a plain, an attached and a supervised worker works, or names its obstacle.

One branch watches the first two and runs the third. Each worker has an app and a queue of its own.
"""

import re
import shutil
import tempfile
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from cyme.worker_protocol.commands import PAUSED_KEY
from tests import servers
from tests.brokers.tasks.ground import celery_app, unique
from tests.inside.attached.workers import APPLICATION, attached_worker
from tests.system.branches import Branch
from tests.system.command import Cyme
from tests.system.marks import BROKERS
from tests.waiting import eventually

pytestmark = pytest.mark.timeout(300)

README = Path(__file__).parents[3] / "README.rst"

TASKS = """
@app.task(name="touch")
def touch(name):
    print(f"touches {name}")
    open(name, "w").close()

@app.task(name="hold")
def hold(name):
    open(name, "w").close()
    while os.path.exists(name):
        time.sleep(0.05)

@app.task(name="need")
def need(name):
    os.rename(name, f"{name}.used")
"""

#: As the columns of the README's table.
WAYS = ("watch", "attach", "run")

#: The operations that a way refuses, each with words of the reason.
REFUSED = {
    ("limit", "watch"): "import cyme_worker.attach",
    ("retry", "watch"): "attach",
    ("stack", "watch"): "attach",
    ("logs", "watch"): "Cyme did not start",
    ("logs", "attach"): "Cyme did not start",
    ("restart", "watch"): "Cyme did not start",
    ("restart", "attach"): "Cyme did not start",
    ("scale", "watch"): "Cyme only watches",
    ("scale", "attach"): "Cyme only watches",
    ("command", "run"): "use that instance",
    ("verdict", "watch"): "attach",
    ("verdict", "run"): "cyme deploy",
}

#: The operations of each row of the README's table. The faults of the others take minutes.
ROWS = {
    "page, history, diagnosis, schedules": ("list", "tasks", "why", "schedule"),
    "limits over all workers": ("limit",),
    "pause of a queue": ("pause",),
    "retry of failed tasks": ("retry",),
    "stacks of running tasks": ("stack",),
    "logs, restarts, scaling": ("logs", "restart", "scale"),
}

#: A worker that consumes from a queue has taken a waiting task after this many seconds.
TAKES_S = 1.0


class Refused(Exception):
    """A command has failed with this message."""


@dataclass(frozen=True)
class Worker:
    """A worker with two processes, and the commands about it.

    Attributes:
        name: What a command calls it: its instance if it has one, and otherwise its node.
    """

    way: str
    app: str
    queue: str
    node: str
    name: str
    branch: Branch
    room: Path
    url: str

    def cyme(self, *words):
        ran = Cyme()("--url", self.branch.url, "-a", self.app, *words, code=None)
        if ran.code:
            raise Refused(ran.err + ran.out)
        return ran

    def rows(self, *words):
        return Cyme().data("--url", self.branch.url, "-a", self.app, "get", *words)["items"]

    def send(self, task, *options):
        """Send a task, and return its id and the file that it works on."""
        file = self.room / unique(task)
        sent = self.cyme("send", self.app, task, str(file), "--queue", self.queue, *options)
        return sent.out.strip(), file

    def state(self, uuid):
        reply = self.branch.ask("GET", f"/cluster/tasks/{uuid}")
        return reply.json["state"] if reply.status == 200 else None

    def hold(self):
        """Start a task that runs until its file is removed."""
        uuid, file = self.send("hold")
        eventually(lambda: file.exists() and self.state(uuid) == "STARTED", 60)
        return uuid, file

    def depth(self):
        return self.branch.member(f"/{self.app}/queues/{self.queue}/stats", "depth")

    def causes(self):
        findings = self.branch.member(f"/cluster/why?app={self.app}", "findings")
        return [each["cause"] for each in findings]

    def groups(self):
        return [(each["name"], each["queues"], each["workers"]) for each in self.rows("groups")]

    def consumes(self):
        with celery_app(self.url) as app:
            replies = app.control.inspect([self.node], timeout=30).active_queues()
        return any(it["name"] == self.queue and PAUSED_KEY not in it for it in replies[self.node])

    @contextmanager
    def paused(self):
        """Pause the queue, and yield what the command has said."""
        try:
            said = self.cyme("pause", self.queue).err
            eventually(lambda: not self.consumes(), 60)
            time.sleep(TAKES_S)  # its last request for a task may still be open
            yield said
        finally:
            self.cyme("resume", self.queue)
            eventually(self.consumes, 60)


@pytest.fixture(scope="module", params=BROKERS)
def workers(request):
    server = servers.rabbitmq if request.param == "rabbitmq" else servers.redis_database
    with ExitStack() as stack:
        url = stack.enter_context(server())
        room = Path(tempfile.mkdtemp(prefix="cyme-"))
        stack.callback(shutil.rmtree, room, ignore_errors=True)
        branch = Branch(room / "branch1", ("--watch", "--broker", url), may_host=True)
        stack.callback(branch.clean_up)
        branch.start()
        for way in WAYS:
            (room / way).mkdir()

        (room / "run" / "shop.py").write_text(APPLICATION + TASKS)
        branch.put("/shop/", celery_app="shop", workdir=str(room / "run"), broker=url)
        branch.put("/shop/queues/orders/")
        branch.put("/shop/instances/w1/", queues="orders", min_concurrency=2, max_concurrency=2)
        found = {"run": Worker("run", "shop", "orders", "w1@branch1", "w1", branch, room, url)}

        attached = {"code": f"{TASKS}import cyme.attach", "CYME_APP": "mail", "CYME_RELEASE": "v1"}
        for way, app, options in [
            ("watch", "watched", {"code": TASKS}),
            ("attach", "mail", attached),
        ]:
            it = stack.enter_context(attached_worker(url, room / way, "-c", "2", "-E", **options))
            found[way] = Worker(way, app, it.queue, it.node, it.node, branch, room, url)

        branch.running("shop", "w1")
        for each in found.values():
            path = f"/{each.app}/queues/{each.queue}/"
            eventually(lambda path=path: branch.ask("GET", path).status == 200, 60)
        yield found


def check_list(worker):
    (row,) = worker.branch.get(f"/cluster/workers?app={worker.app}")
    assert (row["node"], row["group"], row["slots"]) == (worker.node, worker.queue, 2)
    assert worker.groups() == [(worker.queue, [worker.queue], [worker.node])]
    assert worker.name in worker.cyme("get", "workers").out
    abilities = {"limits": "limit", "retries": "retry", "stacks": "stack", "commands": "command"}
    abilities |= {"logs": "logs", "restarts": "restart"}
    able = {name for name, it in abilities.items() if (it, worker.way) not in REFUSED}
    assert set(row["abilities"]) == able


def check_details(worker):
    assert worker.queue in worker.cyme("describe", "worker", worker.name).out


def check_tasks(worker):
    uuid, _ = worker.send("touch")
    eventually(lambda: worker.state(uuid) == "SUCCESS", 60)
    rows = worker.rows("tasks", "--queue", worker.queue)
    assert (uuid, worker.queue) in {(each["uuid"], each["queue"]) for each in rows}


def check_send(worker):
    _, file = worker.send("touch")
    eventually(file.exists, 60)


def check_cancel(worker):
    uuid, file = worker.send("touch", "--countdown", "3")
    worker.cyme("cancel", uuid)
    eventually(lambda: worker.state(uuid) == "REVOKED", 60)
    assert not file.exists()


def check_terminate(worker):
    uuid, _ = worker.hold()
    if worker.way == "watch":
        with pytest.raises(Refused, match="cannot confirm that a task has ended"):
            worker.cyme("cancel", uuid, "--terminate")
    else:
        worker.cyme("cancel", uuid, "--terminate")
    eventually(lambda: worker.state(uuid) == "REVOKED", 60)


def check_retry(worker):
    uuid, file = worker.send("need")
    eventually(lambda: worker.state(uuid) == "FAILURE", 60)
    file.touch()
    worker.cyme("retry", uuid)
    eventually(lambda: not file.exists(), 60)


def check_limit(worker):
    def figures():
        return [(each["in_use"], each["waiting"]) for each in worker.rows("limits")]

    assert "ignore" not in worker.cyme("limit", "hold", "--at-once", "1").err
    _, first = worker.hold()
    eventually(lambda: figures() == [(1, 0)], 60)
    _, second = worker.send("hold")
    eventually(lambda: figures() == [(1, 1)], 60)
    worker.cyme("delete", "limit", "hold")
    first.unlink()
    eventually(second.exists, 60)
    second.unlink()


def check_pause(worker):
    groups = worker.groups()
    with worker.paused() as said:
        assert (f"{worker.node} cannot read the pause" in said) == (worker.way == "watch")
        assert "keeps consuming" not in said
        _, file = worker.send("touch")
        time.sleep(TAKES_S)
        assert (worker.depth(), file.exists()) == (1, False)
        assert worker.groups() == groups
        eventually(lambda: worker.causes() == ["queue-paused"], 60)
    eventually(file.exists, 60)
    assert worker.groups() == groups


def check_peek_and_purge(worker):
    with worker.paused():
        uuid, file = worker.send("touch")
        eventually(worker.depth, 60)
        if worker.url.startswith("redis"):
            assert uuid in worker.cyme("peek", worker.queue).out
        else:
            with pytest.raises(Refused, match="RabbitMQ"):
                worker.cyme("peek", worker.queue)
        assert "Deleted 1 message" in worker.cyme("purge", worker.queue, "--yes").err
    check_send(worker)
    assert not file.exists()


def check_schedule(worker):
    file = worker.room / unique("scheduled")
    parameters = ("task=touch", f'args=["{file}"]', f"queue={worker.queue}", "every=1s")
    worker.cyme("create", "schedule", "often", *parameters)
    eventually(file.exists, 60)
    worker.cyme("delete", "schedule", "often", "--yes")


def check_why(worker):
    eventually(lambda: worker.causes() == [], 60)
    worker.cyme("why", worker.name)


def check_stack(worker):
    uuid, file = worker.hold()
    try:
        assert "hold" in worker.cyme("stack", uuid).out
    finally:
        file.unlink()


def check_logs(worker):
    worker.cyme("logs", worker.name)
    _, file = worker.send("touch")
    eventually(lambda: f"touches {file}" in worker.cyme("logs", worker.name).out, 60)


def check_wanted(worker):
    wanted = worker.branch.get(f"/{worker.app}/wanted?wait_under=30s")
    assert wanted["workers"] == 1
    assert wanted["wanted"] <= 1


def check_scale(worker):
    worker.cyme("scale", worker.app, "--wait-under", "30s", "--min", "1", "--max", "1")
    worker.cyme("scale", worker.app, "--off")


def check_command(worker):
    assert (
        "rate limit" in worker.cyme("control", worker.node, "rate_limit", "task=need", "rate=0").out
    )


def check_verdict(worker):
    path = f"/{worker.app}/verdict?release=v1"
    eventually(lambda: "has not begun its trial" not in worker.branch.get(path)["reason"], 60)
    verdict = worker.branch.get(path)
    if verdict["number"] is None:
        raise Refused(verdict["reason"])
    assert verdict["verdict"] != "bad"


def check_restart(worker):
    def pids():
        return [each["pid"] for each in worker.branch.get(f"/cluster/workers?app={worker.app}")]

    before = pids()
    worker.cyme("restart", worker.name, "--wait")
    eventually(lambda: pids() not in (before, []), 60)


OPERATIONS = {
    name.removeprefix("check_"): check
    for name, check in globals().items()
    if name.startswith("check_")
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.feature("mirroring", "watch", "workers")
def test_an_operation_works_or_is_refused_with_the_reason(workers, operation, way):
    if reason := REFUSED.get((operation, way)):
        with pytest.raises(Refused, match=reason):
            OPERATIONS[operation](workers[way])
    else:
        OPERATIONS[operation](workers[way])


@pytest.mark.parametrize("row", ROWS)
def test_the_table_of_the_readme_says_the_same(row):
    (line,) = (each for each in README.read_text().splitlines() if each.startswith(f"{row}  "))
    cells = re.split(r" {2,}", line)[1:]
    for way, cell in zip(WAYS, cells, strict=True):
        for operation in ROWS[row]:
            assert operation in OPERATIONS
            is_refused = cell in {"no", "your platform", "as new tasks"}
            assert ((operation, way) in REFUSED) == is_refused
