"""Writes JSON data as YAML that every parser reads back unchanged.

The output has only block lists and maps, plain words that are strings in every YAML version, and
double-quoted strings with JSON's escapes, which are valid YAML too.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from cyme.cli.text.clean import json_safe

_PLAIN = re.compile(r"[A-Za-z_][A-Za-z0-9_./@-]*( [A-Za-z0-9_./@-]+)*\Z")
#: Words that some YAML version parses as another type.
_RESERVED = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf"})
_INDENT = "  "


def to_yaml(data: Any) -> str:
    """Return JSON data as YAML, with a final newline."""
    return "\n".join(_lines(data, "")) + "\n"


def _lines(data: Any, indent: str) -> Iterator[str]:
    match data:
        case Mapping() if data:
            for key, value in data.items():
                start = f"{indent}{_scalar(str(key))}:"
                if value and isinstance(value, Mapping | list | tuple):
                    yield start
                    # List items are not indented below their key.
                    inner = indent + _INDENT if isinstance(value, Mapping) else indent
                    yield from _lines(value, inner)
                else:
                    yield f"{start} {_scalar(value)}"
        case list() | tuple() if data:
            for value in data:
                first, *others = _lines(value, indent + _INDENT)
                yield f"{indent}- {first.lstrip(' ')}"
                yield from others
        case _:
            yield indent + _scalar(data)


def _scalar(value: Any) -> str:
    if isinstance(value, str):
        if _PLAIN.match(value) and value.lower() not in _RESERVED:
            return value
        return json_safe(json.dumps(value, ensure_ascii=False))
    if isinstance(value, Mapping):
        return "{}"
    if isinstance(value, list | tuple):
        return "[]"
    if isinstance(value, float):
        return _number(value)
    return json.dumps(value)


def _number(value: float) -> str:
    """Format a float for older parsers too, which need a point and a signed exponent."""
    text = json.dumps(value)
    mantissa, e, exponent = text.partition("e")
    if not e:
        return text
    mantissa = mantissa if "." in mantissa else f"{mantissa}.0"
    return f"{mantissa}e{exponent if exponent[0] in '+-' else '+' + exponent}"
