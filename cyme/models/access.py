"""Who may do what: three roles, and the parameters that only an administrator may set."""

from __future__ import annotations

from dataclasses import field
from enum import Enum, IntEnum

from cyme.errors import Forbidden, Remedy
from cyme.lazy_dataclasses import dataclass


class Role(IntEnum):
    """What a caller may do; each role includes those below it."""

    VIEWER = 1
    OPERATOR = 2
    ADMIN = 3

    @property
    def label(self) -> str:
        return self.name.lower()


class Clearance(Enum):
    """Which secrets the replies to a caller contain."""

    NONE = "none"
    WELL_KNOWN = "well-known"  # only RabbitMQ's default login, guest:guest
    ALL = "all"


@dataclass(frozen=True, slots=True)
class Caller:
    """The sender of a request."""

    role: Role
    name: str  # the token's name, or ``local`` on an open loopback branch
    has_token: bool = True

    @property
    def clearance(self) -> Clearance:
        """Secrets need a token, because any process on the machine can call without one."""
        if self.role < Role.OPERATOR:
            return Clearance.NONE
        return Clearance.ALL if self.has_token else Clearance.WELL_KNOWN


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """What may be shown of a token."""

    name: str
    role: Role
    created_at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenMade:
    """A token that was asked for."""

    name: str
    role: Role
    token: str = field(repr=False)
    created: bool = True  # whether it was not known before


def require(caller: Caller, role: Role, action: str) -> None:
    """Let the caller pass if it has the role; the action reads after 'to'."""
    if caller.role < role:
        remedy = Remedy("create-token")
        raise Forbidden(
            f"To {action} you need the role {role.label}; {caller.name!r} has "
            f"{caller.role.label}. Use a token with the role {role.label} ({remedy})."
        ).suggesting(remedy)
