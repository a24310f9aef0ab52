"""The index of the words and numbers in the arguments, results, exceptions and URLs of tasks.

The index only names candidates, and the search checks their rows. So an outdated entry does no
harm, and no single entry is ever removed, which SQLite's full-text index would pay for with more
bytes. The index has *parts* instead, and a part goes as a whole with its last task.

Laws:

* a task with such a text is either in a part, or its row is ``UNINDEXED``. A search reads both. So
  it also finds the rows of an earlier Cyme, and works in an SQLite without FTS5;
* the tables raise no version of the file, because an earlier Cyme can ignore them;
* numbers match as a whole. A word also matches inside longer ones, which ``vocabulary`` lists,
  each with a position that none of its tasks exceeds.
"""

from __future__ import annotations

import re
import sqlite3
import string
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import cache
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.positions import POSITION_MAX, moment_at
from cyme.watching.values.matching import folded

#: A full history has about this many parts. In a quiet one, a part covers this share of its age.
PARTS: Final = 32
PART_CHARS_MIN: Final = 32 * 1024

#: A write also indexes this many tasks of an earlier Cyme.
CAUGHT_UP_MAX: Final = 10_000
#: The tasks of one statement. Decoding more would keep Python's global lock for too long.
TASKS_AT_ONCE: Final = 1_000

#: A word that occurs inside more words than this narrows no search.
LONGER_WORDS_MAX: Final = 200
#: A number of this many digits is rare enough to spare a search the reading of the vocabulary.
RARE_DIGITS: Final = 4
#: A search looks up this many of its words and numbers, the longest.
TERMS_MAX: Final = 6

#: All texts of a task.
WHOLE_TEXT: Final = """
coalesce((SELECT text FROM texts WHERE id = tasks.exception), '') || char(10)
|| coalesce((SELECT text FROM texts WHERE id = tasks.url), '')
|| char(10) || coalesce(args, '') || char(10) || coalesce(kwargs, '')
|| char(10) || coalesce(result, '')
"""

_texts_of: Final = attrgetter("exception", "url", "args", "kwargs", "result")

HAS_TEXT: Final = "coalesce(args, kwargs, result, exception, url) IS NOT NULL"
UNINDEXED: Final = f"is_indexed IS NULL AND {HAS_TEXT}"

#: The rows whose arguments have a gap. They have an index, so that a search can name them.
WITH_GAP: Final = "(instr(args, '...') OR instr(kwargs, '...'))"

_TERM: Final = re.compile(r"[0-9]+|[^\W0-9_]+")


def _spaces_except(kept: bytes) -> bytes:
    """Return a table for ``bytes.translate`` that turns all other bytes into spaces."""
    return bytes(each if each in kept else ord(" ") for each in range(256))


_ONLY_DIGITS: Final = _spaces_except(string.digits.encode())
#: In UTF-8, each byte of a character beyond ASCII is 128 or more.
_ONLY_LETTERS: Final = _spaces_except(string.ascii_letters.encode() + bytes(range(128, 256)))

_NEW_PART: Final = """
CREATE VIRTUAL TABLE words_{} USING fts5(
    words, content = '', columnsize = 0, detail = none, tokenize = ascii
)
"""

_NEWEST_UNINDEXED: Final = f"""
SELECT json_group_object(CAST(position AS TEXT), text) FROM (
    SELECT position, {WHOLE_TEXT} AS text FROM tasks
    WHERE {UNINDEXED} ORDER BY position DESC LIMIT ?
)
"""

_MARK_INDEXED: Final = """
UPDATE tasks SET is_indexed = 1 WHERE position IN (SELECT value FROM json_each(?))
"""


class Part(NamedTuple):
    """A table of the index, the outer positions of its tasks, and the size of their texts."""

    id: int
    first: int
    last: int
    chars: int

    @property
    def table(self) -> str:
        return f"words_{self.id:d}"


@cache
def has_fts5() -> bool:
    with closing(sqlite3.connect(":memory:")) as db:
        try:
            db.execute(_NEW_PART.format(0))
        except sqlite3.OperationalError:
            return False
    return True


def parts(db: sqlite3.Connection) -> list[Part]:
    """Return the parts, that of the newest task first."""
    return [Part(*row) for row in db.execute("SELECT * FROM word_parts ORDER BY last DESC")]


# --- writing ------------------------------------------------------------------------------------


class WordWriter:
    """Indexes the tasks of one file, within the transactions of the history's writer."""

    def __init__(self) -> None:
        self.is_behind = False

    def write(
        self, db: sqlite3.Connection, added: Mapping[int, str], *, kept_s: float, bytes_max: int
    ) -> None:
        """Index the texts of the tasks that were just added, by position, and some earlier ones."""
        # Not among the tables, because a large file would keep the branch from starting.
        db.execute(f"CREATE INDEX IF NOT EXISTS unindexed ON tasks (position) WHERE {UNINDEXED}")
        db.execute(f"CREATE INDEX IF NOT EXISTS with_gap ON tasks (position) WHERE {WITH_GAP}")
        if not has_fts5():
            return
        chars_max = max(PART_CHARS_MIN, bytes_max // PARTS)
        _index(db, added, chars_max, kept_s / PARTS)
        left = CAUGHT_UP_MAX
        while left > 0 and (earlier := _newest_unindexed(db)):
            _index(db, earlier, chars_max, kept_s / PARTS)
            db.execute(_MARK_INDEXED, (_json(list(earlier)),))
            left -= len(earlier)
        self.is_behind = left <= 0


def indexed_text(task: TaskSnapshot) -> str:
    """Return what the index will have of a task; empty for nothing. See ``WHOLE_TEXT``."""
    return "\n".join(filter(None, _texts_of(task))) if has_fts5() else ""


def _index(db: sqlite3.Connection, texts: Mapping[int, str], chars_max: int, span_s: float) -> None:
    tasks = sorted(texts.items(), reverse=True)
    done = 0
    while done < len(tasks):
        done += _index_some(db, tasks[done : done + TASKS_AT_ONCE], chars_max, span_s)


def _index_some(
    db: sqlite3.Connection, tasks: list[tuple[int, str]], chars_max: int, span_s: float
) -> int:
    """Add the first of some tasks to a part, and return their number. The newest is first."""
    known = parts(db)
    oldest = min(known, key=lambda each: each.first, default=None)
    # Old tasks stay out of the newest part, where their words would outlive them for long.
    border = 0 if oldest is None else oldest.first
    part = oldest
    if newer := [each for each in tasks if each[0] >= border]:
        tasks = newer
        part = known[0] if known else None
    newest, _ = tasks[0]
    if part is None or part.chars >= chars_max or _span_with_s(part, newest) > span_s:
        part = _new_part(db, newest)
    taken = []
    chars = part.chars
    for position, text in tasks:
        taken.append((position, text))
        chars += len(text)
        if chars >= chars_max:
            break
    _add(db, part, taken[::-1], chars)
    return len(taken)


def _span_with_s(part: Part, position: int) -> float:
    """Return the time that a part would span with a further task; 0 if it covers the task."""
    if position > part.last:
        return moment_at(position) - moment_at(part.first)
    return moment_at(part.last) - moment_at(position) if position < part.first else 0.0


def _newest_unindexed(db: sqlite3.Connection) -> dict[int, str]:
    (texts,) = db.execute(_NEWEST_UNINDEXED, (TASKS_AT_ONCE,)).fetchone()
    return msgspec.json.decode(texts, type=dict[int, str])


def _new_part(db: sqlite3.Connection, position: int) -> Part:
    added = db.execute("INSERT INTO word_parts VALUES (NULL, ?, ?, 0)", (position, position))
    assert added.lastrowid is not None
    db.execute(_NEW_PART.format(added.lastrowid))
    return Part(added.lastrowid, position, position, 0)


def _add(db: sqlite3.Connection, part: Part, tasks: Sequence[tuple[int, str]], chars: int) -> None:
    """Add tasks to a part. FTS5 is quick only if their positions rise."""
    first, _ = tasks[0]
    last, _ = tasks[-1]
    terms, words = terms_of([text for _, text in tasks])
    positions = [position for position, _ in tasks]
    db.execute(
        f"INSERT INTO {part.table} (rowid, words)"
        " SELECT CAST(key AS INTEGER), value FROM json_each(?)",
        (_json(dict(zip(positions, terms, strict=True))),),
    )
    db.execute(
        "INSERT INTO vocabulary SELECT value, ? FROM json_each(?) WHERE true"
        " ON CONFLICT (word) DO UPDATE SET last = excluded.last WHERE last < excluded.last",
        (last, _json(words)),
    )
    db.execute(
        "UPDATE word_parts SET first = min(first, ?), last = max(last, ?), chars = ? WHERE id = ?",
        (first, last, chars, part.id),
    )


def terms_of(texts: Sequence[str]) -> tuple[list[str], set[str]]:
    """Return the terms of each text with spaces between them, and the words of all texts.

    ``_TERM`` is slow, and tasks repeat their words. So the texts are split at ASCII characters
    first, and it reads each distinct piece once.
    """
    encoded = [text.encode() for text in texts]
    pieces = [set(each.translate(_ONLY_LETTERS).split()) for each in encoded]
    spelled = {
        piece: " ".join(_TERM.findall(folded(piece.decode()))) for piece in set().union(*pieces)
    }
    terms = []
    for text, own in zip(encoded, pieces, strict=True):
        numbers = b" ".join(text.translate(_ONLY_DIGITS).split()).decode()
        terms.append(" ".join([numbers, *map(spelled.__getitem__, own)]))
    return terms, set(" ".join(spelled.values()).split())


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()


def remove_unused(db: sqlite3.Connection) -> None:
    """Remove the parts whose tasks have all gone."""
    (oldest,) = db.execute("SELECT min(position) FROM tasks").fetchone()
    oldest = POSITION_MAX if oldest is None else oldest
    unused = [each for each in parts(db) if each.last < oldest]
    if unused:
        db.execute("DELETE FROM vocabulary WHERE last < ?", (oldest,))
    for part in unused:
        if has_fts5():
            db.execute(f"DROP TABLE {part.table}")
        else:  # another SQLite has created it, and this one can only empty it
            db.execute(f"DELETE FROM {part.table}_data")
            db.execute(f"DELETE FROM {part.table}_idx")
        db.execute("DELETE FROM word_parts WHERE id = ?", (part.id,))


# --- reading ------------------------------------------------------------------------------------


def query_for(db: sqlite3.Connection, text: str) -> str | None:
    """Return a query of FTS5 that finds at least the indexed tasks that contain a text.

    It is empty if the index cannot narrow the search, and None if none of them has the text.
    """
    text = folded(text)
    terms = sorted(_TERM.finditer(text), key=lambda each: -len(each.group()))[:TERMS_MAX]
    is_narrow = any(_is_number(each.group()) and len(each.group()) >= RARE_DIGITS for each in terms)
    choices = []
    for term in terms:
        # Only a word at an edge of the text can be a part of a longer one.
        is_at_edge = term.start() == 0 or term.end() == len(text)
        if _is_number(term.group()) or not is_at_edge:
            choices.append([term.group()])
        elif not is_narrow:
            choices.append(_words_around(db, term.group()))
    if not all(choices):
        return None
    useful = (each for each in choices if len(each) <= LONGER_WORDS_MAX)
    return " AND ".join(map(_any_of, useful))


def _words_around(db: sqlite3.Connection, word: str) -> list[str]:
    query = "SELECT word FROM vocabulary WHERE instr(word, ?) LIMIT ?"
    return [each for (each,) in db.execute(query, (word, LONGER_WORDS_MAX + 1))]


def _any_of(terms: Sequence[str]) -> str:
    quoted = " OR ".join(f'"{each}"' for each in terms)  # no term has a quote
    return f"({quoted})"


def _is_number(term: str) -> bool:
    return "0" <= term[0] <= "9"
