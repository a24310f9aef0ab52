"""The application in the images. Each task writes its start and its end into a shared ledger."""

import builtins
import json
import os
import socket
import time
from pathlib import Path

from celery import Celery, bootsteps

RELEASE = os.environ.get("CYME_RELEASE", "")
DEPLOYMENT = f"{os.environ.get('CYME_APP')}-{os.environ.get('CYME_GROUP')}"

#: The usual and the rare tasks of a generated day.
GENERATED = ("notify", "index", "sync", "resize", "invoice", "audit", "payout", "close_account")

app = Celery("shop")
app.conf.update(task_acks_late=True, task_reject_on_worker_lost=True, task_ignore_result=True)


def note(task, step, error):
    row = {"task": task.name, "id": task.request.id, "step": step, "at": time.time()}
    row |= {"error": error}
    row |= {"pod": socket.gethostname(), "release": RELEASE, "due": task.request.get("cyme_due")}
    with Path("/ledger/rows").open("a") as ledger:
        ledger.write(json.dumps(row) + "\n")


def run(task, seconds=0, error=""):
    if RELEASE in {"failing", f"fails-in-{DEPLOYMENT}"} and task.name == "shop.work":
        error = "KeyError"
    note(task, "start", error)
    time.sleep(seconds)
    note(task, "end", error)
    if error:
        raise getattr(builtins, error)("price")


for name in ("work", "export", "call_api", "report", *GENERATED):
    app.task(run, name=f"shop.{name}", bind=True)


class MissingModel(bootsteps.StartStopStep):
    """Fails only after longer than ``minReadySeconds``, so nothing but a probe notices in time."""

    def start(self, _worker):
        time.sleep(20)
        raise RuntimeError("model.bin is not in the image")


if RELEASE == "broken":
    app.steps["worker"].add(MissingModel)
