"""An application whose tasks wait; as a program it receives the events of tasks for nothing."""

import os
import time
from pathlib import Path

from celery import Celery

app = Celery("naps")
app.conf.task_default_queue = "naps"


@app.task(ignore_result=True)  # type: ignore[untyped-decorator]
def nap(number: int | str, seconds: float) -> None:
    """Wait, and write down that it has ended."""
    time.sleep(seconds)
    with Path(os.environ["BENCHMARK"], "ended").open("a") as file:
        file.write(f"{number}\n")


if __name__ == "__main__":
    with app.connection() as connection:
        receiver = app.events.Receiver(connection, handlers={"*": lambda _: None})
        receiver.capture(limit=None, timeout=None)
