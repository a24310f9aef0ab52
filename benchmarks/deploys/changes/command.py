"""``python -m benchmarks run changes``: plays releases side by side, and counts wrong verdicts."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import click

from benchmarks.day.brokers import Redis
from benchmarks.day.network import reserved_port
from benchmarks.day.nodes import Node
from benchmarks.day.programs import server_of
from benchmarks.deploys.changes.plans import Plan, plans_of
from benchmarks.deploys.changes.scene import Scene
from benchmarks.deploys.command import DIRECTORY, keep_files
from benchmarks.run import ROOT, BenchmarkFailed, Run
from benchmarks.verdicts.edits import Edit, Harm
from benchmarks.verdicts.results import Edited, Harmful
from cyme.client import ClientError
from tests.support.days import generate
from tests.support.days.setups import UNTROUBLED

#: A release that could not be played has None.
Results = Mapping[Plan, Edited | Harmful | None]


@click.command(context_settings={"show_default": True})
@click.option("--seed", default=0)
@click.option("--good", type=click.IntRange(0), default=20, help="Releases that must stay.")
@click.option("--bad", type=click.IntRange(0), default=20, help="Releases that do harm.")
@click.option("--only", type=int, multiple=True, help="Play only the release with this number.")
@click.option("--at-once", type=click.IntRange(1), default=8, help="Releases side by side.")
@click.option("--beside", type=DIRECTORY, help="Another Cyme, with its .venv, for the good ones.")
@click.option("--keep", type=DIRECTORY, help="Keep the ledgers and logs in this directory.")
def changes(
    *,
    seed: int,
    good: int,
    bad: int,
    only: tuple[int, ...],
    at_once: int,
    beside: Path | None,
    keep: Path | None,
) -> None:
    """Does each change of the code get the right verdict, with managed and attached workers?"""
    plans = dict(enumerate(plans_of(seed, good, bad), 1))
    if not plans.keys() >= set(only):
        raise click.UsageError(f"--only takes a number from 1 to {len(plans)}.")
    if beside and (beside == ROOT or not (beside / ".venv").is_dir()):
        raise click.UsageError("--beside takes another checkout that has a .venv.")
    with TemporaryDirectory(prefix="cyme-changes-") as name, ExitStack() as stack:
        directory = Path(name)
        stack.callback(keep_files, directory, keep)
        chosen = {number: plans[number] for number in only or plans}
        scenes = list(_scenes(chosen, directory, beside))
        _start_rabbitmq(directory, [each.run for each in scenes if each.plan.is_amqp], stack)
        threads = stack.enter_context(ThreadPoolExecutor(at_once))
        for scene in scenes:
            stack.callback(scene.stop)
        results = dict(zip(scenes, threads.map(_play, scenes), strict=True))
    ours = {each.plan: results[each] for each in scenes if each.run.checkout == ROOT}
    theirs = {each.plan: results[each] for each in scenes if each.run.checkout != ROOT}
    click.echo("\n".join([*totals(ours), *durations(ours, theirs)]))
    sys.exit(1 if any(map(_wrong, ours.values())) else 0)


def _scenes(plans: Mapping[int, Plan], directory: Path, beside: Path | None) -> Iterator[Scene]:
    for number, plan in plans.items():
        yield Scene(Run(directory=directory / str(number)), plan)
        if beside and isinstance(plan.kind, Edit):
            yield Scene(Run(directory=directory / f"{number}-beside", checkout=beside), plan)


def _start_rabbitmq(directory: Path, runs: Sequence[Run], stack: ExitStack) -> None:
    """Give each run a virtual host of one server, because a server is slow to start."""
    if not runs:
        return
    ports = [stack.enter_context(reserved_port()).getsockname()[1] for _ in range(3)]
    node = Node(
        run=Run(directory=directory),
        program=server_of("rabbitmq-3.10"),
        name="broker",
        data=directory / "broker",
        port=ports[0],
        distribution_port=ports[1],
        epmd_port=ports[2],
    )
    rights = {"user": "guest", "configure": ".*", "write": ".*", "read": ".*"}
    definitions = {
        "users": [{"name": "guest", "password": "guest", "tags": ""}],
        "vhosts": [{"name": each.directory.name} for each in runs],
        "permissions": [{"vhost": each.directory.name, **rights} for each in runs],
    }
    (directory / "broker.json").write_text(json.dumps(definitions))
    node.configure({"load_definitions": directory / "broker.json"})
    stack.callback(node.run.end)
    node.launch()
    for run in runs:
        run.broker = f"amqp://guest:guest@127.0.0.1:{node.port}/{run.directory.name}"


def _start_redis(run: Run) -> None:
    day = generate(0, 60, broker="redis-7.0", round_trip_s=0.0, is_small_plan=False, **UNTROUBLED)
    server = Redis(run, day.setup)
    server.start()
    run.broker = server.url


def _play(scene: Scene) -> Edited | Harmful | None:
    run = scene.run
    run.directory.mkdir()
    try:
        if not scene.plan.is_amqp:
            _start_redis(run)
        result = scene.play()
    except (BenchmarkFailed, ClientError) as error:
        click.echo(f"{run.directory.name} NOT PLAYED: {scene.plan} [{scene.plan.kind}] {error}")
        return None
    finally:
        run.end()
    click.echo(f"{run.directory.name} {_wrong(result) or 'right'}: {result}")
    return result


def _wrong(result: Edited | Harmful | None) -> str:
    if result is None:
        return "NOT PLAYED"
    return result.wrong or ("" if result.runs else "NOT IN THE LEDGER")


def totals(results: Results) -> Iterator[str]:
    for title, kinds in (("good", Edit), ("bad", Harm)):
        some = [each for plan, each in results.items() if isinstance(plan.kind, kinds)]
        right = sum(not _wrong(each) for each in some)
        back = sum(each.is_back for each in some if each)
        doubted = sum(each.has_doubt for each in some if each)
        yield f"{title}: {right} of {len(some)} right; {back} failed, {doubted} kept with a doubt"


def durations(ours: Results, theirs: Results) -> Iterator[str]:
    """Compare the good releases that both sides have passed without a doubt."""
    our_s = _passed_s(ours)
    their_s = _passed_s(theirs)
    for way, is_attached in (("managed", False), ("attached", True)):
        if both := [it for it in our_s if it in their_s and it.is_attached == is_attached]:
            here_s = median(our_s[each] for each in both)
            beside_s = median(their_s[each] for each in both)
            yield f"{len(both)} {way} without a doubt: {here_s:.0f} s, beside {beside_s:.0f} s"


def _passed_s(results: Results) -> dict[Plan, float]:
    return {plan: it.took_s for plan, it in results.items() if it and not (it.wrong or it.doubts)}
