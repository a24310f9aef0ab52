"""An application with a limited task, and its real workers without a branch."""

import json
import os
import signal
import subprocess
import time
from contextlib import contextmanager, suppress

import pytest
from celery import Celery

from cyme.worker_protocol.limits.definitions import Limit
from cyme.worker_protocol.limits.opening import session_on
from tests.brokers.tasks.ground import unique
from tests.house.checkout import ROOT
from tests.inside.test_slots import PYTHON
from tests.proxy import FreezingProxy
from tests.waiting import WORKER_START_S, eventually

WAIT_S = 40

APPLICATION = """
import json, os, time
from pathlib import Path
from celery import Celery
from celery.exceptions import Reject
from kombu import Exchange, Queue, binding

app = Celery("shop")
app.conf.update(task_default_queue={queue!r}, task_ignore_result=True, **{settings!r})
{more}

def note(*what):
    with open("log", "a") as file:
        file.write(json.dumps([*what, time.monotonic(), os.getpgrp()]) + "\\n")

@app.task(name="call", bind=True)
def call(self, name, tenant=None, held=False, tries=1, then=""):
    note("start", name)
    note("request", [name, self.request.delivery_info, sorted(self.request.headers or ())])
    time.sleep(0.03)
    while held and not Path(f"open-{{tenant}}").exists():
        time.sleep(0.05)
    note("end", name)
    if then == "crash":
        os._exit(1)
    if then == "reject" and self.request.retries + 1 == tries:
        raise Reject(requeue=False)
    if self.request.retries + 1 < tries:
        raise self.retry(countdown=0.1)

@app.task(name="other")
def other(name):
    note("other", name)
"""


class Shop:
    """An application with its workers, which reach their broker through a proxy."""

    def __init__(self, url, place, settings, more):
        self.place, self.proxy, self.workers = place, FreezingProxy(url), []
        self.name = unique("limits")
        self.celery = Celery(broker=url, set_as_current=False)
        self.celery.conf.update(task_default_queue=self.name, **settings)
        code = APPLICATION.format(queue=self.name, settings=settings, more=more)
        (place / "shop.py").write_text(code)
        (place / "log").touch()

    def set_limit(self, **numbers):
        self.limit = Limit(self.name, "call", **numbers)
        (self.place / "new").write_text(json.dumps([self.limit._asdict()]))
        (self.place / "new").replace(self.place / "limits.json")

    def start(self, *pools, options=(), source=ROOT):
        variables = {"CYME_WORKER": str(self.place), "CYME_LIMITS": str(self.place / "limits.json")}
        if source != ROOT:
            variables["PYTHONPATH"] = str(source)
        command = [PYTHON, str(source / "cyme/tasks/bin/celery"), "-A", "shop", "worker", "-lINFO"]
        command += ["--include=cyme.tasks", "--without-mingle", "--without-gossip", "-c3"]
        command += options
        for pool in pools:
            with (self.place / "workers.log").open("ab") as log:
                process = subprocess.Popen(
                    [*command, "-P", pool, "-n", f"{self.name}@{len(self.workers)}"],
                    cwd=self.place,
                    env={**os.environ, "CELERY_BROKER_URL": self.proxy.url, **variables},
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            self.workers.append(process)
        self.until(lambda: self.output().count(" ready.") == len(self.workers), WORKER_START_S)

    def send(self, *args, task="call", options=None, **kwargs):
        return self.celery.send_task(task, args, kwargs, **options or {})

    def output(self):
        return (self.place / "workers.log").read_text()

    def notes(self, *kinds):
        notes = map(json.loads, (self.place / "log").read_text().split("\n")[:-1])
        return sorted((each for each in notes if each[0] in kinds), key=lambda each: each[2])

    def names(self, kind):
        return sorted(each[1] for each in self.notes(kind))

    def most_at_once(self):
        running = most = 0
        for kind, *_ in self.notes("start", "end"):
            running += 1 if kind == "start" else -1
            most = max(most, running)
        return most

    def usage(self):
        with self.celery.connection_for_read() as connection:
            session = session_on(connection.ensure_connection())
            lines = session.lines(self.limit, None)
            return None if lines is None else (session.running(self.limit), sum(lines.values()))

    def await_acknowledgements(self):
        """Wait until each worker has acknowledged the messages that it has started or parked."""
        names = [f"{self.name}@{number}" for number in range(len(self.workers))]
        for _ in range(2):  # Celery acknowledges in the next pass of its event loop
            assert len(self.celery.control.ping(names, timeout=WAIT_S)) == len(names)

    def open(self, tenant=None):
        (self.place / f"open-{tenant}").touch()

    def until(self, condition, timeout_s=WAIT_S):
        try:
            eventually(condition, timeout_s)
        except AssertionError:
            pytest.fail(f"started: {self.names('start')}\n{self.output()[-4000:]}")

    def stays(self, condition, seconds):
        deadline = time.monotonic() + seconds
        self.until(lambda: not condition() or time.monotonic() > deadline)
        assert condition()


@contextmanager
def opened(url, place, more="", **settings):
    """Yield a ``Shop``; ``more`` is further code of its application."""
    shop = Shop(url, place, settings, more)
    shop.proxy.start()
    try:
        yield shop
    finally:
        for process in shop.workers:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        shop.proxy.stop()
        shop.celery.close()
