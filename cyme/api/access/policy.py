"""Decides which role a caller without a token has.

A *user* is a person with a password, or one for whom a trusted proxy vouches. A branch that has
users admits no anonymous caller. The headers of a proxy count only if the connection itself comes
from a trusted address.
"""

from __future__ import annotations

import hmac
import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

from cyme.errors import Forbidden
from cyme.models.access import Caller, Role, digest_of
from cyme.models.names import NAME_CHARS_MAX
from cyme.values import repr_without

#: As the name of a group, this stands for every user of the proxy.
EVERYBODY = "*"

#: authentik puts a bar between the groups in this header.
_GROUPS_OF_AUTHENTIK = "x-authentik-groups"


class TrustedProxy(Struct, frozen=True, kw_only=True):
    """A reverse proxy that has authenticated a person, and names them and their groups."""

    networks: Sequence[str]
    roles: Sequence[tuple[str, Role]]  # by group
    user_header: str
    groups_header: str

    def user_in(self, env: Mapping[str, Any]) -> str | None:
        """Return the person for whom the proxy vouches; None unless it has sent the request."""
        name = _header(env, self.user_header)
        if not name or not self._is_at(str(env.get("REMOTE_ADDR", ""))):
            return None
        if len(name) > NAME_CHARS_MAX or not name.isprintable():
            raise Forbidden(
                f"The name in {self.user_header} must have at most {NAME_CHARS_MAX} printable "
                "characters."
            )
        return name

    def role_in(self, env: Mapping[str, Any]) -> Role | None:
        """Return the highest role of the person's groups; None if no group has one."""
        listed = _header(env, self.groups_header)
        # Behind another proxy, a bar may be part of a name that its user has chosen.
        if self.groups_header.lower() == _GROUPS_OF_AUTHENTIK:
            listed = listed.replace("|", ",")
        groups = {each.strip() for each in listed.split(",")}
        groups.add(EVERYBODY)
        return max((role for group, role in self.roles if group in groups), default=None)

    def _is_at(self, peer: str) -> bool:
        try:
            address = ipaddress.ip_address(peer.partition("%")[0])
        except ValueError:
            return False
        address = getattr(address, "ipv4_mapped", None) or address
        return any(address in ipaddress.ip_network(each) for each in self.networks)


class AccessPolicy(Struct, frozen=True, kw_only=True):
    """The settings for callers without a token.

    Attributes:
        logins: The names and passwords for basic authentication.
        is_read_only: Whether all these callers are viewers.
        is_public: Whether anonymous callers are viewers, as long as there are no users.
        is_like_flower: Whether these callers see the values of tasks also as viewers, and get
            advice in the words of ``cyme flower``.
    """

    logins: Sequence[tuple[str, str]] = ()
    proxy: TrustedProxy | None = None
    is_read_only: bool = False
    is_public: bool = False
    is_like_flower: bool = False

    __repr__ = repr_without("logins")

    @property
    def has_users(self) -> bool:
        return bool(self.logins) or self.proxy is not None

    def anonymous(self) -> Caller:
        """Return the caller who may read without any credentials."""
        return self._caller("anonymous", Role.VIEWER, is_user=False)

    def owner(self) -> Caller:
        """Return the caller that the branch's own user and root are, without any credentials."""
        return self._caller("local", Role.OPERATOR, is_user=False)

    def with_password(self, name: str, password: str) -> Caller | None:
        """Return the user of a login. The time of the search reveals no name and no password."""
        shown = digest_of(f"{name}:{password}")
        matches = [hmac.compare_digest(shown, digest_of(":".join(it))) for it in self.logins]
        return self._caller(name, Role.OPERATOR, is_user=True) if any(matches) else None

    def of_proxy(self, env: Mapping[str, Any]) -> Caller | None:
        """Return the user for whom the proxy vouches; raise ``Forbidden`` if they have no role."""
        if self.proxy is None or (name := self.proxy.user_in(env)) is None:
            return None
        role = self.proxy.role_in(env)
        if role is None:
            raise Forbidden(
                f"{name!r} is in no group that has a role here. The branch's administrator can "
                "give one to a group: --proxy-role GROUP=viewer"
            )
        return self._caller(name, role, is_user=True)

    def why_read_only(self, caller: Caller) -> str:
        """Return why a caller without a token may only read, and the remedy; otherwise empty."""
        if caller.has_token or caller.role >= Role.OPERATOR:
            return ""
        if self.is_read_only:
            option = "--read-only or FLOWER_READ_ONLY" if self.is_like_flower else "--read-only"
            return f"To make changes, start Cyme without {option}, or log in with a token."
        if caller.is_user:
            return "To make changes, you need a group with the role operator."
        if self.is_like_flower:
            return "To make changes, set a password with --basic-auth or FLOWER_BASIC_AUTH."
        return "To make changes, log in with a token, or set a password in CYME_BASIC_AUTH."

    def _caller(self, name: str, role: Role, *, is_user: bool) -> Caller:
        return Caller(
            Role.VIEWER if self.is_read_only else role,
            name,
            has_token=False,
            is_user=is_user,
            views_values=self.is_like_flower,
        )


def _header(env: Mapping[str, Any], name: str) -> str:
    """Return a header as the UTF-8 that proxies write; WSGI has read it as Latin-1."""
    value = str(env.get("HTTP_" + name.upper().replace("-", "_"), ""))
    return value.encode("latin-1", "replace").decode(errors="replace").strip()
