"""What tests of the gateway stand on: a gateway, a fake store of results, real workers."""

import json
import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

import celery

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks.gateway import CeleryTaskGateway
from cyme.brokers.tasks.routes import direct_route
from cyme.controller.application.launch_variables import _declarations
from cyme.errors import StorageUnavailable
from cyme.interpreter.programs import Interpreter
from cyme.models.records import AppName, Broker, Queue, QueueName, Stamp
from cyme.models.tasks import SendOptions, WebhookRequest
from tests.launches import unique
from tests.waiting import WORKER_START_S, eventually

CHECKOUT = Path(__file__).parents[3]
SEND_S = 5.0


def queue(name, **parameters):
    if isinstance(parameters.get("options"), dict):
        parameters["options"] = json.dumps(parameters["options"])
    return Queue(app=AppName("app"), name=QueueName(name), stamp=Stamp(0, 0, ""), **parameters)


class Kept(dict[str, bytes]):
    """A store of results in memory, which fails as often as a test asks."""

    failures = 0
    prunings = 0

    def keep_result(self, task_id, payload, expires_at):
        self._fail()
        self[task_id] = payload

    def fetch_result(self, task_id):
        return self.get(task_id)

    def prune_results(self, now):
        self._fail()
        self.prunings += 1
        return 0

    def _fail(self):
        if self.failures > 0:
            self.failures -= 1
            raise StorageUnavailable("the disk is away")


class Gateway:
    """A gateway with what its calls need every time."""

    def __init__(self, url, kept=None, branch=None):
        self.broker = Broker(url)
        self.result_backend = url if url.startswith("redis") else None
        self.kept = Kept() if kept is None else kept
        self.branch = branch or unique("branch")
        route = direct_route(self.branch, self.kept, SystemClock())
        self.gateway = CeleryTaskGateway(
            self.branch, self.kept, SystemClock(), Interpreter(Path("/"), {}), lambda _: route
        )
        self.gateway.start()

    def send(
        self,
        to,
        url="http://127.0.0.1:1/",
        method="GET",
        *,
        options=None,
        timeout_s=SEND_S,
        **request,
    ):
        task_id = self.gateway.new_id()
        self.gateway.send(
            task_id,
            **self._target(),
            queue=to,
            request=WebhookRequest(method=method, url=url, **request),
            options=options or SendOptions(),
            timeout_s=timeout_s,
        )
        return task_id

    def outcome(self, task_id, timeout_s=5.0):
        return self.gateway.outcome(task_id, **self._target(), timeout_s=timeout_s)

    def wait(self, task_id, timeout_s=15.0):
        return self.gateway.wait(task_id, **self._target(), timeout_s=timeout_s)

    def _target(self):
        return {"broker": self.broker, "result_backend": self.result_backend}

    def stop(self):
        self.gateway.stop(5.0)


class Worker:
    """A real worker in a process of its own.

    Args:
        url: Its broker.
        directory: Where its log goes.
        queues: What it consumes from: by name, or by declaration what a name cannot express.
        app: The Celery application.
        pool: The pool.
        include: Modules that it loads besides.
        env: Variables besides.
        events: Whether it sends events about its tasks.
    """

    def __init__(
        self,
        url,
        directory,
        queues,
        *,
        app="cyme.tasks",
        pool="threads",
        include=None,
        env=None,
        events=False,
    ):
        plain = [found.name for found in queues if found.is_plain]
        self.name = unique("w")
        self.log = directory / f"{self.name}.log"
        command = [
            *(sys.executable, "-m", "celery", "-A", app, "worker", "-P", pool, "-l", "INFO"),
            *("-n", f"{self.name}@test", "-Q", ",".join(plain or [unique("none")])),
            *("--without-mingle", "--without-gossip", "--without-heartbeat"),
            *(() if pool == "solo" else ("--concurrency", "4")),
            *(() if include is None else ("--include", include)),
            *(("-E",) if events else ()),
        ]
        given = {
            "CELERY_BROKER_URL": url,
            "CELERY_RESULT_BACKEND": url if url.startswith("redis") else "rpc://",
            "CYME_WEBHOOK_ALLOW": "loopback",
            "CYME_WORKER": "1",
            **_declarations(queues, plain),
            "PYTHONPATH": str(CHECKOUT),
        }
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                command,
                cwd=directory,
                env={**os.environ, **given, **(env or {})},
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def ready(self):
        eventually(lambda: " ready." in self.log.read_text(), WORKER_START_S)
        return self

    def stop(self):
        """End it with its children at once: an idle worker may notice only later that it should."""
        with suppress(ProcessLookupError):  # a test may have ended it
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


@contextmanager
def running(worker):
    try:
        yield worker.ready()
    finally:
        worker.stop()


def celery_app(url):
    """Return an application of somebody else who uses the same broker."""
    return celery.Celery(broker=url, set_as_current=False)
