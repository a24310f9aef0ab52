"""``python -m tests.support`` replays one run of the simulator, and prints what happened."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from tests.support.simulation.faults import FAULTS
from tests.support.simulation.release_scenario import violation_of
from tests.support.simulation.run import RunResult, branches_of, events_of, shrink, simulate
from tests.support.simulation.transcript import Transcript

#: The number of seeds between two progress lines of a long run.
_PROGRESS_SEEDS = 10_000


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the simulator; return 1 if a rule was broken."""
    given = _parser().parse_args(arguments)
    if given.releases:
        return _run_releases(range(given.seed, given.seed + given.seeds), is_quiet=given.quiet)
    branches = branches_of(given.seed) if given.branches is None else given.branches
    events = events_of(given.seed, branches, kinds=given.faults, until=given.until)
    transcript = Transcript(None if given.quiet else _print, messages=given.trace)
    result = simulate(given.seed, branches, events=events, transcript=transcript)
    if result.violation is not None and given.shrink:
        result = shrink(result)
        _print("\nThe same rule is broken by these alone:")
        for event in result.events:
            _print(f"    {event}")
        simulate(
            given.seed,
            branches,
            events=result.events,
            transcript=Transcript(_print, messages=given.trace),
        )
    _print(_summary(result))
    return 1 if result.violation is not None else 0


def _run_releases(seeds: range, *, is_quiet: bool) -> int:
    write = _print if len(seeds) == 1 and not is_quiet else None
    broken = 0
    for count, seed in enumerate(seeds, start=1):
        if (violation := violation_of(seed, write)) is not None:
            broken += 1
            _print(f"seed {seed}: VIOLATION: {violation}")
        if count % _PROGRESS_SEEDS == 0 or count == len(seeds):
            _print(f"seeds {seeds[0]} to {seed}: {broken} broke a rule")
            sys.stdout.flush()
    return 1 if broken else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.support",
        description="Runs a simulated cluster through faults and shows what happened.",
    )
    parser.add_argument("--seed", type=int, required=True, help="what the run is a function of")
    parser.add_argument("--branches", type=int, help="how many branches; by the seed if not given")
    parser.add_argument(
        "--faults",
        type=_kinds,
        default=tuple(FAULTS),
        metavar="KIND,...",
        help=f"which faults there may be, or none; all if not given: {', '.join(FAULTS)}",
    )
    parser.add_argument(
        "--until", type=float, metavar="SECONDS", help="faults begin until then; by the seed"
    )
    parser.add_argument(
        "--trace", action="store_true", help="print every message except heartbeats, too"
    )
    parser.add_argument("--quiet", action="store_true", help="show the result only")
    parser.add_argument(
        "--shrink", action="store_true", help="find the fewest events that break the same rule"
    )
    parser.add_argument(
        "--releases", action="store_true", help="run the fast scenario of releases alone"
    )
    parser.add_argument(
        "--seeds", type=int, default=1, help="with --releases: run this many, from --seed on"
    )
    return parser


def _kinds(text: str) -> tuple[str, ...]:
    kinds = tuple(kind for kind in text.split(",") if kind and kind != "none")
    for kind in kinds:
        if kind not in FAULTS:
            raise argparse.ArgumentTypeError(f"there is no fault {kind!r}")
    return kinds


def _summary(result: RunResult) -> str:
    figures = result.figures
    summary = (
        f"\nseed {result.seed}, {result.branches} branches, {result.seconds:.0f} s, "
        f"{result.happened} steps, {sum(figures.messages.values())} messages "
        f"(at most {figures.messages_per_s_max} of one branch in a second), "
        f"{figures.acknowledged} writes of clients, {figures.writes} of ownership, "
        f"{figures.calls} calls, digest {result.digest}\n"
    )
    if result.violation is not None:
        return summary + f"VIOLATION: {result.violation}"
    return summary + f"Every rule held; settled {result.settled_s:.0f} s after the faults."


def _print(line: str) -> None:
    sys.stdout.write(line + "\n")


if __name__ == "__main__":
    sys.exit(main())
