"""A plain ``celery worker`` whose application attaches it."""

import os
import signal
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

from tests.brokers.tasks.ground import celery_app, unique
from tests.own_servers import free_port
from tests.waiting import eventually

APPLICATION = """
import ctypes, os, time
from celery import Celery

app = Celery("shop")
app.conf.update(task_ignore_result=True, task_acks_late=True)

@app.task(name="note")
def note(word):
    print(f"ran {word}")

@app.task(name="wait")
def wait():
    print("waits")
    while not os.path.exists("go"):
        time.sleep(0.05)
    print("has waited")

@app.task(name="block")
def block():
    os.mkfifo("fifo")
    ctypes.PyDLL(None).open(b"fifo", os.O_RDONLY)  # keeps the GIL
"""


class AttachedWorker:
    def __init__(
        self,
        url,
        directory,
        *options,
        code="import cyme.attach",
        python=sys.executable,
        **variables,
    ):
        (directory / "shop.py").write_text(APPLICATION + code)
        self.url, self.queue, self.node = url, unique("q"), f"{unique('w')}@test"
        self.port, self._log = free_port(), directory / f"{self.node}.log"
        self.env = os.environ | {
            "CELERY_BROKER_URL": url,
            "CYME_PROBE_DIR": str(directory),
            "CYME_PROBE_ADDRESS": f"127.0.0.1:{self.port}",
            **variables,
        }
        command = [python, "-m", "celery", "-A", "shop", "worker", "-c", "1", "-l", "INFO"]
        command += ["-n", self.node, "-Q", self.queue, "--without-mingle", *options]
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(
                command, cwd=directory, env=self.env, stdout=log, stderr=log, start_new_session=True
            )

    @property
    def log(self):
        return self._log.read_text()

    def await_line(self, text):
        eventually(lambda: text in self.log, 60)

    def send(self, task, *args, **options):
        with celery_app(self.url) as app:
            return app.send_task(task, args, queue=self.queue, ignore_result=True, **options).id

    def ask(self, command, **options):
        with celery_app(self.url) as app:
            options = {"reply": True, "timeout": 30} | options
            replies = app.control.broadcast(command, destination=[self.node], **options)
        return replies and replies[0][self.node]

    def get(self, path):
        """Return the status of an HTTP probe; None if nothing listens."""
        with suppress(ConnectionError), closing(HTTPConnection("127.0.0.1", self.port, 30)) as http:
            http.request("GET", path)
            return http.getresponse().status
        return None

    def passed(self):
        return {name for name in ("alive", "ready") if self.get(f"/{name}") == 200}

    def probe(self, *words, package="cyme"):
        command = [sys.executable, "-m", f"{package}.probe", *words]
        return subprocess.run(command, env=self.env, capture_output=True, text=True, check=False)


@contextmanager
def attached_worker(*args, **kwargs):
    worker = AttachedWorker(*args, **kwargs)
    try:
        worker.await_line(" ready.")
        yield worker
    finally:
        with suppress(ProcessLookupError):
            os.killpg(worker.process.pid, signal.SIGKILL)
        worker.process.wait()
        print(worker.log)  # noqa: T201 - pytest shows it after a failure
