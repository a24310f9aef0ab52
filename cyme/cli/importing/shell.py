"""Reads shell commands without running them: words, quotes, variables and lists of commands.

``shlex`` cannot do this, because it drops the quotes that decide how a variable is split.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cyme.cli.importing.services import (
    REFERENCE,
    Unreadable,
    bounded,
    substituted,
    unknown,
    value_of,
)

_OUTPUT: Final = r"\$\((?:[^()]|\((?:[^()]|\([^()]*\))*+\))*+\)|`[^`]*`"
_BRACED: Final = r"\$\{(?:[^{}]|\{[^{}]*\})*+\}"
_QUOTED: Final = rf""""(?:\\.|{_OUTPUT}|{_BRACED}|[^"\\])*+\""""
_ESCAPING: Final = r"\$'(?:\\.|[^'\\])*+'"
_TOKEN: Final = re.compile(
    rf"""(?P<gap>[ \t]+|\\\n|\#[^\n]*)
    |(?P<here><<-?[ ]*['"]?(?P<delimiter>\w+)['"]?.*?\n\s*(?P=delimiter)\b)
    |(?P<redirect>\d*(?:&>>?|[<>]&|>>|[<>]))
    |(?P<end>&&|\|\||[;&|\n()])
    |(?P<word>(?:\\.|{_ESCAPING}|'[^']*'|{_QUOTED}|{_OUTPUT}|{_BRACED}|[^ \t\n;&|<>()'"\\])++)""",
    re.VERBOSE | re.DOTALL,
)
_EXPANDED: Final = (
    rf"{REFERENCE.pattern}|(?P<argument>\$[@*1-9]|\$\{{[@*1-9]\}})|(?P<output>{_OUTPUT}|{_BRACED})"
)
_PART: Final = re.compile(rf"{_EXPANDED}|\\.|{_ESCAPING}|'[^']*'|\$?{_QUOTED}|.", re.DOTALL)
_PART_IN_QUOTES: Final = re.compile(rf"{_EXPANDED}|\\[$`\"\\\n]|\"", re.DOTALL)
_HOME: Final = re.compile(r"~(?=/|$)")
_ASSIGNED_HOME: Final = re.compile(r"\w+=~(?=/|$)")
_ESCAPE: Final = re.compile(
    r"\\(?:(?P<hex>x[0-9a-fA-F]{1,2}|u[0-9a-fA-F]{1,4})|(?P<octal>[0-7]{1,3})|.)", re.DOTALL
)
_ESCAPES: Final = {"n": "\n", "t": "\t", "r": "\r", "\\": "\\", "'": "'", '"': '"'}

#: In an expanded text these mark the end of a word, and a word that stays even if it is empty.
_GAP: Final = "\0"
_KEPT: Final = "\1"

_OPENING: Final = frozenset({"if", "case", "{"})
_CLOSING: Final = frozenset({"fi", "esac", "}"})
_KEYWORDS: Final = frozenset({"then", "else", "elif", "while", "until", "do", "done", "!"})


@dataclass(frozen=True, slots=True)
class Statement:
    """A simple command; its words still have their quotes."""

    words: tuple[str, ...]
    is_conditional: bool  # whether it stands in an ``if``, a ``case``, a ``for`` or a function


def statements(script: str) -> Iterator[Statement]:
    """Yield the simple commands of a script in their order, without redirections."""
    blocks: list[str] = []
    for words in _commands(script):
        while words and words[0] in _OPENING | _CLOSING | _KEYWORDS:
            keyword = words.pop(0)
            if keyword in _OPENING:
                blocks.append(keyword)
            elif blocks and (keyword in _CLOSING or (keyword, blocks[-1]) == ("done", "for")):
                blocks.pop()
        if words[:1] == ["for"]:
            blocks.append("for")
        elif words:
            yield Statement(tuple(words), bool(blocks))


def _commands(script: str) -> Iterator[list[str]]:
    words: list[str] = []
    position = 0
    is_target = False
    while position < len(script):
        token = _TOKEN.match(script, position)
        if token is None:
            raise Unreadable("a quote in its command has no end")
        position = token.end()
        if token["end"]:
            yield words
            words = []
        elif token["word"] and not is_target:
            words.append(token[0])
        if not token["gap"]:
            is_target = bool(token["redirect"])
    yield words


def arguments(words: Sequence[str]) -> dict[str, str]:
    """Return the arguments of a script as its variables ``$@``, ``$1`` and so on."""
    numbered = {str(number): "".join(words[number - 1 : number]) for number in range(1, 10)}
    return {"@": _GAP.join(_KEPT + word for word in words), **numbered}


def expanded(word: str, variables: Mapping[str, str], *, is_split: bool = True) -> list[str]:
    """Return the words that one word becomes; a variable outside of quotes is split at blanks."""
    start = _HOME.match(word) or (not is_split and _ASSIGNED_HOME.match(word))
    if start and "HOME" in variables:
        word = f'{start[0][:-1]}"$HOME"{word[start.end() :]}'
    text = _unquoted(word, variables, is_split=is_split)
    words = filter(None, text.split(_GAP)) if is_split else [text.replace(_GAP, " ")]
    return [each.replace(_KEPT, "") for each in words]


def _unquoted(word: str, variables: Mapping[str, str], *, is_split: bool) -> str:
    """Return the value of a text that stands outside of quotes."""
    text = ""
    for part in _PART.finditer(word):
        if part[0].startswith("$'"):
            text += _KEPT + _ESCAPE.sub(_escaped, part[0][2:-1])
        elif part[0].startswith("'"):
            text += _KEPT + part[0][1:-1]
        elif part[0] in {'"$@"', '"${@}"'}:
            text += variables.get("@", "")
        elif part[0].startswith(('"', '$"')):
            text += _KEPT + _quoted(part[0].removeprefix("$")[1:-1], variables)
        elif (other := _other_word(part, variables)) is not None:
            text += _unquoted(other, variables, is_split=is_split)
        elif part[0].startswith("\\"):
            text += _unescaped(part[0])
        else:
            value = (_value(part, variables) if len(part[0]) > 1 else part[0]).replace(_KEPT, "")
            text += re.sub(r"[ \t\n]+", _GAP, value) if is_split else value
        bounded(text)
    return text


def _quoted(text: str, variables: Mapping[str, str]) -> str:
    """Return the value of a text that stands in double quotes."""

    def value(part: re.Match[str]) -> str:
        if part[0].startswith("\\"):
            return _unescaped(part[0])
        if (other := _other_word(part, variables)) is not None:
            return _quoted(other, variables)
        return "" if part[0] == '"' else _value(part, variables)

    return substituted(_PART_IN_QUOTES, value, text)


def _other_word(part: re.Match[str], variables: Mapping[str, str]) -> str | None:
    """Return the word of ``${NAME:-word}`` or ``${NAME:+word}``, if it replaces the value."""
    operator = part[3] or ""
    value = variables.get(part[2] or "")
    is_set = bool(value) if operator.startswith(":") else value is not None
    return part[4] if operator.endswith("+" if is_set else ("-", "=")) else None


def _value(part: re.Match[str], variables: Mapping[str, str]) -> str:
    if name := (part["argument"] or "").strip("${}"):
        value = variables.get("@" if name == "*" else name, "")
        return value.replace(_GAP, " ") if name == "*" else value
    return unknown() if part["output"] else value_of(part, variables)


def _unescaped(text: str) -> str:
    return "" if text == "\\\n" else text[-1]


def _escaped(escape: re.Match[str]) -> str:
    """Return the character for an escape in ``$'...'``."""
    if escape["hex"] or escape["octal"]:
        return chr(int(escape["hex"][1:], 16) if escape["hex"] else int(escape["octal"], 8))
    return _ESCAPES.get(escape[0][1], escape[0])
