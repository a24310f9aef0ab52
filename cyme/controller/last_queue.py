"""Describes the instances that lose their last queue, and then take those of their application."""

from __future__ import annotations

from collections.abc import Iterable

from cyme.base.text.words import does, listed
from cyme.controller.lookup import Lookup
from cyme.models.records import Instance
from cyme.values import replace


def falling_back(find: Lookup, instances: Iterable[Instance], queue: str) -> list[Instance]:
    """Return the instances that consume from their application's queues if they lose a queue."""
    return [
        each
        for each in instances
        if each.queues == (queue,) and find.effective(each).application_name
    ]


def fallback_text(find: Lookup, instances: Iterable[Instance], queue: str) -> str:
    """Return a sentence about those instances; empty if there are none."""
    affected = falling_back(find, instances, queue)
    if not affected:
        return ""
    usual = {name for each in affected for name in find.queues_consumed(replace(each, queues=()))}
    which = f": {listed(sorted(usual))}" if usual else ""
    names = [each.name for each in affected]
    return f"Without {queue!r}, {does(names, 'consume')} from the queues of the application{which}."


def event_note(find: Lookup, before: Instance, queue: str) -> str:
    """Return the same for the event of one instance, to precede the name of the caller."""
    is_last = falling_back(find, [before], queue)
    return " (its last; it now consumes from the queues of its application)" if is_last else ""
