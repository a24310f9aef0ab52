"""``python -m benchmarks run replay``."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

import click
from rich.console import Console

from benchmarks.replay.trial import Trial
from benchmarks.report import made_with, table
from benchmarks.run import ROOT, BenchmarkFailed, Run

BARS = {
    "the API, ms": "p99 <= 100",
    "suspected branches": "max <= 0",
    "unfinished or lost tasks": "max <= 0",
    "tasks in the ranking, off by": "max <= 0",
    "tasks in the charts, off by": "max <= 0",
    "tasks in the list, off by": "max <= 0",
    "tasks in /metrics, off by": "max <= 0",
    "failures in the list, off by": "max <= 0",
    "Cyme, us beside Flower, us": "median <= 0.12",
}

_POSITIVE = click.IntRange(1)
_DIRECTORY = click.Path(file_okay=False, resolve_path=True, path_type=Path)


@click.command(context_settings={"show_default": True})
@click.option("--broker", required=True, metavar="URL", help="Redis or RabbitMQ on this machine.")
@click.option("--rate", type=_POSITIVE, default=5_000, help="Tasks a second of the fleet.")
@click.option("--length", "length_s", type=_POSITIVE, default=600, help="Seconds of the replay.")
@click.option("--worker-rate", type=_POSITIVE, default=250, help="Tasks a second of one worker.")
@click.option("--plain", is_flag=True, help="Record a plain worker, whose batches are small.")
@click.option("--watch", is_flag=True, help="Follow plain workers with 'cyme watch'.")
@click.option("--arguments", is_flag=True, help="Let the app show arguments and results.")
@click.option("--branches", type=click.IntRange(1, 2), default=2, help="The second keeps a copy.")
@click.option("--flower/--no-flower", default=True, help="Measure Flower afterwards.")
@click.option("--checkout", type=_DIRECTORY, default=ROOT, help="Another Cyme, with its .venv.")
def replay(
    *,
    broker: str,
    rate: int,
    length_s: int,
    worker_rate: int,
    plain: bool,
    watch: bool,
    arguments: bool,
    branches: int,
    flower: bool,
    checkout: Path,
) -> None:
    """Do the figures stay exact with the events of a large fleet, and what does a task cost?"""
    if flower and find_spec("flower") is None:
        raise click.ClickException("Flower is not installed: pip install -e .[benchmarks]")
    conditions = made_with(broker, quick=False, checkout=checkout)
    click.echo("; ".join(map(" ".join, conditions.items())))
    with TemporaryDirectory(prefix="cyme-replay-") as directory:
        run = Run(directory=Path(directory), broker=broker, checkout=checkout)
        (log := run.directory / "log").touch()
        try:
            trial = Trial(run)
            trial.start(branches=branches, is_plain=plain, is_watched=watch)
            if arguments:
                trial.show_arguments()
            trial.record(worker_rate)
            trial.measure_cyme(rate, length_s)
            if flower:
                trial.measure_flower()
        except BenchmarkFailed as exc:
            raise click.ClickException(f"{exc}\n{log.read_text(errors='replace')[-2000:]}") from exc
        finally:
            run.end()
            Console().print(table(f"{rate:,} tasks a second for {length_s} s", run.figures, BARS))
