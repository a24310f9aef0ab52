"""Decides when a branch is cut off from a broker, and when its instances may return.

Laws:

* a branch is cut off only while another branch uses the broker that it cannot connect to;
* a broker that no branch reaches moves no instance;
* a connection that keeps breaking must last twice as long each time before instances return.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from msgspec import Struct

from cyme.models.records import BranchId, Broker
from cyme.values import replace

#: Seconds of contact before instances return, at first and at most.
CONTACT_S: Final = 15.0
CONTACT_S_MAX: Final = 960.0

#: A cut is forgotten after this many seconds of contact.
FORGET_AFTER_S: Final = 1_800.0

_LOOPBACK: Final = ("localhost", "127.", "::1")


def is_shared(broker: Broker) -> bool:
    """Return whether branches connect to a broker, and its URL means one server to all of them."""
    is_local = (broker.hostname or "localhost").startswith(_LOOPBACK)
    return not (is_local or broker.kind.needs_local_channel)


def is_outnumbered(ours: Collection[BranchId], theirs: Collection[BranchId]) -> bool:
    """Return whether the other side of a partition is larger. The first id breaks a tie."""
    return (-len(theirs), sorted(theirs)) < (-len(ours), sorted(ours))


class Contact(Struct, frozen=True, kw_only=True):
    """This branch's contact with a broker that it has lost before.

    Attributes:
        since: When the contact was lost or regained, or the witnesses were; monotonic seconds.
        fault: Why this branch cannot connect; empty if it can.
        witnesses: The branches that use the broker while this one cannot.
        needed_s: How long the contact must last before instances return.
    """

    since: float
    fault: str = ""
    witnesses: tuple[BranchId, ...] = ()
    needed_s: float = CONTACT_S / 2

    def after(self, now: float, fault: str, witnesses: tuple[BranchId, ...]) -> Contact:
        """Return the contact after a check."""
        witnesses = witnesses if fault else ()
        if (bool(fault), bool(witnesses)) == (bool(self.fault), bool(self.witnesses)):
            return replace(self, fault=fault, witnesses=witnesses)
        needed_s = min(2 * self.needed_s, CONTACT_S_MAX) if witnesses else self.needed_s
        return Contact(since=now, fault=fault, witnesses=witnesses, needed_s=needed_s)

    def is_cut_for(self, seconds: float, now: float) -> bool:
        return bool(self.witnesses) and now - self.since >= seconds

    def is_steady(self, now: float) -> bool:
        return not self.fault and now - self.since >= max(self.needed_s, CONTACT_S)

    def is_forgotten(self, now: float) -> bool:
        return not self.fault and now - self.since >= FORGET_AFTER_S
