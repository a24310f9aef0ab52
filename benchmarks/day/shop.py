"""The application of a day. Its tasks do what their arguments say, and write the ledger.

Workers run a copy of this file in environments that have only Celery.
"""

from __future__ import annotations

import builtins
import json
import os
import time
from pathlib import Path
from typing import Any

from celery import Celery, signals
from kombu import Exchange, Queue

#: This file exists while the sender sends a backlog.
LOCK = "backlog.lock"


def create(directory: Path) -> Celery:
    """Return the application that ``shop.json`` in a directory describes."""
    described = json.loads((directory / "shop.json").read_text())
    ledger = os.open(directory / "ledger", os.O_WRONLY | os.O_APPEND)
    app = Celery("shop")
    arguments = described.get("queue_arguments")
    queues = [
        Queue(name, Exchange(name), name, queue_arguments=arguments) for name in described["queues"]
    ]
    app.conf.update(described["settings"], task_queues=queues)

    def write(step: str, task_id: str, attempt: int, node: str) -> None:
        worker = node.partition("@")[0]
        os.write(ledger, f"{time.time():.6f} {step} {task_id} {attempt} {worker}\n".encode())

    def received(request: Any, **_: Any) -> None:
        if request.name in described["tasks"]:
            write("received", request.args[0], request.request_dict["retries"], request.hostname)

    def text_in(place: str, task_name: str) -> str:
        text = described.get("texts", {}).get(task_name)
        return chr(text["code_point"]) * text["length"] if text and text["place"] == place else ""

    def work(
        task: Any, task_id: str, run_s: float, errors: list[str], delay_s: float, _ballast: str
    ) -> str | None:
        attempt = task.request.retries
        node = task.request.hostname
        write("started", task_id, attempt, node)
        while task.name in described.get("backlogs", ()) and (directory / LOCK).exists():
            time.sleep(0.05)
        time.sleep(run_s)
        write("ended", task_id, attempt, node)
        if errors[attempt]:
            error = getattr(builtins, errors[attempt])(task_id + text_in("error", task.name))
            raise task.retry(exc=error, countdown=delay_s, max_retries=len(errors) - 1)
        return text_in("result", task.name) or None

    signals.task_received.connect(received, weak=False)
    for name, needs_result in described["tasks"].items():
        app.task(name=name, bind=True, ignore_result=not needs_result)(work)
    return app


if __name__ == "shop":
    app = create(Path(os.environ["BENCHMARK"]))
