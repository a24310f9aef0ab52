"""The conditions in SQL for the text of a search, and the values that they name."""

from __future__ import annotations

import re
import sys
from typing import Final

from cyme.watching.history import words
from cyme.watching.history.columns import (
    packed_id,
)
from cyme.watching.listing.filters import (
    UUID_BEGINNING,
    TaskFilter,
    id_beginning,
)
from cyme.watching.values.matching import is_simple_text, key_and_value

LIKE: Final = "LIKE :text ESCAPE '\\'"

_NAME_FITS: Final = (
    f"({{0}} {LIKE} AND (NOT :must_be_whole OR has_text(:plain, ifnull({{0}}, ''))))"
)
HAS_SHADOW: Final = _NAME_FITS.format("shadow")
LABELS_FIT: Final = f"""(
    {_NAME_FITS.format("name")} OR {_NAME_FITS.format("queue")} OR (
        (worker {LIKE} OR labels.release {LIKE})
        AND (NOT (:is_number OR :must_be_whole) OR is_on_worker(worker, labels.release))
    )
)"""

#: LIKE filters the rows first, because the exact tests are slow.
_LOOSE: Final = "LIKE :loose ESCAPE '\\'"
_TEXTS_MAY_FIT: Final = " OR ".join(
    f"({each} IS NOT NULL AND (SELECT text FROM texts WHERE id = tasks.{each}) {_LOOSE})"
    for each in ("exception", "url")
)
_MAY_FIT: Final = f"args {_LOOSE} OR kwargs {_LOOSE} OR result {_LOOSE} OR {_TEXTS_MAY_FIT}"

#: A list finds any part of an exception or a URL, so this condition uses no index of words.
_TEXTS_FIT: Final = f"""
SELECT id FROM texts WHERE text {_LOOSE} AND CASE
    WHEN :must_be_whole THEN has_text(:plain, text)
    WHEN :text = :loose AND (NOT :is_number OR lower(' ' || text || ' ') GLOB :sure) THEN true
    ELSE has_part(:plain, text)
END
"""
PUBLIC_FITS: Final = f"""position IN (
    SELECT position FROM tasks WHERE exception IN ({_TEXTS_FIT})
    UNION ALL SELECT position FROM tasks WHERE url IN ({_TEXTS_FIT})
)"""

#: A UUID is stored as bytes, and any other id as text. Each has its range in the index of ids.
ID_FITS: Final = """(
    uuid = :uuid OR uuid BETWEEN :first_uuid AND :last_uuid OR uuid BETWEEN :first_id AND :last_id
)"""
_UUID_DIGITS: Final = 32

#: A shadow name may differ for each task, so it is no label.
SHADOW_FITS: Final = f"""position IN (
    SELECT position FROM tasks INDEXED BY tasks_by_shadow
    WHERE shadow IS NOT NULL AND {HAS_SHADOW}
)"""

#: SQL decides where it can, because each call of Python waits for its global lock. SQLite knows the
#: cases of ASCII letters only.
_HAS: Final = "lower(' ' || {} || ' ') GLOB :{}"
_ERROR: Final = "(SELECT text FROM texts WHERE id = tasks.exception)"
_URL: Final = "(SELECT text FROM texts WHERE id = tasks.url)"
_IS_IN_TEXTS: Final = f"is_in_texts({_ERROR}, {_URL}, args, kwargs, result)"

#: Digits between two of these are in no UUID and in no decimal.
_NO_DIGIT: Final = "[^0-9a-f.-]"


def _glob(text: str) -> str:
    """Return a pattern that finds a text, but no number inside a longer number."""
    before = "[^0-9]" if re.match("[0-9]", text[:1]) else ""
    after = "[^0-9]" if re.match("[0-9]", text[-1:]) else ""
    escaped = re.sub(r"[*?[]", r"[\g<0>]", text.lower())
    return f"*{before}{escaped}{after}*"


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace("%", "\\%").replace("_", "\\_")


def texts_fit(wanted: TaskFilter) -> str:
    """Return the condition for the rows whose texts match a search of arguments."""
    text = wanted.text or ""
    fits = _IS_IN_TEXTS
    if is_simple_text(text) and not key_and_value(text):
        surely = _HAS.format(words.WHOLE_TEXT, "sure")
        has = _HAS.format(words.WHOLE_TEXT, "glob")
        fits = f"{has} AND ({surely} OR {fits})"
    # Only for numbers and addresses does it matter what stands beside them.
    if not (text[:1].isdecimal() or text[-1:].isdecimal() or "@" in text):
        fits = f"args {LIKE} OR kwargs {LIKE} OR result {LIKE} OR {fits}"
    return f"(({_MAY_FIT}) AND ({fits}))"


def values_of(wanted: TaskFilter) -> dict[str, object]:
    """Return the values that the conditions name, apart from labels and times."""
    text = wanted.text or ""
    entry = key_and_value(text) if wanted.in_arguments else None
    escaped = "%".join(map(_escaped, entry or [text]))
    # LIKE knows the cases of ASCII letters only, so any other letter becomes a wildcard.
    loose = "".join(each if each.isascii() else "_" for each in escaped)
    loose = loose.replace("'", "%'")
    is_number = text.isdecimal()
    is_mere_word = is_simple_text(text) and not (text[:1].isdecimal() or text[-1:].isdecimal())
    return {
        "is_number": is_number,
        # For a mere word, ``has_text`` finds the same as LIKE, which is quicker.
        "must_be_whole": not (wanted.is_wide or is_mere_word),
        "sure": f"*{_NO_DIGIT}{text}{_NO_DIGIT}*" if is_number else _glob(text),
        "text": f"%{_escaped(text)}%",
        "loose": f"%{loose}%",
        "glob": _glob(text),
        "due": 1000 * (wanted.due_after or 0),
        "plain": wanted.text,
        "uuid": packed_id(text),
        "root": packed_id(wanted.root or ""),
        "group": packed_id(wanted.group or ""),
        **_ranges_of_ids(wanted),
    }


def _ranges_of_ids(wanted: TaskFilter) -> dict[str, bytes | str | None]:
    """Return the bounds of the ids that begin with the text of a filter; None matches no id."""
    beginning = id_beginning(wanted)
    bounds: dict[str, bytes | str | None]
    bounds = dict.fromkeys(("first_uuid", "last_uuid", "first_id", "last_id"))
    digits = beginning.replace("-", "")
    if UUID_BEGINNING.fullmatch(beginning) and len(digits) <= _UUID_DIGITS:
        bounds["first_uuid"] = bytes.fromhex(digits.ljust(_UUID_DIGITS, "0"))
        bounds["last_uuid"] = bytes.fromhex(digits.ljust(_UUID_DIGITS, "f"))
    if beginning and wanted.is_wide:
        bounds["first_id"] = beginning
        bounds["last_id"] = beginning + chr(sys.maxunicode)
    return bounds
