"""Branches, the cluster that they are, and what moves between them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

import msgspec

from cyme.api.inputs import DeletionParameters, DryRunParameters, ListParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, Ok, in_turns, reply
from cyme.models.branches import BranchInfo, BranchState, BranchVitals
from cyme.models.placement import PlannedMove


class RebalanceParameters(DryRunParameters, kw_only=True):
    """Whether instances really move, or it is only told which would."""


class KnownBranchReply(Figures, frozen=True, kw_only=True):
    """What the cluster knows of a branch."""

    id: str
    state: BranchState
    url: str | None
    boot: int
    incarnation: int
    since: datetime
    heard_s: float
    accused_by: str | None
    instances: int


class BranchReply(KnownBranchReply, frozen=True, kw_only=True):
    """A branch, as this one knows it; how it does is null where it cannot be asked.

    ``leaving`` names the instances that have a worker left on a branch that is drained.
    """

    address: str | None
    port: int | None
    loglevel: str
    logfile: str | None
    numc: int
    sup_interval: float
    version: str
    labels: Mapping[str, str]
    drained: bool
    leaving: Sequence[str] | None
    capacity: int
    load: float | None
    hub_lag_s: float | None


class MemberReply(KnownBranchReply, frozen=True, kw_only=True):
    """A branch as a member of the cluster; ``epochs`` is the sum of those of its instances."""

    epochs: int


class ClusterReply(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as this branch sees it; whoever has the same digest knows the same."""

    name: str
    branch: str
    digest: str
    fenced: bool
    branches: Sequence[MemberReply]


class MoveReply(msgspec.Struct, frozen=True, kw_only=True):
    """An instance that is to move; without a target it stays, for the reason that is given."""

    instance: str
    source: str
    target: str | None
    reason: str
    # Add no field: the client of Cyme 0.1 refuses a move with an unknown one.


def branch_reply(branch: BranchInfo, instances: int, vitals: BranchVitals | None) -> BranchReply:
    """Return a branch that owns so many instances; it has no vitals where it cannot be asked."""
    return reply(
        BranchReply,
        branch,
        sup_interval=branch.sup_interval_s,
        labels=dict(branch.labels),
        capacity=branch.instances_max,
        instances=instances,
        **{each: getattr(vitals, each, None) for each in ("leaving", "load", "hub_lag_s")},
    )


class BranchesResource(Resource):
    @operation("List the branches", "GET /branches", takes=ListParameters)
    def list_branches(self, req: ApiRequest) -> Sequence[str | BranchReply]:
        """List the branches: their ids, or what is known of them without asking them."""
        branches = self._service.branches
        if not req.given["details"]:
            return branches.ids()
        return [
            branch_reply(branches.get(each), branches.count_owned(each), None)
            for each in in_turns(branches.ids())
        ]

    @operation("Show a branch", "GET /branches/{branch}")
    def show_branch(self, req: ApiRequest, branch: str) -> BranchReply:
        """Show a branch, and how it does if it answers within a second."""
        branches = self._service.branches
        vitals = branches.vitals(branch)
        info = branches.get(branch)
        if branch != branches.branch_id:
            req.resp.set_header("Age", str(int(info.heard_s)))
        instances = vitals.instances if vitals else branches.count_owned(branch)
        return branch_reply(info, instances, vitals)

    @operation(
        "Delete a branch whose machine is gone for good, and run its instances elsewhere",
        "DELETE /branches/{branch}",
        takes=DeletionParameters,
        statuses=(202,),
    )
    def delete_branch(self, req: ApiRequest, branch: str) -> Sequence[MoveReply]:
        """Delete a branch; tell where each of its instances is going to run, or why it cannot.

        With ``force`` those that are pinned to it are pinned to the branch that runs them then.
        """
        delete = self._service.draining.delete_branch
        return _moves(req, delete(branch, force=req.given["force"], caller=req.caller))

    @operation(
        "Move all instances off a branch, and give it no new ones",
        "PUT /branches/{branch}/drain",
        takes=DryRunParameters,
        statuses=(200, 202),
    )
    def drain(self, req: ApiRequest, branch: str) -> Sequence[MoveReply]:
        drain = self._service.draining.drain
        return _moves(req, drain(branch, dry_run=req.given["dry_run"], **req.call))

    @operation("Let a drained branch accept instances again", "PUT /branches/{branch}/undrain")
    def undrain(self, req: ApiRequest, branch: str) -> Ok:
        """Undrain a branch; what moved away stays where it is."""
        self._service.draining.undrain(branch, **req.call)
        return Ok()

    @operation("Show the cluster", "GET /cluster")
    def show_cluster(self, req: ApiRequest) -> ClusterReply:
        view = self._service.branches.view()
        count = self._service.branches.count_owned
        members = [
            reply(MemberReply, each, instances=count(each.id), epochs=view.epochs.get(each.id, 0))
            for each in view.branches
        ]
        return reply(ClusterReply, view, branches=members)

    @operation(
        "Move instances so that all branches are about equally full",
        "PUT /cluster/rebalance",
        takes=RebalanceParameters,
        statuses=(200, 202),
    )
    def rebalance(self, req: ApiRequest) -> Sequence[MoveReply]:
        rebalance = self._service.draining.rebalance
        return _moves(req, rebalance(dry_run=req.given["dry_run"], caller=req.caller))


def _moves(req: ApiRequest, moves: Sequence[PlannedMove]) -> Sequence[MoveReply]:
    """Answer with moves that were begun, or with ``dry_run`` would be."""
    req.resp.status = 200 if req.given.get("dry_run") else 202
    return [reply(MoveReply, move) for move in moves]
