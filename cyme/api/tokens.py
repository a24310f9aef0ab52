"""Tokens. An administrator can manage the tokens of any branch through any branch."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Literal

import msgspec

from cyme.api.inputs import DeletionParameters, Text
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, created, path_of, reply
from cyme.errors import InvalidRequest
from cyme.models.access import Role

_ALL = "/branches/{branch}/tokens"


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


class TokensResource(Resource):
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
