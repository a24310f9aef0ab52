"""Branches, their cluster and their API tokens."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from cyme.client.calls import Calls
from cyme.client.info import Info
from cyme.client.messages import path_of
from cyme.client.models import Field, Model, mapping, moment, names
from cyme.client.replies.cluster import (
    AccessInfo,
    BranchInfo,
    InvitationInfo,
    NewTokenInfo,
    RevocationInfo,
    TokenInfo,
)


class Branch(Model):
    """A branch, as the answering branch sees it."""

    kind = "Branch"
    _shape = BranchInfo
    info: BranchInfo

    id: Field[str] = Field("Its name.")
    state: Field[str] = Field("``alive``, ``suspect``, ``failed``, ``leaving``, ``left``.")
    gone: Field[bool] = Field("Whether it is absent, and no longer counts.", bool)
    url: Field[str | None] = Field("The URL of its HTTP API.")
    address: Field[str | None] = Field("The address at which other branches reach it.")
    port: Field[int | None] = Field("The port of its HTTP API.")
    version: Field[str] = Field("Its version of Cyme.")
    labels: Field[Mapping[str, str]] = Field("Its labels.", mapping)
    drained: Field[bool] = Field("Whether it is drained, and accepts no instances.", bool)
    leaving: Field[tuple[str, ...]] = Field(
        "The instances that still have a worker there while it is drained.", names
    )
    capacity: Field[int] = Field("The maximum number of its instances.")
    instances: Field[int] = Field("The number of instances that it owns.")
    load: Field[float | None] = Field("The load of its machine.")
    hub_lag_s: Field[float | None] = Field("The recent lag of its event loop.")
    loglevel: Field[str] = Field("Its log level.")
    logfile: Field[str | None] = Field("Its log file.")
    sup_interval: Field[float] = Field("How often its supervisor wakes, in seconds.")
    since: Field[datetime | None] = Field("When its state began.", moment)
    heard_s: Field[float] = Field("Seconds since its last message.")

    def delete(self, *_: Any, force: bool = False, **__: Any) -> list[Move]:  # type: ignore[override]
        """Delete a branch whose machine is gone for good; return where its instances go.

        Args:
            force: Move pinned instances too, and pin them to their new branches.

        Raises:
            Conflict: The branch still runs. Drain it, and stop it on its machine.
        """
        return moves(self._calls, "DELETE", self.path, force=force or None)

    def drain(self, *, dry_run: bool = False) -> list[Move]:
        """Move the branch's instances and give it no new ones; return where each goes.

        With ``dry_run``, only report which instances can move, and why the others cannot.
        """
        return moves(self._calls, "POST", path_of(*self._path, "drain"), dry_run=dry_run or None)

    def undrain(self) -> None:
        """Let the branch accept instances again."""
        self._calls.ask("POST", path_of(*self._path, "undrain"))

    @property
    def tokens(self) -> Tokens:
        return Tokens(self._calls, self.name)


@dataclass(frozen=True, slots=True)
class Move:
    """A planned move of an instance."""

    instance: str  # its name
    source: str  # the branch it leaves
    target: str | None  # the branch it goes to; None if it stays
    reason: str  # why


def moves(calls: Calls, method: str, path: str, **query: Any) -> list[Move]:
    """Make a request that moves instances, and return the moves."""
    listed = calls.infos(method, path, query=query)
    return [Move(each.instance, each.source, each.target, each.reason) for each in listed]


@dataclass(frozen=True, slots=True)
class Token:
    """A token. ``token`` is the secret, which is returned only at creation."""

    name: str
    role: str  # ``viewer``, ``support``, ``operator`` or ``admin``
    created_at: datetime | None = None  # None if the branch did not report it
    token: str = field(default="", repr=False)
    purpose: str = "access"  # or ``login`` for an invitation, or ``join``
    expires_at: datetime | None = None  # None if it never expires
    app: str | None = None  # None if it is for all apps
    made_by: tuple[str, ...] = ()  # its maker, that one's maker, and so on


class ClusterTokens:
    """The tokens that every branch of the cluster accepts. All calls need the role admin."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._path = ("cluster", "tokens")

    def all(self) -> list[Token]:
        """Return the valid tokens and those that have expired lately, without their secrets."""
        return [_token(each) for each in self.infos()]

    def infos(self) -> list[TokenInfo]:
        """Return the same tokens as ``all``, as the branch sends them."""
        return self._calls.read_all(TokenInfo, "GET", path_of(*self._path))

    def access(self, *, made_by: str | None = None) -> AccessInfo:
        """Return all ``tokens``, also those of single branches, and the ``missing`` branches.

        Args:
            made_by: Only the valid tokens that this name has made, also through others.
        """
        return self._calls.read(AccessInfo, "GET", "/cluster/access/", query={"made_by": made_by})

    def add(
        self,
        name: str,
        role: str = "viewer",
        *,
        expires_s: float | None = None,
        app: str | None = None,
    ) -> Token:
        """Create a token with a new name, for one app or all, and return it with its secret."""
        path = path_of(*self._path, name)
        query = {"role": role, "expires": expires_s, "app": app}
        return _token(self._calls.info("PUT", path, query=query, is_idempotent=False))

    def delete(self, name: str) -> list[str]:
        """Revoke all tokens of a name; return the branches that have not confirmed that yet."""
        return list(self.revoke(name)["unconfirmed"])

    def create(
        self,
        name: str,
        role: str = "viewer",
        *,
        expires_s: float | None = None,
        app: str | None = None,
    ) -> NewTokenInfo:
        """Create a token as ``add`` does; the answer also has the ``unconfirmed`` branches."""
        members = _given(role=role, expires=expires_s, app=app)
        path = path_of(*self._path, name)
        return self._calls.read(NewTokenInfo, "PUT", path, members=members, is_idempotent=False)

    def revoke(self, name: str, *, force: bool = False, cascade: bool = False) -> RevocationInfo:
        """Revoke tokens as ``delete`` does; with ``force``, even the one that this client uses.

        With ``cascade``, the tokens that the name has made end too. The answer names those in
        ``also_revoked``, and the others in ``still_valid``, if there are any.
        """
        path = path_of(*self._path, name, *(["cascade"] if cascade else []))
        return self._calls.read(RevocationInfo, "DELETE", path, query={"force": force or None})

    def invite(
        self,
        name: str | None = None,
        role: str = "operator",
        *,
        machine: bool = False,
        expires: float | str | None = None,
        app: str | None = None,
    ) -> InvitationInfo:
        """Invite a colleague or machines; the answer has the ``command`` for them to run.

        Args:
            name: The colleague. Machines need none.
            expires: How long the invitation works: seconds, or a text such as ``1d``.
            app: The only app that the colleague may use.
        """
        guest = "machine" if machine else "person"
        members = _given(guest=guest, name=name, role=role, expires=expires, app=app)
        return self._calls.read(InvitationInfo, "POST", "/cluster/invitations/", members=members)


class Tokens:
    """A branch's list of tokens. New ones work everywhere. All calls need the role admin."""

    def __init__(self, calls: Calls, branch: str) -> None:
        self._calls = calls
        self._path = ("branches", branch, "tokens")

    def all(self) -> list[Token]:
        """Return the tokens, without their secrets."""
        return [_token(each) for each in self.infos()]

    def infos(self) -> list[TokenInfo]:
        """Return the same tokens as ``all``, as the branch sends them."""
        return self._calls.read_all(TokenInfo, "GET", path_of(*self._path))

    def add(self, name: str, role: str = "viewer") -> Token:
        """Create a token with a new name, and return it with its secret."""
        path = path_of(*self._path, name)
        return _token(self._calls.info("PUT", path, query={"role": role}, is_idempotent=False))

    def delete(self, name: str) -> None:
        """Revoke a token."""
        self._calls.ask("DELETE", path_of(*self._path, name))

    def create(self, name: str, role: str = "viewer", *, secret: str | None = None) -> NewTokenInfo:
        """Create a token as ``add`` does. With ``secret``, copy the token of another branch."""
        members = _given(role=role, secret=secret)
        path = path_of(*self._path, name)
        return self._calls.read(
            NewTokenInfo, "PUT", path, members=members, is_idempotent=secret is not None
        )

    def revoke(self, name: str, *, force: bool = False) -> Info:
        """Revoke a token as ``delete`` does; with ``force``, even the one that this client uses."""
        return self._calls.info(
            "DELETE", path_of(*self._path, name), query={"force": force or None}
        )


def _given(**parameters: object) -> dict[str, object]:
    return {name: value for name, value in parameters.items() if value is not None}


def _token(members: Mapping[str, Any]) -> Token:
    created_at = members.get("created_at")
    expires_at = members.get("expires_at")
    return Token(
        name=str(members["name"]),
        role=str(members["role"]),
        created_at=moment(created_at) if isinstance(created_at, str) else None,
        token=str(members.get("token", "")),
        app=members.get("app"),
        made_by=tuple(members.get("made_by", ())),
        purpose=str(members.get("purpose", "access")),
        expires_at=moment(expires_at) if isinstance(expires_at, str) else None,
    )
