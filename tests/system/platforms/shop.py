"""The application in the images. Each task writes its start and its end into a shared ledger."""

import json
import os
import socket
import time
from pathlib import Path

from celery import Celery, bootsteps

RELEASE = os.environ.get("CYME_RELEASE", "")

app = Celery("shop")
app.conf.update(task_acks_late=True, task_reject_on_worker_lost=True, task_ignore_result=True)


def note(task, step):
    row = {"task": task.name, "id": task.request.id, "step": step, "at": time.time()}
    row |= {"pod": socket.gethostname(), "release": RELEASE, "due": task.request.get("cyme_due")}
    with Path("/ledger/rows").open("a") as ledger:
        ledger.write(json.dumps(row) + "\n")


def run(task, seconds=0):
    note(task, "start")
    time.sleep(seconds)
    note(task, "end")
    if RELEASE == "failing" and task.name == "shop.work":
        raise KeyError("price")


for name in ("work", "export", "call_api", "report"):
    app.task(run, name=f"shop.{name}", bind=True)


class MissingModel(bootsteps.StartStopStep):
    """Fails only after longer than ``minReadySeconds``, so nothing but a probe notices in time."""

    def start(self, _worker):
        time.sleep(20)
        raise RuntimeError("model.bin is not in the image")


if RELEASE == "broken":
    app.steps["worker"].add(MissingModel)
