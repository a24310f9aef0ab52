"""``python -m benchmarks run reviews``: how often does a healthy day get a wrong item?"""

from __future__ import annotations

import gc
import logging
import sys
from collections import Counter
from typing import Any

import click
import gevent

from benchmarks.day.command import numbers
from cyme.models.task_events import TaskEventKind
from cyme.watching.review.rules.items import Check, Item
from tests.support.days import UNTROUBLED, Day, generate
from tests.support.playing.branch import running
from tests.support.playing.player import Player
from tests.support.playing.scene import Message, Worker
from tests.support.playing.virtual_time import VirtualClock, virtual_time

#: At most this part of the days may get an item that their ledger does not bear out.
WRONG_PART_MAX = 0.02

#: A day is reviewed so often, at equal distances.
REVIEWS = 3

#: The ledger bears a burst out with so many retries, and a wait with so many seconds.
RETRIES_MIN = 20
WAIT_S_MIN = 3.0
#: A countdown of so many seconds comes near the consumer timeout of RabbitMQ.
HELD_S_MIN = 1200.0


class Ledger(Player):
    """Notes what the simulated workers really do, whatever the branch hears of it."""

    def __init__(self, day: Day, clock: VirtualClock) -> None:
        super().__init__(day, clock)
        self.lost: Counter[str] = Counter()
        self.retries: Counter[str] = Counter()
        self.held: Counter[str] = Counter()
        self.delayed_by: Counter[str] = Counter()
        self._received_at: dict[str, float] = {}

    def _kill(self, worker: Worker, failures: int = 0) -> None:
        if not self.setup.acks_late:
            self.lost.update(each.name for each in worker.active.values())
        super()._kill(worker, failures)

    def _report(self, worker: Worker, kind: TaskEventKind, message: Message, **fields: Any) -> None:
        now = self.clock.wall()
        if kind is TaskEventKind.RECEIVED:
            self._received_at[message.uuid] = message.eta or now
            self.held[message.name] += (message.eta or now) - now >= HELD_S_MIN
        elif kind is TaskEventKind.RETRIED:
            self.retries[message.name] += 1
        elif kind is TaskEventKind.SUCCEEDED:
            waits_s = (now - self._received_at[each] for each in worker.reserved)
            self.delayed_by[message.name] += sum(each >= WAIT_S_MIN for each in waits_s)
        super()._report(worker, kind, message, **fields)

    def bears_out(self, item: Item) -> bool:
        match item.check:
            case Check.EARLY_ACK:
                return self.lost[item.subject] > 0
            case Check.RETRY_WITHOUT_BACKOFF:  # all retries of these days have a fixed delay
                return self.retries[item.subject] >= RETRIES_MIN
            case Check.CONSUMER_TIMEOUT_NEAR:
                return self.setup.is_amqp and self.held[item.subject] > 0
            case Check.SHORT_BEHIND_LONG:
                return self.delayed_by[item.subject] > 0
        return False


def judged_items(seed: int, length_s: float) -> list[tuple[Item, bool]]:
    """Play a day, and return each item of its reviews with whether the ledger bears it out."""
    # The player has only nearby brokers without a host's rules.
    day = generate(seed, length_s, plain_workers=0, round_trip_s=0.0, **UNTROUBLED)
    judged = {}
    with virtual_time() as clock, running(ledger := Ledger(day, clock)) as branch:
        for _ in range(REVIEWS):
            gevent.sleep(length_s / REVIEWS)
            for item in branch.service.reviews.review().items:
                is_true = ledger.bears_out(item)
                judged[item.check, item.subject, is_true] = item, is_true
    return list(judged.values())


@click.command()
@click.option("--seed", "seeds", type=numbers, default="0-199", help="Days, such as 0-99,120.")
@click.option("--length", "length_s", type=click.IntRange(1), default=600, help="Seconds a day.")
def reviews(seeds: list[int], length_s: int) -> None:
    """How often does the review of a simulated healthy day have a wrong item?"""
    true_items: Counter[str] = Counter()
    wrong_days = set()
    logging.getLogger("cyme").setLevel(logging.ERROR)  # a branch warns of each fault of a day
    for seed in seeds:
        gc.collect()  # the branch of the last day
        for item, is_true in judged_items(seed, length_s):
            if is_true:
                true_items[item.check] += 1
            else:
                wrong_days.add(seed)
                click.echo(f"WRONG on day {seed}: {item.reason} {' '.join(item.evidence)}")
    click.echo(f"{len(wrong_days)} of {len(seeds)} days have an item that is not borne out.")
    for check, count in true_items.most_common():
        click.echo(f"{count} items of {check} are borne out.")
    sys.exit(1 if len(wrong_days) > WRONG_PART_MAX * len(seeds) else 0)
