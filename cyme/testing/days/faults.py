"""What happens to the broker and the workers during a day."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

from cyme.testing.days.chance import stream
from cyme.testing.days.setups import Setup
from cyme.testing.days.traffic import Span

#: This outlasts the usual timeouts of clients.
LONG_PAUSE_S = 45.0


class FaultKind(StrEnum):
    PAUSE = "broker pauses"
    DISCONNECT = "broker closes connections"
    EVICTION = "broker evicts keys"
    RESTART = "broker restarts"
    DATA_LOSS = "broker restarts empty"
    WORKER_RESTART = "worker restarts"
    WORKER_KILL = "worker is killed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    kind: FaultKind
    at_s: float
    duration_s: float = 0.0  # how long the broker stands still or is down
    worker: int | None = None  # counts from 0


def draw_faults(seed: int, setup: Setup, periods: Sequence[Span]) -> Iterator[Fault]:
    """Yield a fault for about half of the periods."""
    for number, period in enumerate(periods):
        chance = stream(seed, f"fault {number}")
        if chance.happens(0.5):
            continue
        kind = chance.weighted(dict.fromkeys(FaultKind, 1) | {FaultKind.PAUSE: 2})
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
