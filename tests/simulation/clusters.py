"""Simulated clusters that have come together, and what tests ask of them."""

from __future__ import annotations

import pytest

from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from tests.support.simulation.machines import Phase
from tests.support.simulation.network import Weather
from tests.support.simulation.quiescence import (
    Rule,
    everybody_acts,
    members_are_what_they_are,
    views_are_equal,
)
from tests.support.simulation.world import World

SEED = 20
APP = ("app", "shop")

#: What real branches do.
PATIENT = OwnershipPolicy()

TOGETHER: tuple[Rule, ...] = (everybody_acts, views_are_equal, members_are_what_they_are)


def with_seeds(usual, in_ci):
    """Parametrize a test with ``seeds``: the first ``usual`` ones, and up to ``in_ci`` in CI."""
    parts = [range(usual), pytest.param(range(usual, in_ci), marks=pytest.mark.long)]
    return pytest.mark.parametrize("seeds", parts, ids=["first", "more"])


def formed(branches, *, seed=SEED, **given):
    """Return a cluster that has come together; a failure tells its latest lines."""
    world = World(seed, branches, weather=given.pop("weather", Weather(ordered=True)), **given)
    world.start_all()
    world.settle(60.0, TOGETHER, stays_s=1.0)
    return world


def with_instances(world, *owners):
    """Return the cluster with an instance ``w1``, ``w2`` ... on each of these branches."""
    world.lives()[0].service.declare(APP, "put")
    world.run(1.0)
    for number, owner in enumerate(owners, 1):
        world.lives()[0].service.ask(f"w{number}", "create", owner)
    world.run(8.0)
    for number, owner in enumerate(owners, 1):
        assert runs(world, f"w{number}") == [owner]
    return world


def runs(world, instance):
    """Return the machines that run a worker of an instance."""
    return [w.machine for w in world.broker.workers(instance) if w.phase is Phase.RUNNING]


def record(world, instance):
    """Return the record of an instance, which must be the same on all."""
    records = {life.machine.disk.instance(instance) for life in world.lives()}
    assert len(records) == 1
    return records.pop()


def held(world, branch):
    """Return what the others hold a branch to be."""
    return {
        life.node.cluster.state(branch) for life in world.lives() if life.machine.branch != branch
    }


def seconds_until(world, *, most_s, so, step_s=0.1):
    """Return how long it takes until something is so."""
    began = world.timeline.now
    while not so():
        assert world.timeline.now < began + most_s, f"not within {most_s} s, seed {SEED}"
        world.run(step_s)
    return world.timeline.now - began
