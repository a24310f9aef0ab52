"""Dataclasses whose methods are compiled at their first call behave like all others."""

import copy
import dataclasses
from dataclasses import FrozenInstanceError, dataclass, field, replace

import pytest

from cyme.deferring import compile_at_first_call

pytestmark = pytest.mark.skipif(
    not hasattr(dataclasses, "_create_fn"), reason="this Python compiles a class in one step"
)


@pytest.fixture
def compiled(monkeypatch):
    """Defer the methods, and return the names of those that get compiled."""
    names = []
    compiler = dataclasses._create_fn

    def compile_method(name, *text, **scope):
        names.append(name)
        return compiler(name, *text, **scope)

    monkeypatch.setattr(dataclasses, "_create_fn", compile_method)
    compile_at_first_call()
    return names


def test_only_a_method_that_is_called_is_compiled_and_then_needs_no_stand_in(compiled):
    @dataclass(frozen=True, slots=True)
    class Point:
        x: int

    assert not compiled
    stand_in = Point.__init__
    assert [Point(1).x, Point(2).x] == [1, 2]
    assert compiled == ["__init__"]
    assert Point.__init__ is not stand_in


@pytest.mark.parametrize("slots", [False, True])
def test_the_methods_behave_as_usual(compiled, slots):
    @dataclass(frozen=True, slots=slots, order=True)
    class Point:
        x: int
        self: tuple = field(default_factory=tuple, repr=False)

    class Marked(Point):
        def __init__(self):
            super().__init__(7)

    assert Marked().x == 7
    assert Point(1) == Point(x=1, self=()) != Point(2)
    assert sorted({Point(2), Point(1), Point(1)}) == [Point(1), replace(Point(1), x=2)]
    assert repr(copy.deepcopy(Point(1))).endswith("Point(x=1)")
    with pytest.raises(FrozenInstanceError):
        Point(1).x = 2
    with pytest.raises(FrozenInstanceError):
        del Point(1).x
    with pytest.raises(TypeError, match=r"Point.__init__\(\) missing .* 'x'"):
        Point()
