"""What holds for the writes of all nouns alike."""

import inspect

import pytest

from cyme.controller.use_cases import UseCases
from cyme.errors import Forbidden, PreconditionFailed
from tests.controller.house import VIEWER

#: Of each noun: how one named ``x`` is written in the app ``shop``, how deleted, and two changes.
NOUNS = {
    "apps": ((), {"pool": "solo"}, {"pool": "gevent"}),
    "instances": (("shop",), {"pool": "solo"}, {"pool": "gevent"}),
    "queues": (("shop",), {"exchange": "e"}, {"exchange": "f"}),
    "schedules": (("shop",), {"task": "t", "queue": "tasks", "every_s": 5.0}, {"every_s": 6.0}),
}

#: What takes a caller and lets viewers in: they see no arguments of tasks.
READS = {"queued", "contents"}


class Noun:
    """One of the nouns, written as an operator does."""

    def __init__(self, house, name):
        house.declare("tasks")
        self._use_cases, self._name = getattr(house.operator, name), name
        self._of, self.first, self.second = NOUNS[name]

    def put(self, changes, **more):
        given = {"changes": changes} if self._name != "queues" else changes
        return self._use_cases.put(*self._of, "x", **given, **more).record

    def delete(self, **more):
        order = ("x", *self._of) if self._name == "instances" else (*self._of, "x")
        self._use_cases.delete(*order, **more)


@pytest.fixture(params=NOUNS)
def noun(house, request):
    return Noun(house, request.param)


def test_a_version_that_was_read_must_be_the_present_one(noun):
    with pytest.raises(PreconditionFailed, match="does not exist"):
        noun.put(noun.first, if_match=1)
    noun.put(noun.first, if_match=0)
    with pytest.raises(PreconditionFailed, match="exists already"):
        noun.put(noun.first, if_match=0)
    assert noun.put(noun.second, if_match=1).version == 2
    with pytest.raises(PreconditionFailed, match="at version 2 now, not at 1"):
        noun.put(noun.first, if_match=1)
    with pytest.raises(PreconditionFailed):
        noun.delete(if_match=1)
    noun.delete(if_match=2)


def test_a_deleted_name_can_be_used_again_and_wins(noun):
    first = noun.put(noun.first)
    noun.delete()
    again = noun.put(noun.first)
    assert (again.version, again.created_at) == (first.version + 2, first.created_at)
    assert again.stamp > first.stamp


def test_viewers_change_nothing(house):
    """Whatever takes a caller asks first what he may do; calls between branches come after that."""
    house.declare("tasks")
    house.put("w1")
    names = {"app": "shop", "instance": "w1", "name": "w1", "queue": "tasks", "branch": "b1"}
    before, refused = house.writes, set()
    areas = (*vars(house.service.areas).values(), *house.service.hosting.areas)
    for use_cases in (each for area in areas for each in vars(area).values()):
        if not isinstance(use_cases, UseCases):
            continue
        for name, method in inspect.getmembers(use_cases, inspect.ismethod):
            taken = inspect.signature(method).parameters
            if "caller" not in taken or name.startswith("_") or name.endswith("_here"):
                continue
            given = {each: names.get(each) for each in taken if each != "timeout_s"}
            timeout = {"timeout_s": 5.0} if "timeout_s" in taken else {}
            if name not in READS:
                with pytest.raises(Forbidden):
                    method(**{**given, **timeout, "caller": VIEWER})
                refused.add(name)
    assert house.writes == before
    assert len(refused) > 20, "they were found"
