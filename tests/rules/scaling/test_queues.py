"""Which groups answer for the messages in a queue."""

import pytest

from cyme.models.groups import Group
from cyme.watching.scaling.rules.queues import (
    SIDE_BY_SIDE_S,
    Claim,
    Remembered,
    scaled_to_zero,
    shares,
)


def stored(queues, since=0.0, name="", **more):
    return Remembered(Group(name=name or queues, queues=tuple(queues.split("+")), **more), since)


LONG = {"seen_at": 100.0 + SIDE_BY_SIDE_S}
NEIGHBOURS = {
    "other queues": (stored("a"), stored("b", 100), True),
    "a rollout has changed its queues": (stored("a"), stored("a+b", 100), False),
    "a rollback has changed them again": (stored("a", 100), stored("a+b"), False),
    "a quick rollout": (stored("a", release="v1"), stored("a+b", 5, release="v2"), False),
    "found together": (stored("a"), stored("a+b", 5), True),
    "long side by side": (stored("a", **LONG), stored("a+b", 100, **LONG), True),
    "it has a name": (stored("a", name="spot"), stored("a+b", 100), True),
}


@pytest.mark.parametrize(("empty", "running", "counts"), NEIGHBOURS.values(), ids=NEIGHBOURS)
def test_which_empty_group_still_counts(empty, running, counts):
    both, names = [empty, running], [running.group.name]
    assert scaled_to_zero(both, names, ()) == ([empty.group] if counts else [])
    assert scaled_to_zero(both, names, [empty.group.name]) == [empty.group]


def test_the_successor_counts_also_while_it_is_scaled_to_zero():
    old, new = stored("a", seen_at=90.0), stored("a+b", 100, seen_at=200.0)
    assert scaled_to_zero([old, new], (), ()) == [new.group]


def test_the_narrowest_groups_divide_a_backlog():
    claims = [
        Claim("wide", ("a", "b")),
        Claim("one", ("a",)),
        Claim("two", ("a",)),
        Claim("idle", ("a",), is_attended=False),
    ]
    parts = {"wide": {"b": 1}, "one": {"a": 3}, "two": {"a": 2}, "idle": {}}
    assert shares(claims, {"a": 5, "b": 1}) == parts
