"""Authorization: four roles, and the parameters that only an administrator may set."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, IntEnum
from hashlib import sha256

from cyme.errors import Forbidden, Remedy

#: The name of the token that a branch creates at its first start.
FIRST_ADMIN = "admin"

#: Stands among the branches that have not confirmed a revocation. No branch has a space in its id.
THE_STORE = "the store"
STORE_LACKS_REVOCATION = (
    "The token is revoked on this watch, but its store lacks the revocation. Another watch accepts "
    "the token until this one has written the store. If this one ends before, revoke it again."
)

#: Every token that Cyme generates begins with this.
TOKEN_PREFIX = "cyme_"  # noqa: S105 - no password


class Role(IntEnum):
    """A caller's permissions. Each role includes those that stand before it here.

    The numbers are stored and sent, so they do not give the order.
    """

    VIEWER = 1
    SUPPORT = 4
    OPERATOR = 2
    ADMIN = 3

    @property
    def label(self) -> str:
        return self.name.lower()

    @property
    def stored(self) -> Role:
        """The role that stands for it on a disk and at other branches: Cyme 0.7 has only three."""
        return Role.VIEWER if self is Role.SUPPORT else self

    def __lt__(self, other: int) -> bool:
        return _RANKS[self] < _RANKS[other]

    def __le__(self, other: int) -> bool:
        return _RANKS[self] <= _RANKS[other]

    def __gt__(self, other: int) -> bool:
        return _RANKS[self] > _RANKS[other]

    def __ge__(self, other: int) -> bool:
        return _RANKS[self] >= _RANKS[other]


_RANKS: dict[int, int] = {role: rank for rank, role in enumerate(Role)}


class Clearance(Enum):
    """Which secrets the replies to a caller contain."""

    NONE = "none"
    WELL_KNOWN = "well-known"  # only RabbitMQ's default login, guest:guest
    ALL = "all"


@dataclass(frozen=True, slots=True)
class Caller:
    """The sender of a request."""

    role: Role
    name: str  # of the token or the user; otherwise ``local`` or ``anonymous``
    has_token: bool = True
    #: The only app that the caller may use. The asked branch enforces that before it forwards a
    #: call.
    app: str | None = None
    #: Whether this is a person with a password, or one for whom a proxy vouches.
    is_user: bool = False
    #: Whether the caller sees the values of tasks even as a viewer, as in Flower.
    views_values: bool = False

    @property
    def sees_values(self) -> bool:
        """Whether replies have the stored arguments, results and tracebacks of tasks."""
        return self.role >= Role.SUPPORT or self.views_values

    @property
    def clearance(self) -> Clearance:
        """Secrets need an operator's token, or the role admin."""
        if self.role < Role.OPERATOR:
            return Clearance.NONE
        is_cleared = self.has_token or self.role is Role.ADMIN
        return Clearance.ALL if is_cleared else Clearance.WELL_KNOWN


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """The parts of a token that may be shown."""

    name: str
    role: Role
    created_at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenMade:
    """The result of a request to create a token."""

    name: str
    role: Role
    token: str = field(repr=False)
    created: bool = True  # false if the token existed already
    expires_at: float | None = None
    app: str | None = None


def digest_of(secret: str) -> str:
    """Return the hash that is stored in place of a token."""
    return sha256(secret.encode(errors="replace")).hexdigest()


def require(caller: Caller, role: Role, action: str) -> None:
    """Raise ``Forbidden`` unless the caller has the role. ``action`` completes "To ..."."""
    if caller.role < role:
        remedy = Remedy("create-token")
        raise Forbidden(
            f"To {action} you need the role {role.label}; {caller.name!r} has "
            f"{caller.role.label}. Use a token with the role {role.label} ({remedy})."
        ).suggesting(remedy)
