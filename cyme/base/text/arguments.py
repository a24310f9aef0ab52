"""The gate for secrets, which the arguments, the result and the error of every task pass.

Whatever reads such a text, from an event, a message, a worker or a result backend, puts it into an
``Unmasked``. That is no string, so no record and no reply can take it. Only ``ArgumentMask.opened``
turns it into strings.

Laws:

* a text that was a literal stays one;
* a value that is masked in a task's arguments is masked in all its other texts too;
* in doubt, the gate masks too much.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property, lru_cache
from typing import Final

from msgspec import Struct

from cyme.base.text import values
from cyme.base.text.masking import without_values
from cyme.base.text.urls import MASK, masked_in, may_have_secrets, secrets_within
from cyme.base.text.values import CUT, GROUP, STRING, WORD, Change, Node

#: The value under a key is masked if the key contains one of these, in any case.
MASKED_KEYS: Final = (
    "password", "passwd", "passphrase", "secret", "token", "authorization", "credential", "cookie",
    "api_key", "access_key", "private_key", "jwt", "cvv", "cvc",
)  # fmt: skip

#: The characters that are kept of the positional arguments, of the keyword arguments, and of the
#: result. Celery's own limit is 1,024, and does not count closing brackets.
VALUE_CHARS_MAX: Final = 5_000
EXCEPTION_CHARS_MAX: Final = 200

#: A string inside so many others is masked whole if it has a key.
NESTED_STRINGS_MAX: Final = 6

#: A masked value is looked for in the other texts from this length on. Below the second length it
#: must be a whole word there.
REPEATED_CHARS_MIN: Final = 3
INSIDE_WORDS_CHARS_MIN: Final = 8
#: At most this many masked values of a task are looked for.
REPEATED_MAX: Final = 200

#: The beginning of a secret before a cut is masked from this length on.
BEGINNING_CHARS_MIN: Final = 4

#: The name of a field is at most this many nodes away from its value.
_NEAR: Final = 12
_QUOTED_MASK: Final = f"'{MASK}'"
_NO_SECRETS: Final = frozenset({"None", "True", "False", "null", "true", "false", CUT, MASK})
_NUMBER: Final = re.compile(r"-?\d+(?:\.\d+)?(?!\S)")
#: Only this may follow a masked key in a word. Otherwise the word is a sentence.
_REST_OF_KEY: Final = re.compile(r"""[\w.-]{0,64}|[\w .-]{0,64}\\*['"]""")
_PLURAL: Final = re.compile("[sS](?![a-z])")


class Unmasked(Struct, frozen=True, gc=False):
    """Texts of one task that may contain secrets. An empty one is not known."""

    args: str = ""
    kwargs: str = ""
    result: str = ""
    exception: str = ""
    traceback: str = ""

    __repr__ = object.__repr__


class Masked(Struct, frozen=True, gc=False):
    """Those texts without their secrets. ``hidden`` has the secrets of the arguments."""

    args: str
    kwargs: str
    result: str
    exception: str
    traceback: str
    hidden: frozenset[str]


class ArgumentMask(Struct, frozen=True, dict=True):
    """What an app hides: the values under its own ``keys`` too, and its ``secrets`` anywhere."""

    keys: tuple[str, ...] = ()
    secrets: Collection[str] = ()

    def opened(
        self,
        texts: Unmasked,
        hidden: frozenset[str] = frozenset(),
        chars_max: int = VALUE_CHARS_MAX,
    ) -> Masked:
        """Return the texts of a task, masked and then cut.

        Args:
            hidden: The secrets of its arguments, if these have passed the gate earlier.
        """
        args = texts.args
        kwargs = texts.kwargs
        result = texts.result
        exception = texts.exception
        traceback = texts.traceback
        whole = f"{args}\n{kwargs}\n{result}\n{exception}\n{traceback}"
        if self._may_have_secrets(whole, hidden):
            found: set[str] = set()
            args = args and self._without_keyed(args, found)
            kwargs = kwargs and self._without_keyed(kwargs, found)
            if found:
                hidden |= _spellings(found)
            # Another argument may equal a short one by chance, and a search must still find it.
            long = [each for each in hidden if len(each) >= INSIDE_WORDS_CHARS_MIN]
            args = args and self._without_known(args, long)
            kwargs = kwargs and self._without_known(kwargs, long)
            result = result and self._text(result, hidden)
            exception = exception and self._text(exception, hidden, is_literal=False)
            traceback = traceback and "\n".join(self._lines(traceback, hidden))
            whole = args + kwargs + result
        if len(whole) > chars_max:
            args, kwargs, result = (values.cut(it, chars_max) for it in (args, kwargs, result))
        return Masked(args, kwargs, result, exception[:EXCEPTION_CHARS_MAX], traceback, hidden)

    def opened_json(self, value: object, chars_max: int = VALUE_CHARS_MAX) -> object:
        """Return a masked value of JSON, as a worker's answer or a result backend has one."""
        match value:
            case str() if self._may_have_secrets(value):
                # Reading a long text would block the event loop, so its end is dropped first.
                return self._text(values.cut(value, chars_max), frozenset(), is_literal=False)
            case Mapping():
                is_field = "value" in value and any(map(self._is_name, value.values()))
                return self._entries({**value, "value": MASK} if is_field else value, chars_max)
            case [name, str(), *rest] if self._is_name(name):
                return [name, MASK, *(self.opened_json(each, chars_max) for each in rest)]
            case list() | tuple():
                return [self.opened_json(each, chars_max) for each in value]
        return value

    def opened_log(self, text: str) -> str:
        """Return lines of a log, in which the errors of tasks may repeat their arguments."""
        if not self._has_key(text):
            return text
        found: set[str] = set()
        lines = [
            self._without_keyed(values.cut(each, VALUE_CHARS_MAX), found, is_literal=False)
            if self._has_key(each)
            else each
            for each in text.split("\n")
        ]
        long = [each for each in _spellings(found) if len(each) >= INSIDE_WORDS_CHARS_MIN]
        return without_values("\n".join(lines), long)

    def _entries(self, entries: Mapping[object, object], chars_max: int) -> dict[object, object]:
        return {
            key: MASK
            if self._hides(str(key), is_number=type(each) in {int, float})
            else self.opened_json(each, chars_max)
            for key, each in entries.items()
        }

    @cached_property
    def _key(self) -> re.Pattern[str]:
        return _key_pattern(self.keys)

    @cached_property
    def _stems(self) -> tuple[str, ...]:
        return _stems_of(self.keys)

    def _has_key(self, text: str) -> bool:
        """Most texts have none, and need not be read. A part is far quicker to find than a key."""
        plain = _plain(text)
        for stem in self._stems:
            if stem in plain:
                return self._key.search(text.lower()) is not None
        return False

    def _may_have_secrets(self, text: str, hidden: Collection[str] = ()) -> bool:
        for secret in (*self.secrets, *hidden):
            if secret in text or CUT in text:
                return True
        return self._has_key(text) or may_have_secrets(text)

    def _text(self, text: str, hidden: frozenset[str], *, is_literal: bool = True) -> str:
        text = self._without_keyed(text, set(), is_literal=is_literal)
        return self._without_known(text, hidden, is_literal=is_literal)

    def _lines(self, traceback: str, hidden: frozenset[str]) -> Iterator[str]:
        """Mask a traceback. Its places and its code stay, because they group the failures."""
        message: list[str] = []
        is_code = False
        for line in traceback.split("\n"):
            is_place = line.lstrip(" |").startswith('File "')
            if is_place or (is_code and line.startswith("  ")):
                if message:
                    yield self._text("\n".join(message), hidden, is_literal=False)
                message = []
                yield self._without_known(self._without_strings(line), ())
            else:
                message.append(line)
            is_code = is_place
        if message:
            yield self._text("\n".join(message), hidden, is_literal=False)

    # --- by keys ---------------------------------------------------------------------------------

    def _without_keyed(self, text: str, found: set[str], *, is_literal: bool = True) -> str:
        """Mask the values under keys, and add them and the secrets of URLs to ``found``."""
        if may_have_secrets(text):
            found |= secrets_within(text)
        if not self._has_key(text):
            return text
        changes: list[Change] = []
        for secret, quote in self._secrets_in(text, values.read(text), "'" * is_literal, 0):
            found.update(_contents(text, secret))
            end = values.end_of(secret[-1], text)
            changes.append((secret[0].start, end, f"{quote}{MASK}{quote}"))
        return values.changed(text, changes)

    def _without_strings(self, code: str) -> str:
        """Mask only the strings under keys. The names of variables are no secrets."""
        if not self._has_key(code):
            return code
        changes = [
            (secret[0].start, secret[0].end, f"{quote}{MASK}{quote}")
            for secret, quote in self._secrets_in(code, values.read(code), "", 0)
            if secret[0].kind is STRING
        ]
        return values.changed(code, changes)

    def _secrets_in(
        self, text: str, nodes: Sequence[Node], quote: str, nesting: int
    ) -> Iterator[tuple[Sequence[Node], str]]:
        """Yield the nodes of each secret, and the quote that its mask needs."""
        for parts, depth in values.groups_in(nodes):
            for key, first in values.entries_in(parts):
                if self._is_secret(text, key, parts, first):
                    yield values.value_at(parts, first), parts[first].quote or key.quote or quote
            # A task's own arguments are no pair of a header's name and its value.
            if (depth > 1 or (depth and nesting)) and self._is_pair(text, parts):
                yield values.value_at(parts, 2), parts[2].quote
            for at, string in enumerate(parts):
                if string.kind is STRING and self._has_more_than_key(string.text_in(text)):
                    # A stray quote in a sentence can make a string end with the name of a pair.
                    if self._is_pair(text, parts[at : at + 3]) and _has_pair(string.text_in(text)):
                        yield values.value_at(parts, at + 2), parts[at + 2].quote
                    if nesting < NESTED_STRINGS_MAX:
                        inner = values.read(text, *string.inside)
                        yield from self._secrets_in(text, inner, "", nesting + 1)
                    else:
                        yield [string], string.quote

    def _is_secret(self, text: str, key: Node, parts: Sequence[Node], first: int) -> bool:
        name = key.text_in(text)
        if name == "value":  # as in {'name': 'password', 'value': ...}
            near = parts[max(0, first - _NEAR) : first + _NEAR]
            others = (near[at] for _, at in values.entries_in(near) if near[at] is not parts[first])
            return any(it.kind is STRING and self._is_name(it.text_in(text)) for it in others)
        if key.kind is GROUP or not self._key.search(name.lower()):
            return False
        if key.kind is WORD:
            name = self._last_key_in(name)
        is_number = _NUMBER.match(text[parts[first].start : parts[first].end]) is not None
        return self._hides(name, is_number=is_number)

    def _last_key_in(self, words: str) -> str:
        """Return the key that some words end with; empty if they end with none."""
        words = words.lower()
        for key in self._key.finditer(words):
            if _REST_OF_KEY.fullmatch(words, key.end()):
                return words[key.start() :]
        return ""

    def _hides(self, name: str, *, is_number: bool) -> bool:
        """A number under a plural, such as ``max_tokens``, is a count."""
        keys = self._key.finditer(name.lower())
        return any(not (is_number and _PLURAL.match(name, each.end())) for each in keys)

    def _is_pair(self, text: str, parts: Sequence[Node]) -> bool:
        kinds = [each.kind for each in parts[:3]]
        return kinds == [STRING, ",", STRING] and self._is_name(parts[0].text_in(text))

    def _is_name(self, value: object) -> bool:
        """Return whether a value is the name of a secret."""
        return isinstance(value, str) and bool(self._last_key_in(f"{value}'"))

    def _has_more_than_key(self, content: str) -> bool:
        return not content.isalnum() and self._has_key(content) and not content.isidentifier()

    # --- by values -------------------------------------------------------------------------------

    def _without_known(self, text: str, hidden: Collection[str], *, is_literal: bool = True) -> str:
        """Mask the app's secrets, those of the task's arguments, and those in URLs."""
        shown = text
        is_cut = CUT in text
        known = [it for it in (*self.secrets, *hidden) if is_cut or it in text]
        # One secret may contain another one.
        for secret in sorted(known, key=len, reverse=True) if known else ():
            shown = _without(secret, shown) if secret in shown else shown
            shown = _without_beginning(secret, shown) if is_cut else shown
        if is_literal and shown != text:
            shown = _with_quoted_masks(shown)
        return masked_in(shown, may_be_cut=is_cut) if may_have_secrets(shown) else shown


def arguments_in(headers: Mapping[str, object], chars_max: int = VALUE_CHARS_MAX) -> Unmasked:
    """Return the arguments of a message as its sender has written them into its headers."""
    return Unmasked(
        args=values.cut(str(headers.get("argsrepr") or ""), chars_max),
        kwargs=values.cut(str(headers.get("kwargsrepr") or ""), chars_max),
    )


def keys_in(text: str | None) -> tuple[str, ...]:
    """Return the keys that the parameter ``masked_keys`` names."""
    return tuple(filter(None, map(str.strip, (text or "").split(","))))


@lru_cache(maxsize=256)
def _key_pattern(keys: tuple[str, ...]) -> re.Pattern[str]:
    """Return the pattern of a key in lower case. An app's keys, which may be plural, win."""
    spellings = (
        "[-_ ]?".join(map(re.escape, re.split("[-_ ]", key.lower())))
        for key in (*keys, *MASKED_KEYS)
    )
    return re.compile("|".join(spellings))


@lru_cache(maxsize=256)
def _stems_of(keys: tuple[str, ...]) -> tuple[str, ...]:
    """Return texts of which every key has one, however its words are joined."""
    last_words = (re.split("[-_ ]", key)[-1] for key in (*keys, *MASKED_KEYS))
    return tuple({_plain(word)[:4] for word in last_words})


def _plain(text: str) -> str:
    """Return the ASCII characters of a text in lower case. Others take far longer to convert."""
    return text.encode("ascii", "ignore").decode().lower()


def _has_pair(content: str) -> bool:
    return "(" in content or "[" in content


def _contents(text: str, secret: Sequence[Node]) -> Iterator[str]:
    """Yield the strings and the words of a secret, without its keys and the names of classes."""
    if len(secret) == 1 and secret[0].kind is not GROUP:
        yield secret[0].text_in(text)
        return
    for parts, _ in values.groups_in(secret):
        for node, following in zip(parts, (*(each.kind for each in parts[1:]), ""), strict=True):
            if node.kind in {STRING, WORD} and following not in {":", GROUP}:
                yield node.text_in(text)


def _spellings(secrets: Collection[str]) -> set[str]:
    """Return secrets as an error may write them: with other escapes, or without a ``Bearer``."""
    spellings = set()
    for secret in sorted(secrets, key=len, reverse=True)[:REPEATED_MAX]:
        secret = secret.removesuffix(CUT)  # noqa: PLW2901 - the rest is not known
        spellings.add(secret)
        if not secret.isalnum():
            plain = secret.replace("\\'", "'")
            spellings.update((plain, repr(plain)[1:-1], plain.rpartition(" ")[2]))
    return {each for each in spellings if len(each) >= REPEATED_CHARS_MIN} - _NO_SECRETS


def _without(secret: str, text: str) -> str:
    if len(secret) >= INSIDE_WORDS_CHARS_MIN:
        return text.replace(secret, MASK)
    return re.sub(rf"(?<![^\W_])(?<!\d\.){re.escape(secret)}(?![^\W_]|\.\d)", MASK, text)


def _without_beginning(secret: str, text: str) -> str:
    """Mask what a cut has left of a secret."""
    *pieces, last = text.split(CUT)
    for number, piece in enumerate(pieces):
        at = piece.find(secret[:BEGINNING_CHARS_MIN], max(0, len(piece) - len(secret)))
        if at >= 0 and secret.startswith(piece[at:]):
            pieces[number] = piece[:at] + MASK
    return CUT.join((*pieces, last))


def _with_quoted_masks(text: str) -> str:
    """Turn the masks of numbers into strings, which a literal needs."""
    changes = [
        (each.start, each.end, _QUOTED_MASK)
        for parts, _ in values.groups_in(values.read(text))
        for each in parts
        if each.kind is WORD and each.text_in(text).lstrip("-") == MASK
    ]
    return values.changed(text, changes)
