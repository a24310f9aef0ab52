"""``python -m benchmarks``: asks the questions and shows the answers."""

from __future__ import annotations

import inspect
import random
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO

import click
import msgspec
from rich.console import Console

from benchmarks.day.command import day
from benchmarks.deploys.changes.command import changes
from benchmarks.deploys.command import deploys
from benchmarks.questions import QUESTIONS
from benchmarks.replay.command import replay
from benchmarks.report import Report, comparison, made_with, table
from benchmarks.reviews import reviews
from benchmarks.run import BenchmarkFailed, Run
from benchmarks.sizes.command import sizes
from benchmarks.verdicts.command import verdicts

NAMED = {question.__name__: (question, bars) for question, bars in QUESTIONS.items()}
ALONE = {each.name: each for each in (day, verdicts, deploys, changes, replay, reviews, sizes)}


class Commands(click.Group):
    """Some questions are commands of their own, because they share few options with the rest."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        for name, command in ALONE.items():
            if args[:2] == ["run", name]:
                return f"run {name}", command, args[2:]
        return super().resolve_command(ctx, args)


@click.group(cls=Commands)
def main() -> None:
    """Measure Cyme beside its peers."""


@main.command("list")
def list_questions() -> None:
    """List the questions."""
    for name, (question, _) in NAMED.items():
        click.echo(f"{name:<12} {(inspect.getdoc(question) or '').splitlines()[0]}")
    for command in ALONE.values():
        click.echo(f"{command.name:<12} {command.help}")


@main.command()
@click.argument("names", nargs=-1, type=click.Choice(list(NAMED)))
@click.option("--quick", is_flag=True, help="Short rounds: a trial, not a measurement.")
@click.option("--json", "path", type=click.Path(path_type=Path), help="Write the report there.")
@click.option("--broker", default="", metavar="URL", help="In place of the embedded broker.")
def run(names: tuple[str, ...], *, quick: bool, path: Path | None, broker: str) -> None:
    """Answer the questions NAMES, or all of them.

    Give a broker that is used for nothing else: queues of the workers are left on it.
    'day', 'verdicts', 'deploys', 'changes', 'replay', 'reviews' and 'sizes' run alone: see
    'run day --help'.
    """
    console = Console()
    report = Report(made_with(broker, quick=quick))
    console.print("; ".join(map(" ".join, report.made_with.items())), style="dim", markup=False)
    for name in names or NAMED:
        question, bars = NAMED[name]
        try:
            with console.status(name):
                report.answers[name] = _ask(question, broker, quick=quick)
        except BenchmarkFailed as exc:
            console.print(f"{name}: {exc}", style="red", markup=False)
            report.failures[name] = str(exc)
        else:
            console.print(table(inspect.getdoc(question) or name, report.answers[name], bars))
    if path is not None:
        path.write_bytes(msgspec.json.format(msgspec.json.encode(report), indent=1) + b"\n")
    sys.exit(1 if report.failures else 0)


def _ask(question: Callable[[Run], None], broker: str, *, quick: bool) -> dict[str, list[float]]:
    """Answer one question, and leave nothing behind."""
    with TemporaryDirectory(prefix="cyme-bench-") as directory:
        random.seed(1)
        run = Run(directory=Path(directory), broker=broker, quick=quick)
        (log := run.directory / "log").touch()
        try:
            question(run)
        except BenchmarkFailed as exc:
            raise BenchmarkFailed(f"{exc}\n{log.read_text(errors='replace')[-2000:]}") from exc
        finally:
            run.end()
    return run.figures


@main.command()
@click.argument("before", type=click.File("rb"))
@click.argument("after", type=click.File("rb"))
def compare(before: BinaryIO, after: BinaryIO) -> None:
    """Set two reports side by side."""
    try:
        reports = [msgspec.json.decode(file.read(), type=Report) for file in (before, after)]
    except msgspec.DecodeError as exc:
        raise click.ClickException(f"This is no report of 'benchmarks run --json': {exc}") from exc
    Console().print(comparison(*reports))


if __name__ == "__main__":
    # What was started is ended then too: the exit unwinds the questions.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    main(prog_name="python -m benchmarks")
