"""Tokens. An administrator manages those of the cluster and of any branch through any branch."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated, Literal

import msgspec

from cyme.api.inputs import DeletionParameters, Name, Text
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, created, path_of, reply
from cyme.base.text.durations import seconds_in
from cyme.errors import InvalidRequest, StorageUnavailable
from cyme.models.access import STORE_LACKS_REVOCATION, THE_STORE, Role
from cyme.watching.tokens.rules import LIFE_S_MAX, Purpose

_ALL = "/branches/{branch}/tokens"
_OF_CLUSTER = "/cluster/tokens"
_OWN = {"purpose": "access", "state": "valid", "expires_at": None, "app": None, "made_by": ()}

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

    role: Literal["viewer", "support", "operator", "admin"] = "viewer"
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
    """The role of a token, its life and its only app. By default it has no end, and all apps."""

    role: Literal["viewer", "support", "operator", "admin"] = "viewer"
    expires: _Life | None = None
    app: Name | None = None


class ClusterTokenReply(TokenReply, frozen=True):
    """A token of the cluster without its secret. ``state`` is ``valid`` or ``expired``.

    ``made_by`` names the token that made it, then that one's maker, and so on. It is empty for a
    token from Cyme 0.4 or before. ``app`` is null if the token is for all apps.
    """

    purpose: str
    state: str
    expires_at: datetime | None
    app: str | None
    made_by: Sequence[str]


class AnyTokenReply(ClusterTokenReply, frozen=True):
    """A token. ``branch`` is the only branch that accepts it; null if all do.

    A branch's own list has only ``name``, ``role`` and ``created_at``.
    """

    branch: str | None


class AccessParameters(msgspec.Struct, kw_only=True):
    """With ``made_by``, only the valid tokens that this name has made, also through others."""

    made_by: Name | None = None


class AccessReply(msgspec.Struct, frozen=True):
    """All tokens. The own tokens of the ``missing`` branches are not among them."""

    tokens: Sequence[AnyTokenReply]
    missing: Sequence[str]


class NewClusterTokenReply(NewTokenReply, frozen=True):
    """A token of the cluster, and the branches that have not confirmed it."""

    expires_at: datetime | None
    unconfirmed: Sequence[str]
    app: str | None
    warning: str


class RevocationReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The branches that have not confirmed a revocation. They learn it when they return.

    ``unconfirmed`` also has ``the store`` if the store of a watch lacks it.
    Of the tokens that the name has made, ``also_revoked`` have ended, and ``still_valid`` have not.
    """

    unconfirmed: Sequence[str]
    also_revoked: list[str] = []
    still_valid: list[str] = []


class TokensResource(Resource):
    @operation("List the tokens of the cluster", f"GET {_OF_CLUSTER}", role=Role.ADMIN)
    def list_cluster_tokens(self, req: ApiRequest) -> Sequence[ClusterTokenReply]:
        """List the valid tokens, and those that have expired within a week."""
        return [
            reply(
                ClusterTokenReply, each, role=each.full_role.label, state=state, made_by=each.makers
            )
            for each, state in self._service.cluster_tokens.listed(caller=req.caller)
        ]

    @operation("List all tokens", "GET /cluster/access", role=Role.ADMIN, takes=AccessParameters)
    def list_all_tokens(self, req: ApiRequest) -> AccessReply:
        """List the tokens of the cluster, and those that only one branch accepts."""
        tokens = self._service.cluster_tokens
        rows = [
            reply(
                AnyTokenReply,
                it,
                role=it.full_role.label,
                state=state,
                made_by=it.makers,
                branch=None,
            )
            for it, state in tokens.listed(caller=req.caller)
        ]
        if maker := req.given.get("made_by"):
            made = set(tokens.made_by(maker))
            return AccessReply([it for it in rows if it.name in made and it.state == "valid"], ())
        own, missing = tokens.of_branches(caller=req.caller)
        rows += (reply(AnyTokenReply, it, role=it.role.label, branch=at, **_OWN) for at, it in own)
        return AccessReply(sorted(rows, key=lambda each: each.name), missing)

    @operation(
        "Create a token of the cluster",
        f"PUT {_OF_CLUSTER}/{{name}}",
        role=Role.ADMIN,
        takes=ClusterTokenParameters,
        statuses=(201,),
    )
    def put_cluster_token(self, req: ApiRequest, name: str) -> NewClusterTokenReply:
        """Create a token that every branch accepts, also one that joins later."""
        tokens = self._service.cluster_tokens
        role = Role[req.given["role"].upper()]
        life_s = req.given.get("expires")
        app = app_of_token(req)
        made = tokens.issue(name, role, Purpose.ACCESS, life_s=life_s, app=app, caller=req.caller)
        created(req.resp, path_of("cluster", "tokens", name))
        unconfirmed = tokens.lacking()
        return reply(
            NewClusterTokenReply,
            made,
            role=role.label,
            unconfirmed=unconfirmed,
            warning=tokens.warning_about(app),
        )

    @operation(
        "Revoke a token on all branches",
        f"DELETE {_OF_CLUSTER}/{{name}}",
        role=Role.ADMIN,
        takes=DeletionParameters,
    )
    def revoke_cluster_token(self, req: ApiRequest, name: str) -> RevocationReply:
        """Revoke all tokens of a name, also those of single branches."""
        tokens = self._service.cluster_tokens
        force = req.given["force"]
        unconfirmed = tokens.revoke(name, force=force, caller=req.caller)
        return RevocationReply(self._with_store(unconfirmed), still_valid=tokens.made_by(name))

    @operation(
        "Revoke a token and those that it has made",
        f"DELETE {_OF_CLUSTER}/{{name}}/cascade",
        role=Role.ADMIN,
        takes=DeletionParameters,
    )
    def revoke_with_made(self, req: ApiRequest, name: str) -> RevocationReply:
        """Revoke a name and all that it has made, except the caller's token and what that made."""
        tokens = self._service.cluster_tokens
        force = req.given["force"]
        ended, unconfirmed = tokens.revoke_with_made(name, force=force, caller=req.caller)
        return RevocationReply(self._with_store(unconfirmed), ended, tokens.made_by(name))

    def _with_store(self, unconfirmed: Sequence[str]) -> Sequence[str]:
        store = self._service.parts.outside_store
        return unconfirmed if store is None or store.has_tokens() else [*unconfirmed, THE_STORE]

    @operation("List the tokens of a branch", f"GET {_ALL}", role=Role.ADMIN)
    def list_tokens(self, req: ApiRequest, branch: str) -> Sequence[TokenReply]:
        """List names and roles; the tokens themselves are not kept."""
        tokens = self._service.tokens.of(branch, **req.call)
        return [reply(TokenReply, each, role=each.role.label) for each in tokens]

    @operation(
        "Create a token through a branch",
        f"PUT {_ALL}/{{name}}",
        role=Role.ADMIN,
        takes=TokenParameters,
        statuses=(200, 201),
    )
    def put_token(self, req: ApiRequest, branch: str, name: str) -> NewTokenReply:
        """Create or import a token of the cluster, which is also in this branch's list."""
        if "secret" in req.params:
            raise InvalidRequest.of("secret", "must be in the body, because URLs end up in logs")
        made = self._service.cluster_tokens.issue_at(
            self._service.branches.get(branch).id,
            name,
            Role[req.given["role"].upper()],
            secret=req.given.get("secret"),
            caller=req.caller,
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
        if self._with_store(()):
            raise StorageUnavailable(STORE_LACKS_REVOCATION)
        return Ok()


def app_of_token(req: ApiRequest) -> str | None:
    """Return the app of a new token. An empty one may be an unset variable of a script."""
    app: str | None = req.given.get("app")
    if app is None and "app" in req.given:
        raise InvalidRequest.of("app", "is empty; leave it out for a token for all apps")
    return app
