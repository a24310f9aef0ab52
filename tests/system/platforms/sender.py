"""Sends the generated day of a seed until TERM, and prints the id of each sent task."""

import signal
import sys
import time
from threading import Event

from tests.support.days import Burst, Flow, Span, TaskKind, Traffic
from tests.system.platforms.shop import app

WORK = TaskKind(name="shop.work", median_s=0.1, longest_s=3)
EXPORT = TaskKind(name="shop.export", median_s=5, longest_s=30, countdown=Span(0, 20))
CALL = TaskKind(name="shop.call_api", median_s=0.5, sigma=0.5, longest_s=2)


def main(seed):
    is_over, began = Event(), time.monotonic()
    signal.signal(signal.SIGTERM, lambda *_: is_over.set())
    flows = (Flow(WORK, 3), Flow(EXPORT, 0.03), Flow(CALL, 0.5))
    bursts = tuple(Burst(CALL, 10, Span(at, at + 1)) for at in range(5, 20_000, 20))
    for job in Traffic(seed=seed, flows=flows, bursts=bursts).jobs():
        if is_over.wait(began + job.at_s - time.monotonic()):
            return
        (task,) = job.tasks
        sent = app.send_task(task.kind.name, [task.run_s], countdown=job.countdown_s or None)
        print(sent.id, flush=True)  # noqa: T201 - the test reads it


if __name__ == "__main__":
    main(int(sys.argv[1]))
