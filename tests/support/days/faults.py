"""What happens to the broker and the workers during a day."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

from tests.support.days.chance import Chance, stream
from tests.support.days.setups import Setup
from tests.support.days.traffic import Span

#: This outlasts the usual timeouts of clients.
LONG_PAUSE_S = 45.0
#: Plain workers run the backlog that has raised an alarm in a third of this time.
ALARM_S = 22.0
#: A blocked worker loses its connection within this time.
LONG_ALARM_S = 80.0
#: The supervisor replaces a worker that has been silent for a minute.
STALL_S = 100.0


class FaultKind(StrEnum):
    PAUSE = "broker pauses"
    DISCONNECT = "broker closes connections"
    EVICTION = "broker evicts keys"
    RESTART = "broker restarts"
    DATA_LOSS = "broker restarts empty"
    WORKER_RESTART = "worker restarts"
    WORKER_KILL = "worker is killed"
    ALARM = "broker blocks publishers"
    NODE_LOSS = "broker loses a node"
    BACKEND_STALL = "result backend stalls"
    RELEASE = "new code is released"
    BRANCH_RESTART = "branches restart"  # one after the other, so the event leader changes
    BRANCH_KILL = "branches are killed"
    PURGE = "Cyme purges a queue"
    PLAIN_PURGE = "Celery purges a queue"


OF_BRANCHES = frozenset({FaultKind.BRANCH_RESTART, FaultKind.BRANCH_KILL})
PURGES = frozenset({FaultKind.PURGE, FaultKind.PLAIN_PURGE})


#: The faults that any set-up can have.
_WEIGHTS = {
    FaultKind.PAUSE: 2,
    FaultKind.DISCONNECT: 1,
    FaultKind.EVICTION: 1,
    FaultKind.RESTART: 1,
    FaultKind.DATA_LOSS: 1,
    FaultKind.WORKER_RESTART: 1,
    FaultKind.WORKER_KILL: 1,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    kind: FaultKind
    at_s: float
    duration_s: float = 0.0  # how long the broker stands still or blocks, or it or a branch is down
    worker: int | None = None  # counts from 0


def draw_faults(seed: int, setup: Setup, periods: Sequence[Span]) -> Iterator[Fault]:
    """Yield a fault for about half of the periods. RabbitMQ's own faults come first."""
    for number, period in enumerate(periods):
        if own := list(
            _of_rabbitmq(stream(seed, f"fault {number} of the broker itself"), setup, period)
        ):
            yield from own
            continue
        chance = stream(seed, f"fault {number}")
        if chance.happens(0.5):
            continue
        kind = chance.weighted(_WEIGHTS)
        at_s = period.at(chance.uniform(0.2, 0.55))
        match kind:
            case FaultKind.PAUSE:
                duration_s = LONG_PAUSE_S if chance.happens(0.3) else chance.uniform(1, 8)
                yield Fault(kind=kind, at_s=at_s, duration_s=duration_s)
            case FaultKind.RESTART | FaultKind.DATA_LOSS:
                yield Fault(kind=kind, at_s=at_s, duration_s=chance.uniform(0.1, 3))
            case FaultKind.WORKER_RESTART | FaultKind.WORKER_KILL:
                yield Fault(kind=kind, at_s=at_s, worker=chance.randrange(setup.managed_workers))
            case _:  # RabbitMQ has no keys to evict.
                yield Fault(kind=FaultKind.DISCONNECT if setup.is_amqp else kind, at_s=at_s)


def draw_scenario(seed: int, scenario: str, period: Span) -> Fault:
    at_s = period.at(stream(seed, scenario).uniform(0.2, 0.4))
    match scenario:
        case "backend-stall":
            return Fault(kind=FaultKind.BACKEND_STALL, at_s=at_s, duration_s=STALL_S)
        case "watched-alarm":
            return Fault(kind=FaultKind.ALARM, at_s=at_s, duration_s=LONG_ALARM_S)
        case _:
            return Fault(kind=FaultKind.RELEASE, at_s=at_s)


def draw_gaps(seed: int, setup: Setup, periods: Sequence[Span]) -> Iterator[Fault]:
    """Yield several short faults for each period, which may overlap. Each hides some events."""
    # Only RabbitMQ's application stops, because a new Erlang machine makes no short outage.
    outage = FaultKind.NODE_LOSS if setup.is_amqp else FaultKind.RESTART
    groups = (
        (0.8, {FaultKind.WORKER_RESTART: 1}),
        (0.5, {FaultKind.WORKER_KILL: 1}),
        (0.5, {outage: 3, FaultKind.DISCONNECT: 1, FaultKind.PAUSE: 1}),
        (
            0.4 if setup.branches == 1 else 1,
            {FaultKind.BRANCH_RESTART: 1, FaultKind.BRANCH_KILL: 1},
        ),
        (0.4, {FaultKind.PURGE: 1, FaultKind.PLAIN_PURGE: 1}),
    )
    for number, period in enumerate(periods):
        chance = stream(seed, f"gaps {number}")
        for kind in [chance.weighted(kinds) for share, kinds in groups if chance.happens(share)]:
            lasts = kind in {outage, FaultKind.PAUSE, *OF_BRANCHES}
            is_of_worker = kind in {FaultKind.WORKER_RESTART, FaultKind.WORKER_KILL}
            yield Fault(
                kind=kind,
                at_s=period.at(chance.uniform(0.2, 0.85)),
                duration_s=chance.uniform(1, 8) if lasts else 0.0,
                worker=chance.randrange(setup.workers) if is_of_worker else None,
            )


def _of_rabbitmq(chance: Chance, setup: Setup, period: Span) -> Iterator[Fault]:
    at_s = period.at(chance.uniform(0.2, 0.4))
    if setup.is_cluster:
        duration_s = chance.uniform(12, 20)
        yield Fault(kind=FaultKind.NODE_LOSS, at_s=at_s, duration_s=duration_s)
        if chance.happens(0.5):
            worker = chance.randrange(setup.managed_workers)
            yield Fault(kind=FaultKind.WORKER_RESTART, at_s=at_s + duration_s / 4, worker=worker)
    elif setup.is_amqp and chance.happens(0.25):
        yield Fault(kind=FaultKind.ALARM, at_s=at_s, duration_s=ALARM_S)
