"""A bounded cache of objects that own connections, each created on first use."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Protocol, TypeVar, cast

from cyme.errors import Overloaded

CONNECTIONS_MAX = 64


class Stoppable(Protocol):
    """An object that owns a connection."""

    @property
    def is_idle(self) -> bool:
        """Whether it may be stopped now."""

    def stop(self) -> None:
        """Close the connection."""


K = TypeVar("K", bound=Hashable)
T = TypeVar("T", bound=Stoppable)


class ConnectionCache:
    """Objects by factory and target. A full cache evicts the least recently used idle object."""

    def __init__(self) -> None:
        self._things: OrderedDict[Hashable, Stoppable] = OrderedDict()

    def __len__(self) -> int:
        return len(self._things)

    def get(self, make: Callable[[K], T], target: K) -> T:
        """Return the object for a target, and create it if necessary. This does not connect.

        Raises:
            Overloaded: The cache is full, and all objects are in use.
        """
        key = (make, target)
        if key not in self._things:
            made = make(target)
            # Other greenlets run during an eviction. They may add this key or take the free slot.
            while key not in self._things and len(self._things) >= CONNECTIONS_MAX:
                self._make_room()
            self._things.setdefault(key, made)
        self._things.move_to_end(key)
        return cast(T, self._things[key])

    def clear(self) -> None:
        while self._things:
            self._things.popitem()[1].stop()

    def _make_room(self) -> None:
        for key, thing in self._things.items():
            if thing.is_idle:
                del self._things[key]
                thing.stop()
                return
        raise Overloaded(f"{CONNECTIONS_MAX} brokers are in use at once; try again.")
