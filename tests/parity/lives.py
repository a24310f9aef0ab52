"""A plain worker and one with Cyme at one broker, and what can happen to both."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import urlopen

import redis

from tests import servers
from tests.brokers.tasks.ground import celery_app, unique
from tests.own_servers import answers, free_port, redis_server
from tests.proxy import FreezingProxy
from tests.system.branches import Branch, clean_environment, lives
from tests.waiting import eventually

WAIT_S = 90


class Broker:
    """The workers reach it through a proxy, or through a second one if that has gone.

    Attributes:
        url: The server itself, which is the primary on Redis.
    """

    def __init__(self, stack, kind, room, *, has_two_addresses):
        self._stack = stack
        self._room = room
        self.url = self._new_redis() if kind == "redis" else stack.enter_context(servers.rabbitmq())
        self.proxies = [FreezingProxy(self.url) for _ in range(1 + has_two_addresses)]
        for each in self.proxies:
            each.start()
            stack.callback(each.stop)
        self.workers_url = ";".join(each.url for each in self.proxies)

    def _new_redis(self):
        port = free_port()
        options = ("--repl-diskless-sync-delay", "0", "--dbfilename", f"{port}.rdb")
        self._stack.enter_context(redis_server(self._room, *options, port=port))
        eventually(lambda: answers(redis.Redis(port=port)))
        return f"redis://127.0.0.1:{port}/0"

    def fail_over(self):
        """Promote a replica. The earlier primary becomes its replica, and keeps its connections."""
        earlier_url, self.url = self.url, self._new_redis()
        with redis.Redis.from_url(earlier_url) as earlier, redis.Redis.from_url(self.url) as new:
            new.replicaof("127.0.0.1", urlsplit(earlier_url).port)
            eventually(lambda: new.info("replication")["master_link_status"] == "up", WAIT_S)
            new.replicaof("NO", "ONE")
            self.proxies[0].lead_to(urlsplit(self.url).port)
            earlier.replicaof("127.0.0.1", urlsplit(self.url).port)


class Side:
    """One worker with two slots, a queue and a ledger of its own."""

    def __init__(self, broker, directory, pool):
        self.broker = broker
        self.directory = directory
        self.pool = pool
        self.queue = unique("q")
        directory.mkdir()
        (directory / "ledger").touch()
        shutil.copy(Path(__file__).with_name("lives_shop.py"), directory / "shop.py")

    def send(self, task, *args):
        with celery_app(self.broker.url) as app:
            return app.send_task(task, args, queue=self.queue, ignore_result=True).id

    def ask(self, command):
        with celery_app(self.broker.url) as app:
            replies = app.control.broadcast(command, destination=[self.node], reply=True, timeout=5)
        return replies and replies[0][self.node]

    def ledger(self):
        return (self.directory / "ledger").read_text().splitlines()

    def await_line(self, line, count=1):
        def has_line():
            self.keep_running()
            return self.ledger().count(line) >= count

        eventually(has_line, WAIT_S)

    def keep_running(self):
        """Do what a platform does. A branch needs no help."""

    def await_end(self, pid):
        eventually(lambda: not lives(pid), WAIT_S)


class Plain(Side):
    """``celery worker``, which is started again when it has ended."""

    options = ()
    _process = None

    def start(self):
        self.node = f"{unique('w')}@test"
        self.port = free_port()
        self.keep_running()

    def keep_running(self):
        if self._process is not None and self._process.poll() is None:
            return
        self.kill()
        # After HUP, Celery cannot restart a worker that began as ``python -m celery``.
        command = [Path(sys.executable).with_name("celery"), "-A", "shop", "worker", "-l", "INFO"]
        command += ["-n", self.node, "-Q", self.queue, "-P", self.pool, "-c", "2", *self.options]
        variables = {
            "CELERY_BROKER_URL": self.broker.workers_url,
            "CYME_APP": "shop",
            "CYME_PROBE_ADDRESS": f"127.0.0.1:{self.port}",
            "CYME_PROBE_DIR": str(self.directory),
        }
        with (self.directory / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [*command, "--without-mingle", "--without-gossip"],
                cwd=self.directory,
                env=clean_environment(self.directory) | variables,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    @property
    def pid(self):
        return self._process.pid

    def log(self):
        return (self.directory / "log").read_text()

    def await_end(self, _pid):
        self._process.wait(WAIT_S)

    def kill(self):
        if self._process is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()


class Attached(Plain):
    options = ("--include", "cyme.attach")

    def start_with(self, stack, room):
        self.branch = Branch(room / "branch1", ("--watch", "--broker", self.broker.workers_url))
        stack.callback(self.branch.clean_up)
        stack.callback(self.kill)
        self.start()
        self.branch.start()
        path = f"/shop/queues/{self.queue}/"
        eventually(lambda: self.branch.ask("GET", path).status == 200, WAIT_S)

    def passes_probes(self):
        with suppress(OSError):
            for probe in ("alive", "ready"):
                urlopen(f"http://127.0.0.1:{self.port}/{probe}", timeout=WAIT_S).close()
            return True
        return False


class Supervised(Side):
    node = "w1@branch1"

    def start_with(self, stack, room):
        self.branch = Branch(room / "branch1")
        stack.callback(self.branch.clean_up)
        self.branch.start()
        code = {"celery_app": "shop", "workdir": str(self.directory)}
        self.branch.put("/shop/", **code, broker=self.broker.workers_url)
        self.branch.put(f"/shop/queues/{self.queue}/")
        slots = {} if self.pool == "solo" else {"min_concurrency": 2, "max_concurrency": 2}
        self.branch.put("/shop/instances/w1/", queues=self.queue, pool=self.pool, **slots)
        self.branch.running("shop", "w1", WAIT_S)

    @property
    def pid(self):
        return int(next((self.branch.workers_directory / "w1").glob("*.pid")).read_text())

    def log(self):
        return "".join(
            it.read_text() for it in (self.branch.workers_directory / "w1").glob("*.log")
        )

    def passes_probes(self):
        return self.branch.instance("shop", "w1")["state"] == "running"


@contextmanager
def two_workers(room, kind, way, pool, *, has_two_addresses=False):
    """Yield a plain worker and one with Cyme."""
    with ExitStack() as stack:
        broker = Broker(stack, kind, room, has_two_addresses=has_two_addresses)
        plain = Plain(broker, room / "plain", pool)
        cyme = {"attached": Attached, "supervised": Supervised}[way](broker, room / "cyme", pool)
        stack.callback(plain.kill)
        plain.start()
        cyme.start_with(stack, room)
        try:
            yield plain, cyme
        finally:
            print(plain.log(), cyme.log(), sep="\n=====\n")  # noqa: T201 - pytest shows it after a failure


# --- incidents ----------------------------------------------------------------------------------


def start(_sides):
    """Both have just started."""


def fork(sides):
    for side in sides:
        side.send("fork")
        side.await_line("forked")


def restart_of_pool(sides):
    for side in sides:
        assert eventually(lambda side=side: side.ask("pool_restart"), WAIT_S) == {
            "ok": "reload started"
        }


def reconnect(sides):
    with _holding(sides):
        sides[0].broker.proxies[0].cut()


def other_address(sides):
    with _holding(sides):
        sides[0].broker.proxies[0].stop()


def other_role(sides):
    sides[0].broker.fail_over()


def hup(sides):
    starts = [side.log().count(" ready.") for side in sides]
    with _holding(sides):
        for side in sides:
            os.kill(side.pid, signal.SIGHUP)
    for side, count in zip(sides, starts, strict=True):
        eventually(lambda side=side, count=count: side.log().count(" ready.") > count, WAIT_S)


def warm_stop(sides):
    _stop(sides, signal.SIGTERM)


def cold_stop(sides):
    _stop(sides, signal.SIGQUIT)


def _stop(sides, number):
    pids = [side.pid for side in sides]
    with _holding(sides):
        for pid in pids:
            os.kill(pid, number)
    for side, pid in zip(sides, pids, strict=True):
        side.await_end(pid)


@contextmanager
def _holding(sides):
    """Let a task run on each side during a block."""
    for side in sides:
        side.send("hold")
        side.await_line("holds")
    yield
    for side in sides:
        (side.directory / "go").touch()


INCIDENTS = (
    *(start, fork, restart_of_pool, reconnect, other_address, other_role),
    *(hup, warm_stop, cold_stop),
)
