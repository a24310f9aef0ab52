r"""Templates in kubectl's JSONPath: ``{.items[*].name}``, ``{range .items[*]}{.name}{"\n"}{end}``.

The supported syntax: fields (``.name``, ``['name']``), elements (``[0]``, ``[-1]``, ``[1:3]``,
``[0,2]``), all of them (``[*]``, ``.*``), everything below (``..name``), filters that compare
(``[?(@.state=="running")]``) or ask for a field (``[?(@.pids)]``), ``@`` and ``$``, ``range`` and
``end``, quoted text, and text between the braces. Several results of one pair of braces are
separated by a space. A missing field gives no result.

The grammar is that of https://kubernetes.io/docs/reference/kubectl/jsonpath/.
"""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

_BRACES = re.compile(r"""\{((?:[^{}"']|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')*)\}""")
_STEP = re.compile(
    r"""
    (?P<deep>\.)(?=\.[^.])
  | (?P<all>\.?\*|\.?\[\s*\*\s*\])
  | \.(?P<field>[\w-]+)
  | \.?\[\s*(?:(?P<quoted>'[^']*'|"[^"]*")|\?\((?P<filter>(?:[^()"']|"[^"]*"|'[^']*')*)\)
      |(?P<index>[-\d\s:,]+))\s*\]
    """,
    re.VERBOSE,
)
_COMPARISON = re.compile(r"\s*(@\S*?)\s*(==|!=|<=|>=|<|>)\s*(.+?)\s*\Z")
_OPERATORS: Mapping[str, Callable[[Any, Any], Any]] = {
    "==": operator.eq, "!=": operator.ne, "<=": operator.le, ">=": operator.ge,
    "<": operator.lt, ">": operator.gt,
}  # fmt: skip
_TEMPLATE_CHARS_MAX = 4096

Step = Callable[[Any], Iterator[Any]]
#: Returns a path's matches, given the current value and the root.
Find = Callable[[Any, Any], list[Any]]
#: Literal text, a path, or parts that are repeated for each match of a path.
Part = str | Find | tuple[Find, "list[Part]"]


class BadTemplate(ValueError):
    """The template is invalid. The message shows where."""


def compiled(template: str) -> Callable[[Any], str]:
    """Return the function that fills a template with JSON data.

    A template without braces is treated as if it were in one pair.
    """
    if len(template) > _TEMPLATE_CHARS_MAX:
        raise BadTemplate(f"it has more than {_TEMPLATE_CHARS_MAX} characters")
    # The expressions in braces have odd indexes.
    pieces = _BRACES.split(template if "{" in template else "{" + template + "}")
    ranges: list[tuple[Find, list[Part]]] = []
    parts: list[Part] = []
    for index, piece in enumerate(pieces):
        text = piece.strip()
        if index % 2 == 0:
            if "{" in piece or "}" in piece:
                raise BadTemplate(f"a brace is not closed near {piece[:20]!r}")
            parts.append(piece)
        elif text == "end":
            if not ranges:
                raise BadTemplate("{end} has no {range}")
            find, outer = ranges.pop()
            parts = [*outer, (find, parts)]
        elif text.split(None, 1)[:1] == ["range"]:
            ranges.append((_path(text.removeprefix("range").strip()), parts))
            parts = []
        else:
            parts.append(str(_value(text)) if text[:1] in {'"', "'"} else _path(text))
    if ranges:
        raise BadTemplate("a {range} has no {end}")
    return lambda data: _filled(parts, data, data)


def _filled(parts: list[Part], here: Any, root: Any) -> str:
    text = ""
    for part in parts:
        if isinstance(part, str):
            text += part
        elif isinstance(part, tuple):
            find, inner = part
            text += "".join(_filled(inner, value, root) for value in find(here, root))
        else:
            text += " ".join(map(_text, part(here, root)))
    return text


def _path(text: str) -> Find:
    if not text:
        raise BadTemplate("there is nothing in {}")
    rest = text[1:] if text[0] in "$@" else text
    if rest and rest[0] not in ".[":
        rest = f".{rest}"
    steps: list[Step] = []
    at = 0
    while at < len(rest) and rest != ".":
        match = _STEP.match(rest, at)
        if match is None:
            raise BadTemplate(f"{rest[at:]!r} is not understood")
        steps.append(_step(match))
        at = match.end()

    def find(here: Any, root: Any) -> list[Any]:
        values = [root if text[0] == "$" else here]
        for step in steps:
            values = [got for each in values for got in step(each)]
        return values

    return find


def _step(match: re.Match[str]) -> Step:
    if match["deep"]:
        return _everything
    if match["all"]:
        return _all
    if match["filter"] is not None:
        fits = _condition(match["filter"])
        return lambda value: filter(fits, _all(value))
    if match["index"]:
        return _elements(match["index"])
    name = match["field"] or match["quoted"][1:-1]
    return lambda value: iter([value[name]] if isinstance(value, Mapping) and name in value else [])


def _all(value: Any) -> Iterator[Any]:
    if isinstance(value, Mapping):
        return iter(value.values())
    return iter(value if isinstance(value, list) else ())


def _everything(value: Any) -> Iterator[Any]:
    yield value
    for inner in _all(value):
        yield from _everything(inner)


def _elements(text: str) -> Step:
    """Return a step that selects elements by indexes and slices, as in ``0,-2,4:6``."""
    slices = []
    try:
        for part in text.split(","):
            numbers = [int(each) if each.strip() else None for each in part.split(":")]
            if len(numbers) == 1:
                index = int(part)
                numbers = [index, index + 1 or None]
            slices.append(slice(*numbers))
            [][slices[-1]]  # raises if the slice's step is 0
    except (TypeError, ValueError):
        raise BadTemplate(f"[{text}] is not an index") from None
    return lambda value: (
        element for each in slices if isinstance(value, list) for element in value[each]
    )


def _condition(text: str) -> Callable[[Any], bool]:
    """Return the predicate of a filter."""
    comparison = _COMPARISON.match(text)
    if comparison is None:
        find = _path(text.strip())
        return lambda value: any(
            each not in (None, False, "", [], {}) for each in find(value, value)
        )
    find = _path(comparison[1])
    compare = _OPERATORS[comparison[2]]
    right = _value(comparison[3])

    def fits(left: Any) -> bool:
        try:
            return bool(compare(left, right))
        except TypeError:  # a string and a number have no order
            return False

    return lambda value: any(map(fits, find(value, value)))


def _value(text: str) -> Any:
    if text[0] == "'":
        text = '"' + text[1:-1].replace('"', '\\"').replace("\\'", "'") + '"'
    try:
        return json.loads(text)
    except ValueError:
        raise BadTemplate(f"{text} is neither a number nor a quoted text") from None


def _text(value: Any) -> str:
    if isinstance(value, str):
        return value
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
