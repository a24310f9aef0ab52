"""The invariants that must be met once faults have stopped for long enough.

Each rule yields a description of each violation, and nothing if it is met.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence, Set
from typing import TYPE_CHECKING

from cyme.models.branches import BranchState
from cyme.models.records import App, Instance, Record
from cyme.models.records.sync_items import key_of
from cyme.values import replace
from tests.support.simulation.machines import Phase
from tests.support.simulation.releases import releases_end_on_all_workers

if TYPE_CHECKING:
    from tests.support.simulation.machines import SimulatedMachine
    from tests.support.simulation.world import World

Rule = Callable[["World"], Iterator[str]]

#: The states that other branches may have for an absent branch.
_GONE = (None, BranchState.FAILED, BranchState.LEFT)


def everybody_acts(world: World) -> Iterator[str]:
    for life in world.lives():
        if not life.node.joined:
            yield f"{life.name} has not joined"
        elif life.node.cluster.fenced:
            yield f"{life.name} is fenced"


def views_are_equal(world: World) -> Iterator[str]:
    lives = world.lives()
    digests = {life.node.cluster.table.digest for life in lives}
    if len(digests) > 1:
        listed = ", ".join(
            f"{life.name} {life.node.cluster.table.digest:016x}" for life in lives[:10]
        )
        yield f"views differ: {listed}"
    for life in lives[1:]:
        if life.machine.disk.records != lives[0].machine.disk.records:
            yield from _differences(lives[0].machine, life.machine, world.cloned)


def members_are_what_they_are(world: World) -> Iterator[str]:
    lives = world.lives()
    there = {life.machine.branch for life in lives}
    away = {machine.branch for machine in world.machines.values()} - there
    for life in lives:
        for branch in sorted(there):
            if (state := life.node.cluster.state(branch)) is not BranchState.ALIVE:
                yield f"{life.name} holds {branch} to be {state}, which is alive"
        for branch in sorted(away):
            if (state := life.node.cluster.state(branch)) not in _GONE:
                yield f"{life.name} holds {branch} to be {state}, which is gone"


def workers_are_where_they_belong(world: World) -> Iterator[str]:
    for instance in _instances(world):
        owner = world.machine_of(instance.owner)
        workers = [
            worker
            for worker in world.broker.workers(instance.name)
            # A worker is never stopped if its branch does not return.
            if world.is_looked_after(worker) or (owner is not None and worker.machine == owner.name)
        ]
        listed = ", ".join(f"{w.phase} on {w.machine}" for w in workers) or "none"
        if instance.deleted or instance.spec.is_enabled is False:
            if any(map(world.is_looked_after, workers)):
                yield f"{instance.name} is to have no worker, and has: {listed}"
            continue
        runs_there = owner is not None and [w.machine for w in workers] == [owner.name]
        if runs_there and workers[0].phase is Phase.RUNNING:
            continue
        if owner is not None and owner.life is not None:
            yield f"{instance.name} of {instance.owner} is to have one worker, and has: {listed}"
        elif workers or _could_be_taken(world, instance):
            yield f"{instance.name} of {instance.owner}, which is gone, has workers: {listed}"


def homes_have_what_is_theirs(world: World) -> Iterator[str]:
    for instance in _instances(world):
        home = world.machine_of(instance.home)
        if instance.deleted or home is None or home.life is None or instance.owner == instance.home:
            continue
        if home.has_room:
            yield f"{instance.name} is with {instance.owner}, and its home {instance.home} is there"


def acknowledged_writes_survive(world: World) -> Iterator[str]:
    lives = world.lives()
    there = {life.name for life in lives}
    for record, machine in world.watch.acknowledged:
        if machine not in there:
            continue  # the machine may have died before it passed the write on
        for life in lives:
            stored = life.machine.disk.records.get(key_of(record))
            if stored is None or _content_order(stored) < _content_order(record):
                yield f"{life.name} has {stored} although {record} was acknowledged"
                break


RULES: Sequence[Rule] = (
    everybody_acts,
    views_are_equal,
    members_are_what_they_are,
    workers_are_where_they_belong,
    homes_have_what_is_theirs,
    acknowledged_writes_survive,
    releases_end_on_all_workers,
)


def unrest(world: World, rules: Sequence[Rule] = RULES) -> list[str]:
    """Return at most ten current violations, each with the name of its rule."""
    violations: list[str] = []
    for rule in rules:
        for what in rule(world):
            violations.append(f"{rule.__name__.replace('_', ' ')}: {what}")
            if len(violations) >= 10:
                return violations
    return violations


def _instances(world: World) -> list[Instance]:
    lives = world.lives()
    if not lives:
        return []
    records = lives[0].machine.disk.records.values()
    return [record for record in records if isinstance(record, Instance)]


def _could_be_taken(world: World, instance: Instance) -> bool:
    if instance.pinned or world.policy.takeover_s is None or not world.is_known(instance):
        return False
    return any(life.machine.has_room for life in world.lives())


def _differences(one: SimulatedMachine, other: SimulatedMachine, cloned: Set[str]) -> Iterator[str]:
    for key in sorted(one.disk.records.keys() | other.disk.records.keys()):
        mine = one.disk.records.get(key)
        theirs = other.disk.records.get(key)
        if isinstance(mine, App) and isinstance(theirs, App) and mine.stamp.origin in cloned:
            # A branch and its clone give one step of a release the same stamp, at different times.
            theirs = replace(theirs, updated_at=mine.updated_at)
        if mine != theirs:
            yield f"{'/'.join(key)} is {mine} on {one.name} and {theirs} on {other.name}"


def _content_order(record: Record) -> tuple[object, ...]:
    if isinstance(record, Instance):
        return (record.generation, record.deleted, record.stamp)
    return (record.stamp,)
