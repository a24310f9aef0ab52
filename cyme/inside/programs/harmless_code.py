"""Decides from its source whether a hook leaves ports, locks and files alone. It runs no hook.

A hook is harmless if everything that it calls is known to be: logging, garbage collection, reading,
or resetting a connection. Its own functions are read in the same way. Code behind a constant that
is off does not count. Any other call makes it a possible owner, and so does a missing source.
"""

from __future__ import annotations

import ast
import builtins
import functools
import inspect
import logging
import re
import sys
import textwrap
import types
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

FUNCTIONS_MAX = 40

#: The modules whose functions and classes take nothing that two workers cannot both have.
_MODULES = re.compile(
    r"(_?(collections|datetime|json|random|uuid)|builtins|gc|logging|loguru|math"
    r"|posixpath|re|structlog|time|warnings|numpy\.random|celery\.utils\.(log|collections)"
    r"|celery\.app\.log|sentry_sdk|opentelemetry\.instrumentation|django\.db\.utils)(\.|$)"
)
_NOT_OF_THEM = frozenset({"eval", "exec", "getattr", "__import__", "listen", "open"})
#: Functions and methods that are harmless wherever they come from, by their usual meanings.
_NAMES = re.compile(
    r"debug|info|warning|error|exception|critical|(add|remove)(Handler|Filter)|set(Level|Formatter)"
    r"|dispose|close|close_all|close_old_connections|disconnect|flush|app_context|seed|Path"
    r"|get|getenv|getpid|gethostname|items|keys|values|append|extend|format|join|split|strip"
    r"|lower|upper|startswith|endswith|filter|exists|count|values_list"
    r"|connection_for_read|channel|lrange|llen|create_engine|sessionmaker|__init__"
)
#: The methods of a boot step that take something. Its other methods give that back.
_STEP_METHODS = (
    "__init__", "create", "start", "include", "include_if", "get_consumers",
    "register_with_event_loop",
)  # fmt: skip

_OF_LOGGING = (logging.Filter, logging.Formatter, logging.Handler)

_UNKNOWN = object()


def is_harmless(hook: Any) -> bool:
    """Return whether a signal handler, a method of a loader or a boot step owns nothing."""
    reader = _Reader()
    try:
        if not isinstance(hook, type):
            return reader.is_harmless(hook)
        methods = (getattr(hook, name, None) for name in _STEP_METHODS)
        own = (each for each in methods if each and not _module_of(each).startswith("celery."))
        return all(reader.is_harmless(each, hook) for each in own)
    except Exception:  # noqa: BLE001 - reading an attribute may run any code
        return False


def _module_of(value: Any) -> str:
    """Return the module of a function, or of the object whose method is written in C."""
    owner = getattr(value, "__self__", value)
    of_class = getattr(value, "__objclass__", type(owner))
    return str(getattr(value, "__module__", None) or of_class.__module__)


class _Reader:
    def __init__(self) -> None:
        self._seen: set[types.CodeType] = set()

    def is_harmless(self, function: Any, owner: Any = _UNKNOWN) -> bool:
        if isinstance(function, functools.partial):
            return self.is_harmless(function.func)
        if _MODULES.match(_module_of(function)):
            return getattr(function, "__name__", "") not in _NOT_OF_THEM
        if isinstance(function, type) and issubclass(function, _OF_LOGGING):
            makers = (vars(each).get("__init__") for each in function.__mro__)
            return all(self.is_harmless(each, function) for each in makers if each)
        if isinstance(function, types.MethodType):
            owner = function.__self__
            function = function.__func__
        return self._has_harmless_source(function, owner)

    def _has_harmless_source(self, function: Any, owner: Any) -> bool:
        if not isinstance(function, types.FunctionType) or len(self._seen) > FUNCTIONS_MAX:
            return False
        if function.__code__ in self._seen:
            return True
        self._seen.add(function.__code__)
        definition = ast.parse(textwrap.dedent(inspect.getsource(function.__code__))).body[0]
        if not isinstance(definition, ast.FunctionDef):
            return False
        names = _Names(function, owner)
        return all(self._allows(node, names) for node in names.reachable(definition.body))

    def _allows(self, node: ast.AST, names: _Names) -> bool:
        if isinstance(node, ast.withitem):  # a lock is entered without a call
            return isinstance(node.context_expr, ast.Call)
        if isinstance(node, ast.FunctionDef):
            return not node.decorator_list
        if isinstance(node, (ast.Import, ast.ImportFrom)):  # a first import runs code
            modules = [getattr(node, "module", None) or each.name for each in node.names]
            return all(each in sys.modules or _MODULES.match(each) for each in modules)
        return not isinstance(node, ast.Call) or self._allows_call(node, names)

    def _allows_call(self, node: ast.Call, names: _Names) -> bool:
        handed = (names.value(each) for each in (*node.args, *(it.value for it in node.keywords)))
        if not all(self.is_harmless(each) for each in handed if inspect.isroutine(each)):
            return False
        name = getattr(node.func, "attr", None) or getattr(node.func, "id", "")
        called = names.value(node.func)
        if _NAMES.fullmatch(name) and not _is_of_project(called):
            return True
        return called is not _UNKNOWN and self.is_harmless(called)


def _is_of_project(function: Any) -> bool:
    """Return whether a function is not of a library, so that its name promises nothing."""
    code = getattr(function, "__code__", None)
    library = ("<frozen", str(inspect.getfile(ast)).rpartition("/")[0])
    return code is not None and not (
        "-packages" in code.co_filename or code.co_filename.startswith(library)
    )


class _Names:
    """The values of the names in a function, as far as they are known before it runs."""

    def __init__(self, function: types.FunctionType, owner: Any) -> None:
        code = function.__code__
        cells = zip(code.co_freevars, function.__closure__ or ())  # noqa: B905 - Python 3.8
        self._values = {
            **vars(builtins),
            **function.__globals__,
            **{name: cell.cell_contents for name, cell in cells},
            **dict.fromkeys((*code.co_varnames, *code.co_cellvars), _UNKNOWN),
            **dict.fromkeys(code.co_varnames[: min(1, code.co_argcount)], owner),
        }

    def value(self, node: ast.AST) -> Any:
        if isinstance(node, ast.Name):
            return self._values.get(node.id, _UNKNOWN)
        if isinstance(node, ast.Attribute) and (owner := self.value(node.value)) is not _UNKNOWN:
            is_computed = isinstance(inspect.getattr_static(owner, node.attr, None), property)
            with suppress(Exception):  # a proxy has no value before its worker runs
                return _UNKNOWN if is_computed else getattr(owner, node.attr)
        return _UNKNOWN

    def reachable(self, body: Iterable[ast.AST]) -> Iterator[ast.AST]:
        """Yield the nodes that may run, and learn the names that they import."""
        for node in body:
            is_on = self._truth(node.test) if isinstance(node, ast.If) else None
            if isinstance(node, ast.If) and is_on is not None:
                taken = node.body if is_on else node.orelse
                yield from self.reachable(taken)
                if taken and isinstance(taken[-1], ast.Return):
                    return
                continue
            self._note_import(node)
            yield node
            for _, part in ast.iter_fields(node):  # a return ends only its own block
                parts = part if isinstance(part, list) else [part]
                yield from self.reachable(each for each in parts if isinstance(each, ast.AST))

    def _truth(self, test: ast.AST) -> bool | None:
        """Return the value of a condition on one constant, such as a setting; else None."""
        if isinstance(test, ast.UnaryOp) and isinstance(test.op, ast.Not):
            inner = self._truth(test.operand)
            return None if inner is None else not inner
        name = getattr(test, "attr", None) or getattr(test, "id", "")
        value = self.value(test) if name.isupper() else _UNKNOWN
        return None if value is _UNKNOWN else bool(value)

    def _note_import(self, node: ast.AST) -> None:
        if isinstance(node, ast.Import):
            for each in node.names:
                name = each.name if each.asname else each.name.partition(".")[0]
                self._values[each.asname or name] = sys.modules.get(name, _UNKNOWN)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            for each in node.names:
                module = sys.modules.get(node.module or "")
                self._values[each.asname or each.name] = getattr(module, each.name, _UNKNOWN)
