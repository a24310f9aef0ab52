"""An application whose task writes down when it starts and ends, by the machine's clock."""

import os
import time
from pathlib import Path

from celery import Celery

app = Celery("calls")
app.conf.task_default_queue = "calls"
app.conf.task_acks_late = True  # or a kill would lose the tasks that run


def _note(kind: str, number: int) -> None:
    with Path(os.environ["BENCHMARK"], "calls").open("a") as file:
        file.write(f"{kind} {number} {time.monotonic():.6f} {os.getsid(0)}\n")


@app.task(name="call", ignore_result=True)  # type: ignore[untyped-decorator]
def call(number: int, seconds: float) -> None:
    _note("start", number)
    time.sleep(seconds)
    _note("end", number)


@app.task(name="early", ignore_result=True, acks_late=False)  # type: ignore[untyped-decorator]
def early(number: int, seconds: float) -> None:
    """Like ``call``, and Redis does not deliver it again however long it runs."""
    call(number, seconds)
