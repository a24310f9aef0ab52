"""``python -m benchmarks run sizes``."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import click
from rich.console import Console
from rich.table import Table

from benchmarks.day.programs import python_of_readers
from benchmarks.report import made_with, number, table
from benchmarks.run import ROOT, BenchmarkFailed, Run
from benchmarks.sizes.asking import Cost
from benchmarks.sizes.fleet import Shape
from benchmarks.sizes.trial import Trial

SMALL = Shape(
    tasks=2_000, names=5, queues=3, workers=3, errors=5, argument_words=5,
    workflow=20, countdowns=100, waiting=200,
)  # fmt: skip
QUICK = Shape(
    tasks=6_000, names=200, queues=60, workers=40, errors=200, argument_words=100,
    workflow=500, countdowns=1_000, waiting=3_000,
)  # fmt: skip
LARGE = Shape(
    tasks=300_000, names=1_000, queues=300, workers=200, errors=2_000, argument_words=100,
    workflow=5_000, countdowns=20_000, waiting=200_000,
)  # fmt: skip

BARS = {
    "a question, s": "max <= 1",
    "a stall, s": "max <= 0.2",
    "Cyme at the end, MiB": "max <= 300",
    "Cyme, plain task, us beside Flower, plain task, us": "median <= 0.333",
    "a route of Flower, beside Flower": "max <= 1",
}
#: These may take longer than the bar of a question: with each task, or with the time.
_WITHOUT_BAR = re.compile("backup|csv|--dry-run|nobody asks")

#: The costs of each round, by the program and the question.
Costs = Mapping[str, Mapping[str, Sequence[Cost]]]

_DIRECTORY = click.Path(file_okay=False, resolve_path=True, path_type=Path)


@click.command(context_settings={"show_default": True})
@click.option("--broker", required=True, metavar="URL", help="Redis or RabbitMQ, for this alone.")
@click.option("--seed", default=1, help="Draws the shapes of the fleets, and their tasks.")
@click.option("--quick", is_flag=True, help="A smaller fleet and one round: only a trial.")
@click.option("--only", default="", metavar="PATTERN", help="Ask the questions that match.")
@click.option("--top", type=click.IntRange(1), default=30, help="Show so many questions.")
@click.option("--flower/--no-flower", default=True, help="Ask Flower too.")
@click.option("--browser", default="chromium", help="Loads the screens; '' leaves them out.")
@click.option("--checkout", type=_DIRECTORY, default=ROOT, help="Another Cyme, with its .venv.")
def sizes(
    *,
    broker: str,
    seed: int,
    quick: bool,
    only: str,
    top: int,
    flower: bool,
    browser: str,
    checkout: Path,
) -> None:
    """Which answers of a watch are slower with a large fleet than with a small one?"""
    chromium = shutil.which(browser)
    if browser and chromium is None:
        raise click.ClickException(f"{browser} is not installed. Name another in --browser.")
    flower_python = python_of_readers() if flower else None
    console = Console(highlight=False)
    conditions = made_with(broker, quick=quick, checkout=checkout)
    click.echo("; ".join(map(" ".join, conditions.items())))
    costs = []
    for shape in (SMALL.drawn(seed), (QUICK if quick else LARGE).drawn(seed)):
        with TemporaryDirectory(prefix="cyme-sizes-") as directory:
            run = Run(directory=Path(directory), broker=broker, quick=quick, checkout=checkout)
            costs.append(_measure(run, shape, flower_python, only, chromium))
        console.print(table(repr(shape), run.figures, BARS))
    small, large = costs
    worst = sorted(large["Cyme"], key=lambda each: _time_s(large["Cyme"][each]), reverse=True)
    console.print(_questions(f"The worst of {len(worst)} questions", worst[:top], small, large))
    if flower:
        shared = [each for each in worst if each in large["Flower"]]
        console.print(_questions("Flower's routes", shared, small, large))


def _measure(run: Run, shape: Shape, flower: Path | None, only: str, chromium: str | None) -> Costs:
    (log := run.directory / "log").touch()
    rounds = run.either(3, 1)
    try:
        trial = Trial(run, shape, flower)
        trial.fill()
        trial.ask(only, rounds, run.either(30.0, 5.0), chromium)
        trial.measure_tasks(run.either(10_000, 2_000), rounds)
    except BenchmarkFailed as exc:
        raise click.ClickException(f"{exc}\n{log.read_text(errors='replace')[-2000:]}") from exc
    finally:
        run.end()
    for question, its in trial.costs["Cyme"].items():
        run.add("a stall, s", max(each.stall_s for each in its))
        if not _WITHOUT_BAR.search(question):
            run.add("a question, s", _time_s(its))
        if flower_s := _flower_s(trial.costs, question):
            run.add("a route of Flower, beside Flower", _time_s(its) / flower_s)
    return trial.costs


def _time_s(rounds: Sequence[Cost]) -> float:
    return median(each.processor_s for each in rounds)


def _flower_s(costs: Costs, question: str) -> float | None:
    """Return Flower's time; None if it has not answered the question."""
    rounds = costs["Flower"].get(question, ())
    return _time_s(rounds) if rounds and not any(each.trouble for each in rounds) else None


def _questions(title: str, questions: Iterable[str], small: Costs, large: Costs) -> Table:
    figures = ("small, ms", "large, ms", "Flower, ms", "clock, ms", "stall, ms", "peak, MiB")
    shown = Table("question", *figures, "trouble", title=title, title_justify="left")
    shown.columns[0].overflow = "fold"
    for question in questions:
        rounds = large["Cyme"][question]
        times_s = (
            _time_s(small["Cyme"][question]),
            _time_s(rounds),
            _flower_s(large, question),
            median(each.clock_s for each in rounds),
            max(each.stall_s for each in rounds),
        )
        shown.add_row(
            question,
            *("" if each is None else number(1e3 * each) for each in times_s),
            number(max(each.peak_mib for each in rounds)),
            max(each.trouble for each in rounds),
        )
    return shown
