"""Masks the secrets in the arguments and the result of a task, which Celery reports as texts.

Such a text is a ``repr`` that may end anywhere, or whatever a sender has put into ``argsrepr``. So
it is scanned and not parsed. In doubt, the scan masks too much.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from cyme.text.masking import masked_text
from cyme.text.urls import MASK

#: The value under a key is masked if the key contains one of these, in any case.
MASKED_KEYS: Final = (
    "password", "passwd", "passphrase", "secret", "token", "authorization", "credential", "cookie",
    "api_key", "access_key", "private_key",
)  # fmt: skip

#: Ends a text that was cut.
CUT: Final = "..."

#: The rest of a key, up to its value: in a dictionary, in JSON inside a string, or in a call.
_TO_VALUE: Final = r"""(?:[\w .-]{0,64}\\*['"]\s*:|[\w.-]{0,64}\s*[:=])\s*"""

#: The same for a key that is a value itself: {'name': 'password', 'value': ...}.
_TO_VALUE_FIELD: Final = r"""[\w .-]{0,64}\\*['"],\s*\\*['"]value\\*['"]\s*:\s*"""
#: The texts around the key of a pair, as in a list of headers. A task's own arguments are no pair.
_BEFORE_PAIR: Final = r"""(?<=.)[(\[]b?\\*['"][\w .-]{0,64}?"""
_TO_SECOND: Final = r"""[\w .-]{0,64}\\*['"],\s*(?=b?\\*['"])"""

_OPENING_QUOTE: Final = re.compile(r"""b?(\\*['"])""")
#: A value without quotes ends at one of these, unless that is inside brackets.
_SIGN: Final = re.compile(r"""[][(){}<>,&]|\\*['"]""")
_AFTER_VALUE: Final = r"\s*(?:[]),}>&]|$)|\s+\w+="
_WORD_ENDS: Final = frozenset(" '\",")


@dataclass(frozen=True, slots=True)
class ArgumentMask:
    """What an app hides: the values under its own ``keys`` too, and its ``secrets`` anywhere."""

    keys: tuple[str, ...] = ()
    secrets: Collection[str] = ()

    def applied(self, text: str, chars_max: int) -> str:
        """Return a text without secrets. One that has reached ``chars_max`` counts as cut."""
        if len(text) >= chars_max:
            # Half of a secret would not be recognized, and half of a number is another number.
            text = _without_last_word(text[:chars_max]) + CUT
        return _without_keyed_values(masked_text(text, self.secrets), self.keys)


def keys_in(text: str | None) -> tuple[str, ...]:
    """Return the keys that the parameter ``masked_keys`` names."""
    return tuple(filter(None, map(str.strip, (text or "").split(","))))


def _without_last_word(text: str) -> str:
    return text[: 1 + max(map(text.rfind, _WORD_ENDS))]


@lru_cache(maxsize=256)
def _patterns(keys: tuple[str, ...]) -> tuple[re.Pattern[str], re.Pattern[str]]:
    """Return the patterns of a key in lower case, and of a key in any case up to its value."""
    spellings = (
        "[-_ ]?".join(map(re.escape, re.split("[-_ ]", key.lower())))
        for key in (*MASKED_KEYS, *keys)
    )
    any_key = "|".join(spellings)
    keyed = f"(?:{any_key})(?:{_TO_VALUE}|{_TO_VALUE_FIELD})"
    paired = f"{_BEFORE_PAIR}(?:{any_key}){_TO_SECOND}"
    return re.compile(any_key), re.compile(f"{keyed}|{paired}", re.IGNORECASE)


def _without_keyed_values(text: str, keys: tuple[str, ...]) -> str:
    in_lower_case, before_value = _patterns(keys)
    if not in_lower_case.search(text.lower()):  # several times as fast, and most texts have none
        return text
    parts: list[str] = []
    done = 0
    while key := before_value.search(text, done):
        parts += text[done : key.end()], MASK
        done = _end_of_value(text, key.end())
    return "".join(parts) + text[done:]


def _end_of_value(text: str, at: int) -> int:
    if quote := _OPENING_QUOTE.match(text, at):
        return _end_of_string(text, quote.end(), quote[1], _AFTER_VALUE)
    depth = 0
    while sign := _SIGN.search(text, at):
        at = sign.end()
        if sign[0] in "([{<":
            depth += 1
        elif not depth:
            return sign.start()
        elif sign[0] in ")]}>":
            depth -= 1
        elif sign[0] not in ",&":
            at = _end_of_string(text, at, sign[0], f":|{_AFTER_VALUE}")
    return len(text)


def _end_of_string(text: str, at: int, quote: str, after: str) -> int:
    """Return where a string ends. Celery escapes its quotes, but not its backslashes."""
    end = re.compile(rf"(?<!\\){re.escape(quote)}(?={after})").search(text, at)
    return len(text) if end is None else end.end()
