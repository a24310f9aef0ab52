"""An application of empty tasks. Each worker has a queue of its own, which ``SIDE`` names."""

import os
import time
from pathlib import Path

from celery import Celery

SIDE = os.environ["SIDE"]
DIRECTORY = Path(os.environ["BENCHMARK"])

app = Celery("empties")
app.conf.task_default_queue = SIDE
if SIDE.startswith("plain"):  # the branch must not spend time on these workers
    app.conf.update(event_exchange=f"{SIDE}-events", control_exchange=SIDE)
elif slowdown := int(os.environ.get("SLOWDOWN", "0")):
    # A worker under callgrind must do its periodic work for as many tasks as at full speed.
    from cyme.inside.worker.limits import limiter
    from cyme.inside.worker.outbox import addition as outbox

    outbox.BUSY_WINDOW_S *= slowdown
    outbox.BATCH_WAIT_S *= slowdown
    limiter.FILE_S *= slowdown

#: The size of this file is the number of tasks that have begun.
_begun = os.open(DIRECTORY / f"{SIDE}.begun", os.O_WRONLY | os.O_APPEND | os.O_CREAT)


@app.task(name="empty")  # type: ignore[untyped-decorator]
def empty() -> None:
    os.write(_begun, b".")


@app.task(name="block")  # type: ignore[untyped-decorator]
def block(gate: str) -> None:
    """Occupy a slot until a file exists."""
    os.write(_begun, b".")
    while not Path(gate).exists():
        time.sleep(0.02)
