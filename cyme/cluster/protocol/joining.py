"""Joining: which branches a starting branch greets, and when its start is complete.

Laws:

* The branch keeps greeting the addresses that the user named, because a branch there may start
  later or have another address.
* It greets the branches that it knew in its last life until they appear as members, at any address.
  So a cluster that was entirely down forms again.
* Only the answer to a greeting ends the start early. Until then the branch greets members too,
  because they may have appeared through their own pings.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import islice

#: The start is over after so long even if nobody answered, in seconds.
JOIN_S = 3.0

#: The same where there is nobody to greet but whom the beacon may find.
JOIN_ALONE_S = 0.7

#: Greetings are repeated so often while the branch starts, and later, in seconds.
GREET_S = 1.0
GREET_AGAIN_S = 10.0

#: Addresses of former members that are tried at most, and so many at a time: each takes a
#: connection, of which a branch has few, and is to stand before the next one needs its place.
KNOWN_MAX = 2_000
GREETED_MAX = 24


class Joining:
    """Whom to greet and when.

    ``joins`` were named by the user.

    Attributes:
        known: The branches of the last life that have not turned up yet, by their endpoints; the id
            is empty where an earlier version kept them.
    """

    def __init__(self, joins: Sequence[str], known: Mapping[str, str]) -> None:
        self._joins = list(dict.fromkeys(joins))
        self.known = dict(islice(known.items(), KNOWN_MAX))
        self._greet_at = float("-inf")
        self._ends_at = float("inf")
        self.joined = False

    def start(self, now: float) -> None:
        waits = self._joins or self.known
        self._ends_at = now + (JOIN_S if waits else JOIN_ALONE_S)

    def forget(self, branch: str) -> None:
        self.known = {endpoint: id_ for endpoint, id_ in self.known.items() if id_ != branch}

    def is_due(self, now: float) -> bool:
        return now >= self._greet_at

    def greetings(self, now: float, present: Sequence[str]) -> list[str]:
        """Return whom to greet now, where these members take part."""
        for endpoint in present:
            self.known.pop(endpoint, None)
        self._greet_at = now + (GREET_AGAIN_S if self.joined else GREET_S)
        in_turn = list(islice(self.known, GREETED_MAX))
        for endpoint in in_turn:
            self.known[endpoint] = self.known.pop(endpoint)  # it is the last one now
        members = () if self.joined else present[:GREETED_MAX]
        return list(dict.fromkeys([*self._joins, *in_turn, *members]))

    def greet_again(self, now: float) -> None:
        """Greet all anew; the start goes on until they had time to answer."""
        self._greet_at = now
        self._ends_at = max(self._ends_at, now + GREET_S)

    def is_over(self, now: float) -> bool:
        return not self.joined and now >= self._ends_at
