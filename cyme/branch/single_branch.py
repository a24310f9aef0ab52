"""A branch that is in no cluster. It is the only member, so it is in charge of everything."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from hashlib import blake2b

from cyme.base.runtime.build import build_version
from cyme.branch.base import Base
from cyme.branch.binding import url_of
from cyme.errors import OwnerUnreachable
from cyme.models.branches import BranchInfo, ClusterView
from cyme.models.records import BranchId, Instance
from cyme.models.status import InstanceState, InstanceStatus
from cyme.store.records import RecordStore

_DIGEST_BYTES = 8


def own_info(base: Base, served_at: socket.socket | None) -> BranchInfo:
    """Describe this branch. ``served_at`` is its HTTP socket, or None."""
    settings = base.settings
    return BranchInfo(
        id=BranchId(base.branch_id),
        url=url_of(served_at, settings),
        port=None if served_at is None else served_at.getsockname()[1],
        loglevel=settings.loglevel,
        logfile=None if base.log is None else str(base.log),
        sup_interval_s=settings.sup_interval_s,
        instances_max=settings.capacity,
        version=build_version(),
        labels=tuple(sorted(dict(settings.labels).items())),
        drained=base.memory.known.drained,
        boot=base.memory.known.boot,
        since=base.clock.wall(),
    )


class SingleBranch:
    """The ``Membership`` of a branch without a cluster."""

    def __init__(
        self, info: BranchInfo, cluster: str, records: RecordStore, lag_s: Callable[[], float]
    ) -> None:
        self._info = info
        self._cluster = cluster
        self._records = records
        self._lag_s = lag_s

    def ids(self) -> Sequence[BranchId]:
        return [self._info.id]

    def info(self, branch: str) -> BranchInfo | None:
        return self._info if branch == self._info.id else None

    def view(self) -> ClusterView:
        stamps = repr(sorted(each.stamp for each in self._records.records()))
        return ClusterView(
            name=self._cluster,
            branch=self._info.id,
            digest=blake2b(stamps.encode(), digest_size=_DIGEST_BYTES).hexdigest(),
            fenced=False,
            branches=(self._info,),
            epochs={self._info.id: 0},
        )

    def alive(self) -> int:
        return 1

    def is_unfenced(self) -> bool:
        return True

    def lag_s(self) -> float:
        return self._lag_s()

    # --- other branches, of which there are none -------------------------------------------------

    def absent(self) -> Sequence[BranchId]:
        return ()

    def remembered(self) -> Sequence[BranchId]:
        return ()

    def returned_at(self) -> float:
        return 0.0

    def not_joined(self) -> str:
        return ""

    def clock_behind_s(self, _branch: BranchId, /) -> float:
        return 0.0

    def status(self, instance: Instance) -> tuple[InstanceStatus, float]:
        reason = f"its branch {instance.owner!r} is unknown"
        return InstanceStatus(state=InstanceState.UNKNOWN, reason=reason), 0.0

    def pids(self, _instance: Instance, /) -> tuple[int, ...]:
        return ()

    def forward(self, branch: BranchId, *_: object, **__: object) -> object:
        raise OwnerUnreachable(f"Branch {branch!r} is unknown.")
