"""One branch's ownership, and what it knows as a test says."""

from cyme.hosting.cluster.protocol.actions import ReportEvent
from cyme.hosting.cluster.protocol.cluster_state import ClusterState
from cyme.hosting.cluster.protocol.ownership import Ownership
from cyme.hosting.cluster.protocol.ownership_policy import Availability, OwnershipPolicy
from cyme.models.records import Stamp
from cyme.models.records.merging import merged
from cyme.values import replace
from tests.rules import records
from tests.rules.cluster import nodes
from tests.rules.cluster.nodes import ALIVE, LEFT, of

#: When the branch of a test began, so that a forgotten time of 0 is seen to matter.
START = 10_000.0


def instance(name="w", home="b1", owner=None, **fields):
    return replace(
        records.instance(name),
        home=home,
        owner=owner or home,
        **fields,
    )


def but(record, **fields):
    """Return a record that differs in some fields."""
    return replace(record, **fields)


class Seat:
    """A branch's ownership with what it knows and its time; keeps all actions.

    Attributes:
        actions: All that it asked for, in order.
    """

    def __init__(self, me, *others, **policy):
        self.now = START
        self.view = ClusterState(nodes.local(me), [records.app()])
        self.view.fence.start(START)
        for other in others:
            self.fate(other, ALIVE)
        self.policy = OwnershipPolicy(**policy)
        self.ownership = Ownership(self.policy, self.view)
        self.actions = []

    def know(self, *known):
        """Have records from the start on."""
        for record in known:
            self.view.put(0.0, record)
        return self

    def fate(self, branch, state, by=None):
        """Have a branch be in another state from now on; None if it is not known any more."""
        if branch == self.view.me:
            self.view.local.state = state
        elif state is None:
            del self.view.members._members[branch]
        else:
            member = self.view.members.get(branch)
            stated = nodes.statement(branch) if member is None else member.statement
            stated = replace(
                stated, state=state, by=by or branch, incarnation=stated.incarnation + 1
            )
            self.view.members.take(self.now, stated)
        return self

    def delete(self, *branches):
        """Have branches be gone for good."""
        for branch in branches:
            self.fate(branch, LEFT, by="somebody")
        return self

    def change(self, branch, **changes):
        """Have a branch say something else of itself."""
        if branch == self.view.me:
            self.view.local.profile = replace(self.view.profile, **changes)
        else:
            member = self.view.members[branch]
            profile = replace(member.statement.profile, **changes)
            member.statement = replace(member.statement, profile=profile)
        return self

    def fence(self, *, up):
        self.view.fence.up, self.view.fence.lowered_at = up, None if up else self.now

    def tick(self):
        return self._keep(self.ownership.on_tick(self.now))

    def wait(self, seconds):
        """Let time go by, in smaller steps if it is little; return what was asked for."""
        before = len(self.actions)
        tick_s = 0.1 if seconds <= 5 else 0.5
        for _ in range(round(seconds / tick_s)):
            self.now += tick_s
            self.tick()
        return self.actions[before:]

    def learn(self, record):
        """Apply a record that was written here or came from another branch."""
        before = self.view.instance(record.name)
        after = merged(before, record)
        if after is before:
            return []
        self.view.put(self.now, after)
        return self._keep(self.ownership.on_applied(self.now, before, after))

    def examined(self, record, verdict, why=None):
        why = ("" if verdict is Availability.FREE else "so it is") if why is None else why
        return self._keep(self.ownership.on_examined(self.now, record, verdict, why))

    def prepared(self, record, *, running=True):
        return self._keep(
            self.ownership.on_standby(
                self.now, record, running=running, why="" if running else "no python"
            )
        )

    def not_written(self, record):
        return self._keep(self.ownership.on_not_written(self.now, record))

    def take(self, record):
        return self._keep(self.ownership.take(self.now, record))

    def _keep(self, actions):
        self.actions += actions
        return actions


def only(kind, actions):
    """Return the one action of a kind."""
    (action,) = of(kind, actions)
    return action


def event_kinds(actions):
    """Return the kinds of the events."""
    return [event.kind for event in of(ReportEvent, actions)]


def edited(record, time_ms=5, **fields):
    """Return a record whose content somebody changed."""
    return replace(record, stamp=Stamp(time_ms, 0, "b9"), version=record.version + 1, **fields)


#: What is at home on b1 while b2 owns it, and what b1 makes of it as it takes it back.
AWAY = instance("w", home="b1", owner="b2", epoch=4)
MINE = but(AWAY, owner="b1", epoch=5)


def home(*away, **policy):
    """Return the seat of b1, settled, which then learns that b2 owns what is at home here."""
    seat = Seat("b1", "b2", "b3", **policy)
    seat.wait(5)
    return seat.know(*(away or (AWAY,)))
