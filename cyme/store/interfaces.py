"""The interfaces for storing records and tokens."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from cyme.models.access import Caller, TokenInfo
from cyme.models.records import Record


class Store(Protocol):
    """Durable storage of records.

    All methods raise ``StorageUnavailable`` (or ``StorageFull``) if the database cannot be written;
    nothing was written then. They raise ``DeadlineExceeded`` on a timeout; the write may or may not
    have happened then.
    """

    def load(self) -> Sequence[Record]:
        """Return all records, tombstones included; raise ``DatabaseUnusable`` if that fails."""

    def write(self, records: Sequence[Record], *, timeout_s: float) -> None:
        """Store the records, all or none; they are durable when this returns.

        Raises ``InvalidRequest`` or ``Overloaded`` too; nothing was written then.
        """

    def forget(self, records: Sequence[Record]) -> None:
        """Remove expired tombstones, but not records that were created again."""

    def fault(self) -> str | None:
        """Return the known reason why the store cannot be written now, or None."""


class OutsideStore(Protocol):
    """The database of ``--store``, which keeps a copy of a watch's directory."""

    def fault(self) -> str:
        """Return why it cannot be written now; empty if it can."""

    def has_tokens(self) -> bool:
        """Wait a few seconds until it has the present tokens, and return whether it has."""


class TokenKeeping(Protocol):
    """Storage of this branch's tokens. Its methods may wait for the disk.

    They raise ``StorageUnavailable``, and change nothing, if the storage cannot be written.
    """

    def list(self) -> list[TokenInfo]:
        """Return all tokens by name."""

    def authenticate(self, token: str) -> Caller | None:
        """Return the caller that a token belongs to, or None."""

    def pending(self) -> Sequence[str]:
        """Return the changes that a command has left for the cluster's list. It does not wait."""

    def drop_pending(self, changes: Sequence[str]) -> None:
        """Forget changes that the list has now."""

    def revoke(self, name: str) -> None:
        """Revoke a token; raise ``NotFound`` if no token has that name."""
