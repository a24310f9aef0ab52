"""Decides which branch runs an instance when its owner is gone, returns, or gives it away.

An instance arrives here by ``takeover`` from a branch that is gone, or by ``migration`` from a
living one. Both end in a ``Write`` with a higher epoch. The previous owner sees that record, and
its supervisor stops its worker without any decision of this package.
"""

from __future__ import annotations

from dataclasses import replace

from cyme.cluster.protocol.actions import Action, Write
from cyme.cluster.protocol.cluster_state import ClusterState
from cyme.cluster.protocol.migration import Migrations
from cyme.cluster.protocol.ownership_policy import (
    OwnershipPolicy,
    Room,
    settled,
)
from cyme.cluster.protocol.takeover import Takeovers
from cyme.models.records import Instance

#: Instances whose home was deleted are looked for once in this many seconds, which is longer than a
#: write takes, and so many are written at a time; the driver has room for 64 writes.
REHOME_PERIOD_S = 10.0
REHOMED_MAX = 50


class Ownership:
    """Decides about the instances that this branch may have to take, take back or give up."""

    def __init__(self, policy: OwnershipPolicy, view: ClusterState) -> None:
        self._policy = policy
        self._view = view
        self._takeovers = Takeovers(policy, view, self._room)
        self._migrations = Migrations(policy, view, self._room)
        self._next_rehoming = float("-inf")
        self.keeps = self._migrations.keeps
        self.why_not_taken_over = self._takeovers.why_not
        self.on_examined = self._takeovers.on_examined
        self.on_standby = self._migrations.on_standby

    def on_tick(self, now: float) -> list[Action]:
        """Look for instances to examine, and give up what took too long.

        It is to be called while this branch is fenced, too: what it finds away from home then
        is kept from being stopped when the fence comes down.
        """
        actions = self._migrations.on_tick(now) + self._rehome(now)
        return actions + self._takeovers.on_tick(now, self._migrations.names)

    def on_applied(self, now: float, before: Instance | None, after: Instance) -> list[Action]:
        """Take in that a record changed, by this branch or by another; the view has it already."""
        actions = self._takeovers.on_applied(after)
        return actions + self._migrations.on_applied(now, before, after)

    def on_not_written(self, now: float, instance: Instance) -> list[Action]:
        actions = self._takeovers.on_not_written(now, instance)
        return actions + self._migrations.on_not_written(now, instance)

    def take(self, now: float, instance: Instance) -> list[Action]:
        """Begin to take an instance over from a living owner that asks for it (a move).

        It ends with ``instance`` owned here, or with ``Abandon``.
        """
        self._takeovers.drop(instance.name)
        return self._migrations.take(now, instance)

    def _rehome(self, now: float) -> list[Action]:
        """Make this branch the home of what it runs for branches that were deleted.

        A deleted branch is not expected, and what it was the home of is to stay where it runs,
        should it return all the same. Only who runs an instance becomes its home.
        """
        if now < self._next_rehoming or not settled(now, self._view, self._policy):
            return []
        self._next_rehoming = now + REHOME_PERIOD_S
        me = self._view.me
        mine = [
            record
            for home in self._view.deleted()
            for record in self._view.away_from(home)
            if record.owner == me
        ]
        return [
            Write(replace(record, home=me, epoch=record.epoch + 1)) for record in mine[:REHOMED_MAX]
        ]

    def _room(self) -> Room:
        busy = self._takeovers.under_way + self._migrations.under_way
        owned = self._view.owned(self._view.me)
        return Room(
            places=self._policy.standby_max - busy,
            instances=self._view.profile.instances_max - owned - busy,
        )
