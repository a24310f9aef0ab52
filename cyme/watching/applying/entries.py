"""What a fleet file has declared at the start of a branch, and how the cluster differs from it.

A limit carries its declaration in its own policy, and so in the broker's copy. A watch with an
empty disk gets both back from there. Any other declaration is a policy of its own.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.models.policies import Declaration

#: The kind of the policies that contain a ``StoredDeclaration``.
DECLARATION: Final = "declaration"


class EntryKind(StrEnum):
    """The entries of a fleet file that an operator may pause or change by hand."""

    LIMIT = "limit"
    QUEUE = "queue"
    SCALING = "scaling"
    SCHEDULE = "schedule"


class EntryKey(NamedTuple):
    app: str
    kind: EntryKind
    name: str  # for scaling, that of the app


class Entry(Struct, frozen=True, kw_only=True):
    """An entry as the file has it now."""

    digest: str  # of all its values
    is_paused: bool = False
    limit: str = ""  # as a ``TaskLimit`` describes itself


class StoredDeclaration(Struct, frozen=True, kw_only=True):
    kind: EntryKind
    name: str
    declaration: Declaration


class NoteCause(StrEnum):
    FAULTY = "faulty"  # the last good file applies instead
    NOT_APPLIED = "not-applied"  # the branch keeps trying
    CHANGED_BY_HAND = "changed-by-hand"
    NO_LONGER_DECLARED = "no-longer-declared"


class FileNote(Struct, frozen=True, kw_only=True):
    """A difference from the fleet file. One about the whole file has no app, kind and name."""

    cause: NoteCause
    text: str
    app: str = ""
    kind: str = ""
    name: str = ""
