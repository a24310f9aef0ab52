"""The moves of instances between branches."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from cyme.api.inputs import DeletionParameters, DryRunParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, reply
from cyme.models.placement import PlannedMove


class RebalanceParameters(DryRunParameters, kw_only=True):
    """With ``dry_run``, the moves are only listed."""


class MoveReply(msgspec.Struct, frozen=True, kw_only=True):
    """A planned move. Without a ``target`` the instance stays, and ``reason`` explains why."""

    instance: str
    source: str
    target: str | None
    reason: str


class PlacementResource(Resource):
    @operation(
        "Delete a branch whose machine is gone for good, and run its instances elsewhere",
        "DELETE /branches/{branch}",
        takes=DeletionParameters,
        statuses=(202,),
    )
    def delete_branch(self, req: ApiRequest, branch: str) -> Sequence[MoveReply]:
        """Delete a branch; return the target of each instance, or the reason why it has none.

        With ``force``, pinned instances move too, and are pinned to their new branch.
        """
        delete = self._service.hosting.draining.delete_branch
        return _moves(req, delete(branch, force=req.given["force"], caller=req.caller))

    @operation(
        "Move all instances off a branch, and give it no new ones",
        "PUT /branches/{branch}/drain",
        takes=DryRunParameters,
        statuses=(200, 202),
    )
    def drain(self, req: ApiRequest, branch: str) -> Sequence[MoveReply]:
        drain = self._service.hosting.draining.drain
        return _moves(req, drain(branch, dry_run=req.given["dry_run"], **req.call))

    @operation("Let a drained branch accept instances again", "PUT /branches/{branch}/undrain")
    def undrain(self, req: ApiRequest, branch: str) -> Ok:
        """Undrain a branch. Instances that moved away do not return."""
        self._service.hosting.draining.undrain(branch, **req.call)
        return Ok()

    @operation(
        "Move instances so that all branches are about equally full",
        "PUT /cluster/rebalance",
        takes=RebalanceParameters,
        statuses=(200, 202),
    )
    def rebalance(self, req: ApiRequest) -> Sequence[MoveReply]:
        rebalance = self._service.hosting.draining.rebalance
        return _moves(req, rebalance(dry_run=req.given["dry_run"], caller=req.caller))


def _moves(req: ApiRequest, moves: Sequence[PlannedMove]) -> Sequence[MoveReply]:
    """Answer with the moves that were started, or with those that a dry run planned."""
    req.resp.status = 200 if req.given.get("dry_run") else 202
    return [reply(MoveReply, move) for move in moves]
