"""``python -m benchmarks run day``: plays seeds, and prints a verdict for each."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, get_type_hints

import click
import msgspec
from rich.console import Console
from rich.table import Table

from benchmarks.day.batch import play
from benchmarks.day.comparison import (
    Round,
    compare,
    judge,
    missed_bars,
    processor_ratio,
    summary,
    wrong_runs,
)
from benchmarks.day.programs import python_of_readers, python_with, server_of
from benchmarks.day.side import Outcome
from benchmarks.report import made_with, number
from benchmarks.run import ROOT, BenchmarkFailed
from cyme.values import asdict, replace
from tests.support.days import SHORT_DAY_S, UNTROUBLED, Day, Setup, generate


@dataclass(slots=True)
class Verdict:
    day: Day
    rounds: list[Round] = field(default_factory=list)
    missed: list[str] = field(default_factory=list)
    failure: str = ""  # why the day could not be played

    def add(self, outcomes: list[Outcome | BenchmarkFailed]) -> None:
        match outcomes:
            case [Outcome() as cyme, Outcome() as plain]:
                self.rounds.append(compare(self.day.setup, cyme, plain))
                self.missed = [*wrong_runs(self.rounds), *missed_bars(self.day.setup, self.rounds)]
                if not self.missed and not self.rounds[-1].cyme["runs compared"]:
                    self.failure = "No task ran on both sides."
            case [Outcome() as cyme]:
                self.rounds.append(judge(self.day.setup, cyme))
                self.missed = wrong_runs(self.rounds)
            case _:
                self.failure = "".join(
                    str(each) for each in outcomes if isinstance(each, Exception)
                )

    def needs_round(self, rounds: list[int]) -> bool:
        may_be_noise = self.missed and not wrong_runs(self.rounds)
        return not self.failure and len(self.rounds) < (max if may_be_noise else min)(rounds)

    def __str__(self) -> str:
        if self.failure:
            return f"seed {self.day.seed}: FAILED {self.failure}"
        result = f"MISSED {'; '.join(self.missed)}" if self.missed else "met"
        last = self.rounds[-1].cyme
        if last:
            basis = (
                f"{last['runs compared']} of {last['runs']} runs compared, round {len(self.rounds)}"
            )
        else:
            basis = ", ".join(f"{name} {number(it)}" for name, it in self.rounds[-1].told.items())
        if coverage := self.rounds[-1].coverage:
            basis += f"; {coverage}"
        return f"seed {self.day.seed}: {result} [{', '.join(_traits(self.day))}; {basis}]"


def _traits(day: Day) -> Iterator[str]:
    """Yield the broker, the kind of workers and the troubles of a day."""
    yield day.setup.broker
    yield "attached" if day.setup.is_attached else "managed"
    for name, usual in UNTROUBLED.items():
        if (value := getattr(day.setup, name)) != usual:
            yield name if value is True else f"{name}={value}"
    yield from dict.fromkeys(each.kind for each in day.faults)


def numbers(text: str) -> list[int]:
    """Parse a list such as ``3,10-19``."""
    found: list[int] = []
    for part in text.split(","):
        first, _, last = part.partition("-")
        if not (span := range(int(first), int(last or first) + 1)):
            raise ValueError(f"The range {part} is empty.")
        found += span
    return list(dict.fromkeys(found))


def override(text: str) -> tuple[str, Any]:
    name, _, value = text.partition("=")
    types = get_type_hints(Setup) | {"rate_per_s": float}
    return name, click.types.convert_type(types.get(name, str))(value)


_DIRECTORY = click.Path(file_okay=False, resolve_path=True, path_type=Path)


@click.command()
@click.option("--seed", "seeds", type=numbers, default="0", help="Such as 7, or 0-99,120.")
@click.option("--length", "length_s", default=SHORT_DAY_S, help="Seconds of traffic.")
@click.option("--set", "overrides", type=override, multiple=True, help="Such as broker=valkey-9.")
@click.option("--attached", is_flag=True, help="The same as --set is_attached=true.")
@click.option("--without-faults", is_flag=True, help="Play only the traffic.")
@click.option("--readers", "has_readers", is_flag=True, help="Let other monitors count the events.")
@click.option(
    "--idle",
    "idle_s",
    type=click.FloatRange(0),
    default=10,
    help="Seconds at rest. The idle bars are exact from 60 on.",
)
@click.option("--rounds", type=numbers, default="1-3", help="The least, and the most after a miss.")
@click.option("--at-once", type=click.IntRange(1), default=4, help="Days that play together.")
@click.option("--checkout", type=_DIRECTORY, default=ROOT, help="Another Cyme, with its .venv.")
@click.option("--keep", type=_DIRECTORY, help="Keep the ledgers and logs below this directory.")
@click.option("--json", "path", type=click.Path(path_type=Path), help="Write all figures there.")
@click.option("--describe", is_flag=True, help="Print the days, and play none.")
def day(
    *,
    seeds: list[int],
    length_s: float,
    overrides: tuple[tuple[str, Any], ...],
    attached: bool,
    without_faults: bool,
    path: Path | None,
    describe: bool,
    **options: Any,
) -> None:
    """Is a worker under Cyme worse than a plain one, on a generated ordinary day?"""
    if attached:
        overrides += (("is_attached", True),)
    try:
        days = [generate(seed, length_s, **dict(overrides)) for seed in seeds]
        days = [replace(each, faults=()) if without_faults else each for each in days]
        if describe:
            click.echo("\n".join(map(_description, days)))
            return
        for each in days:  # No installation may disturb a measurement.
            server_of(each.setup.broker)
            python_with(each.setup.celery, Path(sys.executable))
        if options["has_readers"]:
            python_of_readers()
    except (ValueError, BenchmarkFailed) as error:
        raise click.ClickException(str(error)) from error
    verdicts: list[Verdict] = []
    conditions = made_with("generated", quick=False, checkout=options["checkout"])
    for verdict in _verdicts(days, **options):
        verdicts.append(verdict)
        if len(days) == 1 and verdict.rounds:
            click.echo(_description(verdict.day))
            Console().print(_table(verdict.rounds))
            click.echo(f"cyme why: {verdict.rounds[-1].verdict}")
        click.echo(verdict)
        if path is not None:
            path.write_bytes(msgspec.json.encode({"made_with": conditions, "days": verdicts}))
    if played := [each for each in verdicts if not each.failure and each.rounds[0].plain]:
        click.echo(_cost(played, "workers"))
        click.echo(_cost(played, "workers", "branch"))
    met = sum(not (each.missed or each.failure) for each in verdicts)
    click.echo(f"{met} of {len(days)} days met all bars.")
    sys.exit(0 if met == len(days) else 1)


def _verdicts(
    days: list[Day],
    *,
    rounds: list[int],
    at_once: int,
    checkout: Path,
    idle_s: float,
    keep: Path | None,
    has_readers: bool,
) -> Iterator[Verdict]:
    waiting = [Verdict(each) for each in sorted(days, key=_slowness)]
    while batch := waiting[:at_once]:
        del waiting[:at_once]
        with TemporaryDirectory(prefix="cyme-day-") as directory:
            places = {Path(directory, f"{v.day.seed}.{len(v.rounds) + 1}"): v.day for v in batch}
            played = play(places, checkout, idle_s, has_readers=has_readers)
            if keep:
                shutil.copytree(directory, keep, ignore=_unwanted, dirs_exist_ok=True)
        for verdict, outcomes in zip(batch, played, strict=True):
            verdict.add(outcomes)
            if verdict.needs_round(rounds):
                click.echo(f"  plays again: {verdict}", err=True)
                waiting.append(verdict)
            else:
                yield verdict


def _slowness(day: Day) -> tuple[bool, float, int]:
    """Order the days so that slow ones share a batch, which lasts as long as its slowest."""
    return day.setup.is_amqp, sum(each.duration_s for each in day.faults), len(day.faults)


def _unwanted(directory: str, names: list[str]) -> list[str]:
    """Select the broker's data, which is large, and what cannot be copied."""
    paths = (Path(directory, name) for name in names)
    return [
        p.name
        for p in paths
        if p.name == "broker" or p.is_symlink() or not (p.is_file() or p.is_dir())
    ]


def _description(day: Day) -> str:
    setup = " ".join(f"{name}={value}" for name, value in asdict(day.setup).items())
    parts = [f"{each.kind.name} {number(each.rate_per_s)}/s" for each in day.traffic.flows]
    parts += (
        f"{each.jobs} {each.kind.name} of {each.kind.size_bytes} B at {each.span.start_s:.0f} s"
        for each in day.traffic.bursts
    )
    parts += (
        f"{each.kind} at {each.at_s:.0f} s for {each.duration_s:.0f} s" for each in day.faults
    )
    return f"seed {day.seed}: {setup}; {', '.join(parts)}"


def _cost(verdicts: list[Verdict], *roles: str) -> str:
    ratios = sorted(processor_ratio(each.rounds, *roles) for each in verdicts)
    return (
        f"Processor time of the {' and the '.join(roles)}: {median(ratios):.2f} times "
        f"plain Celery's (median; from {ratios[0]:.2f} to {ratios[-1]:.2f})."
    )


def _table(rounds: list[Round]) -> Table:
    shown = Table("figure", "Cyme", "plain Celery", "noise")
    for name in rounds[0].cyme:
        cyme, plain, noise = map(number, summary(rounds, name))
        shown.add_row(name, cyme, plain, noise if len(rounds) > 1 else "")
    for name, value in rounds[-1].told.items():
        shown.add_row(name, number(value), "", "")
    return shown
