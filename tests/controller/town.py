"""Several branches over fakes, which ask each other through the real encoding."""

import functools
from contextlib import contextmanager

from cyme.errors import CymeError, DeadlineExceeded, OwnerUnreachable
from cyme.hosting.cluster.codec import call_errors, calls
from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId
from cyme.peers.remote import CALLS
from tests.controller.house import House

TIMEOUT_S = 5.0


class Town:
    """The branches ``b1``, ``b2``, ...; what they write is known to the others after gossip.

    Attributes:
        cut: Those that cannot be asked, although nobody has noticed yet.
        slow: Those that do not answer in time.
        asked: Every call: who was asked, and for what.
    """

    def __init__(self, size=2, histories=lambda _: None):
        ids = [BranchId(f"b{number}") for number in range(1, size + 1)]
        self.houses = {}
        self.cut = set()
        self.slow = set()
        self.asked = []
        for here in ids:
            others = (each for each in ids if each != here)
            infos = [BranchInfo(id=each, instances_max=100) for each in (here, *others)]
            house = self.houses[here] = House(*infos, task_history=histories(here))
            house.members.answer = self.carry
            house.members.keep = functools.partial(_keep, house)

    def __getitem__(self, branch):
        return self.houses[branch]

    def __iter__(self):
        """Yield what each branch is made of."""
        return iter(self.houses.values())

    def close(self):
        for house in self:
            house.stop()

    def carry(self, branch, call, arguments):
        """Have a branch perform a call, as bytes there and back."""
        self.asked.append((branch, call))
        if branch in self.cut:
            raise OwnerUnreachable(f"Branch {branch!r} cannot be asked.")
        if branch in self.slow:
            raise DeadlineExceeded("The request timed out.")
        described = CALLS[call]
        given = calls.decode_arguments(
            calls.encode(dict(arguments)), described.arguments, described.required
        )
        try:
            result = self[branch].peers.perform(call, given, timeout_s=TIMEOUT_S)
        except CymeError as exc:
            raise call_errors.decode_error(call_errors.encode_error(exc)) from None
        return calls.decode(calls.encode(result), described.returns)

    def gossip(self):
        """Let all know what each of them knows."""
        records = [each for house in self for each in house.records.records()]
        for house in self:
            house.records.merge(records, TIMEOUT_S)

    def change(self, branch, **changes):
        """Change what all know of a branch."""
        for house in self:
            house.members.change(branch, **changes)

    def owner(self, name):
        """Return who owns an instance, as all know after gossip."""
        self.gossip()
        owners = {house.service.find.instance(name).owner for house in self}
        assert len(owners) == 1, owners
        return owners.pop()


@contextmanager
def running_application(celery_app, histories=lambda _: None, **changes):
    """Yield two branches; ``b2`` runs the worker of an application, whose events both read."""
    town = Town(histories=histories)
    town["b1"].admin.apps.put("shop", {"celery_app": celery_app, **changes})
    town.gossip()
    put(town)
    town.gossip()
    for house in town:
        house.service.telemetry.collecting.judge()
    yield town
    town.close()


def put(town, name="w1", *, branch="b2", **changes):
    """Create or change an instance by asking b1."""
    town["b1"].admin.instances.put("shop", name, changes, branch=branch)


def create(town, branch, name, *, pinned=False, **changes):
    """Create or change an instance on a branch, whatever its placement says."""
    house = town[branch]
    app = house.records.app("shop") or house.service.apps.implied("shop", {})
    house.admin.instances.put_instance_here(
        app, name, changes, context=(), pinned=pinned, if_match=None
    )


def _keep(house, taken):
    house.records.commit([taken], TIMEOUT_S)
