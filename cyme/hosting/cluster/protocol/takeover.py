"""Takeover: takes the instances of a branch that is gone.

Laws:

* An instance is not taken over while its branch is present. Nor is it taken over while its worker
  answers on the broker, unless its branch was deleted; that worker is asked to stop once the
  instance runs elsewhere.
* In a partition, a worker that does not answer may still run. It is replaced anyway, because a
  duplicate worker is harmless to Celery, and a missing one is not.
* An instance whose home is this branch is taken back instead (``migration``).
* After its check, an instance is taken over only if its owner, its epoch and the owner's state are
  unchanged.
* The pause after a failed attempt ends when the instance or its app changes, because the change may
  be the fix. It also ends when the owner reports that its workers have stopped.
* That report replaces the grace period, but not the check. It is part of the statement about one
  life, so the next start of the owner ends it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import islice

from msgspec import Struct

from cyme.hosting.cluster.protocol.actions import Examine, NodeAction, ReportEvent, Write
from cyme.hosting.cluster.protocol.cluster_state import ClusterState, Configuration
from cyme.hosting.cluster.protocol.ownership_policy import (
    Availability,
    OwnershipPolicy,
    Room,
    TakeoverOrder,
    settled,
    takes,
)
from cyme.models.branches import BranchState
from cyme.models.records import BranchId, Instance
from cyme.values import replace

#: The period of the search for orphans, in seconds, and the most that are considered in one tick.
#: Each orphan costs one hash for each candidate.
TAKEOVER_SEARCH_PERIOD_S = 1.0
ORPHANS_MAX = 100

#: An instance's configuration, and whether its owner has left no worker behind.
_Circumstances = tuple[Configuration, bool]


class _Takeover(Struct, kw_only=True):
    """An instance that is being examined or, if it is free, written.

    Attributes:
        record: Its latest record, with the same owner and epoch as when the takeover began.
        circumstances: Those under which it is examined.
        rank: How many candidates came before this branch.
        deadline: When the wait for the result ends (monotonic seconds).
        doubt: Why the examination could not show that no worker answers.
    """

    record: Instance
    circumstances: _Circumstances
    rank: int
    deadline: float
    writing: bool = False
    doubt: str = ""


class _Pause(Struct, frozen=True):
    """Why an orphan is left alone for a while, and until when (monotonic seconds)."""

    until: float
    circumstances: _Circumstances
    cause: str
    reason: str


class Takeovers:
    """Finds the instances whose owner is gone, and takes them over."""

    def __init__(
        self, policy: OwnershipPolicy, view: ClusterState, room: Callable[[], Room]
    ) -> None:
        self._policy = policy
        self._view = view
        self._room = room
        self._order = TakeoverOrder(policy)
        self._takeovers: dict[str, _Takeover] = {}
        self._pauses: dict[str, _Pause] = {}
        self._orphans: Iterator[str] = iter(())
        self._began: float | None = None
        self._next_look = 0.0

    @property
    def under_way(self) -> int:
        return len(self._takeovers)

    def why_not(self, name: str) -> str:
        """Return why an instance was not taken over at the last try; empty if none failed."""
        return self._pauses[name].reason if name in self._pauses else ""

    def drop(self, name: str) -> None:
        self._takeovers.pop(name, None)

    def on_tick(self, now: float, taken: Collection[str]) -> list[NodeAction]:
        """Begin to examine the instances that are due, except those in ``taken``."""
        if self._began is None:
            self._began = self._next_look = now
        actions = self._expire(now)
        if not self._may_take_over(now):
            self._pauses.clear()
            self._orphans = iter(())
            return actions
        some = list(islice(self._orphans, ORPHANS_MAX))
        if not some and now >= self._next_look:
            self._next_look = now + TAKEOVER_SEARCH_PERIOD_S
            self._look(now - self._began)
            some = list(islice(self._orphans, ORPHANS_MAX))
        turns = sorted(
            turn for name in some if name not in taken and (turn := self._turn(now, name))
        )
        if turns:
            room = self._room()
            for _, name, rank in turns[: max(0, min(room.slots, room.instances))]:
                actions += self._begin(now, name, rank)
        return actions

    def on_examined(
        self, now: float, instance: Instance, verdict: Availability, why: str
    ) -> list[NodeAction]:
        """Take over an instance that is free; otherwise try again later."""
        takeover = self._takeovers.get(instance.name)
        if (
            takeover is None
            or takeover.writing
            or _register(takeover.record) != _register(instance)
        ):
            return []
        owner = takeover.record.owner
        match verdict:
            # The pause grows with the rank, so that not all candidates ask the broker at once.
            case Availability.ALIVE if owner not in self._view.deleted():
                pause_s = self._policy.alive_s * (takeover.rank + 1)
                reason = "its worker is still alive, so it is not taken over"
            case Availability.BROKER_AWAY:
                pause_s = self._policy.retry_s * (takeover.rank + 1)
                reason = "this branch cannot check whether its worker is alive"
            case Availability.UNFIT:
                pause_s = self._policy.unfit_s
                reason = "this machine cannot run it"
            case _:
                takeover.doubt = why
                return self._take_over(now, takeover)
        detail = f"{self._fate(owner)}, but {reason}: {why}"
        return self._put_off(now, takeover, pause_s, verdict, detail)

    def on_applied(self, after: Instance) -> list[NodeAction]:
        takeover = self._takeovers.get(after.name)
        if takeover is None:
            return []
        if not after.deleted and _register(takeover.record) == _register(after):
            takeover.record = after
            return []
        del self._takeovers[after.name]
        same = after.generation == takeover.record.generation and not after.deleted
        if not same or after.owner != self._view.me:
            return []
        owner = takeover.record.owner
        seen = takeover.doubt or "no worker answers"
        nobody = "" if owner in self._view.deleted() else f" and {seen}"
        return [
            ReportEvent(
                "instance.claimed",
                f"{self._fate(owner)}{nobody}: it runs here now",
                instance=after.name,
                app=after.app,
                data={"from": owner, "home": after.home, "epoch": after.epoch},
            )
        ]

    def on_not_written(self, now: float, instance: Instance) -> list[NodeAction]:
        takeover = self._takeovers.get(instance.name)
        if takeover is None or not takeover.writing or instance.epoch != takeover.record.epoch + 1:
            return []
        reason = "the takeover could not be stored"
        return self._put_off(now, takeover, self._policy.retry_s, "unwritten", reason)

    # --- looking for orphans --------------------------------------------------------------------

    def _look(self, running_s: float) -> None:
        """Restart the search for orphans, and drop the pauses of former orphans."""
        gone = self._view.owners_gone()
        if not gone:  # the usual case; skip the order, whose cost grows with the cluster
            self._pauses = {}
            self._orphans = iter(())
            return
        self._order.update(self._view, running_s)
        self._pauses = {
            name: pause
            for name, pause in self._pauses.items()
            if self._grace_s(self._view.instance(name)) is not None
        }
        self._orphans = (
            record.name
            for owner in gone
            if self._order.grace_s(self._view, owner) is not None
            for record in self._view.owned_by(owner)
        )

    def _turn(self, now: float, name: str) -> tuple[float, str, int] | None:
        """Return when this branch's turn began, the name and its rank; None if it is not due."""
        record = self._view.instance(name)
        grace_s = self._grace_s(record)
        if record is None or grace_s is None:
            return None
        app = self._view.app(record.app)
        rank = None if app is None else self._order.rank(self._view.me, record, app)
        if rank is None or name in self._takeovers:
            return None
        assert self._began is not None
        state_since = self._view.state_since(record.owner)
        gone_since = max(state_since, self._view.arrived_at(name), self._began)
        turn = gone_since + grace_s + rank * self._policy.rank_s
        pause = self._pauses.get(name)
        rests_until = turn
        if pause is not None and pause.circumstances == self._circumstances(record):
            rests_until = pause.until
        return (turn, name, rank) if now >= max(turn, rests_until) else None

    def _grace_s(self, record: Instance | None) -> float | None:
        """Return an instance's grace period in seconds; None if it must not be taken over."""
        if record is None or record.deleted or record.pinned:
            return None
        if self._view.me in {record.owner, record.home}:
            return None
        return self._order.grace_s(self._view, record.owner)

    def _circumstances(self, record: Instance) -> _Circumstances:
        return self._view.configuration(record), self._view.has_no_workers(record.owner)

    def _may_take_over(self, now: float) -> bool:
        return settled(now, self._view, self._policy) and takes(self._view)

    # --- one takeover ---------------------------------------------------------------------------

    def _begin(self, now: float, name: str, rank: int) -> list[NodeAction]:
        record = self._view.instance(name)
        assert record is not None
        takeover = _Takeover(
            record=record,
            circumstances=self._circumstances(record),
            rank=rank,
            deadline=now + self._policy.examine_s,
        )
        self._takeovers[name] = takeover
        return [Examine(record)]

    def _take_over(self, now: float, takeover: _Takeover) -> list[NodeAction]:
        record = takeover.record
        me = self._view.me
        room = self._view.profile.instances_max > self._view.owned(me)
        gone = self._grace_s(record) is not None
        if not room or not gone or not self._may_take_over(now):
            del self._takeovers[record.name]
            return []
        takeover.writing = True
        takeover.deadline = now + self._policy.write_s
        home = me if self._is_forgotten(now, record.home) else record.home
        return [Write(replace(record, owner=me, home=home, epoch=record.epoch + 1))]

    def _is_forgotten(self, now: float, home: BranchId) -> bool:
        """Return whether a home is not expected back, so that another branch replaces it.

        An unknown branch counts as gone only after days. After a power cut, the first branch to
        start knows no others, and must not become the home of every instance.
        """
        assert self._began is not None
        since = max(self._view.state_since(home), self._began)
        is_unknown = self._view.state(home) is None and now >= since + self._policy.forget_s
        return is_unknown or home in self._view.deleted()

    def _expire(self, now: float) -> list[NodeAction]:
        reason = "this branch could not find out in time whether it may take it over"
        return [
            action
            for takeover in list(self._takeovers.values())
            if now >= takeover.deadline
            for action in self._put_off(
                now, takeover, self._policy.retry_s * (takeover.rank + 1), "unanswered", reason
            )
        ]

    def _put_off(
        self, now: float, takeover: _Takeover, pause_s: float, cause: str, reason: str
    ) -> list[NodeAction]:
        """Postpone a takeover, and report the reason unless it is the same as last time."""
        record = takeover.record
        self._takeovers.pop(record.name, None)
        last = self._pauses.get(record.name)
        self._pauses[record.name] = _Pause(now + pause_s, takeover.circumstances, cause, reason)
        if last is not None and (last.circumstances, last.cause) == (takeover.circumstances, cause):
            return []
        data = {"owner": record.owner, "epoch": record.epoch, "again_s": pause_s}
        return [
            ReportEvent(
                "instance.not-claimed", reason, instance=record.name, app=record.app, data=data
            )
        ]

    def _fate(self, owner: BranchId) -> str:
        match self._view.state(owner):
            case BranchState.LEFT:
                fate = "left"
            case BranchState.FAILED:
                fate = "failed"
            case _:
                fate = "was deleted" if owner in self._view.deleted() else "is absent"
        return f"its branch {owner!r} {fate}"


def _register(instance: Instance) -> tuple[int, int, str, bool]:
    """Return what must not change between an examination and its takeover."""
    return (instance.generation, instance.epoch, instance.owner, instance.pinned)
