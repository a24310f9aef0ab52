"""Every rule is broken by some node: a simulator that never finds anything proves nothing."""

import pytest

from cyme.hosting.cluster.protocol.actions import Examine, Perform, Publish, Settle, Write
from cyme.hosting.cluster.protocol.messages import Call, Heartbeat
from cyme.hosting.cluster.protocol.node import Node
from cyme.models.branches import BranchState
from cyme.models.records import Instance, Stamp, WorkerSpec
from cyme.values import replace
from tests.simulation.clusters import APP, formed, record, with_instances
from tests.support.simulation.network import split
from tests.support.simulation.quiescence import unrest, views_are_equal
from tests.support.simulation.run import simulate
from tests.support.simulation.watch import Violation, bound_s


class FailsAtACall(Node):
    def on_performed(self, now, call, *, ok, value):
        raise ZeroDivisionError("a fault of the node")


class Slanders(Node):
    """Raises the incarnation of others."""

    def __init__(self, *given):
        super().__init__(*given)
        take = self._peers._take

        def slander(now, statement, **how):
            if statement.state is BranchState.SUSPECT:
                statement = replace(statement, incarnation=statement.incarnation + 1)
            return take(now, statement, **how)

        self._peers._take = slander


class GossipsBeforeItIsWritten(Node):
    def on_examined(self, now, instance, verdict, why=""):
        actions = super().on_examined(now, instance, verdict, why)
        for action in actions:
            if isinstance(action, Write):
                self._outbox.enqueue(action.instance)
        return [*actions, *self._done(now)]


class LeapsAhead(Node):
    def on_examined(self, now, instance, verdict, why=""):
        actions = super().on_examined(now, instance, verdict, why)
        return [
            Write(replace(action.instance, epoch=action.instance.epoch + 1))
            if isinstance(action, Write)
            else action
            for action in actions
        ]


class ActsBehindItsFence(Node):
    def on_tick(self, now):
        actions = super().on_tick(now)
        if self.cluster.fenced:
            orphan = Instance(
                name="w1",
                app="shop",
                home="b1",
                owner="b1",
                spec=WorkerSpec(),
            )
            actions.append(Examine(orphan))
        return actions


class ClaimsNothing(Node):
    def on_tick(self, now):
        return [action for action in super().on_tick(now) if not isinstance(action, Examine)]


class TakesUnprepared(Node):
    def take(self, now, instance):
        mine = self.cluster.me
        return [Write(replace(instance, owner=mine, home=mine, epoch=instance.epoch + 1))]


class KeepsNothing(Node):
    def __init__(self, *given):
        super().__init__(*given)
        self.ownership.keeps = lambda name: False


class SyncsNothing(Node):
    def __init__(self, *given):
        super().__init__(*given)
        self._syncs.on_tick = lambda now: []


class PerformsTwice(Node):
    def on_message(self, now, link, message):
        actions = super().on_message(now, link, message)
        if isinstance(message, Call):
            actions += [action for action in actions if isinstance(action, Perform)]
        return actions


class SettlesNothing(Node):
    def on_message(self, now, link, message):
        return without_ends(super().on_message(now, link, message))

    def on_tick(self, now):
        return without_ends(super().on_tick(now))


class SettlesTwice(Node):
    def on_message(self, now, link, message):
        actions = super().on_message(now, link, message)
        return actions + [action for action in actions if isinstance(action, Settle)]


class Floods(Node):
    def on_tick(self, now):
        actions = super().on_tick(now)
        beats = [e for e in actions if isinstance(e, Publish) and isinstance(e.message, Heartbeat)]
        return actions + beats * 1000


def without_ends(actions):
    return [action for action in actions if not isinstance(action, Settle)]


@pytest.mark.parametrize(
    ("node", "rule"),
    [
        (FailsAtACall, "nothing raises"),
        (Slanders, "only the subject raises its incarnation"),
        (GossipsBeforeItIsWritten, "nothing is gossiped before it is durable"),
        (LeapsAhead, "a takeover is one step"),
        (ActsBehindItsFence, "a fenced branch does nothing"),
        (TakesUnprepared, "a move starts a standby worker first"),
        (KeepsNothing, "no heal stops a home"),
        (SyncsNothing, "everything settles"),
        (PerformsTwice, "a call has one effect"),
        (SettlesNothing, "every call is settled in time"),
        (SettlesTwice, "a call is settled once"),
        (Floods, "nobody floods"),
    ],
)
def test_a_node_that_breaks_a_rule_is_caught(node, rule):
    found = set()
    for seed in range(60):
        violation = simulate(seed, node=node).violation
        if violation is not None and violation.rule == rule:
            return
        found.add(violation and violation.rule)
    raise AssertionError(f"{node.__name__} breaks {found} only")


def test_an_instance_that_nobody_takes_over_is_caught():
    world = with_instances(formed(3, node=ClaimsNothing), "b2")
    world.power_off("b2")
    bound = bound_s(world.policy, 3)
    world.run(bound - 5.0)
    with pytest.raises(Violation, match="every instance is taken over: nobody has run w1"):
        world.run(10.0)


def test_a_record_that_falls_back_is_caught():
    world = with_instances(formed(2), "b1")
    machine, after = world.machines["b1"], record(world, "w1")
    for before in (
        replace(after, epoch=2),
        replace(after, generation=2),
        replace(after, deleted=True),
        replace(after, stamp=Stamp(2**50, 0, "b1")),
    ):
        with pytest.raises(Violation, match="no record falls back"):
            world.watch.applied(machine, before, after)


def test_an_epoch_that_leaps_is_caught():
    world = with_instances(formed(2), "b1")
    known = record(world, "w1")
    with pytest.raises(Violation, match="epochs grow by one"):
        world.watch.applied(world.machines["b1"], known, replace(known, epoch=3))


def test_a_hand_over_through_zero_workers_is_caught():
    world = with_instances(formed(3), "b2")
    world.run(70.0)
    given = replace(record(world, "w1"), owner="b3", home="b3", epoch=2)
    world.machines["b2"].disk.merge(given)
    with pytest.raises(Violation, match="a move never leaves zero workers"):
        world.run(2.0)


def test_an_acknowledged_write_that_is_lost_is_caught():
    world = with_instances(formed(2), "b1")
    assert unrest(world) == []
    for machine in world.machines.values():
        del machine.disk.records[APP]
    assert any("was acknowledged" in found for found in unrest(world))


def test_a_second_worker_is_caught():
    world = with_instances(formed(2), "b1")
    world.broker.start("w1", "b2", "b2")
    assert any("is to have one worker" in found for found in unrest(world))


def test_a_home_that_has_not_got_what_is_its_own_is_caught():
    world = with_instances(formed(2), "b1")
    away = replace(record(world, "w1"), owner="b2", epoch=2)
    for machine in world.machines.values():
        machine.disk.merge(away)
    assert any("its home b1 is there" in found for found in unrest(world))


def test_a_member_that_is_not_held_to_be_what_it_is_is_caught():
    world = formed(3)
    world.crash("b2")
    assert any("holds b2 to be alive, which is gone" in found for found in unrest(world))
    world.network.walls.append(split(["b1"], ["b3"]))
    world.run(60.0)
    assert any("holds b3 to be failed, which is alive" in found for found in unrest(world))


@pytest.mark.parametrize("is_cloned", [False, True])
def test_only_a_clone_may_write_an_app_at_another_time(is_cloned):
    world = with_instances(formed(2))
    records = world.lives()[1].machine.disk.records
    app = records[APP]
    records[APP] = replace(app, updated_at=app.updated_at + 1)
    if is_cloned:
        world.cloned.add(app.stamp.origin)
    assert bool(unrest(world, [views_are_equal])) is not is_cloned
