"""The workers' side of ``benchmarks.day.shop``, with a place for each error and a planted defect.

Each release is a copy of this file on other lines. It ends with a function for each place.
"""

from __future__ import annotations

import builtins
import json
import os
import random
import time
from pathlib import Path
from typing import Any

from celery import Celery
from kombu import Exchange, Queue

#: A task that hangs ends after so many seconds, so that its process does not stay all day.
HANG_S = 600.0


class OrderError(Exception):
    pass


def error_of(exception: str, task_id: str) -> Exception:
    error: Exception = getattr(builtins, exception, OrderError)(task_id)
    return error


def create(directory: Path, code: Path) -> Celery:
    described = json.loads((directory / "shop.json").read_text())
    defect = json.loads((code / "defect.json").read_text())
    app = Celery("shop")
    queues = [Queue(name, Exchange(name), name) for name in described["queues"]]
    app.conf.update(described["settings"], task_queues=queues)

    def work(
        task: Any, task_id: str, run_s: float, errors: list[str], delay_s: float, _ballast: str
    ) -> None:
        attempt = task.request.retries
        retries = len(errors) - 1
        exception = errors[min(attempt, retries)]
        place = described["places"][task.name].get(exception)
        time.sleep(run_s)
        if defect and defect["task"] == task.name:
            is_struck = random.Random(f"{attempt} {task_id}").random() < defect["share"]
            with (directory / f"{code.name}.runs").open("a") as ledger:
                ledger.write(f"{time.time()} {is_struck:d}\n")
            if is_struck and defect["error"]:
                exception = defect["error"]["exception"]
                place = defect["error"]["place"]
                retries = defect["max_retries"]
                delay_s = defect["retry_delay_s"]
            elif is_struck:
                time.sleep(HANG_S)
        try:
            if exception:
                globals()[place](exception, task_id)
        except Exception as error:
            if attempt >= retries:
                raise
            raise task.retry(exc=error, countdown=delay_s, max_retries=retries)  # noqa: B904

    for name, needs_result in described["tasks"].items():
        app.task(name=name, bind=True, ignore_result=not needs_result)(work)
    return app


if __name__ == "shop":
    app = create(Path(os.environ["BENCHMARK"]), Path(__file__).parent)
