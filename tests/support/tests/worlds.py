"""Small simulated clusters, with records and workers that a test puts there by hand."""

import pytest

from cyme.models.records import App, Instance, Stamp, WorkerSpec
from cyme.models.releases import Writer
from cyme.values import replace
from tests.support.simulation.machines import Phase
from tests.support.simulation.release_requests import requested, spec_of
from tests.support.simulation.watch import Violation

SHOP = App(name="shop", spec=spec_of("good", 0), stamp=Stamp(1, 0, "b1"))
WRITER = Writer(stamp=Stamp(3, 0, "b1"), now=1.0)
DISABLED = WorkerSpec(is_enabled=False)


def instance(name="w1", owner="b1", **fields):
    spec = WorkerSpec(is_enabled=True)
    return replace(Instance(name=name, app="shop", home=owner, owner=owner, spec=spec), **fields)


def deploy(code="good", **fields):
    """Return the first deploy of the app ``SHOP``."""
    release = requested("deploy", spec_of(code, 1), SHOP, [], WRITER)[-1]
    return replace(release, **fields)


def store(world, *records):
    """Put records on every disk, behind the back of the protocol."""
    for machine in world.machines.values():
        for record in records:
            world.watch.applied(machine, *machine.disk.merge(record))


def worker_on(world, machine, name="w1", phase=Phase.RUNNING):
    worker = world.broker.start(name, machine, machine)
    worker.phase = phase
    return worker


def lines(world, text):
    return [each for each in world.transcript.latest if text in each]


def breaks(rule):
    return pytest.raises(Violation, match=f"^{rule}: ")
