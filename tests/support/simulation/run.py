"""One run of the simulator: a seed, its faults, and whether the invariants held."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from cyme.hosting.cluster.protocol.node import Node
from tests.support.simulation.faults import FAULTS, ScheduledEvent, plan, release_requests, schedule
from tests.support.simulation.machines import chance
from tests.support.simulation.network import Weather
from tests.support.simulation.tokens import SimulatedTokens
from tests.support.simulation.transcript import Transcript
from tests.support.simulation.watch import RunFigures, Violation
from tests.support.simulation.world import NodeFactory, World

#: The default range for the number of branches.
SMALL = (2, 7)

#: The default range for the time until which faults begin, in seconds.
_UNTIL_S = (15.0, 60.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """The result of a run.

    Attributes:
        settled_s: Seconds from the end of the faults until the cluster had settled.
        seconds: How long it lasted in virtual time.
        happened: How many steps it took.
        digest: A hash of the transcript; identical runs have the same.
        latest: The latest lines of its transcript.
    """

    seed: int
    branches: int
    events: tuple[ScheduledEvent, ...]
    violation: Violation | None
    settled_s: float | None
    seconds: float
    happened: int
    digest: str
    figures: RunFigures
    latest: tuple[str, ...]

    @property
    def command(self) -> str:
        return f"python -m tests.support --seed {self.seed} --branches {self.branches}"


def branches_of(seed: int) -> int:
    return chance(seed, "branches").randint(*SMALL)


def events_of(
    seed: int, branches: int, *, kinds: Collection[str] = tuple(FAULTS), until: float | None = None
) -> list[ScheduledEvent]:
    """Return the faults and requests of a seed. The seed also chooses ``until`` if it is None."""
    random = chance(seed, "schedule")
    own = random.uniform(*_UNTIL_S)
    names = [f"b{number}" for number in range(1, branches + 1)]
    until = own if until is None else until
    events = schedule(random, names, until, kinds)
    events += release_requests(chance(seed, "releases"), names, until)
    return sorted(events, key=lambda event: event.at)


def simulate(
    seed: int,
    branches: int | None = None,
    *,
    events: Sequence[ScheduledEvent] | None = None,
    transcript: Transcript | None = None,
    node: NodeFactory = Node,
) -> RunResult:
    count = branches_of(seed) if branches is None else branches
    events = events_of(seed, count) if events is None else events
    transcript = Transcript() if transcript is None else transcript
    random = chance(seed, "conditions")
    weather = Weather(
        loss=random.choice([0.0, 0.0, 0.002, 0.02]),
        echo=random.choice([0.0, 0.0, 0.01]),
        ordered=random.random() < 0.5,
    )
    world = World(
        seed,
        count,
        weather=weather,
        beacon=random.random() < 0.5,
        transcript=transcript,
        node=node,
    )
    for machine in world.machines.values():
        machine.protocol = random.choice([(1, 1), (1, 1), (1, 2)])
        machine.instances_max = random.choice([1000, 1000, 1000, 3, 1])
    violation: Violation | None = None
    settled_s: float | None = None
    try:
        world.start_all()
        plan(world, events)
        last = max((event.at + (event.lasts_s or 0.0) for event in events), default=0.0)
        faulty_s = min(last, events[-1].at + 25.0 if events else 0.0) + 1.0
        tokens = SimulatedTokens(world, chance(seed, "tokens"), until=faulty_s)
        world.run(faulty_s)
        world.heal()
        if random.random() < 0.8:
            world.return_all()
        settled_s = world.settle()
        tokens.all_accept_the_same_tokens()
    except Violation as broken:
        violation = broken
    return RunResult(
        seed=seed,
        branches=count,
        events=tuple(events),
        violation=violation,
        settled_s=settled_s,
        seconds=world.timeline.now,
        happened=world.timeline.happened,
        digest=transcript.digest,
        figures=world.watch.figures,
        latest=tuple(transcript.latest),
    )


def shrink(result: RunResult, *, node: NodeFactory = Node) -> RunResult:
    """Return a run of fewer events that breaks the same rule."""
    assert result.violation is not None
    # Keep the first event: it creates the app, and the rest of the run depends on that.
    first_event, *events = result.events
    chunk = max(1, len(events) // 2)
    while True:
        shrunk = False
        first = 0
        while first < len(events):
            fewer = events[:first] + events[first + chunk :]
            tried = simulate(result.seed, result.branches, events=[first_event, *fewer], node=node)
            if tried.violation is not None and tried.violation.rule == result.violation.rule:
                result = tried
                events = fewer
                shrunk = True
            else:
                first += chunk
        if chunk == 1 and not shrunk:
            return result
        chunk = max(1, chunk // 2)
