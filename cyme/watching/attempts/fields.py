"""The declaration of a field of a task. ``TaskSnapshot`` has one for each of its fields.

A declaration gives the field's column in the history, its place in the replies of the API, and its
filter. A field is private, and in no row, unless its declaration says otherwise.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple, get_type_hints


class Kind(Enum):
    """The kind of a value, which decides how a row stores it."""

    TEXT = auto()
    COUNT = auto()
    FLAG = auto()
    ID = auto()
    MOMENT = auto()  # seconds since 1970 UTC; a reply has a date
    SECONDS = auto()
    BYTES = auto()
    ROWS = auto()  # a tuple of tuples
    LABEL = auto()  # a column of the table ``labels``
    SHARED_TEXT = auto()  # a text in the table ``texts``


class Scope(Enum):
    """What a field describes. An earlier record may supply the first two."""

    CALL = auto()  # all attempts; only the first events have it
    BEGINNING = auto()  # how the present attempt began
    OUTCOME = auto()  # what the present attempt has done


class Shown(Enum):
    """The first reply that has a field. That of a single task has all fields of a list."""

    IN_LISTS = auto()
    ALONE = auto()


class Field(NamedTuple):
    """A declaration.

    Attributes:
        column: Its column. An existing history gets a new one when it is opened.
        is_for_operators: Whether viewers get null in its place.
        is_for_lookups: Whether only a lookup by id reads it.
        filter: How a list is filtered by it: True by a parameter of its name, or by the field of
            ``TaskFilter`` that earlier releases have for it.
    """

    kind: Kind = Kind.TEXT
    column: str = ""
    scope: Scope | None = None
    shown: Shown | None = None
    is_for_operators: bool = False
    is_for_lookups: bool = False
    filter: bool | str = False


def declarations_of(task_class: type) -> dict[str, Field]:
    hints = get_type_hints(task_class, include_extras=True)
    return {name: hint.__metadata__[0] for name, hint in hints.items()}
