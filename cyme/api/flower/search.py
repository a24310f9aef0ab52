"""Flower's language for searching tasks.

A query has terms such as ``4711``, ``"two words"``, ``state:FAILURE`` or ``kwargs:user=ann``. Terms
beside each other must all match. ``AND`` says the same and binds more tightly than ``OR``, and
parentheses group. Case does not matter in a term.
"""

from __future__ import annotations

import ast
import re
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

import msgspec

from cyme.watching.attempts.snapshot import TaskSnapshot

#: In these states, a task may show a state of its own.
HELD: Final = ("RECEIVED", "STARTED")

_FIELDS: Final = ("name", "state", "worker", "args", "kwargs", "result")

#: These limits are Flower's.
_CHARS_MAX: Final = 2048
_TOKENS_MAX: Final = 128
_PART_CHARS_MIN: Final = 3

#: A parenthesis, a term that may have quoted parts, or a quote that is not closed.
_TOKEN: Final = re.compile(r"""[()]|(?:\\["\\]|"(?:\\["\\]|[^"])*+"|[^\s()"])++|\"""")
_QUOTING: Final = re.compile(r"""\\(["\\])|\"""")

_PLAIN: Final = re.compile(r"[0-9a-z@.-]+")

Test = Callable[[TaskSnapshot], bool]


class BadQuery(ValueError):
    """A query that the language does not have."""


class Query(NamedTuple):
    """The test of a task, and texts of which each match has at least one."""

    test: Test
    texts: tuple[str, ...]


def compiled(query: str) -> Query:
    """Compile a query that is not empty, or raise ``BadQuery``."""
    tokens = deque(_TOKEN.findall(query[:_CHARS_MAX]))
    if len(query) > _CHARS_MAX or len(tokens) > _TOKENS_MAX:
        raise BadQuery("The query is too long.")
    whole = _alternatives(tokens)
    if tokens:
        raise BadQuery("A parenthesis closes that is not open.")
    return whole


def _alternatives(tokens: deque[str]) -> Query:
    parts = [_conjunction(tokens)]
    while _take(tokens, "OR"):
        parts.append(_conjunction(tokens))
    texts = tuple(text for each in parts for text in each.texts)
    return Query(lambda task: any(each.test(task) for each in parts), texts)


def _conjunction(tokens: deque[str]) -> Query:
    parts = [_operand(tokens)]
    while tokens and tokens[0] not in {"OR", ")"}:
        _take(tokens, "AND")
        parts.append(_operand(tokens))
    rarest = max(parts, key=lambda each: min(map(len, each.texts)))
    return Query(lambda task: all(each.test(task) for each in parts), rarest.texts)


def _operand(tokens: deque[str]) -> Query:
    if _take(tokens, "("):
        inner = _alternatives(tokens)
        if not _take(tokens, ")"):
            raise BadQuery("A parenthesis is not closed.")
        return inner
    if not tokens or tokens[0] in {"AND", "OR", ")"}:
        raise BadQuery("A search term is missing.")
    return _term(tokens.popleft())


def _take(tokens: deque[str], token: str) -> bool:
    """Remove a token if it is the next one."""
    is_next = bool(tokens) and tokens[0] == token
    if is_next:
        tokens.popleft()
    return is_next


def _term(token: str) -> Query:
    if token == '"':  # noqa: S105 - no password
        raise BadQuery("A quote is not closed.")
    text = _QUOTING.sub(r"\1", token).casefold()
    if token == "NOT" or text.startswith("-"):  # noqa: S105 - no password
        raise BadQuery("A term cannot be negated.")
    field, colon, value = text.partition(":")
    if not colon or field not in _FIELDS:
        return _containing(("uuid", *_FIELDS), text)
    if field == "state" and value:
        return Query(lambda task: state_of(task).casefold() == value, (value,))
    if field == "kwargs" and "=" in value:
        key, _, item = value.partition("=")
        # The text has the value as ``repr`` writes it, which may differ unless it is plain.
        written = item.strip() if _PLAIN.fullmatch(item.strip()) else key.strip()
        return Query(partial(_has_argument, key.strip(), item.strip()), (written,))
    return _containing((field,), value)


def _containing(fields: tuple[str, ...], part: str) -> Query:
    if len(part.strip()) < _PART_CHARS_MIN:
        raise BadQuery(f"A search term needs at least {_PART_CHARS_MIN} characters.")
    return Query(partial(_has_part, fields, part), (part,))


def _has_part(fields: tuple[str, ...], part: str, task: TaskSnapshot) -> bool:
    return any(part in (getattr(task, each) or "").casefold() for each in fields)


def _has_argument(key: str, item: str, task: TaskSnapshot) -> bool:
    text = task.kwargs or ""
    kwargs = value_of(text) if key in text.casefold() else None
    if not isinstance(kwargs, dict):
        return False
    return any(f"{name}={it}".casefold() == f"{key}={item}" for name, it in kwargs.items())


def value_of(written: str) -> object:
    """Return the value that an event has written with ``repr``, or else that text."""
    try:
        return ast.literal_eval(written)
    except (ValueError, SyntaxError, TypeError, RecursionError, MemoryError):
        # Python's parser raises MemoryError for a text that is nested too deeply.
        return written


def json_of(written: str) -> object:
    """Return that value if JSON can have it, or else the text."""
    try:
        return msgspec.json.decode(msgspec.json.encode(value_of(written)))
    except (TypeError, ValueError):
        return written


def state_of(task: TaskSnapshot) -> str:
    """Return a state as Flower shows it. A task's own one lasts until its attempt ends."""
    return task.own_state if task.own_state and task.state in HELD else task.state
