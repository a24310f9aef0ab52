"""Locks by name, shared or exclusive, each with a deadline.

Writers of different records do not wait for each other, so the store can group their commits.
Writers of the same record take turns, so no change is lost.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from gevent.event import Event

from cyme.base.clock import Clock
from cyme.errors import DeadlineExceeded, Overloaded

#: Keys that may be locked at the same time.
KEYS_MAX = 10_000

Key = tuple[str, ...]


class Changes:
    """Lets greenlets wait for a change. It costs almost nothing while there are no waiters.

    Unlike a condition it needs no lock, because a greenlet runs until it waits.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._next: Event | None = None

    def wait(self, deadline: float) -> bool:
        """Wait for the next change; return whether it came before a monotonic deadline."""
        left_s = deadline - self._clock.monotonic()
        if self._next is None:
            self._next = Event()
        return left_s > 0 and bool(self._next.wait(left_s))

    def announce(self) -> None:
        if self._next is not None:
            self._next.set()
            self._next = None


class Locks:
    """A table of locks, each of which can be held exclusively or shared."""

    def __init__(self, clock: Clock) -> None:
        self._changes = Changes(clock)
        self._holders: dict[Key, int] = {}
        self._alone: set[Key] = set()
        self._wanted: dict[Key, int] = {}  # exclusive waiters, which go before new sharers

    @contextmanager
    def hold(self, key: Key, *, alone: bool, deadline: float) -> Iterator[None]:
        """Hold a key's lock, exclusively if ``alone``; raise at the monotonic ``deadline``."""
        if key not in self._holders and len(self._holders) >= KEYS_MAX:
            raise Overloaded("Too many writes are under way. Try again.", retry_after_s=1.0)
        if self._is_taken(key, alone):
            self._wait_for(key, alone, deadline)
        self._holders[key] = self._holders.get(key, 0) + 1
        if alone:
            self._alone.add(key)
        try:
            yield
        finally:
            self._alone.discard(key)
            _count_down(self._holders, key)
            self._changes.announce()

    def _is_taken(self, key: Key, alone: bool) -> bool:
        return key in self._alone or key in (self._holders if alone else self._wanted)

    def _wait_for(self, key: Key, alone: bool, deadline: float) -> None:
        if alone:
            self._wanted[key] = self._wanted.get(key, 0) + 1
        try:
            while self._is_taken(key, alone):
                if not self._changes.wait(deadline):
                    raise DeadlineExceeded(
                        f"Another write of {key[0]} {key[-1]!r} did not end in time. Try again."
                    )
        finally:
            if alone:
                _count_down(self._wanted, key)
                self._changes.announce()


def _count_down(counts: dict[Key, int], key: Key) -> None:
    counts[key] -= 1
    if not counts[key]:
        del counts[key]
