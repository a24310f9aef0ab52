"""Reads shell commands without running them: words, quotes, variables and lists of commands.

``shlex`` cannot do this, because it drops the quotes that decide how a variable is split.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from cyme.importing.services import REFERENCE, Unreadable, bounded, substituted, unknown, value_of

_OUTPUT: Final = r"\$\((?:[^()]|\((?:[^()]|\([^()]*\))*+\))*+\)|`[^`]*`"
_BRACED: Final = r"\$\{(?:[^{}]|\{[^{}]*\})*+\}"
_QUOTED: Final = rf""""(?:\\.|{_OUTPUT}|[^"\\])*+\""""
_TOKEN: Final = re.compile(
    rf"""(?P<gap>[ \t]+|\\\n|\#[^\n]*)
    |(?P<here><<-?[ ]*['"]?(?P<delimiter>\w+)['"]?.*?\n\s*(?P=delimiter)\b)
    |(?P<redirect>\d*(?:&>>?|[<>]&|>>|[<>]))
    |(?P<end>&&|\|\||[;&|\n()])
    |(?P<word>(?:\\.|'[^']*'|{_QUOTED}|{_OUTPUT}|{_BRACED}|[^ \t\n;&|<>()'"\\])++)""",
    re.VERBOSE | re.DOTALL,
)
_EXPANDED: Final = rf"{REFERENCE.pattern}|(?P<output>{_OUTPUT}|{_BRACED})|(?P<all>\$[@*])"
_PART: Final = re.compile(rf"{_EXPANDED}|\\.|'[^']*'|{_QUOTED}|.", re.DOTALL)
_PART_IN_QUOTES: Final = re.compile(rf"{_EXPANDED}|\\[$`\"\\\n]", re.DOTALL)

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
    position, is_target = 0, False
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


def expanded(word: str, variables: Mapping[str, str], *, is_split: bool = True) -> list[str]:
    """Return the words that one word becomes; a variable outside of quotes is split at blanks."""
    text = ""
    for part in _PART.finditer(word):
        if part[0][0] in "$`" and len(part[0]) > 1:
            value = _value(part, variables)
            text += re.sub(r"\s+", "\0", value) if is_split else value
        elif part[0].startswith('"'):
            text += substituted(_PART_IN_QUOTES, lambda it: _value(it, variables), part[0][1:-1])
        else:
            text += part[0][1:-1] if part[0].startswith("'") else _unescaped(part[0])
        bounded(text)
    return [each for each in text.split("\0") if each] if is_split else [text]


def _value(part: re.Match[str], variables: Mapping[str, str]) -> str:
    if part[0].startswith("\\"):
        return _unescaped(part[0])
    if part["all"]:
        return variables.get("@", "")
    return unknown() if part["output"] else value_of(part, variables)


def _unescaped(text: str) -> str:
    return "" if text == "\\\n" else text[-1]
