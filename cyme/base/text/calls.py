"""Reads the recorded arguments of a task back into values that JSON can carry.

Celery's text of a value is lossy, and both its sender and Cyme may mask it. So each argument that
may differ from the one that was sent becomes ``MASK``.
"""

from __future__ import annotations

import ast
import math
import re
from typing import Any

from cyme.base.text.urls import MASK
from cyme.base.text.values import CUT

#: What senders write in place of a secret, with ``argsrepr`` and ``kwargsrepr``.
_PLACEHOLDER = re.compile(
    # Python scans a text quickly only if each choice begins with a plain character of one case.
    "\\*\\*\\*|\u2022\u2022\u2022|redacted"
    r"|<(hidden|secret|filtered)[>\]]|\[(hidden|secret|filtered)[>\]]".encode()
)


def positional_in(text: str | None) -> list[Any] | None:
    """Return the positional arguments of a text; None if not even their number is known."""
    tree = _parsed(text)
    if not (text and isinstance(tree, (ast.Tuple, ast.List))):
        return None
    if any(isinstance(each, ast.Constant) and each.value is ... for each in tree.elts):
        return None
    return [_value(each, text) for each in tree.elts]


def keywords_in(text: str | None) -> dict[str, Any] | None:
    """Return the keyword arguments of a text; None if not even their names are known."""
    tree = _parsed(text)
    if not (text and isinstance(tree, ast.Dict)):
        return None
    names = [_value(each, text) if each else None for each in tree.keys]
    if not all(isinstance(each, str) and each != MASK for each in names):
        return None
    return {str(name): _value(each, text) for name, each in zip(names, tree.values, strict=True)}


def why_unknown(text: str, place: int | str) -> str:
    """Return a predicate on why the argument with an index or a name is read as ``MASK``."""
    source = _sources_in(text).get(place, MASK)
    if _PLACEHOLDER.search(source.encode(errors="replace").lower()):
        return "is masked"
    if CUT in source:
        return "is recorded only in part"
    if _has_backslash(source):
        return "has a backslash, which makes its recorded text ambiguous"
    return "is no JSON value, and a correction can give only JSON in its place"


def _sources_in(text: str) -> dict[int | str, str]:
    """Return the text of each argument, by its index or its name."""
    tree = _parsed(text)
    nodes: dict[int | str, ast.expr] = {}
    if isinstance(tree, ast.Dict):
        nodes.update(zip((_value(it, text) for it in tree.keys if it), tree.values, strict=True))
    elif isinstance(tree, (ast.Tuple, ast.List)):
        nodes.update(enumerate(tree.elts))
    return {place: ast.get_source_segment(text, node) or "" for place, node in nodes.items()}


def _parsed(text: str | None) -> ast.expr | None:
    try:
        return ast.parse(text or "", mode="eval").body
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return None


def _value(node: ast.expr, text: str) -> Any:
    # Celery escapes quotes, but no backslashes. So 'C:\new' would be read with a line break.
    # Cutting the value out takes long, so the whole text is checked first.
    if _has_backslash(text) and _has_backslash(ast.get_source_segment(text, node) or ""):
        return MASK
    try:
        return _as_json(node.value if isinstance(node, ast.Constant) else ast.literal_eval(node))
    except (ValueError, TypeError, RecursionError):
        return MASK


def _has_backslash(text: str) -> bool:
    return "\\" in text.replace("\\'", "")


def _is_incomplete(value: str) -> bool:
    lower = value.encode(errors="replace").lower()  # far quicker than that of a text beyond ASCII
    return value.endswith(CUT) or _PLACEHOLDER.search(lower) is not None


def _as_json(value: object) -> Any:
    """Return a value with its masks. Raises ``ValueError`` if JSON cannot carry all of it."""
    match value:
        case str() if value == MASK or not _is_incomplete(value):
            return value
        case float() if math.isfinite(value):
            return value
        case None | int():
            return value
        case list() | tuple():
            return [_as_json(each) for each in value]
        case dict() if all(isinstance(key, str) for key in value):
            return {key: _as_json(each) for key, each in value.items()}
    raise ValueError("the value is cut, hidden, or no JSON")
