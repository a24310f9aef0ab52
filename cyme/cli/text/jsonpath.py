r"""Templates in kubectl's JSONPath: ``{.items[*].name}``, ``{range .items[*]}{.name}{"\n"}{end}``.

python-jsonpath evaluates the paths. This module adds what kubectl has around them: ``range`` and
``end``, quoted text, and text between the braces. Several results of one pair of braces are
separated by a space. A missing field gives no result.

The grammar is that of https://kubernetes.io/docs/reference/kubectl/jsonpath/.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from jsonpath import JSONPathEnvironment, JSONPathError, Lexer, NodeList

_BRACES = re.compile(r"""\{((?:[^{}"']|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')*)\}""")
#: kubectl allows a dot before a bracket. Quoted text matches too, so that it can stay as it is.
_SPARE_DOT = re.compile(r"""('[^']*'|"[^"]*")|(?<!\.)\.(?=\[)""")
_TEMPLATE_CHARS_MAX = 4096

#: Returns a path's matches, given the current value and the root.
Find = Callable[[Any, Any], list[Any]]
#: Literal text, a path, or parts that are repeated for each match of a path.
Part = str | Find | tuple[Find, "list[Part]"]


class BadTemplate(ValueError):
    """The template is invalid. The message shows where."""


class _Lexer(Lexer):
    key_pattern = r"[\w-]+"  # a field may begin with a digit


class _Kubectl(JSONPathEnvironment):
    """A filter looks at values, and passes if one of them fits. So a missing field never fits."""

    lexer_class = _Lexer

    def is_truthy(self, obj: object) -> bool:
        return any(obj.values()) if isinstance(obj, NodeList) else bool(obj)

    def compare(self, left: object, operator: str, right: object) -> bool:
        if isinstance(left, NodeList) and operator not in {"&&", "||"}:
            return any(self.compare(each, operator, right) for each in left.values())
        try:
            return super().compare(left, operator, right)
        except TypeError:  # as for a number "in" a string
            return False


_PATHS = _Kubectl(well_typed=False)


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
    if rest == ".":
        rest = ""
    elif rest and rest[0] not in ".[":
        rest = f".{rest}"
    try:
        path = _PATHS.compile("$" + _SPARE_DOT.sub(r"\1", rest))
    except (JSONPathError, ValueError, OverflowError, RecursionError, re.error):
        raise BadTemplate(f"{text!r} is not a path") from None

    def find(here: Any, root: Any) -> list[Any]:
        value = root if text[0] == "$" else here
        # The library takes a string for a document of JSON.
        return path.findall(json.dumps(value) if isinstance(value, str) else value)

    return find


def _value(text: str) -> Any:
    if text[0] == "'":
        text = '"' + text[1:-1].replace('"', '\\"').replace("\\'", "'") + '"'
    try:
        return json.loads(text)
    except ValueError:
        raise BadTemplate(f"{text} is not a quoted text") from None


def _text(value: Any) -> str:
    if isinstance(value, str):
        return value
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
