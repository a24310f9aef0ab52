"""The items that wait for the broker, in their order and within a bound in bytes."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import count
from typing import Any, NamedTuple

#: The memory that an item takes beside its content, in bytes.
OVERHEAD_BYTES = 300

#: A larger item travels alone, so a broker that refuses its size refuses no other item with it.
LARGE_ITEM_BYTES = 64 * 1024

#: A full backlog gives up items until this part of it is left, because choosing them reads all.
KEPT_PART = 0.75

_numbers = count()


class Item(NamedTuple):
    """An event or a copy.

    Attributes:
        number: Later items have higher numbers.
        at: When it was added, by the monotonic clock.
        kind: The type of an event, or the name of a copy's task.
    """

    number: int
    at: float
    kind: str
    task_id: str
    size: int
    content: Any


def new_item(kind: str, task_id: str, content: object, content_bytes: int) -> Item:
    size = content_bytes + OVERHEAD_BYTES
    return Item(next(_numbers), time.monotonic(), kind, task_id, size, content)


def first_within(items: Iterable[Item], bytes_max: int) -> list[Item]:
    """Return the first items that fit into a batch, or the first item if it is large."""
    batch: list[Item] = []
    size = 0
    for item in items:
        size += item.size
        if item.size > LARGE_ITEM_BYTES or size > bytes_max:
            return batch or [item]
        batch.append(item)
    return batch


class Backlog:
    """It has no lock. A signal handler may add an item during any of its methods.

    Args:
        least_first: Returns the items in the order in which they give way.

    Attributes:
        given_up: How many items of each kind never reached the broker.
    """

    def __init__(self, bytes_max: int, least_first: Callable[[list[Item]], Iterable[Item]]) -> None:
        self.bytes_max = bytes_max
        self.size = 0
        self.given_up: Counter[str] = Counter()
        self._least_first = least_first
        self._items: dict[int, Item] = {}
        #: The items that the broker may have already.
        self._under_way: set[int] = set()
        self._last_begun = -1

    def __bool__(self) -> bool:
        return bool(self._items)

    def __iter__(self) -> Iterator[Item]:
        return iter(list(self._items.values()))

    def has(self, item: Item) -> bool:
        return item.number in self._items

    def is_under_way(self, item: Item) -> bool:
        return item.number in self._under_way

    def has_any_up_to(self, item: Item) -> bool:
        """Return whether an item waits that is no later than the given one."""
        return any(each.number <= item.number for each in self)

    def add(self, item: Item) -> None:
        self._items[item.number] = item
        self.size += item.size
        if self.size > self.bytes_max:
            self._make_room()

    def begin(self, batch: list[Item]) -> None:
        """Note the items that are being sent, which do not give way."""
        self._under_way = {item.number for item in batch}
        self._last_begun = max([self._last_begun, *self._under_way])

    def amend(self, kind: str, task_id: str, change: Callable[[Any], Any]) -> bool:
        """Change the content of a task's latest item, unless the broker may have it already.

        ``change`` returns a content that is no larger, or None. Returns whether it has changed.
        """
        for item in reversed(list(self._items.values())):
            if item.number <= self._last_begun:
                break
            if item.task_id == task_id and item.kind == kind:
                content = change(item.content)
                if content is None or not self.has(item):
                    break
                self._items[item.number] = item._replace(content=content)
                return True
        return False

    def remove(self, item: Item) -> bool:
        """Remove an item, and return whether it was there."""
        if self._items.pop(item.number, None) is None:
            return False
        self.size -= item.size
        return True

    def give_up(self, item: Item) -> None:
        if self.remove(item):
            self.given_up[item.kind] += 1

    def _make_room(self) -> None:
        last_task_id = None
        for item in self._least_first(list(self)):
            # The rest of a task's events would lack its name.
            if self.size <= self.bytes_max * KEPT_PART and item.task_id != last_task_id:
                return
            if item.number not in self._under_way:
                self.give_up(item)
                last_task_id = item.task_id or None
