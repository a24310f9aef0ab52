"""Machines that shut down in order, are replaced for good, or return after months."""

from __future__ import annotations

from cyme.hosting.cluster.protocol.messages import Farewell, Sender
from cyme.models.records import BranchId
from cyme.models.records.sync_items import key_of
from cyme.models.records.tombstones import forgettable
from tests.support.simulation.world import World

MONTHS_S = 90 * 24 * 3600.0

#: A farewell arrives after each of these times, in seconds.
_FAREWELLS_S = (0.1, 4.0)


def shut_down(world: World, name: str) -> None:
    """Do what ``cyme-branch shutdown`` does, with or without a running branch, and power off."""
    machine = world.machines[name]
    if not machine.powered:
        return
    world.record(name, "shuts down")
    for worker in world.broker.on(name):
        world.broker.end(worker)
    if (life := machine.life) is not None and life.acts:
        life.perform(life.node.left(life.now, has_stopped_workers=True))
    world.power_off(name)
    disk = machine.disk
    farewell = Farewell(sender=Sender(BranchId(machine.branch), disk.boot, 0), nonce=disk.nonce)
    for other in world.lives():
        if other.calls_at in disk.known and world.network.reaches(name, other.name):
            for delay_s in _FAREWELLS_S:
                other.after(delay_s, other.receive, b"shutdown", farewell)


def replace_machine(world: World, name: str, *, is_orderly: bool) -> str:
    """End a machine for good, and start an empty one with a new id; return its name."""
    if is_orderly:
        shut_down(world, name)
    else:
        world.power_off(name)
    world.machines[name].retired = "it was replaced"
    others = [each for each in world.machines.values() if each.retired is None]
    new = f"n{world.next_number()}"
    # ``cyme-branch join`` leaves the addresses of the other branches in the directory.
    world.add_machine(new, new).disk.known = {world.endpoints(it)[0]: it.branch for it in others}
    world.start(new)
    return new


def return_after_months(world: World, name: str) -> None:
    """Move the calendar on, let the running branches tidy up, and power a machine on."""
    world.skipped_s += MONTHS_S
    for life in world.lives():
        records = life.machine.disk.records
        old = forgettable(records.values(), world.wall)
        for record in old:
            del records[key_of(record)]
        life.node.on_forgotten(old)
    world.power_on(name)
