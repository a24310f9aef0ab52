"""The lazy decorator beside the standard one: the same class must behave the same."""

import copy
import dataclasses
import inspect
import itertools
import operator
import pickle
from dataclasses import field
from typing import ClassVar

import pytest

from cyme.lazy_dataclasses import dataclass

NAMES = ("eq", "order", "frozen", "kw_only", "slots")
OPTIONS = [
    dict(zip(NAMES, values, strict=True))
    for values in itertools.product((False, True), repeat=len(NAMES))
    if values[0] or not values[1]  # an order needs equality
]


def declare(decorator):
    @decorator
    class Job:
        """A docstring."""

        LIMIT: ClassVar[int] = 3

        name: str
        size: int = 1
        tags: tuple[str, ...] = field(default_factory=tuple)
        secret: str = field(default="hidden", repr=False)
        note: str = field(default="", compare=False)
        seen: int = field(default=7, init=False)
        tries: list[int] = field(default_factory=list, init=False, compare=False)
        later: int = field(init=False, repr=False, compare=False)

        def __post_init__(self):
            if self.size < 0:
                raise ValueError("negative")
            object.__setattr__(self, "later", 2 * self.size)

    return Job


def outcome(action):
    try:
        return action()
    except (TypeError, ValueError, AttributeError) as exc:
        return type(exc), str(exc)


def parameters_of(cls):
    return [(each.name, each.kind) for each in inspect.signature(cls).parameters.values()]


def behaviour(cls):
    one, same, other = (
        cls(name="a"),
        cls(name="a", note="differs"),
        cls(name="b", size=2, tags=("x",)),
    )
    orders = (operator.lt, operator.le, operator.gt, operator.ge)
    actions = [
        lambda: (repr(one), one.seen, cls.__doc__, cls.__match_args__, parameters_of(cls)),
        lambda: (one == same, one != other, one == "a", hasattr(one, "__dict__")),
        lambda: len({one, same, other}),
        *(lambda compare=compare: compare(one, other) for compare in orders),
        lambda: repr(cls("positional")),
        cls,
        lambda: cls(name="a", unknown=1),
        lambda: cls(name="a", size=-1),
        lambda: dataclasses.asdict(dataclasses.replace(other, size=5)),
        lambda: dataclasses.astuple(copy.deepcopy(other)),
        lambda: setattr(one, "size", 3),
        lambda: delattr(one, "name"),
    ]
    return [outcome(action) for action in actions]


@pytest.mark.parametrize("options", OPTIONS, ids=lambda its: "-".join(filter(its.get, its)))
def test_a_class_behaves_as_with_the_standard_decorator(options):
    lazy, standard = declare(dataclass(**options)), declare(dataclasses.dataclass(**options))

    assert behaviour(lazy) == behaviour(standard)


@dataclass(frozen=True, slots=True)
class Point:
    x: int
    y: int = 0


def test_a_frozen_instance_survives_pickling():
    assert pickle.loads(pickle.dumps(Point(1, 2))) == Point(1, 2)


def test_a_method_is_generated_at_its_first_use_and_only_then():
    cls = declare(dataclass)
    assert not inspect.isfunction(vars(cls)["__init__"])

    cls("a")

    assert inspect.isfunction(vars(cls)["__init__"])
    assert not inspect.isfunction(vars(cls)["__repr__"])


def test_a_class_keeps_its_own_methods():
    @dataclass(frozen=True)
    class Secret:
        text: str

        def __repr__(self):
            return "***"

        def __hash__(self):
            return 5

    assert (repr(Secret("a")), hash(Secret("a")), Secret.__doc__) == ("***", 5, None)


@pytest.mark.parametrize("decorator", [dataclass, dataclasses.dataclass])
def test_a_subclass_inherits_the_fields_and_must_be_frozen_like_its_base(decorator):
    @decorator(frozen=True, slots=True)
    class Place(Point):
        z: int = 0

    assert dataclasses.astuple(Place(1, 2, 3)) == (1, 2, 3)
    with pytest.raises(TypeError, match="frozen"):
        decorator(type("Loose", (Point,), {}))
