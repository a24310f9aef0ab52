"""An application whose tasks get a queue stuck in every way that there is."""

import os
import signal
import time

from celery import Celery
from celery.worker.control import control_command

app = Celery("stuck_app")
app.conf.worker_prefetch_multiplier = 2


@app.task(name="nap")  # type: ignore[untyped-decorator]
def nap(seconds):
    """Do nothing for a while."""
    time.sleep(seconds)


@app.task(name="late_nap", acks_late=True)  # type: ignore[untyped-decorator]
def late_nap(seconds):
    """Do nothing for a while, and have the broker remember it meanwhile."""
    time.sleep(seconds)


@app.task(name="limited", rate_limit="1/m")  # type: ignore[untyped-decorator]
def limited():
    """Be allowed once a minute."""


@app.task(name="deadly", acks_late=True)  # type: ignore[untyped-decorator]
def deadly():
    """End the worker, as the kernel does that runs out of memory."""
    time.sleep(1)  # a killed worker loses the events that it has not sent yet
    os.kill(os.getppid() if os.environ.get("IN_A_CHILD") else os.getpid(), signal.SIGKILL)


@app.task(name="broken")  # type: ignore[untyped-decorator]
def broken():
    """Fail."""
    raise KeyError("customer")


@control_command()  # type: ignore[untyped-decorator]
def stall(state):
    """Stop to consume without knowing it, as after some lost connections."""
    consumer = state.consumer.task_consumer
    for tag in consumer._active_tags.values():
        consumer.channel.basic_cancel(tag)
    return {"ok": "stalled"}
