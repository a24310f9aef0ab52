"""A real worker that no branch has started. Files in its directory control it and its twin."""

import os
import signal
import subprocess
import sys
import uuid
from contextlib import contextmanager

from tests.system.branches import clean_environment

SHOP = """
import os, pathlib, sys, time
from celery import Celery, signals

app = Celery("shop", broker=os.environ["SHOP_BROKER"])
WHO = "twin" if "--without-gossip" in sys.argv else "old"

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.05)

@signals.worker_init.connect
def start(**_):
    if WHO == "twin":
        if os.path.exists("broken"):
            os._exit(3)
        wait_for("twin-may-start")

@app.task(name="work")
def work(name, after="."):
    pathlib.Path(name + ".began").touch()
    wait_for(after)
    with open(name, "a") as file:
        file.write(WHO + " " + os.environ["SHOP_SECRET"])
"""
SECRET = "only-in-the-environment"


@contextmanager
def started_by_hand(room, redis_url, **variables):
    """Yield the process of a worker that a shell would have started."""
    (room / "shop.py").write_text(SHOP)
    name = f"old-{uuid.uuid4().hex[:8]}@%h"
    words = ["-A", "shop", "worker", "-n", name, "-Q", "orders", "-c", "2", "--without-mingle"]
    env = {**clean_environment(room), "SHOP_BROKER": redis_url, "SHOP_SECRET": SECRET}
    env |= variables
    with (room / "old.log").open("w") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "celery", *words],
            cwd=room,
            env=env,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
