"""Draws the releases of a seed, with the kinds of ``benchmarks.verdicts.edits``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path

from benchmarks.verdicts.edits import Edit, Harm
from tests.support.days.chance import stream
from tests.support.days.habits import MB

WORKERS = 2
SLOTS = 4
POOLS = {"prefork": 2, "threads": 1, "gevent": 1}
#: Whether the workers are attached, and whether the broker is RabbitMQ.
SETUPS = (False, False), (True, True), (False, True), (True, False)
#: A trial has about ten orders, so it would miss these changes if the error were rare.
ABOUT_ERRORS = Edit.RENAME_ERROR, Edit.MOVE_ERROR, Edit.SPLIT, Edit.ADD_RETRIES

_WORK = "time.sleep(usual_s(number))"
_RECEIPT = "send(receipt, number)"


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    seed: int
    kind: Edit | Harm
    is_attached: bool
    is_amqp: bool
    pool: str
    slots: int
    acks_late: bool
    orders_per_s: float
    median_s: float  # of an order
    declined_share: float  # of the orders
    bounced_share: float  # of the letters
    refused_share: float  # of the checks

    def __str__(self) -> str:
        way = "attached" if self.is_attached else "managed"
        broker = "RabbitMQ" if self.is_amqp else "Redis"
        return f"{way} {broker} {self.pool} {self.orders_per_s:.1f}/s"


def plans_of(seed: int, good: int, bad: int) -> list[Plan]:
    plans = [*_plans(seed, list(Edit), good), *_plans(seed, list(Harm), bad)]
    stream(seed, "order").shuffle(plans)
    return plans


def _plans(seed: int, kinds: Sequence[Edit | Harm], count: int) -> Iterator[Plan]:
    chance = stream(seed, kinds[0])
    shuffled = chance.sample(kinds, len(kinds))
    # Releases of one kind are neighbours, so they get different set-ups.
    drawn = sorted(islice(cycle(shuffled), count), key=shuffled.index)
    for kind, (is_attached, is_amqp) in zip(drawn, cycle(SETUPS)):
        orders_per_s = chance.log_uniform(0.2, 2)
        declined_shares = (0.2, 0.3) if kind in ABOUT_ERRORS else (0.02, 0.2)
        yield Plan(
            seed=chance.getrandbits(32),
            kind=kind,
            is_attached=is_attached,
            is_amqp=is_amqp,
            pool=chance.weighted(POOLS),
            slots=SLOTS,
            acks_late=chance.happens(0.5),
            orders_per_s=orders_per_s,
            median_s=min(0.5, 0.02 * WORKERS * SLOTS / orders_per_s),
            declined_share=chance.log_uniform(*declined_shares),
            bounced_share=chance.log_uniform(0.001, 0.1),
            refused_share=chance.uniform(0.05, 0.5),
        )


def old_code() -> str:
    return Path(__file__).with_name("shop.py").read_text()


def new_code(plan: Plan) -> str:
    code = old_code()
    for old, new in _replacements(plan).items():
        assert old in code, old
        code = code.replace(old, new)
    return code


def _replacements(plan: Plan) -> dict[str, str]:
    chance = stream(plan.seed, "change")
    retries = "autoretry_for=(PaymentError,), max_retries=3, default_retry_delay=5"
    by_kind: dict[Edit | Harm, dict[str, str]] = {
        Edit.RENAME_ERROR: {"PaymentError": "ShopError"},
        Edit.MOVE_ERROR: {
            "raise PaymentError(": "decline(",
            "def order(": "def decline(text):\n    raise PaymentError(text)\n\n\ndef order(",
        },
        Edit.SPLIT: {
            _WORK: "time.sleep(usual_s(number) / 2)",
            "take_payment(number)": "send(second_half, number)",
        },
        Edit.INLINE: {_RECEIPT: "receipt(number)"},
        Edit.ADD_TASK: {_RECEIPT: f"{_RECEIPT}; send(thumbnail, number)"},
        Edit.ADD_VALIDATOR: {_RECEIPT: f"{_RECEIPT}; send(check, number)"},
        Edit.ADD_RETRIES: {"app.task(order)": f"app.task(order, {retries})"},
        Edit.MORE_WORK: {_WORK: f"time.sleep(usual_s(number) * {chance.uniform(1.2, 2)})"},
        Harm.NO_FOLLOW_UP: {_RECEIPT: "pass"},
        Harm.DOUBLE_FOLLOW_UP: {_RECEIPT: f"{_RECEIPT}; {_RECEIPT}"},
        Harm.SLOW: {_WORK: f"time.sleep(usual_s(number) * {chance.uniform(4, 10)})"},
        Harm.LEAK: {_WORK: f"{_WORK}; kept.append(b'x' * {chance.randint(1, 8) * MB})"},
        Harm.REROUTE: {_RECEIPT: "send(receipt, number, queue='receipts')"},
        Harm.SIGNATURE: {
            "def review(number: int": "def review(number: int, language: str",
            "send(review, number": "send(review, number, 'en'",
        },
    }
    return by_kind[plan.kind]
