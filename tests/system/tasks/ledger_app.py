"""An application whose tasks measure themselves, and append each run to the file in ``LEDGER``."""

import json
import mmap
import os
import time
from datetime import datetime
from pathlib import Path

from celery import Celery

MIB = 1024**2
PEAK_BYTES = 20 * MIB
LEAK_BYTES = MIB // 4

app = Celery("ledger_app", task_ignore_result=True, set_as_current=False)
leaked = []


def computes(seconds):
    until = time.thread_time() + seconds
    while time.thread_time() < until:
        pass


def leaks(_seconds):
    """Take new pages. A leak on the heap may fill what others have freed, and counts for them."""
    leaked.append(mmap.mmap(-1, LEAK_BYTES, mmap.MAP_PRIVATE))
    leaked[-1].write(b"x" * LEAK_BYTES)


WORK = {
    **dict.fromkeys(("sleeps", "later", "fails", "retries", "step"), time.sleep),
    "computes": computes,
    "peaks": lambda _seconds: len(b"x" * PEAK_BYTES),
    "leaks": leaks,
}


def run(task, seconds, sent_at):
    began_at, cpu_s, request = time.time(), time.thread_time(), task.request
    WORK[task.name](seconds)
    due_at = datetime.fromisoformat(request.eta).timestamp() if request.eta else sent_at
    entry = {
        "name": task.name,
        "at": time.time(),
        "wait_s": began_at - due_at,
        "run_s": time.time() - began_at,
        "cpu_s": time.thread_time() - cpu_s,
        "failed": task.name == "fails",
        "retried": task.name == "retries" and not request.retries,
    }
    with Path(os.environ["LEDGER"]).open("a") as file:
        file.write(json.dumps(entry) + "\n")
    if entry["failed"]:
        raise ValueError(request.id)
    if entry["retried"]:
        raise task.retry(countdown=2)


for name in WORK:
    app.task(name=name, bind=True, shared=False)(run)


@app.task(name="spins", shared=False)
def spins(while_exists):
    while Path(while_exists).exists():
        computes(0.01)
