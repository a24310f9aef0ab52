"""Reads the text of a value into a tree: a ``repr``, JSON, or a sentence that quotes either.

Laws:

* every text can be read. What is neither a string nor in brackets stays a word;
* a tree may have gaps, because Celery writes ``...`` for what it leaves out, and a string or a
  group that is never closed reaches to the end of the text;
* a node only names its place in the text. So a change of one node leaves all others as they were.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final

from msgspec import Struct

#: Stands for what a text leaves out.
CUT: Final = "..."

#: The kinds of nodes. A sign, such as a comma, is its own kind.
WORD: Final = "word"
STRING: Final = "string"
GROUP: Final = "group"

#: The signs between a key and its value, and those between two values.
_ASSIGNING: Final = frozenset(":=")
_SEPARATING: Final = frozenset(",&")

#: A string has a bracket, a sign, a key or nothing after it. Any other quote is inside of it.
_AFTER_STRING: Final = r"(?=\s*(?:[]),}>&:]|$)|\s+\w+=)"

#: A quote has backslashes before it if its string is inside another string.
_TOKEN: Final = re.compile(
    rf"""
    (?P<plain>'[^'\\]*'{_AFTER_STRING})
    | (?P<sign>[,&:=]) | (?P<opening>[(\[{{<]) | (?P<closing>[)\]}}>])
    | [bu]?(?P<quote>\\{{0,32}}['"])
    | (?P<word>[^][(){{}}<>,&:=\s](?:[^][(){{}}<>,&:='"\\]|\\++(?!['"])|(?<=\w)\\*+['"])*+)
    """,
    re.VERBOSE,
)

#: Replaces the text between two places.
Change = tuple[int, int, str]


class Node(Struct):
    """A word, a sign, a string, or a group of nodes in brackets.

    Attributes:
        quote: The opening quote of a string, with its backslashes.
        inside: The places between which a string has its content.
    """

    kind: str
    start: int
    end: int
    quote: str = ""
    inside: tuple[int, int] = (0, 0)
    parts: Sequence[Node] = ()

    def text_in(self, text: str) -> str:
        """Return the content of a string, or the whole text of another node."""
        if self.kind is STRING:
            return text[self.inside[0] : self.inside[1]]
        return text[self.start : self.end]


def read(text: str, start: int = 0, end: int | None = None) -> list[Node]:
    """Return the outermost nodes of a text, or of a part such as the content of a string."""
    end = len(text) if end is None else end
    parts: list[Node] = []
    around: list[list[Node]] = []
    at = start
    while token := _TOKEN.search(text, at, end):
        first, at = token.span()
        name = token.lastgroup
        if name == "plain":
            parts.append(Node(STRING, first, at, "'", (first + 1, at - 1)))
        elif name == "sign":
            parts.append(Node(token[0], first, at))
        elif name == "word":
            parts.append(Node(WORD, first, first + len(token[0].rstrip())))
        elif name == "quote":
            parts.append(_string(text, token, end))
            at = parts[-1].end
        elif name == "opening":
            inner: list[Node] = []
            parts.append(Node(GROUP, first, end, parts=inner))
            around.append(parts)
            parts = inner
        elif around:
            parts = around.pop()
            parts[-1].end = at
        else:  # a bracket that closes nothing still ends a value
            parts.append(Node(",", first, at))
    return around[0] if around else parts


def _string(text: str, opening: re.Match[str], end: int) -> Node:
    quote = opening["quote"]
    closing = _closing(quote).search(text, opening.end(), end)
    last, after = (end, end) if closing is None else closing.span()
    return Node(STRING, opening.start(), after, quote, (opening.end(), last))


@lru_cache(maxsize=128)
def _closing(quote: str) -> re.Pattern[str]:
    """Celery escapes the quotes of a string but not its backslashes, so none may precede this."""
    return re.compile(rf"(?<!\\){re.escape(quote)}{_AFTER_STRING}")


def end_of(node: Node, text: str) -> int:
    """Return where a value ends. A stray quote before a string can make that seem to end early."""
    is_open = node.kind is STRING and node.inside[1] == node.end
    if not is_open or text.endswith(CUT, 0, node.end):
        return node.end
    closing = _closing(node.quote).search(text, node.end)
    return node.end if closing is None else closing.end()


def groups_in(nodes: Sequence[Node]) -> Iterator[tuple[Sequence[Node], int]]:
    """Yield some nodes and then the parts of all groups among them, each with its depth."""
    waiting = [(nodes, 0)]
    while waiting:
        parts, depth = waiting.pop()
        yield parts, depth
        waiting += [(each.parts, depth + 1) for each in parts if each.parts]


def entries_in(parts: Sequence[Node]) -> Iterator[tuple[Node, int]]:
    """Yield each key among the parts of a group, and the index at which its value begins."""
    for at in range(1, len(parts) - 1):
        if parts[at].kind in _ASSIGNING and parts[at + 1].kind not in _SEPARATING:
            yield parts[at - 1], at + 1


def value_at(parts: Sequence[Node], first: int) -> Sequence[Node]:
    """Return the nodes of the value that begins at an index: a string, or all up to a comma."""
    end = first + 1
    # A colon follows a string that ended in a backslash, and so has swallowed the next key.
    if parts[first].kind is not STRING or (end < len(parts) and parts[end].kind == ":"):
        while end < len(parts) and parts[end].kind not in _SEPARATING:
            end += 1
    return parts[first:end]


def values_under(key: str, text: str) -> Iterator[str]:
    """Yield the plain values under a key at any depth, also those of a list or of JSON in a string.

    The key is in lower case, and matches in any case.
    """
    for parts, _ in groups_in(read(text)):
        yield from _values_among(parts, key, text)
        for string in (each for each in parts if each.kind is STRING):
            for inner, _ in groups_in(read(text, *string.inside)):
                yield from _values_among(inner, key, text)


def _values_among(parts: Sequence[Node], key: str, text: str) -> Iterator[str]:
    for name, first in entries_in(parts):
        if name.text_in(text).lower() == key:
            value = value_at(parts, first)[-1]  # the brackets of ``UUID('...')`` come last
            is_list = all(each.kind not in _ASSIGNING for each in value.parts)
            items = value.parts if value.kind is GROUP and is_list else [value]
            yield from (each.text_in(text) for each in items if each.kind in {WORD, STRING})


def changed(text: str, changes: Iterable[Change]) -> str:
    """Return a text with changes. One that begins inside an earlier one extends that."""
    pieces: list[str] = []
    done = 0
    for start, end, new in sorted(changes):
        if start >= done:
            pieces += text[done:start], new
        done = max(done, end)
    return "".join(pieces) + text[done:]


def cut(text: str, chars_max: int) -> str:
    """Return a text of limited length. Half of a number would be another number, so it goes."""
    if len(text) <= chars_max:
        return text
    return text[: chars_max - len(CUT)].rstrip("0123456789") + CUT
