"""Plays a recording again, once from its events and once as a simulation of its day."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import gevent
from msgspec.structs import asdict

from cyme.models.records import Release
from cyme.models.task_events import TaskEvent, TaskEventKind, location_in
from tests.support.playing.branch import running
from tests.support.playing.player import Player
from tests.support.playing.ports import LOAD_S
from tests.support.playing.replay import Deployed, Recording, Replay
from tests.support.playing.virtual_time import virtual_time

#: A replayed release may end so many seconds after the next one began, or the recording ended.
LATE_S = 5.0


class Played(NamedTuple):
    releases: list[Release]
    alerts: list[str]
    events: list[TaskEvent]


def play(recording: Recording, *, is_simulated: bool = False) -> Played:
    played = Played([], [], [])
    deploys = _deploys(recording)
    moments = [*(each.at - LOAD_S for each in deploys), recording.entries[-1].at]
    with virtual_time(recording.began.at) as clock:
        scene = Player(recording.began.day, clock) if is_simulated else Replay(recording, clock)
        with running(scene) as branch:
            branch.service.telemetry.follow(lambda _task, new: played.events.extend(new))
            for deploy, at, until in zip(deploys, moments, moments[1:], strict=False):
                gevent.sleep(max(0.0, at - clock.wall()))
                if deploy.defect and isinstance(scene, Player):
                    scene.plant(deploy.workdir, deploy.defect)
                limit = {} if is_simulated else {"timeout_s": until + LATE_S - clock.wall()}
                played.releases.append(branch.deploy(deploy.workdir, *deploy.waived, **limit))
            gevent.sleep(max(0.0, moments[-1] - clock.wall()))
    played.alerts.extend(each.reason for each in branch.alerts())
    return played._replace(events=[each for each in played.events if each.at <= moments[-1]])


def comparison(recording: Recording) -> Iterator[str]:
    sides = {"replayed": play(recording), "simulated": play(recording, is_simulated=True)}
    for number, real in enumerate(_deploys(recording)):
        yield f"release {number + 1}: {real.defect or 'unchanged'}"
        yield f"  {'real':<10}{real.state} in {real.took_s:.0f} s: {real.reason}"
        for name, side in sides.items():
            it = side.releases[number]
            yield f"  {name:<10}{it.state} in {it.updated_at - it.created_at:.0f} s: {it.reason}"
    for name, side in sides.items():
        yield from (f"{name} alert: {each}" for each in side.alerts)
    replayed, simulated = (traits(side.events) for side in sides.values())
    yield " replayed simulated"
    for trait in sorted(replayed | simulated):
        yield f"{replayed[trait]:9} {simulated[trait]:9}  {trait}"


def traits(events: Sequence[TaskEvent]) -> Counter[str]:
    """Count the events by their fields, their places, and the event of the task before them."""
    counts = Counter[str]()
    last: dict[str, TaskEventKind | str] = defaultdict(lambda: "nothing")
    for event in events:
        counts.update(f"{event.kind} with {name}" for name, value in asdict(event).items() if value)
        counts[f"{event.kind} after {last[event.uuid]}"] += 1
        last[event.uuid] = event.kind
        if event.traceback:
            counts[f"{event.kind} in {location_in(event.traceback).rpartition(' ')[2]}"] += 1
    return counts


def _deploys(recording: Recording) -> list[Deployed]:
    return [each for each in recording.entries if isinstance(each, Deployed)]
