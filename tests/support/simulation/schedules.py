"""Simulates periodic tasks with a broker and branches that die, stall and are cut off.

The timetable is the real one. The broker follows the law of every lease
(``cyme.brokers.schedules``): it accepts runs and their moment atomically, and only from the holder.
A branch's message may arrive long after the branch decided to send it::

    python -m tests.support.simulation.schedules 0 1000000
"""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from random import Random
from typing import Final

from cyme.models.records import EPOCH_STAMP, AppName, Schedule, ScheduleName
from cyme.watching.schedules.rules.timetable import LATE_S_MAX, Run, Timetable, recurrence
from tests.support.simulation.watch import Violation

#: The broker gives the lease to another branch after this many seconds of silence.
LEASE_S: Final = 8.0
#: Clocks differ by no more than twice this, in seconds.
CLOCK_S: Final = 0.5
#: A branch gives up on a message that is not answered within this many seconds.
MESSAGE_REPLY_TIMEOUT_S: Final = 10.0

BRANCHES: Final = 3
CLOCK_START_S: Final = 1_000_000.0
SECONDS: Final = 75.0
#: The start and the maximum duration of each fault. Faults do not overlap.
FAULTS_S: Final = ((5.0, 25.0), (40.0, 20.0))

_KINDS: Final = ("die", "stand still", "cut off", "stuck", "broker")


@dataclass(slots=True)
class _Branch:
    """One branch. ``token`` identifies its current or last hold of the lease."""

    number: int
    clock_s: float
    away_until: float = 0.0
    token: int = 0
    timetable: Timetable | None = None


@dataclass(slots=True)
class _Sent:
    arrives_at: float
    branch: _Branch
    token: int
    runs: list[Run]
    until: float


@dataclass(slots=True)
class Simulation:
    """One run; everything is a function of the seed."""

    seed: int
    taken: dict[tuple[str, float], float] = field(default_factory=dict)
    _holder: int = 0
    _heard_at: float = 0.0
    _until: float | None = None
    _tokens: int = 0
    _is_up: bool = True
    _stuck: list[_Sent] = field(default_factory=list)

    def run(self) -> int:
        """Let time pass; return how many runs were sent.

        Raises:
            Violation: A run was sent twice, or was not sent in time though the broker was up.
        """
        chance = Random(self.seed)
        branches = [
            _Branch(number, chance.uniform(-CLOCK_S, CLOCK_S)) for number in range(BRANCHES)
        ]
        schedules = [
            _schedule(f"s{every_s}", every_s) for every_s in chance.sample((2, 5, 9, 30), 2)
        ]
        faults = [
            (CLOCK_START_S + begin_s, chance.uniform(1.0, lasts_s_max), chance.choice(_KINDS))
            for begin_s, lasts_s_max in FAULTS_S
        ]
        away = [(at, at + lasts_s) for at, lasts_s, kind in faults if kind == "broker"]
        now = CLOCK_START_S
        while now < CLOCK_START_S + SECONDS:
            now += chance.uniform(0.2, 0.5)
            self._is_up = not any(begin <= now < end for begin, end in away)
            for sent in [each for each in self._stuck if each.arrives_at <= now]:
                self._stuck.remove(sent)
                self._arrive(sent, now)
            if faults and faults[0][0] <= now:
                _, lasts_s, kind = faults.pop(0)
                self._fault(kind, now, lasts_s, branches, chance)
            self._step(branches[chance.randrange(BRANCHES)], now, schedules)
        self._check(schedules, away)
        return len(self.taken)

    def _fault(
        self, kind: str, now: float, lasts_s: float, branches: list[_Branch], chance: Random
    ) -> None:
        """Inject a fault, usually into the branch that has the lease."""
        holders = [each for each in branches if each.token == self._holder]
        branch = chance.choice(holders or branches)
        if kind == "broker":
            self._holder = 0 if chance.getrandbits(1) else self._holder  # it was restarted
            return
        if kind == "stuck" and branch.timetable is not None:
            # These runs arrive late, when this branch or another may have sent them again.
            runs = branch.timetable.due(now + branch.clock_s)
            until = now + branch.clock_s
            self._stuck.append(_Sent(now + 2 * lasts_s, branch, branch.token, runs, until))
            lasts_s = min(lasts_s, MESSAGE_REPLY_TIMEOUT_S)
        branch.away_until = now + lasts_s
        if kind in ("die", "stuck"):
            branch.timetable = None
            if kind == "die":
                self._release(branch)

    def _step(self, branch: _Branch, now: float, schedules: list[Schedule]) -> None:
        if now < branch.away_until or not self._is_up:
            return
        if branch.timetable is None:
            if self._holder and now < self._heard_at + LEASE_S and self._holder != branch.token:
                return
            self._tokens += 1
            self._holder = branch.token = self._tokens
            self._heard_at = now
            since = now + branch.clock_s - LATE_S_MAX if self._until is None else self._until
            branch.timetable = Timetable(since)
            for schedule in schedules:
                branch.timetable.put(schedule)
        clock = now + branch.clock_s
        runs = branch.timetable.due(clock)
        until = clock if self._until is None else max(clock, self._until)
        self._arrive(_Sent(now, branch, branch.token, runs, until), now)

    def _arrive(self, sent: _Sent, now: float) -> None:
        """Have the broker accept runs and their moment, both or neither."""
        if sent.token != self._holder or not self._is_up:
            if sent.token == sent.branch.token:
                sent.branch.timetable = None
            return
        self._heard_at = now
        self._until = sent.until
        for run in sent.runs:
            name = (run.schedule.name, run.due)
            if name in self.taken:
                raise Violation("no run is sent twice", f"{name[0]} due at {run.due:.1f}")
            self.taken[name] = now

    def _release(self, branch: _Branch) -> None:
        if self._holder == branch.token:
            self._holder = 0

    def _check(self, schedules: list[Schedule], away: list[tuple[float, float]]) -> None:
        for schedule in schedules:
            times = recurrence(schedule)
            due = times.after(CLOCK_START_S)
            while due is not None and due < CLOCK_START_S + SECONDS - LATE_S_MAX - 1.0:
                at = self.taken.get((schedule.name, due))
                is_excused = any(begin - LATE_S_MAX < due < end for begin, end in away)
                if not is_excused and (at is None or at > due + LATE_S_MAX):
                    raise Violation("none is late", f"{schedule.name} due at {due:.1f}: {at}")
                due = times.after(due)


def _schedule(name: str, every_s: float) -> Schedule:
    return Schedule(
        app=AppName("shop"),
        name=ScheduleName(name),
        task="tick",
        every_s=every_s,
        since=CLOCK_START_S,
        stamp=EPOCH_STAMP,
    )


def main(first: int, last: int) -> int:
    """Run all seeds from the first up to the last; return how many broke a rule."""
    runs = broken = 0
    for seed in range(first, last):
        try:
            runs += Simulation(seed).run()
        except Violation as violation:
            broken += 1
            sys.stdout.write(f"seed {seed}: {violation}\n")
    sys.stdout.write(f"{last - first} seeds, {runs} runs of schedules, {broken} violations\n")
    return broken


if __name__ == "__main__":
    sys.exit(min(1, main(int(sys.argv[1]), int(sys.argv[2]))))
