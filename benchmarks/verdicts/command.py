"""``python -m benchmarks run verdicts``: plays trials, and prints the wrong ones and the figures."""

from __future__ import annotations

import gc
import logging
import math
import sys
import time
from collections.abc import Iterable
from contextlib import nullcontext

import click

from benchmarks.day.command import numbers
from benchmarks.verdicts import pace
from benchmarks.verdicts.plans import Change, Size, Turn
from benchmarks.verdicts.results import Deploy, Result, figures
from benchmarks.verdicts.trials import Trial

HEALTHY = "healthy"
KINDS = (*map(str, Change), HEALTHY, *map(str, Turn))
#: So many releases share a day.
GOOD_RELEASES, BROKEN_RELEASES = 10, 3


@click.command()
@click.argument("kinds", nargs=-1, type=click.Choice(KINDS))
@click.option(
    "--seed", "seeds", type=numbers, default="0-9", help="One day each, such as 0-99,120."
)
@click.option("--length", "length_s", default=3600.0, help="Seconds of a healthy day.")
@click.option("--rate-max", default=math.inf, help="Skip the days with more tasks a second.")
@click.option("--workers-max", default=math.inf, help="Skip the days with more workers.")
@click.option("--coarse", is_flag=True, help="Diagnose less often during the days of releases.")
@click.option("--story", is_flag=True, help="Print the truth and the journal of each day.")
def verdicts(
    kinds: tuple[str, ...],
    *,
    seeds: list[int],
    length_s: float,
    rate_max: float,
    workers_max: float,
    coarse: bool,
    story: bool,
) -> None:
    """How often is a verdict on a release or a task wrong, on simulated days?"""
    logging.getLogger("cyme").setLevel(logging.ERROR)  # The faults of a day cause warnings.
    gc.set_threshold(50_000)
    trials = [
        Trial(seed, size, click.echo if story else None)
        for seed in seeds
        if (size := Size.of(seed)).rate_per_s <= rate_max and size.workers <= workers_max
    ]
    is_met = True
    for kind in kinds or KINDS:
        results, began_s = [], time.process_time()
        for result in (each for trial in trials for each in _play(trial, kind, length_s, coarse)):
            results.append(result)
            is_doubted = isinstance(result, Deploy) and result.has_doubt and not result.defect
            if result.wrong or is_doubted or story:
                click.echo(f"{result.wrong or 'right'}: {result}")
        click.echo(f"{kind}: {len(trials)} days, {time.process_time() - began_s:.0f} s to compute")
        for figure in figures(results):
            click.echo(str(figure))
            is_met &= figure.is_met
    sys.exit(0 if is_met else 1)


def _play(trial: Trial, kind: str, length_s: float, is_coarse: bool) -> Iterable[Result]:
    gc.collect()  # the branch of the last day
    if kind == HEALTHY:
        return [trial.healthy(length_s)]
    if kind in tuple(Turn):
        return [trial.failing(Turn(kind))]
    count = GOOD_RELEASES if kind == Change.NONE else BROKEN_RELEASES
    with pace.coarse() if is_coarse else nullcontext():
        return list(trial.releases(Change(kind), count))
