"""The habits of applications. Each one adds its part to the traffic of some days.

A habit sizes its part for the set-up, so that plain workers can keep up with it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cyme.values import replace
from tests.support.days.chance import Chance, stream
from tests.support.days.faults import PURGES, Fault, FaultKind
from tests.support.days.setups import SMALL_PLAN_BYTES, Setup
from tests.support.days.traffic import (
    IGNORE,
    Burst,
    ErrorKind,
    Flow,
    Outage,
    Span,
    TaskKind,
    Text,
    Traffic,
)

KB = 10**3
MB = 10**6
TOMORROW_S = 86_400.0
#: A day with gaps is light.
GAPS_BURST_MAX = 40
USUAL_NAMES = ("notify", "index", "sync", "resize", "invoice", "audit")
USUAL_EXCEPTIONS = ("ValueError", "KeyError", "PermissionError", "LookupError")
TEXT_PLACES = ("arguments", "result", "error")
#: The first half of a cut emoji, a byte of a file's name that is no UTF-8, and NUL.
ODD_CODE_POINTS = (0xD83D, 0xDCE9, 0)
#: The task that a release changes, in the old and in the new code.
FOLLOW_UPS = {
    "add-task": (None, "shop.receipt"),
    "rename-task": ("shop.receipt", "shop.send_receipt"),
    "remove-task": ("shop.receipt", None),
}

#: A bare span is an idle spell.
Parts = Iterator[Flow | Burst | Outage | Span]


@dataclass(frozen=True, slots=True, kw_only=True)
class Scale:
    """What the habits fit their traffic to."""

    setup: Setup
    periods: tuple[Span, ...]
    faults: tuple[Fault, ...]
    rate_per_s: float

    @property
    def length_s(self) -> float:
        return self.periods[-1].end_s

    @property
    def period_s(self) -> float:
        return self.periods[0].end_s

    def kind(self, name: str, chance: Chance, **fields: Any) -> TaskKind:
        """Return a kind of task that leaves most slots free at the day's rate."""
        queues = self.setup.queue_names
        longest_s = self.period_s / 8
        median_s = chance.log_uniform(0.02, 0.15) * self.setup.all_slots / self.rate_per_s
        usual = TaskKind(
            name=f"shop.{name}",
            queues=queues if chance.happens(0.4) else (chance.choice(queues),),
            priorities=self.setup.priorities,
            median_s=min(median_s, longest_s / 15),
            longest_s=longest_s,
            size_bytes=chance.weighted({100: 6, KB: 3, 10 * KB: 1}),
        )
        return replace(usual, **fields)

    def spans(self, chance: Chance, share: float) -> Iterator[Span]:
        """Yield the times of an episode that takes a share of one period in three."""
        for period in chance.sample(self.periods, math.ceil(len(self.periods) / 3)):
            start = chance.uniform(0.05, 0.8 - share)
            yield Span(period.at(start), period.at(start + share))

    def manageable(self, jobs: int) -> int:
        """Cut a number of jobs down to what a distant broker delivers in a part of a period."""
        if self.setup.scenario == "gaps":
            return min(jobs, GAPS_BURST_MAX)
        return math.ceil(min(jobs, intake_per_s(self.setup) * self.period_s / 4))


def intake_per_s(setup: Setup) -> float:
    """Return the most tasks a second for plain workers, which need three round trips for each."""
    intake = setup.workers / (3 * setup.round_trip_s) if setup.round_trip_s else math.inf
    if setup.is_amqp and setup.pool in {"gevent", "eventlet"}:
        # With a full prefetch window, these pools acknowledge only after a timeout.
        return min(intake, setup.all_slots * setup.prefetch_multiplier)
    return intake


def usual_tasks(scale: Scale, chance: Chance) -> Parts:
    """A few names share the day's rate by Zipf's law. Some fail now and then."""
    names = chance.sample(USUAL_NAMES, chance.randint(1, len(USUAL_NAMES)))
    weights = {name: 1 / rank for rank, name in enumerate(names, 1)}
    for name, weight in weights.items():
        errors = tuple(
            (ErrorKind(exception, f"prepare_{name}"), chance.log_uniform(0.001, 0.05))
            for exception in chance.sample(USUAL_EXCEPTIONS, chance.weighted({0: 3, 1: 2, 2: 1}))
        )
        kind = scale.kind(name, chance, errors=errors)
        yield Flow(kind, scale.rate_per_s * weight / sum(weights.values()))


def rare_tasks(scale: Scale, chance: Chance) -> Parts:
    for name in ("payout", "close_account"):
        yield Flow(scale.kind(name, chance), chance.uniform(0.5, 3) / scale.length_s)


def idle_spells(scale: Scale, chance: Chance) -> Parts:
    yield from scale.spans(chance, chance.uniform(0.1, 0.4))


def bursts(scale: Scale, chance: Chance) -> Parts:
    kind = scale.kind("newsletter", chance, median_s=0.005)
    for span in scale.spans(chance, 0.0):
        yield Burst(
            kind, scale.manageable(math.ceil(scale.rate_per_s * chance.uniform(5, 15))), span
        )


def batches(scale: Scale, chance: Chance) -> Parts:
    """In a quiet moment, each slot gets one long task."""
    kind = scale.kind("report", chance, median_s=scale.period_s / 8, sigma=0.0)
    for span in scale.spans(chance, 0.25):
        yield span
        yield Burst(kind, scale.setup.all_slots, Span(span.at(0.4), span.at(0.4)))


def long_tasks(scale: Scale, chance: Chance) -> Parts:
    """A long task runs through each fault, unless it would block a whole worker."""
    if scale.setup.slots == 1:
        return
    for fault in scale.faults:
        if fault.kind in {FaultKind.ALARM, FaultKind.BACKEND_STALL}:
            continue  # Its own traffic needs the slots.
        at_s = fault.at_s - scale.period_s / 10
        run_s = 1.2 * fault.duration_s + scale.period_s / 2.5
        kind = scale.kind("export", chance, median_s=run_s, sigma=0.0, longest_s=run_s)
        yield Burst(kind, 1, Span(at_s, at_s))


def large_messages(scale: Scale, chance: Chance) -> Parts:
    room_bytes = SMALL_PLAN_BYTES // 10 if scale.setup.is_small_plan else 80 * MB
    size_bytes = min(room_bytes, chance.weighted({200 * KB: 3, MB: 3, 5 * MB: 2, 20 * MB: 1}))
    if scale.setup.broker == "rabbitmq-4.2":
        size_bytes = min(size_bytes, 15 * MB)  # It refuses a message over 16 MiB.
    kind = scale.kind("upload", chance, size_bytes=size_bytes)
    for span in scale.spans(chance, 0.0):
        yield Burst(kind, chance.randint(1, min(16, room_bytes // size_bytes)), span)


def near_countdowns(scale: Scale, chance: Chance) -> Parts:
    kind = scale.kind("remind", chance, countdown=Span(0.5, scale.period_s / 6), median_s=0.002)
    yield Flow(kind, scale.rate_per_s * chance.uniform(0.2, 1))


def far_countdowns(scale: Scale, chance: Chance) -> Parts:
    if (scale.setup.broker, scale.setup.celery) == ("rabbitmq-4.2", "5.7"):
        return  # They would fill a plain worker's prefetch window there, and no task would run.
    countdown = Span(scale.length_s + TOMORROW_S, scale.length_s + 2 * TOMORROW_S)
    kind = scale.kind("expire", chance, countdown=countdown, size_bytes=100)
    yield Burst(kind, scale.manageable(chance.weighted({30: 3, 300: 3, 3000: 1})), Span(-1, -1))


def canvases(scale: Scale, chance: Chance) -> Parts:
    size = chance.randint(2, 6)
    for name, canvas in (("fulfil", (1,) * size), ("crawl", (size,)), ("total", (size, 1))):
        yield Flow(scale.kind(name, chance, canvas=canvas), scale.rate_per_s / (8 * size))


def provider(scale: Scale, chance: Chance) -> Parts:
    """Two tasks call a provider that times out now and then, and is away for a moment."""
    errors = ((ErrorKind("TimeoutError", "call_provider"), chance.log_uniform(0.01, 0.2)),)
    delay_s = scale.period_s / 25
    kinds = [
        scale.kind(name, chance, errors=errors, max_retries=retries, retry_delay_s=delay_s)
        for name, retries in (("charge", 3), ("refund", 1))
    ]
    yield from (Flow(kind, scale.rate_per_s / 8) for kind in kinds)
    error = ErrorKind("ConnectionError", "call_provider")
    for span in scale.spans(chance, chance.uniform(0.03, 0.15)):
        yield Outage(tuple(kind.name for kind in kinds), error, span)


def clumps_of_failures(scale: Scale, chance: Chance) -> Parts:
    """A task that usually succeeds gets a run of bad input."""
    jobs, size_bytes = chance.weighted({(10, KB): 2, (60, 10 * KB): 2, (400, 100 * KB): 1})
    kind = scale.kind("mail", chance, median_s=0.002, size_bytes=size_bytes)
    yield Flow(kind, scale.rate_per_s / 20)
    for span in scale.spans(chance, min(0.7, jobs / 20 / scale.period_s)):
        yield Burst(kind, scale.manageable(jobs), span)
        yield Outage((kind.name,), ErrorKind("UnicodeError", "render_mail"), span)


def backlogs(scale: Scale, chance: Chance) -> Parts:
    """An import fills the queues, and so raises each alarm."""
    for fault in scale.faults:
        if fault.kind is FaultKind.ALARM:
            jobs = scale.manageable(min(1200, chance.randint(400, 600) * scale.setup.workers))
            run_s = fault.duration_s / 3 * scale.setup.all_slots / jobs
            text = Text("result", ord("x"), KB)
            kind = scale.kind("import", chance, median_s=run_s, sigma=0.0, size_bytes=KB, text=text)
            yield Burst(replace(kind, is_backlog=True), jobs, Span(fault.at_s, fault.at_s))


def payments(scale: Scale, chance: Chance) -> Parts:
    """Each payment sends the task that a release changes."""
    if follow_up := FOLLOW_UPS.get(scale.setup.scenario):
        kind = scale.kind("pay", chance, median_s=0.01, canvas=(1, 1), follow_up=follow_up)
        yield Flow(kind, scale.rate_per_s / 2)


def transfers(scale: Scale, chance: Chance) -> Parts:
    """Each worker can have a task that needs no result backend, and outlasts its stall."""
    for fault in scale.faults:
        if fault.kind is FaultKind.BACKEND_STALL:
            run_s = fault.duration_s + scale.period_s / 5
            kind = scale.kind("transfer", chance, median_s=run_s, sigma=0.0, longest_s=run_s)
            at_s = fault.at_s - scale.period_s / 10
            yield Burst(kind, scale.setup.workers, Span(at_s, at_s))
            # A worker with a full prefetch window would receive nothing that needs the backend.
            yield Span(at_s, fault.at_s + scale.period_s / 10)


def nights(scale: Scale, chance: Chance) -> Parts:
    """Nothing arrives for longer than the host keeps an idle connection."""
    if limit_s := scale.setup.idle_limit_s:
        yield from scale.spans(chance, min(0.6, (limit_s + 3.6) / scale.period_s))


def unheard_ends(scale: Scale, chance: Chance) -> Parts:
    """Some tasks and chains end during each fault, and workers hold countdowns through it."""
    if scale.setup.scenario == "gaps":
        yield Flow(scale.kind("follow_up", chance, countdown=Span(5, 20), median_s=0.01), 0.3)
        for name, canvas in (("convert", (1,)), ("ship", (1, 1))):
            kind = scale.kind(name, chance, median_s=3.0, sigma=0.4, canvas=canvas)
            for fault in scale.faults:
                at_s = fault.at_s - chance.uniform(0.5, 3)
                yield Burst(kind, math.ceil(scale.setup.all_slots / 6), Span(at_s, at_s))


def ignored_tasks(scale: Scale, chance: Chance) -> Parts:
    if scale.setup.scenario == "gaps":
        errors = ((IGNORE, chance.choice((0.2, 1.0))),)
        yield Flow(scale.kind("deduplicate", chance, errors=errors), chance.uniform(0.1, 0.4))


def broadcasts(scale: Scale, chance: Chance) -> Parts:
    if scale.setup.scenario == "gaps":
        kind = scale.kind("clear_cache", chance, queues=("everybody",), is_broadcast=True)
        yield Flow(kind, 0.15)


def mistakes(scale: Scale, chance: Chance) -> Parts:
    """Somebody fills the first queue by mistake, which is the reason for each purge."""
    for fault in scale.faults:
        if fault.kind in PURGES:
            setup = scale.setup
            kind = scale.kind("spam", chance, queues=setup.queue_names[:1], median_s=0.5, sigma=0.0)
            jobs = setup.all_slots * (setup.prefetch_multiplier + 6) + 10
            yield Burst(kind, jobs, Span(fault.at_s - 1.5, fault.at_s - 1.5))


def odd_texts(scale: Scale, chance: Chance) -> Parts:
    if scale.setup.texts == "odd":
        for place in chance.sample(TEXT_PLACES, chance.randint(1, len(TEXT_PLACES))):
            kind = _with_text(scale, chance, Text(place, chance.choice(ODD_CODE_POINTS)))
            yield Flow(kind, max(scale.rate_per_s / 20, 4 / scale.length_s))


def huge_texts(scale: Scale, chance: Chance) -> Parts:
    if scale.setup.texts == "huge":
        for place in chance.sample(TEXT_PLACES, chance.randint(1, len(TEXT_PLACES))):
            length = 300 * KB if scale.setup.is_small_plan else chance.choice((MB, 9 * MB))
            kind = _with_text(scale, chance, Text(place, ord("x"), length))
            yield from (Burst(kind, 2, span) for span in scale.spans(chance, 0.2))


def _with_text(scale: Scale, chance: Chance, text: Text) -> TaskKind:
    errors = ((ErrorKind("ValueError", "parse_text"), 1.0),) if text.place == "error" else ()
    return scale.kind(f"text_in_{text.place}", chance, median_s=0.002, errors=errors, text=text)


#: Each habit, with the share of days that have it. The set-up and the faults decide on the last.
HABITS: Mapping[Callable[[Scale, Chance], Parts], float] = {
    usual_tasks: 1.0,
    rare_tasks: 0.6,
    idle_spells: 0.3,
    bursts: 0.25,
    batches: 0.3,
    long_tasks: 0.7,
    large_messages: 0.15,
    near_countdowns: 0.35,
    far_countdowns: 0.25,
    canvases: 0.3,
    provider: 0.4,
    clumps_of_failures: 0.3,
    backlogs: 1.0,
    payments: 1.0,
    transfers: 1.0,
    nights: 1.0,
    odd_texts: 1.0,
    huge_texts: 1.0,
    unheard_ends: 1.0,
    ignored_tasks: 0.6,
    broadcasts: 0.5,
    mistakes: 1.0,
}


def draw_traffic(seed: int, scale: Scale) -> Traffic:
    parts: list[Flow | Burst | Outage | Span] = []
    for habit, share in HABITS.items():
        if (chance := stream(seed, habit.__name__)).happens(share):
            parts += habit(scale, chance)
    return Traffic(
        seed=seed,
        length_s=scale.length_s,
        flows=tuple(each for each in parts if isinstance(each, Flow)),
        bursts=tuple(each for each in parts if isinstance(each, Burst)),
        idle_spells=tuple(each for each in parts if isinstance(each, Span)),
        outages=tuple(each for each in parts if isinstance(each, Outage)),
    )
