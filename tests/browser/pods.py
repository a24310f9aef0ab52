"""Real workers that a platform would run."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

from tests.system.branches import clean_environment

APPLICATION = """
import os, time
from celery import Celery

if "CYME_APP" in os.environ:
    import cyme.attach

app = Celery("pod", broker=os.environ["POD_BROKER"])

@app.task(name="wait")
def wait():
    time.sleep(300)
"""


@contextmanager
def pod(room, broker_url, name, queue, **variables):
    """Yield the process of a worker with three slots. It is attached if it has ``CYME_APP``."""
    room = room / name
    room.mkdir()
    (room / "pod.py").write_text(APPLICATION)
    options = ["-n", f"{name}@cloud", "-Q", queue, "-P", "threads", "-c", "3", "--without-mingle"]
    with (room / "pod.log").open("w") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "celery", "-A", "pod", "worker", *options],
            cwd=room,
            env={**clean_environment(room), "POD_BROKER": broker_url, **variables},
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
