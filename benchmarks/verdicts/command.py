"""``python -m benchmarks run verdicts``: plays trials, and prints their figures."""

from __future__ import annotations

import gc
import logging
import math
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

import click

from benchmarks.day.command import numbers
from benchmarks.verdicts import pace
from benchmarks.verdicts.edits import Edit, Harm, Loss
from benchmarks.verdicts.plans import Change, Size, Turn
from benchmarks.verdicts.results import Deploy, Edited, Result, figures
from benchmarks.verdicts.trials import Trial

HEALTHY = "healthy"
EDITED = "edited"
KINDS = tuple(map(str, (*Change, EDITED, *Harm, HEALTHY, *Turn, *Loss)))
#: So many releases share a day.
GOOD_RELEASES = 10
BROKEN_RELEASES = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class _Method:
    length_s: int
    releases: int | None
    coarse: bool
    without_diagnosis: bool

    def play(self, trial: Trial, kind: str) -> list[Result]:
        gc.collect()  # the branch of the last day
        if kind == HEALTHY:
            return [trial.healthy(self.length_s)]
        if kind in tuple(Turn):
            return [trial.failing(Turn(kind))]
        if kind in tuple(Loss):
            return [trial.losing(Loss(kind))]
        usual = GOOD_RELEASES if kind == Change.NONE else BROKEN_RELEASES
        with ExitStack() as stack:
            if self.coarse:
                stack.enter_context(pace.coarse())
            if self.without_diagnosis:
                stack.enter_context(pace.without_diagnosis())
            if kind == EDITED:
                return list(trial.edits(self.releases or len(Edit)))
            if kind in tuple(Harm):
                return [trial.harmful(Harm(kind))]
            return list(trial.releases(Change(kind), self.releases or usual))


class _Errors(logging.Handler):
    """A loop that fails only logs its error. Its silence must not count as a right verdict."""

    count = 0

    def emit(self, record: logging.LogRecord) -> None:
        self.count += 1
        click.echo(self.format(record), err=True)


@click.command()
@click.argument("kinds", nargs=-1, type=click.Choice(KINDS))
@click.option("--seed", "seeds", type=numbers, default="0-9", help="Days, such as 0-99,120.")
@click.option(
    "--length", "length_s", type=click.IntRange(1), default=3600, help="Seconds of a healthy day."
)
@click.option("--releases", type=click.IntRange(1), help="In a day. Default: 3 to 10, by kind.")
@click.option("--managed", is_flag=True, help="Give all days managed workers on Valkey.")
@click.option("--rate-max", default=math.inf, help="Skip the days with more tasks a second.")
@click.option("--workers-max", default=math.inf, help="Skip the days with more workers.")
@click.option("--coarse", is_flag=True, help="Poll and diagnose less often on days of releases.")
@click.option("--without-diagnosis", is_flag=True, help="Let no finding roll a release back.")
@click.option("--story", is_flag=True, help="Print the truth and the journal of each day.")
def verdicts(
    kinds: tuple[str, ...],
    *,
    seeds: list[int],
    rate_max: float,
    workers_max: float,
    managed: bool,
    story: bool,
    **options: Any,
) -> None:
    """How often is a verdict on a release or a task wrong, on simulated days?"""
    size_of = Size.of if managed else Size.mixed
    trials = [
        Trial(seed, size, click.echo if story else None)
        for seed in seeds
        if (size := size_of(seed)).rate_per_s <= rate_max and size.workers <= workers_max
    ]
    if not trials:
        raise click.UsageError("No seed has a day within --rate-max and --workers-max.")
    logging.getLogger("cyme").addHandler(errors := _Errors(logging.ERROR))
    gc.set_threshold(50_000)
    are_met = [_measure(kind, trials, _Method(**options)) for kind in kinds or KINDS]
    if errors.count:
        raise click.ClickException(f"The figures are void: branches logged {errors.count} errors.")
    sys.exit(0 if all(are_met) else 1)


def _is_good_and_doubted(result: Result) -> bool:
    if isinstance(result, Deploy):
        return result.has_doubt and not result.defect
    return isinstance(result, Edited) and result.has_doubt


def _measure(kind: str, trials: list[Trial], method: _Method) -> bool:
    """Return whether all bars are met. An interrupted run prints its figures so far."""
    results: list[Result] = []
    days = 0
    began_s = time.process_time()
    try:
        for trial in trials:
            for result in method.play(trial, kind):
                results.append(result)
                if result.wrong or _is_good_and_doubted(result) or trial.tell:
                    click.echo(f"{result.wrong or 'right'}: {result}")
            days += 1
    finally:
        title = f"{kind}: {days} days, {time.process_time() - began_s:.0f} s to compute"
        click.echo("\n".join([title, *map(str, figures(results))]))
    return all(each.is_met for each in figures(results))
