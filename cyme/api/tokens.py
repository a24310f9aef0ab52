"""Tokens. An administrator manages those of the cluster and of any branch through any branch."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated, Literal

import msgspec

from cyme.api.inputs import DeletionParameters, Text
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, created, path_of, reply
from cyme.errors import InvalidRequest
from cyme.features.tokens.rules import LIFE_S_MAX, Purpose
from cyme.models.access import Role
from cyme.text.durations import seconds_in

_ALL = "/branches/{branch}/tokens"
_OF_CLUSTER = "/cluster/tokens"

_Life = Annotated[
    float,
    msgspec.Meta(
        gt=0,
        le=LIFE_S_MAX,
        description="a duration up to ten years, in seconds or as 30d",
        extra={"read": lambda text: seconds_in(text) or text},
    ),
]


class TokenParameters(msgspec.Struct, kw_only=True):
    """The role of a token, and its secret if the token already exists on another branch."""

    role: Literal["viewer", "operator", "admin"] = "viewer"
    secret: Text | None = None


class TokenReply(msgspec.Struct, frozen=True):
    """A token without its secret."""

    name: str
    role: str
    created_at: datetime


class NewTokenReply(msgspec.Struct, frozen=True):
    """A token; this is the only time that it is shown."""

    name: str
    role: str
    token: str


class ClusterTokenParameters(msgspec.Struct, kw_only=True):
    """The role of a token, and the time after which it expires. By default it never does."""

    role: Literal["viewer", "operator", "admin"] = "viewer"
    expires: _Life | None = None


class ClusterTokenReply(TokenReply, frozen=True):
    """A token of the cluster without its secret. ``state`` is ``valid`` or ``expired``."""

    purpose: str
    state: str
    expires_at: datetime | None


class NewClusterTokenReply(NewTokenReply, frozen=True):
    """A token of the cluster, and the branches that have not confirmed it."""

    expires_at: datetime | None
    unconfirmed: Sequence[str]


class RevocationReply(msgspec.Struct, frozen=True):
    """The branches that have not confirmed a revocation. They learn it when they return."""

    unconfirmed: Sequence[str]


class TokensResource(Resource):
    @operation("List the tokens of the cluster", f"GET {_OF_CLUSTER}", role=Role.ADMIN)
    def list_cluster_tokens(self, req: ApiRequest) -> Sequence[ClusterTokenReply]:
        """List the valid tokens, and those that have expired within a week."""
        return [
            reply(ClusterTokenReply, each, role=each.role.label, state=state)
            for each, state in self._service.cluster_tokens.listed(caller=req.caller)
        ]

    @operation(
        "Create a token of the cluster",
        f"PUT {_OF_CLUSTER}/{{name}}",
        role=Role.ADMIN,
        takes=ClusterTokenParameters,
        statuses=(201,),
    )
    def put_cluster_token(self, req: ApiRequest, name: str) -> NewClusterTokenReply:
        """Create a token that every branch accepts, also one that joins later."""
        tokens, role = self._service.cluster_tokens, Role[req.given["role"].upper()]
        life_s = req.given.get("expires")
        made = tokens.issue(name, role, Purpose.ACCESS, life_s=life_s, caller=req.caller)
        created(req.resp, path_of("cluster", "tokens", name))
        unconfirmed = tokens.lacking(made.token)
        return reply(NewClusterTokenReply, made, role=role.label, unconfirmed=unconfirmed)

    @operation(
        "Revoke a token on all branches",
        f"DELETE {_OF_CLUSTER}/{{name}}",
        role=Role.ADMIN,
        takes=DeletionParameters,
    )
    def revoke_cluster_token(self, req: ApiRequest, name: str) -> RevocationReply:
        """Revoke all tokens of a name, also those of single branches."""
        tokens, force = self._service.cluster_tokens, req.given["force"]
        return RevocationReply(tokens.revoke(name, force=force, caller=req.caller))

    @operation("List the tokens of a branch", f"GET {_ALL}", role=Role.ADMIN)
    def list_tokens(self, req: ApiRequest, branch: str) -> Sequence[TokenReply]:
        """List names and roles; the tokens themselves are not kept."""
        tokens = self._service.tokens.of(branch, **req.call)
        return [reply(TokenReply, each, role=each.role.label) for each in tokens]

    @operation(
        "Create a token of a branch",
        f"PUT {_ALL}/{{name}}",
        role=Role.ADMIN,
        takes=TokenParameters,
        statuses=(200, 201),
    )
    def put_token(self, req: ApiRequest, branch: str, name: str) -> NewTokenReply:
        """Create a token, or add a token that another branch has created."""
        if "secret" in req.params:
            raise InvalidRequest.of("secret", "must be in the body, because URLs end up in logs")
        made = self._service.tokens.put(
            branch,
            name,
            Role[req.given["role"].upper()],
            secret=req.given.get("secret"),
            **req.call,
        )
        if made.created:
            created(req.resp, path_of("branches", branch, "tokens", name))
        return NewTokenReply(made.name, made.role.label, made.token)

    @operation(
        "Revoke a token of a branch",
        f"DELETE {_ALL}/{{name}}",
        role=Role.ADMIN,
        takes=DeletionParameters,
    )
    def revoke_token(self, req: ApiRequest, branch: str, name: str) -> Ok:
        """Revoke a token. Revoking the request's own token needs ``force``."""
        self._service.tokens.revoke(branch, name, force=req.given["force"], **req.call)
        return Ok()
