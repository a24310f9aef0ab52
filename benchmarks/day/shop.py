"""The application of a day. Its tasks do what their arguments say, and write the ledger.

Workers run a copy of this file in environments that have only Celery.
"""

from __future__ import annotations

import builtins
import json
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from celery import Celery, signals
from celery.exceptions import Ignore
from kombu import Exchange, Queue
from kombu.common import Broadcast

#: This file exists while the sender sends a backlog.
LOCK = "backlog.lock"
#: The copy in a directory of this name is the code of a release.
NEW_CODE = "new-code"
#: A worker's main process stores in the result backend that this task has expired.
EXPIRING = "shop.expiring"


def create(directory: Path, *, is_new: bool = False) -> Celery:
    """Return the application that ``shop.json`` in a directory describes."""
    described = json.loads((directory / "shop.json").read_text())
    ledger = os.open(directory / "ledger", os.O_WRONLY | os.O_APPEND)
    app = Celery("shop")
    arguments = described.get("queue_arguments")
    queues = [
        Queue(name, Exchange(name), name, queue_arguments=arguments) for name in described["queues"]
    ]
    queues += map(Broadcast, described.get("broadcasts", ()))
    app.conf.update(described["settings"], task_queues=queues)
    follow_ups = {name: each[is_new] for name, each in described.get("follow_ups", {}).items()}
    tasks = {**described["tasks"], **{name: False for name in follow_ups.values() if name}}

    def write(step: str, task_id: str, attempt: int, node: str) -> None:
        worker = node.partition("@")[0]
        os.write(ledger, f"{time.time():.6f} {step} {task_id} {attempt} {worker}\n".encode())

    def received(request: Any, **_: Any) -> None:
        if request.name in tasks:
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
        if task.name in follow_ups:
            _choose_follow_up(task.request, follow_ups[task.name], write)
        write("ended", task_id, attempt, node)
        if errors[attempt]:
            error = _error(errors[attempt], task_id + text_in("error", task.name))
            raise task.retry(exc=error, countdown=delay_s, max_retries=len(errors) - 1)
        return text_in("result", task.name) or None

    signals.task_received.connect(received, weak=False)
    for name, needs_result in tasks.items():
        app.task(name=name, bind=True, ignore_result=not needs_result)(work)
    app.task(name=EXPIRING, bind=True, ignore_result=True, store_errors_even_if_ignored=True)(work)
    return app


def _error(name: str, text: str) -> Any:
    if name == Ignore.__name__:
        raise Ignore
    return getattr(builtins, name)(text)


def _choose_follow_up(request: Any, name: str | None, write: Callable[..., None]) -> None:
    if name:
        request.chain[0]["task"] = name
    else:
        write("omitted", request.chain.pop()["args"][0], 0, request.hostname)


if __name__ == "shop":
    app = create(Path(os.environ["BENCHMARK"]), is_new=Path(__file__).parent.name == NEW_CODE)
