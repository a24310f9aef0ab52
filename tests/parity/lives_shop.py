"""The application of ``test_lives``. Each task writes its steps into the file ``ledger``."""

import os
import time
from pathlib import Path

from celery import Celery

app = Celery("shop")
app.conf.update(
    task_ignore_result=True,
    task_acks_late=True,
    worker_send_task_events=True,
    worker_pool_restarts=True,
)


def note(*words):
    with Path("ledger").open("a") as ledger:
        ledger.write(" ".join(map(str, words)) + "\n")


@app.task(name="work")
def work(word):
    note("ran", word)


@app.task(name="hold")
def hold():
    note("holds")
    while not Path("go").exists():
        time.sleep(0.05)
    note("held")


@app.task(name="fail")
def fail():
    note("fails")
    raise ValueError("no answer")


@app.task(name="alone")
def alone():
    note("enters")
    time.sleep(0.3)
    note("leaves")


@app.task(name="fork")
def fork():
    pid = os.fork()
    if pid == 0:
        os._exit(0)
    os.waitpid(pid, 0)
    note("forked")
