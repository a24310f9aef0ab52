"""Draws the days of the trials, and the defects that are planted in them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from cyme.values import replace
from tests.support.days import (
    UNTROUBLED,
    Day,
    ErrorKind,
    Fault,
    FaultKind,
    Flow,
    Span,
    TaskKind,
    generate,
)
from tests.support.days.chance import Chance, stream
from tests.support.days.faults import LONG_PAUSE_S
from tests.support.playing.defects import Defect

WORKERS_MAX = 50
RATES_PER_S = 0.05, 200.0
HISTORY_S = 60.0, 3 * 3600.0
GAP_S = 10.0, 600.0
#: A busy day has less history and shorter gaps, because each task costs processor time.
HISTORY_TASKS_MAX = 5_000
GAP_TASKS_MAX = 300

EXCEPTIONS = (
    *("KeyError", "ValueError", "TypeError", "AttributeError", "IndexError"),
    *("ZeroDivisionError", "RuntimeError", "OrderError"),
)
#: Celery's default.
RETRY_DELAY_S = 180.0
RARE = "shop.settle"
YOUNG = "shop.welcome"
FLAKY = "shop.geocode"
IMPORT = "shop.import_row"
SELDOM = RARE, "shop.payout", "shop.close_account"


class Change(StrEnum):
    """What a release does to one task."""

    NONE = "unchanged"
    NEW_ERROR = "new-error"
    IMPORT = "import"
    IN_RETRY = "in-retry"
    MORE_OFTEN = "more-often"
    HANG = "hang"


class Turn(StrEnum):
    """Which task turns to failing every time, without a release."""

    FREQUENT = "frequent"
    RARE = "rare"
    YOUNG = "young"
    FLAKY = "flaky"
    RETRYING = "retrying"


@dataclass(frozen=True, slots=True)
class Size:
    workers: int
    rate_per_s: float
    is_attached: bool = False
    is_amqp: bool = False

    @classmethod
    def of(cls, seed: int) -> Size:
        chance = stream(seed, "size")
        return cls(int(chance.log_uniform(1, WORKERS_MAX + 1)), chance.log_uniform(*RATES_PER_S))

    @classmethod
    def mixed(cls, seed: int) -> Size:
        """Of four seeds in a row, two have attached workers and two have RabbitMQ."""
        return replace(cls.of(seed), is_attached=bool(seed & 1), is_amqp=bool(seed & 2))

    def day(self, seed: int, length_s: float) -> Day:
        return generate(
            seed,
            length_s,
            rate_per_s=self.rate_per_s,
            workers=self.workers,
            plain_workers=0,
            is_attached=self.is_attached,
            broker="rabbitmq-4.2" if self.is_amqp else "valkey-9",
            round_trip_s=0.0,
            is_small_plan=False,
            **UNTROUBLED,
        )

    def history_s(self, chance: Chance) -> float:
        return self._wait_s(chance, *HISTORY_S, HISTORY_TASKS_MAX)

    def gap_s(self, chance: Chance) -> float:
        return self._wait_s(chance, *GAP_S, GAP_TASKS_MAX)

    def _wait_s(self, chance: Chance, least_s: float, most_s: float, tasks_max: int) -> float:
        return chance.log_uniform(least_s, max(least_s, min(most_s, tasks_max / self.rate_per_s)))

    def __str__(self) -> str:
        kind = "attached" if self.is_attached else "managed"
        broker = "RabbitMQ" if self.is_amqp else "Valkey"
        return f"{self.workers} {kind} workers, {broker}, {self.rate_per_s:.3g}/s"


def healthy(day: Day) -> Day:
    """Return a day without the faults that deserve an alert."""
    return replace(day, faults=tuple(filter(is_harmless, day.faults)))


def with_evening(day: Day) -> Day:
    """Add an import that finishes by day, and an evening with a fraction of the traffic."""
    chance = stream(day.seed, "evening")
    whole = Span(0.0, day.traffic.length_s)
    dusk_s = whole.at(chance.uniform(0.6, 0.8))
    rest = chance.uniform(0.05, 0.4)
    span = Span(whole.at(chance.uniform(0.05, 0.2)), whole.at(chance.uniform(0.3, 0.5)))
    flows = [Flow(replace(like_usual(day, IMPORT), median_s=0.01), chance.uniform(0.3, 2), span)]
    for flow in day.traffic.flows:
        flows.append(replace(flow, span=Span(0.0, dusk_s)))
        flows.append(Flow(flow.kind, rest * flow.rate_per_s, Span(dusk_s, whole.end_s)))
    return replace(day, traffic=replace(day.traffic, flows=tuple(flows)))


def until(day: Day, name: str, end_s: float) -> Day:
    """Return a day on which the sender of one task stops."""
    span = Span(0.0, end_s)
    flows = (replace(it, span=span) if it.kind.name == name else it for it in day.traffic.flows)
    return replace(day, traffic=replace(day.traffic, flows=tuple(flows)))


def is_harmless(fault: Fault) -> bool:
    kinds = {FaultKind.PAUSE, FaultKind.DISCONNECT, FaultKind.WORKER_RESTART}
    return fault.kind in kinds and fault.duration_s < LONG_PAUSE_S


def like_usual(day: Day, name: str) -> TaskKind:
    return replace(day.traffic.flows[0].kind, name=name, errors=())


def with_targets(day: Day) -> Day:
    """Add a rare task and a flaky one, so that each defect has a task on each day."""
    chance = stream(day.seed, "targets")
    flows = day.traffic.flows
    errors = ((ErrorKind("LookupError", "find_address"), chance.log_uniform(0.02, 0.2)),)
    added = (
        Flow(like_usual(day, RARE), 1 / chance.log_uniform(20, 300)),
        Flow(replace(like_usual(day, FLAKY), errors=errors), flows[0].rate_per_s / 4),
    )
    return replace(day, traffic=replace(day.traffic, flows=flows + added))


def defect_of(change: Change, day: Day, number: int) -> Defect | None:
    """Return the defect of a release. Each regular task is as likely to have it as any other."""
    chance = stream(day.seed, f"defect {number}")
    traffic = day.traffic
    kinds = [each.kind for each in traffic.flows if each.kind.name not in SELDOM]
    error = ErrorKind(chance.choice(EXCEPTIONS), f"feature_{number}")
    defect = Defect(task=chance.choice(kinds).name, error=error)
    match change:
        case Change.NONE:
            return None
        case Change.NEW_ERROR:
            return replace(defect, share=0.2)
        case Change.IMPORT:
            exception = chance.choice(("ModuleNotFoundError", "ImportError"))
            return Defect(task=RARE, error=replace(error, exception=exception))
        case Change.IN_RETRY:
            return replace(defect, max_retries=3, retry_delay_s=chance.choice((5, RETRY_DELAY_S)))
        case Change.MORE_OFTEN:
            kind = chance.choice([each for each in traffic.flows if each.kind.errors]).kind
            known = Defect(task=kind.name, error=kind.errors[0][0], share=0.6)
            return replace(known, max_retries=kind.max_retries, retry_delay_s=kind.retry_delay_s)
        case Change.HANG:
            return replace(defect, error=None)


def defect_after(turn: Turn, day: Day) -> Defect:
    chance = stream(day.seed, "turn")
    error = ErrorKind(chance.choice((*EXCEPTIONS, "ConnectionError")), "read_settings")
    frequent = day.traffic.flows[0].kind.name
    if turn is Turn.RETRYING:
        return Defect(task=frequent, error=error, max_retries=3, retry_delay_s=RETRY_DELAY_S)
    if turn is Turn.FLAKY and chance.happens(0.5):
        error = next(each for each in day.traffic.kinds if each.name == FLAKY).errors[0][0]
    names = {Turn.FREQUENT: frequent, Turn.RARE: RARE, Turn.YOUNG: YOUNG, Turn.FLAKY: FLAKY}
    return Defect(task=names[turn], error=error)
