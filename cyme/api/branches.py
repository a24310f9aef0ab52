"""Branches and their cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

import msgspec

from cyme.api.inputs import ListParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, reply
from cyme.base.greenlets.cooperation import cooperatively
from cyme.models.branches import BranchInfo, BranchState, BranchVitals


class KnownBranchReply(Figures, frozen=True, kw_only=True):
    """What the cluster knows of a branch."""

    id: str
    state: BranchState
    url: str | None
    boot: int
    incarnation: int
    since: datetime | None  # not known without a running branch
    heard_s: float
    accused_by: str | None
    gone: bool  # whether it is absent and no longer counts
    instances: int


class BranchReply(KnownBranchReply, frozen=True, kw_only=True):
    """A branch, as this branch knows it. Its vitals are null if it cannot be asked.

    ``leaving`` names the instances that still have a worker on a drained branch.
    """

    address: str | None
    port: int | None
    loglevel: str
    logfile: str | None
    sup_interval: float
    version: str
    labels: Mapping[str, str]
    drained: bool
    leaving: Sequence[str] | None
    capacity: int
    load: float | None
    hub_lag_s: float | None


class MemberReply(KnownBranchReply, frozen=True, kw_only=True):
    """A member of the cluster. ``epochs`` is the sum of the epochs of its instances."""

    epochs: int


class ClusterReply(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as this branch sees it. Branches with the same digest have the same records."""

    name: str
    branch: str
    digest: str
    fenced: bool
    caught_up: bool  # whether it has synced with another branch since its start
    branches: Sequence[MemberReply]


def branch_reply(branch: BranchInfo, instances: int, vitals: BranchVitals | None) -> BranchReply:
    """Return the reply for a branch; ``vitals`` is None if they are not available."""
    return reply(
        BranchReply,
        branch,
        since=branch.since or None,
        gone=branch.is_gone,
        sup_interval=branch.sup_interval_s,
        labels=dict(branch.labels),
        capacity=branch.instances_max,
        instances=instances,
        **{each: getattr(vitals, each, None) for each in ("leaving", "load", "hub_lag_s")},
    )


class BranchesResource(Resource):
    @operation("List the branches", "GET /branches", takes=ListParameters)
    def list_branches(self, req: ApiRequest) -> Sequence[str | BranchReply]:
        """List the ids of the branches, or their details as known here without asking them."""
        branches = self._service.branches
        if not req.given["details"]:
            return branches.ids()
        return [
            branch_reply(branches.get(each), branches.count_owned(each), None)
            for each in cooperatively(branches.ids())
        ]

    @operation("Show a branch", "GET /branches/{branch}")
    def show_branch(self, req: ApiRequest, branch: str) -> BranchReply:
        """Show a branch, with its vitals if it answers within a second."""
        branches = self._service.branches
        vitals = branches.vitals(branch)
        info = branches.get(branch)
        if branch != branches.branch_id:
            req.resp.set_header("Age", str(int(info.heard_s)))
        instances = vitals.instances if vitals else branches.count_owned(branch)
        return branch_reply(info, instances, vitals)

    @operation("Show the cluster", "GET /cluster")
    def show_cluster(self, req: ApiRequest) -> ClusterReply:
        view = self._service.branches.view()
        count = self._service.branches.count_owned
        members = [
            reply(
                MemberReply,
                each,
                since=each.since or None,
                gone=each.is_gone,
                instances=count(each.id),
                epochs=view.epochs.get(each.id, 0),
            )
            for each in view.branches
        ]
        return reply(ClusterReply, view, branches=members)
