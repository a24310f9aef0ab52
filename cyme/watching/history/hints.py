"""Turns a ``Hint`` into SQL. Each condition selects at least the tasks that the caller keeps."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from functools import cache
from typing import Final

from cyme.watching.listing.hints import Hint
from cyme.watching.listing.positions import ID_BITS

#: No letter from here on has cases.
_CASED_END: Final = 0x20000

#: A UUID is stored as bytes, which LIKE reads as their digits only after ``hex``.
_TEXT_ID: Final = "CASE typeof(uuid) WHEN 'blob' THEN lower(hex(uuid)) ELSE uuid END"
_IN_UUIDS: Final = frozenset("0123456789abcdef-")

_SEARCHED: Final = ("kwargs", "args", "result", "name", "worker", "state", "own_state")

#: These repeat the arithmetic of ``columns.snapshot``, so that equal times stay equal.
_MOMENT: Final = f"coalesce((position >> {ID_BITS}) / 1000.0 - {{}} / 1000.0, 0)"

_SORT_KEYS: Final = {
    # Each call of Python waits for its global lock, so it gets only the names that are not ASCII.
    "name": """CASE length(name) WHEN length(CAST(name AS BLOB)) THEN lower(name)
        ELSE casefold(coalesce(name, '')) END""",
    "state": """CASE WHEN state IN ('RECEIVED', 'STARTED') THEN coalesce(own_state, state)
        ELSE state END""",
    "received": _MOMENT.format("received"),
    "started": _MOMENT.format("started"),
}


def may_have_texts(texts: Sequence[str]) -> tuple[str, dict[str, str]]:
    """Return the condition for the texts of a hint, and its values."""
    conditions = []
    values = {}
    for number, text in enumerate(texts):
        values[f"hint{number}"] = like_folded(text)
        conditions += [f"{column} LIKE :hint{number}" for column in _SEARCHED]
        conditions.append(f"(typeof(uuid) = 'text' AND uuid LIKE :hint{number})")
        if _IN_UUIDS.issuperset(text):
            values[f"digits{number}"] = f"%{text.replace('-', '')}%"
            conditions.append(f"hex(uuid) LIKE :digits{number}")
    return f"({' OR '.join(conditions)})", values


def is_among_first(db: sqlite3.Connection, hint: Hint, rows: str) -> str:
    """Return the condition for the order of a hint. ``rows`` is SQL from its FROM on."""
    key = _SORT_KEYS.get(hint.sort_by.lstrip("-"))
    if key is None:  # a later release may have further keys
        return "true"
    db.create_function("casefold", 1, str.casefold, deterministic=True)
    direction = "DESC" if hint.sort_by.startswith("-") else "ASC"
    order = f"{key} {direction}, {_TEXT_ID} {direction}"
    return f"position IN (SELECT position {rows} ORDER BY {order} LIMIT {hint.count:d})"


def like_folded(text: str) -> str:
    """Return a pattern of LIKE for all texts whose ``casefold`` has a text.

    LIKE knows the cases of ASCII letters only. So a wildcard replaces each letter that may stand
    for another one, as ``ss`` may for ``ß``.
    """
    letters = list(text)
    own = set(text)
    for fold in (each for each in _folds() if not own.isdisjoint(each)):
        # A fold may also reach over an end of the text.
        for start in range(1 - len(fold), len(text)):
            covered = range(max(start, 0), min(start + len(fold), len(text)))
            if all(text[at] == fold[at - start] for at in covered):
                letters[covered.start : covered.stop] = "%" * len(covered)
    return f"%{''.join(letters)}%"


@cache
def _folds() -> frozenset[str]:
    """Return what ``casefold`` makes of the letters outside ASCII that it changes."""
    letters = map(chr, range(128, _CASED_END))
    return frozenset(each.casefold() for each in letters if each.casefold() != each)
