"""The next changes of an app's instances, given its bounds and one look at its groups.

Laws:

* A group grows only while tasks wait and its slots are busy. Pools grow first, then workers.
* A group at most triples in one step, or gains ``STEP_MIN`` workers. It takes the next step when
  these run or after ``STARTING_PAUSE_S``, so that rising failures can stop it in time.
* A group shrinks to the most that it needed in the calm time. It shrinks sooner only for a
  lower ``max``, for rising failures, or to make room for another group.
* Only an instance that the scaler added, or that has expired, retires. It first leaves its queues,
  and is deleted when it has no tasks.
* The scaler adds no worker while the app or the group has ``max``, including those that retire.
* The minimums of groups come before the needs of other groups. The app's ``max`` comes before both.
* No worker retires during a release, which may be watching it. A restart adds none.
* A branch that has no memory of an app waits for the calm time before it shrinks it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct, field

from cyme.models.scaling import WORKERS_MAX, Bounds
from cyme.values import replace
from cyme.watching.scaling.rules.demand import Demand, observed
from cyme.watching.scaling.rules.failures import Growth, grown, judged
from cyme.watching.scaling.rules.inputs import (
    GroupLoad,
    GroupReport,
    Phase,
    ScalingAction,
    Step,
    Worker,
)

#: A retiring worker has this long to leave its queues, in seconds.
LEAVE_QUEUES_TIMEOUT_S: Final = 30.0

#: After a longer gap between two looks, the calm time begins again. In seconds.
GAP_S: Final = 60.0

#: A step may always add this many workers.
STEP_MIN: Final = 3

#: The next step waits this long for workers that start, and at least for one look. In seconds.
STARTING_PAUSE_S: Final = 10.0
STEP_PAUSE_S: Final = 2.0


class _Peak(Struct, frozen=True):
    """The needs of a group at one moment."""

    at: float
    workers: int
    needs_raised_pools: bool


class GroupMemory(Struct, frozen=True, kw_only=True):
    """The scaler's memory of a group. It is not stored; another branch begins without it."""

    demand: Demand = field(default_factory=Demand)
    peaks: tuple[_Peak, ...] = ()
    growth: Growth = field(default_factory=Growth)
    behind_at: float = -math.inf


#: The memory of each group, by its name.
Memory = Mapping[str, GroupMemory]


class ScalingPlan(Struct, frozen=True):
    """The steps to take now, the figures behind them, and the memory for the next look."""

    steps: tuple[Step, ...]
    reports: tuple[GroupReport, ...]
    memory: Memory


def plan(
    bounds: Bounds | None,
    groups: Sequence[GroupLoad],
    memory: Memory,
    now: float,
    *,
    is_releasing: bool = False,
) -> ScalingPlan:
    """Return the plan for an app. ``now`` is in seconds, on a clock that never goes back.

    ``bounds`` are those of the app. Without them, every group must have a policy.
    """
    sized = [
        _Sizing(bounds, each, memory.get(each.name), now, is_releasing=is_releasing)
        for each in groups
    ]
    least, most = (bounds.min, bounds.max) if bounds else (0, WORKERS_MAX)
    counts = _divide(sized, least, most)
    room = most - sum(each.present for each in sized)
    steps: list[Step] = []
    for sizing, count in zip(sized, counts, strict=True):
        planned = sizing.steps(count, room)
        room -= sum(step.action is ScalingAction.ADD for step in planned)
        steps += planned
    return ScalingPlan(
        steps=(*steps, *retirements(groups, but={step.instance for step in steps})),
        reports=tuple(each.report(count) for each, count in zip(sized, counts, strict=True)),
        memory={each.group.name: each.memory for each in sized},
    )


def _divide(groups: Sequence[_Sizing], least: int, most: int) -> list[int]:
    """Return the workers of each group. Groups that compete for the maximum get equal parts."""
    counts = [each.floor for each in groups]
    # Up to the app's maximum: the groups' minimums, their needs now, their needs of the calm time.
    _fill(counts, [each.most(each.least) for each in groups], most)
    _fill(counts, [each.needed for each in groups], most)
    _fill(counts, [each.kept for each in groups], most)
    # Up to the app's minimum: first the workers that exist, and only then new ones.
    _fill(counts, [each.share(len(each.group.counted)) for each in groups], least)
    _fill(counts, [each.share(least) for each in groups], least)
    return counts


def retirements(groups: Iterable[GroupLoad], *, but: Iterable[str] = ()) -> Iterator[Step]:
    """Yield the steps for instances that have expired or retire. These need no policy."""
    left_out = set(but)
    for group in groups:
        for worker in group.workers:
            if worker.name in left_out:
                continue
            if worker.has_expired and not worker.is_retiring:
                yield Step(ScalingAction.RETIRE, group.queues, worker.name, "its time has ended")
            elif worker.is_retiring and _has_finished(worker, group):
                yield Step(ScalingAction.DELETE, group.queues, worker.name, "it has no tasks left")


def _has_finished(worker: Worker, group: GroupLoad) -> bool:
    if worker.load is None:
        has_ended = worker.phase is Phase.STOPPED and not worker.is_up
        return has_ended or worker.phase is Phase.FAILING
    has_tasks = worker.load.active or worker.load.reserved or worker.direct_depth
    has_left = (
        set(group.queues).isdisjoint(worker.load.queues)
        or worker.retiring_s > LEAVE_QUEUES_TIMEOUT_S
    )
    return has_left and not has_tasks


def _fill(counts: list[int], wishes: Sequence[int], total: int) -> None:
    """Raise counts towards their wishes, the smallest first, until their sum is ``total``."""
    for _ in range(total - sum(counts)):
        short = [index for index, wish in enumerate(wishes) if counts[index] < wish]
        if not short:
            return
        counts[min(short, key=counts.__getitem__)] += 1


class _Sizing:
    """One look at one group.

    Attributes:
        bounds: Those of the group's policy, or else those of the app.
        floor: The workers that the scaler may not remove.
        least: The minimum of the group's policy.
        present: The workers that count towards a maximum.
        unbounded: The workers that it needs now.
        needed: The same, reduced to what it may have.
        kept: The most workers that it needed in the calm time.
    """

    def __init__(
        self,
        of_app: Bounds | None,
        group: GroupLoad,
        memory: GroupMemory | None,
        now: float,
        *,
        is_releasing: bool,
    ) -> None:
        bounds = group.policy.over(of_app) if group.policy else of_app
        assert bounds is not None
        self.of_app = of_app
        self.bounds = bounds
        self.group = group
        self.now = now
        self.is_releasing = is_releasing
        self.least = bounds.min if group.policy else 0
        self.workers = group.counted
        self.present = sum(each.phase is not Phase.STOPPED for each in group.workers)
        self.has_raised_pools = any(each.is_raised for each in self.workers)

        if memory is None or now - (memory.demand.at or 0.0) > GAP_S:
            # The present size counts as a peak, so the group shrinks only after the calm time.
            memory = GroupMemory(peaks=(_Peak(now, len(self.workers), self.has_raised_pools),))
        self.demand = observed(memory.demand, group, now)
        self.is_behind = self.demand.is_behind(bounds.wait_under_s)
        behind_at = now if self.is_behind else memory.behind_at
        # Failures during a release are the release's to judge.
        is_forgotten = is_releasing or now - behind_at >= bounds.calm_s
        self.growth = Growth() if is_forgotten else judged(memory.growth, group.outcomes, now)

        self.floor = sum(not each.is_added for each in self.workers)
        self.unbounded = self._needed()
        self.needed = self.most(self.unbounded)
        peaks = _with_peak(memory.peaks, self._peak(), now - bounds.calm_s)
        highest_peak = max(each.workers for each in peaks)
        self.kept = self.most(min(highest_peak, len(self.workers)))
        self.keeps_pools = any(each.needs_raised_pools for each in peaks)
        self._memory = GroupMemory(demand=self.demand, peaks=peaks, behind_at=behind_at)

    @property
    def memory(self) -> GroupMemory:
        return replace(self._memory, growth=self.growth)

    # --- how many workers ------------------------------------------------------------------------

    def _workers_for(self, slots: float) -> int:
        """Return how many workers have some slots. The instances that stay anyway come first."""
        ordered = sorted(self.workers, key=lambda each: each.is_added)
        for count, worker in enumerate(ordered):
            if slots <= 0:
                return count
            slots -= worker.slots_max
        return len(ordered) + max(0, math.ceil(slots / self.group.new_slots))

    def _needed(self) -> int:
        demand = self.demand
        has_timers = any(each.load and each.load.scheduled for each in self.group.workers)
        # A worker that ends gives its ETA tasks back, and these would start the next one.
        must_stay_awake = self.group.stays_awake or has_timers
        least = 1 if must_stay_awake or not demand.is_idle else 0
        # A new worker cannot take the tasks that other workers have reserved.
        count = self._workers_for(demand.slots_needed(self.bounds.wait_under_s, demand.depth))
        if not self.is_behind:  # only a backlog makes a group grow
            count = min(count, len(self.workers))
        return max(least, count)

    def _peak(self) -> _Peak:
        demand = self.demand
        needed = demand.slots_needed(self.bounds.wait_under_s, demand.waiting)
        slots = max(needed, demand.slots_kept(self.bounds.wait_under_s), demand.active)
        workers = max(self.unbounded, self._workers_for(slots), math.ceil(demand.workers_kept()))
        own_slots = sum(each.slots_min for each in self.workers[: max(workers, self.floor)])
        return _Peak(self.now, workers, self.is_behind or slots > own_slots)

    def most(self, count: int) -> int:
        """Return a number of workers, reduced to what the group may have now."""
        count = min(count, self.bounds.max)
        if self.growth.ceiling is not None:
            count = min(count, max(1, self.growth.ceiling.workers))
        return min(count, len(self.workers)) if self._blocker() else count

    def share(self, count: int) -> int:
        """Return the most workers that the group takes to fill the minimum of the app."""
        has_own_minimum = self.group.policy is not None and self.group.policy.min is not None
        return 0 if has_own_minimum else self.most(count)

    def _blocker(self) -> str:
        """Return why a further worker would be wrong; empty if it would not."""
        added = [each for each in self.group.workers if each.is_added and not each.is_retiring]
        for worker in added:
            if worker.phase is Phase.FAILING:
                return f"{worker.name} does not start, and a copy of it would not either"
            if worker.phase is Phase.STOPPED:
                return f"{worker.name} was stopped; start or delete it to let the app grow"
        return ""

    # --- steps -----------------------------------------------------------------------------------

    def steps(self, count: int, room: int) -> list[Step]:
        """Return the steps towards a number of workers; the app has room for ``room`` more."""
        steps = list(self._pool_steps())
        if count < len(self.workers):
            steps += self._shrinking(count)
        elif not steps:  # pools change first
            steps += self._growing(count, min(room, self.bounds.max - self.present))
        is_growth = any(each.action in _GROWING for each in steps)
        if is_growth and self.is_behind and self.growth.ceiling is None:
            self.growth = grown(
                self.growth,
                self.demand.running,
                self.group.outcomes,
                self.now,
                has_raised_pools=self.has_raised_pools,
            )
        return steps

    def _step(self, action: ScalingAction, worker: str, reason: str) -> Step:
        return Step(action, self.group.queues, worker, reason)

    def _pool_steps(self) -> Iterator[Step]:
        ceiling = self.growth.ceiling
        is_forbidden = ceiling is not None and not ceiling.has_raised_pools
        must_lower = is_forbidden or not self.keeps_pools
        must_raise = self.is_behind and not is_forbidden
        for worker in self.workers:
            if must_lower and worker.is_raised:
                reason = self.growth.reason if is_forbidden else "the calm time has passed"
                yield self._step(ScalingAction.LOWER_POOL, worker.name, reason)
            elif must_raise and _can_rise(worker):
                yield self._step(ScalingAction.RAISE_POOL, worker.name, self._backlog())

    def _growing(self, count: int, room: int) -> list[Step]:
        have = len(self.workers)
        if self.is_behind and count > self.bounds.min:
            is_starting = any(each.phase is Phase.STARTING for each in self.workers)
            pause_s = STARTING_PAUSE_S if is_starting else STEP_PAUSE_S
            if self.now - self.growth.changed_at < pause_s:
                return []
            after_one_step = have + max(2 * have, STEP_MIN)
            count = min(count, max(self.bounds.min, after_one_step))
        reason = self._why_grow()
        retiring = filter(_can_be_recalled, self.group.workers)
        recalls = [self._step(ScalingAction.RECALL, each.name, reason) for each in retiring]
        add = Step(
            ScalingAction.ADD, self.group.queues, "", reason, is_raised=self.has_raised_pools
        )
        possible = recalls + [add] * room  # a retiring worker is back sooner than a new one starts
        return possible[: count - have]

    def _why_grow(self) -> str:
        have = len(self.workers)
        if self.needed <= have:
            if self.of_app and have >= self.least:
                return f"the minimum is {self.of_app.min}"
            return f"the minimum of its group is {self.least}"
        if not self.demand.waiting:
            return "its queues need a worker for broadcasts or scheduled tasks"
        return self._backlog()

    def _shrinking(self, count: int) -> list[Step]:
        if self.is_releasing:
            return []
        reason = "the calm time has passed"
        if self.growth.ceiling is not None and count >= self.growth.ceiling.workers:
            reason = self.growth.reason
        elif self._is_full(count):
            reason = f"the maximum of its group is {self.bounds.max}"
        elif self.of_app and self._is_app_full(self.of_app, count):
            reason = f"the maximum is {self.of_app.max}" if self.of_app.max else "scaling has ended"
        youngest_first = [each for each in reversed(self.workers) if each.is_added]
        surplus = sorted(youngest_first, key=_worth)[: len(self.workers) - count]
        return [self._step(ScalingAction.RETIRE, each.name, reason) for each in surplus]

    # --- words -----------------------------------------------------------------------------------

    def _is_full(self, count: int) -> bool:
        """Return whether the group's own maximum allows no more than a number of workers."""
        policy = self.group.policy
        if policy is None:
            return False
        inherits_maximum = policy.max is None and self.of_app is not None
        return not inherits_maximum and count >= self.bounds.max

    def _is_app_full(self, of_app: Bounds, count: int) -> bool:
        """Return whether the app's maximum makes the group shrink to a number of workers."""
        gives_way_to_others = count < self.kept
        return gives_way_to_others or len(self.workers) > of_app.max

    def _backlog(self) -> str:
        demand = self.demand
        waiting = "1 task waits" if demand.waiting == 1 else f"{demand.waiting} tasks wait"
        if demand.wait_s is None:
            return f"{waiting} in {', '.join(self.group.queues)}"
        return f"{waiting} in {', '.join(self.group.queues)}, for about {demand.wait_s:.0f} s"

    def _obstacle(self, count: int) -> str:
        """Return why the waiting time stays over the bound; empty if it does not."""
        demand = self.demand
        bounds = self.bounds
        if demand.wait_s is not None and demand.wait_s <= bounds.wait_under_s:
            return ""
        if not bounds.max:  # with all workers stopped, the wait is no surprise
            return f"{self._backlog()}; the scaling is paused or has ended" if demand.slots else ""
        if why := self.growth.reason or self._blocker():
            return f"{self._backlog()}; {why}"
        if count < self.unbounded:
            limit = f"the group may have {bounds.max}"
            if self.of_app and not self._is_full(count):
                limit = f"the app may have {self.of_app.max}"
            why = f"that takes {self.unbounded} workers, and {limit}"
        elif demand.has_idle_slots:
            why = "slots are free, so more workers would not help"
        elif self._is_backlog_reserved():
            why = "busy workers have reserved them; worker_prefetch_multiplier=1 reserves fewer"
        return f"{self._backlog()}; {why}" if why else ""

    def _is_backlog_reserved(self) -> bool:
        """Return whether the whole backlog waits at workers whose pools cannot grow."""
        if not self.is_behind or self.demand.depth:
            return False
        return not any(map(_can_rise, self.workers))

    def report(self, count: int) -> GroupReport:
        return GroupReport(
            queues=self.group.queues,
            workers=len(self.workers),
            wanted=count,
            needed=self.unbounded,
            slots=self.demand.slots,
            waiting=self.demand.waiting,
            arrival_rate=self.demand.arrival_rate,
            runtime_s=self.demand.runtime_s,
            wait_s=self.demand.wait_s,
            obstacle=self._obstacle(count),
            name=self.group.name,
        )


_GROWING: Final = frozenset({ScalingAction.RAISE_POOL, ScalingAction.ADD, ScalingAction.RECALL})


def _can_rise(worker: Worker) -> bool:
    return not worker.is_raised and worker.slots_max > worker.slots_min


def _can_be_recalled(worker: Worker) -> bool:
    if worker.has_expired or worker.phase is Phase.STOPPED:
        return False
    return worker.is_retiring


def _worth(worker: Worker) -> tuple[bool, int, int]:
    """Order workers by what their retirement costs: failing ones first, then idle ones."""
    scheduled = worker.load.scheduled if worker.load else 0
    tasks = worker.active + worker.reserved + worker.direct_depth
    return worker.phase is Phase.RUNNING, tasks, scheduled or 0


def _with_peak(peaks: Iterable[_Peak], new: _Peak, since: float) -> tuple[_Peak, ...]:
    """Return the peaks after ``since`` that no later peak equals or exceeds."""
    kept = (
        each
        for each in peaks
        if each.at > since
        and (each.workers > new.workers or each.needs_raised_pools > new.needs_raised_pools)
    )
    return (*kept, new)
