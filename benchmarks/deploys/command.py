"""``python -m benchmarks run deploys``: plays one day with real workers, or replays one."""

from __future__ import annotations

import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from benchmarks.deploys.examiner import Examiner, timetable
from benchmarks.deploys.recorder import Recorder
from benchmarks.deploys.replays import comparison
from benchmarks.deploys.site import Site
from benchmarks.run import ROOT, BenchmarkFailed, Run
from benchmarks.verdicts.plans import Size, with_targets
from benchmarks.verdicts.results import figures
from cyme.client import ClientError
from tests.support.playing.replay import Recording

#: The traffic can go on for so many more seconds, because deploys may fall behind their timetable.
OVERTIME_S = 3600.0

_ABOVE_ZERO = click.FloatRange(0, min_open=True)
DIRECTORY = click.Path(file_okay=False, resolve_path=True, path_type=Path)
_FILE = click.Path(dir_okay=False, resolve_path=True, path_type=Path)


@click.command(context_settings={"show_default": True})
@click.option("--seed", default=249, help="The default has retries, countdowns and canvases.")
@click.option("--length", "length_s", type=_ABOVE_ZERO, default=7200, help="Seconds of traffic.")
@click.option("--good", type=click.IntRange(0), default=30, help="Deploys of unchanged code.")
@click.option("--broken", type=click.IntRange(0), default=10, help="Deploys with a defect.")
@click.option("--workers", type=click.IntRange(1), default=3)
@click.option("--rate", type=_ABOVE_ZERO, default=3, help="The usual tasks in a second.")
@click.option("--checkout", type=DIRECTORY, default=ROOT, help="Another Cyme, with its .venv.")
@click.option("--keep", type=DIRECTORY, help="Keep the ledgers and logs in this directory.")
@click.option("--record", type=_FILE, help="Write the events and facts there.")
@click.option("--replay", type=_FILE, help="Only compare a recording with its simulation.")
def deploys(
    *,
    seed: int,
    length_s: float,
    good: int,
    broken: int,
    workers: int,
    rate: float,
    checkout: Path,
    keep: Path | None,
    record: Path | None,
    replay: Path | None,
) -> None:
    """Does each deploy to real workers get the right verdict, on a generated day?"""
    if replay:
        _replay(replay)
        return
    day = with_targets(Size(workers, rate).day(seed, length_s + OVERTIME_S))
    with TemporaryDirectory(prefix="cyme-deploys-") as directory, ExitStack() as stack:
        click.echo(f"{day.setup} in {directory}")
        run = Run(directory=Path(directory), checkout=checkout)
        site = Site(run, day, Recorder(record))
        examiner = Examiner(site, click.echo)
        stack.callback(keep_files, run.directory, keep)
        stack.callback(run.end)
        stack.callback(site.stop)
        stack.callback(_summarise, examiner)
        try:
            site.start()
            for at_s, change in timetable(seed, length_s, good, broken):
                site.wait_until(at_s)
                examiner.deploy(change)
                examiner.check_alerts()
            site.wait_until(length_s)
            examiner.check_alerts()
        except (BenchmarkFailed, ClientError) as error:
            raise click.ClickException(str(error)) from error
        if time.time() > site.began_at + day.traffic.length_s:
            raise click.ClickException("The deploys have outlasted the traffic. Raise --length.")
    sys.exit(1 if examiner.false_alarms or any(each.wrong for each in examiner.deploys) else 0)


def _summarise(examiner: Examiner) -> None:
    for title, is_good in (("good deploys", True), ("broken deploys", False)):
        some = [each for each in examiner.deploys if (each.defect is None) == is_good]
        click.echo("\n".join([title, *map(str, figures(some))]))
    wrong = sum(bool(each.wrong) for each in examiner.deploys)
    click.echo(f"wrong verdicts: {wrong}; false alarms: {examiner.false_alarms}")


def keep_files(directory: Path, place: Path | None) -> None:
    def sockets(folder: str, names: list[str]) -> list[str]:
        return [each for each in names if Path(folder, each).is_socket()]

    if place:
        shutil.copytree(directory, place, symlinks=True, ignore=sockets, dirs_exist_ok=True)


def _replay(path: Path) -> None:
    try:
        recording = Recording.read(path)
    except (OSError, ValueError) as error:
        raise click.ClickException(str(error)) from error
    for line in comparison(recording):
        click.echo(line)
