"""A ``dataclass`` decorator that generates each method when the method is first used.

The standard decorator compiles up to ten methods for each class while its module is imported. A
branch has hundreds of dataclasses and never calls most of those methods. The classes made here are
ordinary dataclasses, and their methods still come from the standard library.

``InitVar`` is not supported. Type checkers see the standard decorator.
"""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

__all__ = ["dataclass"]

_EQUALITY = ("__eq__", "__hash__")
_ORDER = ("__lt__", "__le__", "__gt__", "__ge__")
#: ``copy`` and ``pickle`` need these to fill a frozen instance with slots.
_STATE = ("__getstate__", "__setstate__")

#: Stands in for a missing docstring, which the standard library would make from the signature.
_DOC = "-"


class _LazyMethod:
    """A descriptor that replaces itself with the method that the standard library generates."""

    __slots__ = ("_name", "_options", "_owner")

    def __init__(self, owner: type, name: str, options: dict[str, bool]) -> None:
        self._owner, self._name, self._options = owner, name, options

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        method = _generate(self._owner, self._name, self._options)
        setattr(self._owner, self._name, method)
        return method.__get__(instance, owner)


def _generate(cls: type, name: str, options: dict[str, bool]) -> Any:
    """Return one method, taken from a temporary dataclass with the same fields."""
    namespace: dict[str, object] = {"__doc__": _DOC, "__module__": cls.__module__}
    if post_init := getattr(cls, "__post_init__", None):
        namespace["__post_init__"] = post_init
    twin = dataclasses.make_dataclass(
        cls.__qualname__,
        [(field.name, field.type, field) for field in dataclasses.fields(cls)],
        namespace=namespace,
        init=name == "__init__",
        repr=name == "__repr__",
        eq=name in _EQUALITY or name in _ORDER,
        order=name in _ORDER,
        frozen=options["frozen"] and name in ("__init__", "__hash__", *_STATE),
        slots=options["slots"],
    )
    return vars(twin)[name]


def _refuse_change(_self: object, name: str, *value: object) -> NoReturn:
    verb = "assign to" if value else "delete"
    raise dataclasses.FrozenInstanceError(f"cannot {verb} field {name!r}")


def _dataclass(
    cls: Any = None,
    /,
    *,
    eq: bool = True,
    order: bool = False,
    frozen: bool = False,
    kw_only: bool = False,
    slots: bool = False,
) -> Any:
    options = {"eq": eq, "order": order, "frozen": frozen, "kw_only": kw_only, "slots": slots}
    if cls is None:
        return partial(_dataclass, **options)
    if dataclasses.is_dataclass(cls):  # the standard library checks it against its bases
        return dataclasses.dataclass(**options)(cls)  # type: ignore[arg-type]
    doc, cls.__doc__ = cls.__doc__, _DOC
    cls = dataclasses.dataclass(cls, init=False, repr=False, eq=False, kw_only=kw_only, slots=slots)
    cls.__doc__ = doc
    for option, value in (("init", True), ("repr", True), ("eq", eq), ("frozen", frozen)):
        setattr(cls.__dataclass_params__, option, value)

    names = ["__init__", "__repr__", *(_EQUALITY if eq else ()), *(_ORDER if order else ())]
    if frozen:
        cls.__setattr__ = cls.__delattr__ = _refuse_change
        names += _STATE if slots else ()
    for name in names:
        if vars(cls).get(name) is None:
            is_unhashable = name == "__hash__" and not frozen
            setattr(cls, name, None if is_unhashable else _LazyMethod(cls, name, options))
    return cls


if TYPE_CHECKING:
    from dataclasses import dataclass
else:
    dataclass = _dataclass
