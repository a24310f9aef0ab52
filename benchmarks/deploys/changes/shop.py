"""The old code of each release. ``plans.py`` edits this text to make the new code.

The tasks that a release begins to send are here already, because old workers get them too.
"""

from __future__ import annotations

import json
import os
import random
import time
from pathlib import Path
from typing import Any

from celery import Celery, signals

CODE = Path(__file__).parent
PLAN = json.loads((CODE.parent / "plan.json").read_text())

app = Celery("shop", broker=os.environ["CELERY_BROKER_URL"])
app.conf.update(worker_concurrency=PLAN["slots"], task_acks_late=PLAN["acks_late"])
kept: list[bytes] = []


class PaymentError(Exception):
    pass


class InvalidUpload(Exception):
    pass


def write(step: str, number: int, **figures: float) -> None:
    row = {"at": time.time(), "release": CODE.name, "step": step, "number": number, **figures}
    with (CODE.parent / "ledger").open("a") as ledger:
        ledger.write(json.dumps(row) + "\n")


def write_failure(exception: Exception, args: list[int], **_: Any) -> None:
    write(type(exception).__name__, args[0])


def chance(*purpose: object) -> random.Random:
    return random.Random(f"{PLAN['seed']} {purpose}")


def usual_s(number: int) -> float:
    return float(PLAN["median_s"] * chance("time", number).lognormvariate(0, 0.5))


def take_payment(number: int) -> None:
    attempt = app.current_task.request.retries
    if chance("payment", number, attempt).random() < PLAN["declined_share"]:
        raise PaymentError(f"the card of order {number} was declined")


def order(number: int) -> None:
    began_at = time.monotonic()
    time.sleep(usual_s(number))
    slowdown = (time.monotonic() - began_at) / usual_s(number)
    take_payment(number)
    send(receipt, number)
    send(review, number, countdown=chance("review", number).uniform(5, 120))
    write("order", number, slowdown=slowdown, kept_bytes=sum(map(len, kept)))


def receipt(number: int) -> None:
    time.sleep(usual_s(number) / 4)
    write("receipt", number)


def review(number: int) -> None:
    write("review", number)


def letter(number: int) -> None:
    time.sleep(0.05)
    if chance("letter", number).random() < PLAN["bounced_share"]:
        raise ValueError(f"letter {number} has no address")


def second_half(order_number: int) -> None:
    time.sleep(usual_s(order_number) / 2)
    take_payment(order_number)


def thumbnail(number: int) -> None:
    time.sleep(usual_s(number) / 4)


def check(number: int) -> None:
    if chance("check", number).random() < PLAN["refused_share"]:
        raise InvalidUpload(f"the file of order {number} is no picture")


def send(function: Any, *arguments: object, **options: object) -> None:
    app.tasks[f"shop.{function.__name__}"].apply_async(arguments, **options)


signals.task_failure.connect(write_failure)
app.task(order)
app.task(check, throws=(InvalidUpload,))
for each in (receipt, review, letter, second_half, thumbnail):
    app.task(each)
