"""Puts a day together from its seed."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any

from cyme.values import replace
from tests.support.days.chance import stream
from tests.support.days.faults import Fault, draw_faults, draw_gaps, draw_scenario
from tests.support.days.habits import Scale, draw_traffic, intake_per_s
from tests.support.days.setups import Setup, draw_setup
from tests.support.days.traffic import Span, Traffic

SHORT_DAY_S = 25.0
#: A day consists of equal periods. Faults and episodes are drawn for each, so a long day has more.
DAY_PERIOD_MAX_S = 300.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Day:
    seed: int
    setup: Setup
    traffic: Traffic
    faults: tuple[Fault, ...]


def generate(
    seed: int, length_s: float = SHORT_DAY_S, *, rate_per_s: float | None = None, **overrides: Any
) -> Day:
    """Return the day of a seed. Raises ``ValueError`` if the arguments allow none.

    Args:
        length_s: How long jobs arrive. Their runs and a long pause can end later.
        rate_per_s: The rate of the usual tasks. Most other traffic is in proportion to it.
        overrides: Fields of ``Setup``. Numbers may exceed those that a seed gives.
    """
    setup = draw_setup(seed, overrides)
    if rate_per_s is None:
        rate_per_s = min(stream(seed, "rate").log_uniform(2, 12), intake_per_s(setup) / 4)
    if min(length_s, rate_per_s) <= 0:
        raise ValueError("The length and the rate of a day must be above 0.")
    count = math.ceil(length_s / DAY_PERIOD_MAX_S)
    whole = Span(0.0, length_s)
    periods = tuple(Span(whole.at(n / count), whole.at((n + 1) / count)) for n in range(count))
    draw = draw_gaps if setup.scenario == "gaps" else draw_faults
    faults = tuple(draw(seed, setup, periods))
    if faults and "scenario" not in overrides:
        setup = replace(setup, scenario="none")
    if setup.scenario not in {"none", "gaps"}:
        faults = (draw_scenario(seed, setup.scenario, periods[0]),)
    if setup.scenario == "watched-alarm" and "plain_workers" not in overrides:
        setup = replace(setup, plain_workers=setup.workers)
    scale = Scale(setup=setup, periods=periods, faults=faults, rate_per_s=rate_per_s)
    return Day(seed=seed, setup=setup, traffic=draw_traffic(seed, scale), faults=faults)
