"""Implements ``Members`` with the node: the branches, their instances, and calls to them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import gevent

from cyme.base.clock import Clock
from cyme.errors import DeadlineExceeded, OwnerUnreachable, WorkerStartFailed
from cyme.hosting.cluster.codec import call_errors, calls
from cyme.hosting.cluster.driver import Driver
from cyme.hosting.cluster.protocol.actions import Settle
from cyme.models.branches import BranchInfo, ClusterView
from cyme.models.member import PRESENT, Profile, Statement
from cyme.models.records import BranchId, Instance
from cyme.models.records.sync_items import StatusUpdate
from cyme.models.status import InstanceState, InstanceStatus
from cyme.peers.remote import CALLS
from cyme.store.records import RecordStore
from cyme.values import replace

#: Many loops list all branches at the same moment. They share a description for this many seconds,
#: unless it changes in more than its age.
INFO_SHARED_S = 0.05


class ClusterMembers:
    """The branches of the cluster, as the node knows them.

    ``keep_drained`` saves whether this branch is drained, so that it survives a restart.
    """

    def __init__(
        self,
        driver: Driver,
        *,
        name: str,
        records: RecordStore,
        clock: Clock,
        keep_drained: Callable[[bool], None],
    ) -> None:
        self.driver = driver
        self.name = name
        self.records = records
        self.clock = clock
        self.keep_drained = keep_drained
        self._node = self.driver.node
        self._cluster = self.driver.node.cluster
        self._started_at = self._infos_at = self.clock.monotonic()
        self._infos: dict[str, tuple[object, BranchInfo]] = {}

    # --- membership -----------------------------------------------------------------------------

    def ids(self) -> Sequence[BranchId]:
        return [statement.branch for statement in self._cluster.statements()]

    def absent(self) -> Sequence[BranchId]:
        absent = (
            statement.branch
            for statement in self._cluster.statements()
            if statement.state not in PRESENT
        )
        return sorted({*absent, *self._cluster.deleted()})

    def info(self, branch: str) -> BranchInfo | None:
        statement = self._cluster.statement_of(branch)
        if statement is None:
            return None
        if (now := self.clock.monotonic()) > self._infos_at + INFO_SHARED_S:
            self._infos = {}
            self._infos_at = now
        facts = statement, self._cluster.is_gone(branch), self._cluster.heard_at(statement.branch)
        if branch not in self._infos or self._infos[branch][0] != facts:
            self._infos[branch] = facts, self._info(statement)
        return self._infos[branch][1]

    def view(self) -> ClusterView:
        statements = self._cluster.statements()
        return ClusterView(
            name=self.name,
            branch=self._cluster.me,
            digest=f"{self._cluster.table.digest:016x}",
            fenced=self._cluster.fenced,
            caught_up=self._cluster.fence.has_caught_up,
            branches=tuple(self._info(statement) for statement in statements),
            epochs={
                statement.branch: sum(
                    instance.epoch for instance in self.records.instances_owned(statement.branch)
                )
                for statement in statements
            },
        )

    def alive(self) -> int:
        return 1 + len(self._cluster.members.present())

    def status(self, instance: Instance) -> tuple[InstanceStatus, float]:
        """Return the status of another branch's instance, and its age in seconds."""
        owner = instance.owner
        state = self._cluster.state(owner)
        # An unknown branch has been silent at least since this branch started.
        heard_at = self._cluster.heard_at(owner) or self._started_at
        age_s = max(0.0, self.clock.monotonic() - heard_at)
        status_update = self._cluster.status_update(instance.name)
        is_current = status_update is not None and (status_update.branch, status_update.epoch) == (
            owner,
            instance.epoch,
        )
        if state is None or state not in PRESENT:
            return self._left_alone(instance, status_update if is_current else None), age_s
        if status_update is None or not is_current:
            return _unknown(f"its branch {owner!r} has not reported it yet"), age_s
        status = InstanceStatus(
            state=status_update.state,
            reason=status_update.reason,
            pids=status_update.pids,
            restarts=status_update.restarts,
            crashes=status_update.crashes,
            change=status_update.change,
            is_blocked=status_update.is_blocked,
            since=status_update.since,
        )
        return status, age_s

    def _left_alone(self, instance: Instance, status_update: StatusUpdate | None) -> InstanceStatus:
        """Return the status of an instance whose branch is absent, using its last update if any."""
        owner = instance.owner
        state = self._cluster.state(owner)
        since = self.clock.wall() - (self.clock.monotonic() - self._cluster.state_since(owner))
        why_not = self._node.ownership.why_not_taken_over(instance.name)
        if state is not None:
            fate = f"its branch {owner!r} has {state}"
        else:
            was_deleted = owner in self._cluster.deleted()
            fate = f"its branch {owner!r} {'was deleted' if was_deleted else 'is unknown'}"
            since = since if was_deleted else 0.0
            why_not = "" if was_deleted else why_not  # another branch runs it soon
        if status_update is not None and status_update.state is InstanceState.STOPPED:
            # It stays stopped, because its branch cannot start it.
            return InstanceStatus(
                state=status_update.state,
                reason=f"{status_update.reason}; {fate}",
                since=status_update.since,
            )
        reason = why_not or fate
        if reason is fate and status_update is not None:
            reason += f"; it was {status_update.state} before that"
        return _unknown(reason + _pinned(instance), since)

    def pids(self, instance: Instance) -> tuple[int, ...]:
        """Return the pids that an instance's owner last reported, even if the owner is absent."""
        status_update = self._cluster.status_update(instance.name)
        return (
            status_update.pids
            if status_update is not None and status_update.branch == instance.owner
            else ()
        )

    def is_unfenced(self) -> bool:
        return self.driver.is_unfenced()

    def returned_at(self) -> float:
        return self.driver.returned_at()

    def remembered(self) -> Sequence[BranchId]:
        return self._node.remembered()

    def not_joined(self) -> str:
        return self.driver.not_joined()

    def clock_behind_s(self, branch: BranchId) -> float:
        return self.driver.clock_behind_s(branch)

    def lag_s(self) -> float:
        return self._node.lag_s

    def unmet(self) -> Sequence[BranchId]:
        """Return the branches of the last life of which this one has heard nothing since."""
        return [each for each in self.remembered() if self._cluster.members.get(each) is None]

    def _info(self, statement: Statement) -> BranchInfo:
        now = self.clock.monotonic()
        wall = self.clock.wall()
        me = statement.branch == self._cluster.me
        member = self._cluster.members.get(statement.branch)
        since = self._started_at if member is None else member.entered_at
        profile = statement.profile
        return BranchInfo(
            id=statement.branch,
            state=statement.state,
            url=profile.url,
            port=profile.port,
            loglevel=profile.loglevel,
            logfile=profile.logfile,
            sup_interval_s=profile.sup_interval_s,
            instances_max=profile.instances_max,
            version=profile.version,
            labels=profile.labels,
            drained=profile.drained,
            address=profile.calls_at,
            boot=statement.boot,
            incarnation=statement.incarnation,
            since=wall - (now - since),
            heard_s=0.0 if me else max(0.0, now - self._cluster.heard_at(statement.branch)),
            accused_by=None if statement.by == statement.branch else statement.by,
            is_gone=self._cluster.is_gone(statement.branch),
        )

    # --- calls ----------------------------------------------------------------------------------

    def forward(
        self, branch: BranchId, call: str, arguments: Mapping[str, object], *, timeout_s: float
    ) -> object:
        """Perform a call of the controller on another branch, and return its result.

        Raises:
            OwnerUnreachable: The branch cannot be reached.
            DeadlineExceeded: There was no time left to ask.
            CymeError: The call raised this error on the other branch.
        """
        if timeout_s <= 0:
            raise DeadlineExceeded("There was no time left to ask another branch; try again.")
        encoded = calls.encode(dict(arguments))
        return _outcome(branch, call, self.driver.call(branch, call, encoded, timeout_s=timeout_s))

    # --- actions --------------------------------------------------------------------------------

    def take(self, instance: Instance, *, timeout_s: float) -> Instance:
        """Move an instance to this branch, at the request of its living owner.

        Raises:
            WorkerStartFailed: The worker did not start here. Nothing has changed.
            DeadlineExceeded: The move has not finished in time. It continues.
        """
        try:
            why_not = self.driver.take(instance, timeout_s=timeout_s)
        except gevent.Timeout:
            raise DeadlineExceeded(
                f"The worker of {instance.name!r} is not running on {self._cluster.me!r} yet. The "
                "instance moves when it is. Check again later."
            ) from None
        if why_not:
            raise WorkerStartFailed(
                f"The worker of {instance.name!r} did not start on {self._cluster.me!r}: "
                f"{why_not}. The instance stays where it is."
            )
        return self.records.instance(instance.name) or instance

    def delete(self, branch: BranchId) -> None:
        self.driver.do(self._node.delete_branch(self.driver.now(), branch))

    def drain(self, drained: bool, *, remembered: bool = True) -> None:
        """Set whether this branch is drained; if ``remembered``, this survives a restart."""
        if remembered:
            self.keep_drained(drained)
        profile: Profile = replace(self._cluster.profile, drained=drained)
        self.driver.do(self._node.change_profile(self.driver.now(), profile))


def _outcome(branch: str, call: str, settled: Settle) -> object:
    described = CALLS[call]
    if settled.value is None:
        doubt = ""
        if settled.in_doubt and described.writes:
            doubt = " The request may or may not have been carried out: check before you try again."
        raise OwnerUnreachable(f"Branch {branch!r} cannot be reached: {settled.why}.{doubt}")
    if not settled.ok:
        raise call_errors.decode_error(settled.value)
    return calls.decode(settled.value, described.returns)


def _pinned(instance: Instance) -> str:
    if not instance.pinned:
        return ""
    return (
        ", and is pinned to that branch, so no other branch takes it over; 'cyme move "
        f"{instance.name} BRANCH' moves it"
    )


def _unknown(reason: str, since: float = 0.0) -> InstanceStatus:
    return InstanceStatus(state=InstanceState.UNKNOWN, reason=reason, since=since)
