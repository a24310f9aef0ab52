"""Compiles the methods of dataclasses at their first call.

``dataclasses`` writes up to six methods for each class as text, and compiles each by itself. Cyme
has hundreds of dataclasses, so that would take a quarter of a start. Most of the methods are never
called. The text and the compiler stay those of ``dataclasses``, so the methods behave as usual.

This replaces a private function of Python 3.11 and 3.12, which get only security fixes. Later
versions compile all methods of a class in one step, and are left alone.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import partial
from typing import Any

Method = Callable[..., Any]

_COMPILER = "_create_fn"


def compile_at_first_call() -> None:
    """Apply to the dataclasses that are defined from now on. A program calls this once."""
    if compiler := getattr(dataclasses, _COMPILER, None):
        setattr(dataclasses, _COMPILER, partial(_stand_in, compiler))


def _stand_in(compiler: Callable[..., Method], name: str, *text: Any, **scope: Any) -> Method:
    """Return a method that compiles the real one, and gives it its place in the class."""
    method: Method | None = None

    def stand_in(self: object, /, *arguments: Any, **named: Any) -> Any:
        nonlocal method
        if method is None:
            method = compiler(name, *text, **scope)
            _replace(type(self), stand_in, method)
        return method(self, *arguments, **named)

    stand_in.__name__ = name
    return stand_in


def _replace(used_by: type, stand_in: Method, method: Method) -> None:
    """Put a method in the place of its stand-in. That of ``__repr__`` is wrapped, and stays."""
    method.__qualname__ = stand_in.__qualname__  # errors about arguments name the class with it
    for each in used_by.__mro__:
        if vars(each).get(method.__name__) is stand_in:
            setattr(each, method.__name__, method)
