"""A ``dataclass`` decorator that generates each method when the method is first used.

The standard decorator compiles up to ten methods for each class while its module is imported. A
branch has hundreds of dataclasses and never calls most of those methods. The classes made here are
ordinary dataclasses. All their methods but ``__init__`` still come from the standard library.

``InitVar`` is not supported. Type checkers see the standard decorator.
"""

from __future__ import annotations

import dataclasses
from dataclasses import MISSING
from functools import partial
from types import MemberDescriptorType
from typing import TYPE_CHECKING, Any, NoReturn

__all__ = ["dataclass"]

_EQUALITY = ("__eq__", "__hash__")
_ORDER = ("__lt__", "__le__", "__gt__", "__ge__")
#: ``copy`` and ``pickle`` need these to fill a frozen instance with slots.
_STATE = ("__getstate__", "__setstate__")

#: Stands in for a missing docstring, which the standard library would make from the signature.
_DOC = "-"

#: The default of a parameter whose value comes from a ``default_factory``.
_FACTORY = object()


class _LazyMethod:
    """A descriptor that replaces itself with the method that the standard library generates."""

    __slots__ = ("_name", "_options", "_owner")

    def __init__(self, owner: type, name: str, options: dict[str, bool]) -> None:
        self._owner, self._name, self._options = owner, name, options

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        cls, name = self._owner, self._name
        method = _make_init(cls) if name == "__init__" else _generate(cls, name, self._options)
        setattr(cls, name, method)
        return method.__get__(instance, owner)


def _make_init(cls: Any) -> Any:
    """Return ``__init__``. It fills slots through their descriptors, which is the quickest way."""
    scope: dict[str, Any] = {"_FACTORY": _FACTORY, "_set": object.__setattr__}
    positional, keywords, body = ["self"], ["*"], ["pass"]
    is_frozen = cls.__dataclass_params__.frozen
    for field in dataclasses.fields(cls):
        parameter = value = name = field.name
        if field.default_factory is not MISSING:
            scope[f"_make_{name}"], parameter = field.default_factory, f"{name}=_FACTORY"
            value = f"_make_{name}()" + (
                f" if {name} is _FACTORY else {name}" if field.init else ""
            )
        elif field.default is not MISSING:
            scope[f"_default_{name}"], parameter = field.default, f"{name}=_default_{name}"
            value = name if field.init else f"_default_{name}"
        elif not field.init:
            continue
        if field.init:
            (keywords if field.kw_only else positional).append(parameter)
        if not is_frozen:
            body.append(f"self.{name} = {value}")
        elif isinstance(slot := vars(cls).get(name), MemberDescriptorType):
            scope[f"_set_{name}"] = slot.__set__
            body.append(f"_set_{name}(self, {value})")
        else:
            body.append(f"_set(self, {name!r}, {value})")
    if hasattr(cls, "__post_init__"):
        body.append("self.__post_init__()")
    parameters = ", ".join(positional + keywords if keywords[1:] else positional)
    exec(f"def __init__({parameters}): {'; '.join(body)}", scope)  # noqa: S102 - names of fields
    scope["__init__"].__qualname__ = f"{cls.__qualname__}.__init__"
    return scope["__init__"]


def _generate(cls: type, name: str, options: dict[str, bool]) -> Any:
    """Return another method, taken from a temporary dataclass with the same fields."""
    twin = dataclasses.make_dataclass(
        cls.__qualname__,
        [(field.name, field.type, field) for field in dataclasses.fields(cls)],
        namespace={"__doc__": _DOC, "__module__": cls.__module__},
        init=False,
        repr=name == "__repr__",
        eq=name in _EQUALITY or name in _ORDER,
        order=name in _ORDER,
        frozen=options["frozen"] and name in ("__hash__", *_STATE),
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
