"""A JSON object from a branch, as a mapping whose members are also attributes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from os import PathLike, fspath
from types import UnionType
from typing import TYPE_CHECKING, Any, TypeVar, get_args, get_origin, get_type_hints

#: The members that ``repr`` masks.
_SECRET = frozenset({"password", "token"})


class Info(Mapping[str, Any]):
    """A read-only JSON object, accessed by key or by attribute: ``info.broker.hostname``.

    Nested objects are also ``Info``; lists stay lists. It compares equal to a dict of the same
    content.
    """

    __slots__ = ("_members",)

    def __init__(self, members: Mapping[str, Any]) -> None:
        self._members = {name: _wrapped(value) for name, value in members.items()}

    def __getitem__(self, name: str) -> Any:
        return self._members[name]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        try:
            return self._members[name]
        except KeyError:
            member_names = ", ".join(sorted(self._members))
            raise AttributeError(f"There is no {name!r} here; there are {member_names}.") from None

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._members]

    def __iter__(self) -> Iterator[str]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)

    def __repr__(self) -> str:
        return f"Info({_without_secrets(self)!r})"

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (plain(self),)


class TypedInfo(Info):
    """An ``Info`` whose class declares its fields, so that a type checker finds a misspelt one.

    As a mapping it has exactly what the branch sent, with the fields that a newer branch adds. If
    an older branch lacks a field, the attribute has the default of its declaration. Without one, a
    sequence or a mapping is empty, and any other field is None.
    """

    # This only hides the method from type checkers, which would accept any name because of it.
    __getattr__: None  # type: ignore[assignment, misc]

    def __init__(self, members: Mapping[str, Any]) -> None:
        hints, defaults = _declared(type(self))
        self._members = {name: _typed(value, hints.get(name)) for name, value in members.items()}
        vars(self).update({name: self._members.get(name, it) for name, it in defaults.items()})


if TYPE_CHECKING:  # if mypy ever accepts a misspelt field, it reports this "ignore" as unused
    _ = TypedInfo({}).misspelt  # type: ignore[attr-defined]

InfoT = TypeVar("InfoT", bound=Info)


def plain(value: Any) -> Any:
    """Return a value with every ``Info`` in it converted to a dict, for ``json.dumps``."""
    match value:
        case None | str() | int() | float():  # most values; the tests for abstract classes are slow
            return value
        case Mapping():
            return {name: plain(each) for name, each in value.items()}
        case list() | tuple():
            return [plain(each) for each in value]
        case PathLike():
            return fspath(value)
    return value


def _without_secrets(value: Any, name: str = "") -> Any:
    match value:
        case Mapping():
            return {each: _without_secrets(value[each], each) for each in value}
        case list():
            return [_without_secrets(each) for each in value]
        case str() if name in _SECRET:
            return "********"
    return value


@cache
def _declared(shape: type) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the types of a class's fields, and their defaults."""
    hints = {name: it for name, it in get_type_hints(shape).items() if not name.startswith("_")}
    empty: dict[object, object] = {Sequence: (), Mapping: Info({})}
    defaults = {name: getattr(shape, name, empty.get(get_origin(it))) for name, it in hints.items()}
    return hints, defaults


def _typed(value: Any, hint: Any) -> Any:
    """Return a value whose objects have their declared classes. It refuses no value."""
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, list) and not value:  # most lists; reading the hint is slow
        return []
    if isinstance(hint, UnionType):  # with None
        hint = get_args(hint)[0]
    origin = get_origin(hint)
    if origin is Sequence and isinstance(value, list):
        return [_typed(each, get_args(hint)[0]) for each in value]
    if origin is Mapping and isinstance(value, Mapping):
        return Info({name: _typed(each, get_args(hint)[1]) for name, each in value.items()})
    if isinstance(hint, type) and issubclass(hint, Info) and isinstance(value, Mapping):
        return value if isinstance(value, hint) else hint(value)
    return _wrapped(value)


def _wrapped(value: Any) -> Any:
    match value:
        case None | str() | int() | float() | Info():
            return value
        case dict():
            return Info(value)
        case list():
            return [_wrapped(each) for each in value]
    return value
