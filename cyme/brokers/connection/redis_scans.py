"""Searches the keys of a Redis a few at a time, so that a large one is searched to its end."""

from __future__ import annotations

import re
import time
from math import inf
from typing import Any, Final

import redis

#: One command looks at about this many keys, which takes Redis a millisecond.
KEYS_AT_ONCE: Final = 1_000
#: One round keeps at most this many keys.
_FOUND_MAX: Final = 1_000


def literal(text: str) -> str:
    """Return a pattern of Redis that matches only this text."""
    return re.sub(r"[][*?\\]", r"\\\g<0>", text)


class Scan:
    """A scan that goes on where its last call stopped, and begins again at its end.

    Attributes:
        whole_since: When the last finished round began, in monotonic seconds.
    """

    def __init__(self, pattern: str, key_type: str | None = None) -> None:
        self._pattern = pattern
        self._key_type = key_type
        self._cursor = 0
        self._began_at = self.whole_since = -inf
        self._found: set[str] = set()
        self._found_before: set[str] = set()

    @property
    def keys(self) -> set[str]:
        """The keys of this round and of the last one."""
        return self._found | self._found_before

    def advance(self, client: Any, commands_max: int) -> None:
        for _ in range(commands_max):
            if not self._cursor:
                self._began_at = time.monotonic()
            try:
                self._cursor, keys = client.scan(
                    self._cursor, self._pattern, KEYS_AT_ONCE, self._key_type
                )
            except redis.ResponseError:  # this user may not scan, or the cursor is another server's
                self._cursor = 0
                return
            room = max(0, _FOUND_MAX - len(self._found))
            self._found.update(each.decode(errors="replace") for each in keys[:room])
            if not self._cursor:
                self.whole_since = self._began_at if len(self._found) < _FOUND_MAX else -inf
                self._found_before = self._found
                self._found = set()
                return
