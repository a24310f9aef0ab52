"""Generates a week of a team whose platform runs its workers, and rolls releases out to them.

Every week has the set-ups in which a node name says little: a fixed name, two containers in one
pod, Jobs that run one task each, solo workers that are mostly busy, and a second database. The seed
chooses the broker, the traffic and the rollouts.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from itertools import count

from tests.support.days.chance import Chance, stream
from tests.support.days.day import Day
from tests.support.days.setups import UNTROUBLED, draw_setup
from tests.support.days.traffic import Burst, ErrorKind, Flow, Span, TaskKind, Traffic

WEEK_S = 7 * 24 * 3600.0

#: A watch has listened for this many seconds before the first rollout that it judges.
WARM_UP_S = 180.0

#: One of the two watches gets a new pod with an empty disk before this share of the rollouts.
NEW_WATCH_SHARE = 0.15

_EVERYDAY_ERROR = ErrorKind("ValueError", "charge")


class Flaw(StrEnum):
    NONE = "none"
    RAISES = "raises"  # in every run
    WRONG_QUEUE = "wrong-queue"
    DIES = "dies"  # before it connects


#: The seconds that a rollout has until the next one: for its verdict, and for its alerts to end.
_ROLLOUT_S = {Flaw.NONE: 180.0, Flaw.RAISES: 600.0, Flaw.WRONG_QUEUE: 600.0, Flaw.DIES: 1000.0}
_FLAW_WEIGHTS = {Flaw.NONE: 6, Flaw.RAISES: 2, Flaw.WRONG_QUEUE: 1, Flaw.DIES: 1}


class Strategy(StrEnum):
    ROLLING = "rolling"
    RECREATE = "recreate"
    CANARY = "canary"
    BLUE_GREEN = "blue-green"


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """A group of workers with one queue and one task.

    Attributes:
        pods: The name of its Deployment. Workloads with the same one are containers of one pod.
        replicas: 0 for Jobs, which start one worker for each message.
        host: What a fixed ``-n`` gives all its workers; empty for the name of their pod.
        period_s: The mean time between two tasks.
    """

    app: str = "shop"
    group: str
    queue: str
    pods: str
    database: int = 0
    replicas: int = 2
    host: str = ""
    pool: str = "prefork"
    run_s: float = 0.2
    period_s: float = 4.0

    @property
    def task(self) -> str:
        return f"{self.app}.{self.group}"


WORKLOADS = (
    Workload(group="default", queue="celery", pods="web"),
    Workload(app="billing", group="invoices", queue="invoices", pods="web"),
    Workload(group="mail", queue="mail", pods="mail", host="worker"),
    Workload(group="reports", queue="reports", pods="reports", replicas=0, period_s=15.0),
    Workload(group="video", queue="video", pods="video", pool="solo", run_s=25.0, period_s=15.0),
    Workload(app="search", group="index", queue="celery", pods="index", host="worker", database=1),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Rollout:
    at_s: float
    workload: Workload
    release: str
    flaw: Flaw = Flaw.NONE
    strategy: Strategy = Strategy.ROLLING
    has_new_watch: bool = False  # whether one has started ``WARM_UP_S`` before

    def __str__(self) -> str:
        what = f"{self.release} of {self.workload.task} ({self.strategy}, flaw: {self.flaw})"
        return f"{what} at {self.at_s:.0f} s"


@dataclass(frozen=True, slots=True, kw_only=True)
class Week:
    seed: int
    length_s: float
    broker: str
    rollouts: tuple[Rollout, ...]

    def day_of(self, workload: Workload) -> Day:
        """Return the set-up and the traffic of a workload, for the whole week."""
        is_prefork = workload.pool == "prefork" and workload.replicas
        overrides = {
            "broker": self.broker,
            "pool": workload.pool,
            "slots": 2 if is_prefork else 1,
            "acks_late": True,
            "prefetch_multiplier": 1,
            "is_attached": True,
        }
        setup = draw_setup(self.seed, {**UNTROUBLED, **overrides})
        return Day(seed=self.seed, setup=setup, traffic=self._traffic_of(workload), faults=())

    def _traffic_of(self, workload: Workload) -> Traffic:
        is_solo = workload.pool == "solo"
        kind = TaskKind(
            name=workload.task,
            queues=(workload.queue,),
            median_s=workload.run_s,
            sigma=0.05 if is_solo else 0.5,
            errors=((_EVERYDAY_ERROR, 0.01),),
        )
        if is_solo:  # Random arrivals would give such busy workers backlogs, and true alerts.
            jobs = int(self.length_s / workload.period_s)
            return Traffic(seed=self.seed, bursts=(Burst(kind, jobs, Span(0.0, self.length_s)),))
        flow = Flow(kind, 1 / workload.period_s)
        return Traffic(seed=self.seed, length_s=self.length_s, flows=(flow,))


def generate_week(seed: int, length_s: float = WEEK_S) -> Week:
    """Return the week of a seed. A shorter one has the first rollouts of the whole."""
    rollouts = _rollouts(stream(seed, "rollouts"), length_s)
    broker = stream(seed, "broker").choice(["valkey-9", "rabbitmq-4.2"])
    return Week(seed=seed, length_s=length_s, broker=broker, rollouts=tuple(rollouts))


def _rollouts(chance: Chance, length_s: float) -> Iterator[Rollout]:
    watched = [each for each in WORKLOADS if not each.database]
    at_s = WARM_UP_S
    for number in count(1):
        workload = chance.choice(watched)
        flaw = chance.weighted(_FLAW_WEIGHTS)
        strategy = chance.choice(list(Strategy) if workload.replicas else [Strategy.ROLLING])
        has_new_watch = number > 1 and chance.happens(NEW_WATCH_SHARE)
        at_s += WARM_UP_S * has_new_watch
        if at_s + _ROLLOUT_S[flaw] > length_s:
            return
        yield Rollout(
            at_s=at_s,
            workload=workload,
            release=f"v{number}",
            flaw=flaw,
            strategy=strategy,
            has_new_watch=has_new_watch,
        )
        at_s += _ROLLOUT_S[flaw]
