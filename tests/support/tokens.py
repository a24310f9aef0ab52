"""An in-memory token store for tests."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.errors import Conflict, NotFound
from cyme.models.access import Caller, Role, TokenInfo, TokenMade
from cyme.values import replace


class FakeTokenKeeping:
    """The ``TokenKeeping`` port: tokens in memory. A default secret contains the token's name.

    Attributes:
        kept: Every token by its name.
    """

    def __init__(self) -> None:
        self.kept: dict[str, TokenMade] = {}

    def list(self) -> list[TokenInfo]:
        """Return all tokens by name."""
        return [TokenInfo(each.name, each.role, 0.0) for _, each in sorted(self.kept.items())]

    def put(self, name: str, role: Role, secret: str | None) -> TokenMade:
        """Keep a token."""
        made = TokenMade(name=name, role=role, token=secret or f"secret of {name}")
        stored = self.kept.setdefault(name, made)
        if stored is made:
            return made
        if stored != made or secret is None:
            raise Conflict(f"There is a token named {name!r} already.")
        return replace(made, created=False)

    def authenticate(self, token: str) -> Caller | None:
        """Return the caller that a token belongs to, or None."""
        return next(
            (Caller(it.role, it.name) for it in self.kept.values() if it.token == token), None
        )

    def pending(self) -> Sequence[str]:
        """Return nothing, because no command reaches the memory."""
        return ()

    def drop_pending(self, changes: Sequence[str]) -> None:
        """Do nothing, because nothing is pending."""

    def revoke(self, name: str) -> None:
        """Forget a token."""
        if self.kept.pop(name, None) is None:
            raise NotFound.of("token", name, "There are others.")
