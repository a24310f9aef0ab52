"""Decides which branch runs an instance when its owner is gone, returns, or gives it away.

An instance arrives here by ``takeover`` from a branch that is gone, or by ``migration`` from a
living one. Both end in a ``Write`` with a higher epoch. The previous owner sees that record, and
its supervisor stops its worker without any decision of this package.
"""

from __future__ import annotations

from cyme.base.runtime.timers import timer_s
from cyme.hosting.cluster.protocol.actions import NodeAction, Write
from cyme.hosting.cluster.protocol.cluster_state import ClusterState
from cyme.hosting.cluster.protocol.migration import Migrations
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy, Room, settled
from cyme.hosting.cluster.protocol.takeover import Takeovers
from cyme.models.records import Instance
from cyme.values import replace

#: The period of the search for instances whose home was deleted, in seconds, and the most that are
#: written at a time. The period is longer than a write takes, and the driver has room for 64
#: writes.
REHOME_PERIOD_S = timer_s(10.0)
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

    def on_tick(self, now: float) -> list[NodeAction]:
        """Look for instances to take, and give up the attempts that timed out.

        Call this while the branch is fenced, too. It then finds the instances that are away from
        home, so that their workers are kept when the fence comes down.
        """
        actions = self._migrations.on_tick(now) + self._rehome(now)
        return actions + self._takeovers.on_tick(now, self._migrations.names)

    def on_applied(self, now: float, before: Instance | None, after: Instance) -> list[NodeAction]:
        """Handle a record that any branch changed. The view must already contain it."""
        actions = self._takeovers.on_applied(after)
        return actions + self._migrations.on_applied(now, before, after)

    def on_not_written(self, now: float, instance: Instance) -> list[NodeAction]:
        actions = self._takeovers.on_not_written(now, instance)
        return actions + self._migrations.on_not_written(now, instance)

    def take(self, now: float, instance: Instance) -> list[NodeAction]:
        """Begin to move an instance here, at the request of its living owner.

        The move ends with ``instance`` owned here, or with ``Abandon``.
        """
        self._takeovers.drop(instance.name)
        return self._migrations.take(now, instance)

    def _rehome(self, now: float) -> list[NodeAction]:
        """Make this branch the home of the instances that it owns and whose home was deleted.

        Those instances must stay where they run, even if the deleted branch returns. Only the owner
        of an instance becomes its home.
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
            slots=self._policy.standby_max - busy,
            instances=self._view.profile.instances_max - owned - busy,
        )
