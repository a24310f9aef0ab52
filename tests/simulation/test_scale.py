"""Clusters of 2 to 500 branches notice a death and heal in seconds, and are not talkative."""

import gc
import random
import sys
from collections import Counter
from types import FunctionType, ModuleType

import pytest

from cyme.hosting.cluster.codec import wire
from cyme.models.branches import BranchState
from tests.simulation.clusters import (
    PATIENT,
    SEED,
    TOGETHER,
    formed,
    held,
    seconds_until,
    with_instances,
)
from tests.support.simulation.network import split
from tests.support.simulation.transcript import Transcript
from tests.support.simulation.world import World

DEATH_S = 10.0
HEAL_S = 15.0
SPLIT_S = 60.0

GOSSIP_BYTES_PER_S = 5_000

#: What a message costs beside its frames: CURVE's boxes, ZMTP's flags and lengths, TCP and IP.
TRANSPORT_BYTES = 130

MEMORY_BYTES_MAX = 8 * 1024 * 1024


@pytest.mark.parametrize(
    "branches",
    [
        2,
        10,
        pytest.param(50, marks=pytest.mark.long),
        pytest.param(500, marks=pytest.mark.soak),
    ],
)
def test_all_survivors_know_of_a_death_within_ten_seconds(branches):
    world = formed(branches)
    world.run(2.0)
    world.power_off("b2")
    took_s = seconds_until(
        world, most_s=DEATH_S, so=lambda: held(world, "b2") == {BranchState.FAILED}
    )
    assert took_s > 3.0, "silence is no death"


@pytest.mark.parametrize(
    ("branches", "broker"),
    [
        (5, "both reach the broker"),
        (5, "one side reaches the broker"),
        pytest.param(50, "one side reaches the broker", marks=pytest.mark.long),
        pytest.param(200, "one side reaches the broker", marks=pytest.mark.soak),
    ],
)
def test_views_are_equal_soon_after_a_split_in_forty_and_sixty(branches, broker):
    world = with_instances(
        formed(branches, policy=PATIENT),
        *[f"b{1 + number * branches // 10}" for number in range(min(10, branches))],
    )
    names = list(world.machines)
    smaller, larger = names[: branches * 2 // 5], names[branches * 2 // 5 :]
    wall = split(smaller, larger)
    world.network.walls.append(wall)
    if broker == "one side reaches the broker":
        world.broker.cut_off.update(smaller)
    world.run(SPLIT_S)
    taken_over = world.watch.figures.writes
    assert (taken_over > 0) == (broker == "one side reaches the broker")
    world.network.walls.remove(wall)
    world.broker.cut_off.clear()
    world.disturb()
    assert world.settle(HEAL_S, TOGETHER, stays_s=1.0) <= HEAL_S
    world.settle()
    # Everything that was claimed went home again, in one step.
    assert world.watch.figures.writes == 2 * taken_over


@pytest.mark.long
def test_healthy_branches_are_not_declared_failed_while_others_pause():
    lines = []
    world = formed(25, transcript=Transcript(lines.append))
    chance = random.Random(SEED)
    paused = set(chance.sample(list(world.machines), 5))

    def pause(name):
        world.pause(name)
        world.timeline.after(chance.uniform(3.0, 12.0), go_on, name)

    def go_on(name):
        world.resume(name)
        world.timeline.after(chance.uniform(3.0, 12.0), pause, name)

    for name in sorted(paused):
        world.timeline.after(chance.uniform(0.0, 5.0), pause, name)
    world.run(60.0)
    failed = {line.split("'")[1] for line in lines if "branch.failed" in line}
    assert failed == paused


@pytest.mark.long
@pytest.mark.parametrize(
    ("branches", "writes_per_s"), [(50, 0), (50, 1), pytest.param(200, 1, marks=pytest.mark.soak)]
)
def test_gossip_costs_a_branch_little(branches, writes_per_s):
    world = with_instances(formed(branches), *[f"b{number}" for number in range(1, 41)])
    world.run(10.0)
    spent = Counter()
    sent = world.watch.sent

    def weighed(life, message, copies):
        size = sum(map(len, wire.pack(message, cluster=bytes(8)))) + TRANSPORT_BYTES
        spent[type(message).__name__] += size * copies
        sent(life, message, copies)

    world.network.on_message = weighed
    for second in range(20):
        for write in range(writes_per_s):
            world.lives()[(7 * second + write) % branches].service.ask(
                f"w{second % 40 + 1}", "change"
            )
        world.run(1.0)
    per_s = sum(spent.values()) / branches / 20.0
    assert 100 < per_s <= GOSSIP_BYTES_PER_S, dict(spent)


@pytest.mark.long
def test_a_mass_failure_floods_nobody_and_fills_no_memory():
    world = formed(60)
    world.run(5.0)
    for number in range(1, 31):
        world.power_off(f"b{number}")
    world.watch.figures.messages_per_s_max = 0
    seconds_until(
        world,
        most_s=40.0,
        so=lambda: all(
            held(world, f"b{number}") == {BranchState.FAILED} for number in range(1, 31)
        ),
    )
    assert world.watch.figures.messages_per_s_max < 200
    for number in range(1, 31):
        world.timeline.after(number / 30.0, world.power_on, f"b{number}")
    world.settle(60.0, TOGETHER, stays_s=1.0)
    assert world.watch.figures.messages_per_s_max < 500
    assert max(memory_of(life) for life in world.lives()) < MEMORY_BYTES_MAX


def memory_of(life):
    """Return the bytes of everything that a node holds."""
    seen = set()
    left = [life.node]
    size = 0
    while left:
        one = left.pop()
        if id(one) in seen or isinstance(one, type | ModuleType | FunctionType | World):
            continue
        seen.add(id(one))
        size += sys.getsizeof(one)
        left += gc.get_referents(one)
    return size
