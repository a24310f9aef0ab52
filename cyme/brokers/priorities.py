"""How Kombu names the lists of a queue on Redis, and how to tell that from what it has written.

A queue has one list for each *step* of priority. The name of a list is that of the queue, a
separator and the step. The application chooses both, in ``priority_steps`` and ``sep``.
"""

from __future__ import annotations

import json
import re
from bisect import bisect
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NamedTuple

KOMBU_SEPARATOR: Final = "\x06\x16"
_KOMBU_STEPS: Final = (0, 3, 6, 9)

#: Kombu's own separator, and that of Celery's documentation.
USUAL_SEPARATORS: Final = (KOMBU_SEPARATOR, ":")

#: Kombu keeps a priority within 0 to 9. One below the first step goes to the last step, which is 10
#: if an application counts from 1.
USUAL_STEPS: Final = range(11)

_STEPS_MAX: Final = 256
#: The patterns take long for a longer text.
_NAME_CHARS_MAX: Final = 1_000

#: A binding is a routing key, a pattern and a queue, joined by the separator. Only a topic has a
#: pattern. The forms that leave less doubt come first.
_BINDINGS: Final = tuple(
    re.compile(rf"{key}(?P<separator>{separator})(?:\^.*\$)?(?P=separator){queue}", re.DOTALL)
    for key, separator, queue in (
        (".*?", KOMBU_SEPARATOR, "(?P<queue>.+)"),
        ("(?P<queue>.+)", ".{1,8}", "(?P=queue)"),
        (".*?", r"[^\w.#*^$-]{1,8}", "(?P<queue>.+)"),
        (".*?", r"[\W_]{1,8}", "(?P<queue>.+)"),
    )
)

_LIST: Final = re.compile(r"(?P<queue>.+?)(?P<separator>[\W_]{1,8})(?P<step>[1-9][0-9]{0,2})")


class PriorityList(NamedTuple):
    """One list of a queue. Workers empty the lists in the order of their steps."""

    step: int
    queue: str
    separator: str = ""

    @classmethod
    def of(cls, queue: str, separator: str, step: int) -> PriorityList:
        return cls(step, queue, separator if step else "")

    @property
    def name(self) -> str:
        return f"{self.queue}{self.separator}{self.step}" if self.step else self.queue


class Layout(NamedTuple):
    """An application's separator and steps."""

    separator: str = KOMBU_SEPARATOR
    steps: tuple[int, ...] = _KOMBU_STEPS

    def lists(self, queue: str) -> list[PriorityList]:
        return [PriorityList.of(queue, self.separator, step) for step in self.steps]

    def list_for(self, queue: str, priority: int) -> PriorityList:
        return self.lists(queue)[bisect(self.steps, priority) - 1]


class Binding(NamedTuple):
    queue: str
    separator: str


def layout_in(transport_options: object) -> Layout | None:
    """Return the layout in an application's transport options; None if they are unusable."""
    if not isinstance(transport_options, Mapping):
        return None
    separator = transport_options.get("sep", KOMBU_SEPARATOR)
    steps = transport_options.get("priority_steps", _KOMBU_STEPS)
    if not (isinstance(separator, str) and isinstance(steps, list | tuple)):
        return None
    are_usable = 0 < len(steps) <= _STEPS_MAX and all(type(each) is int for each in steps)
    return Layout(separator, tuple(steps)) if separator and are_usable else None


def binding_in(text: str) -> Binding | None:
    """Parse a member of the set ``_kombu.binding.EXCHANGE``, whatever its separator."""
    for pattern in _BINDINGS if len(text) <= _NAME_CHARS_MAX else ():
        if match := pattern.fullmatch(text):
            return Binding(match["queue"], match["separator"])
    return None


def list_named(name: str) -> PriorityList | None:
    """Return the list of a priority that a name may stand for. It may also be that of a queue."""
    match = _LIST.fullmatch(name) if len(name) <= _NAME_CHARS_MAX else None
    return match and PriorityList(int(match["step"]), match["queue"], match["separator"])


def was_filed_in(message: bytes, candidate: PriorityList) -> bool:
    """Return whether a message is in a list for its priority, and not in a queue of that name."""
    with suppress(ValueError, RecursionError):
        match json.loads(message):
            case {"properties": {"delivery_info": {"routing_key": key}, **others}}:
                priority = others.get("priority")
                has_priority = isinstance(priority, int) and priority >= candidate.step
                return bool(key == candidate.queue or (has_priority and key != candidate.name))
    return False
