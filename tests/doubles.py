"""Mocks that have only the names and the signatures of the real thing.

They differ from ``create_autospec`` in three ways. They make each attribute at its first use, so a
large class costs no time. They know the attributes that a class's methods assign. And an attribute
or a result is a double of its annotated class, or else has no attributes at all.
"""

import dis
import inspect
import sys
from contextlib import suppress
from functools import cache, partial
from itertools import pairwise
from unittest.mock import Mock, NonCallableMock


def double(real, /, **attributes):
    """Return a double of a module, or of an instance of a class."""
    made = _Double(real)
    for path in attributes:
        name = path.partition(".")[0]
        if name not in _names_of(real):
            raise AttributeError(f"{real} has no attribute {name!r}")
    made.configure_mock(**attributes)
    return made


def recorder(real, /, **behaviour):
    """Return a double of a function or of a class itself. It takes the keywords of a mock."""
    while isinstance(real, _Recorder):
        real = real._real
    return _Recorder(real, **behaviour)


def stub(owner, name, /, **behaviour):
    """Replace a method of an object that ends with the test, and return the method's recorder."""
    assert not inspect.isclass(owner), "use monkeypatch, which undoes the change"
    assert not inspect.ismodule(owner), "use monkeypatch, which undoes the change"
    made = recorder(getattr(owner, name), **behaviour)
    setattr(owner, name, made)
    return made


def spy(owner, name):
    """Like ``stub``, but the method still does its work."""
    return stub(owner, name, wraps=getattr(owner, name))


class _Double(NonCallableMock):
    def __init__(self, real, **options):
        # Cyme adds attributes to the objects of Celery, so only its own classes refuse new ones.
        is_own = getattr(real, "__module__", "").startswith("cyme.")
        options["spec_set" if is_own else "spec"] = _names_of(real)
        vars(self)["_real"] = real
        super().__init__(**options)
        if hasattr(real, "__enter__"):  # each mock has a class of its own
            type(self).__enter__ = lambda it: it
            type(self).__exit__ = lambda *_: None

    @property
    def __class__(self):
        """Let ``isinstance`` accept the double."""
        return self._real if inspect.isclass(self._real) else type(self)

    def _get_child_mock(self, **options):
        name = options["name"]
        if inspect.ismodule(self._real):
            member = getattr(self._real, name)
            return _Recorder(member, **options) if callable(member) else member
        member = inspect.getattr_static(self._real, name, None)
        if isinstance(member, staticmethod | classmethod | type):
            return _Recorder(getattr(self._real, name), **options)
        if callable(member):
            return _Recorder(partial(member, self), **options)
        for base in self._real.__mro__:
            if name in inspect.get_annotations(base):
                return _Double(_annotated_class(base, name), **options)
        return _Double(object, **options)


class _Recorder(Mock):
    def __init__(self, real, **options):
        assert callable(real), f"{real!r} is no function"
        vars(self)["_real"] = real
        vars(self)["_signature"] = None
        vars(self)["__name__"] = getattr(real, "__name__", "")  # remote calls are known by it
        with suppress(ValueError):  # some built-in functions do not tell
            vars(self)["_signature"] = inspect.signature(real)
        super().__init__(spec=_names_of(real) if inspect.isclass(real) else (), **options)

    def __call__(self, /, *args, **kwargs):
        if self._signature is not None:
            self._signature.bind(*args, **kwargs)
        return super().__call__(*args, **kwargs)

    def _get_child_mock(self, **options):
        if "name" in options:
            return _Recorder(getattr(self._real, options["name"]), **options)
        if inspect.isclass(self._real):
            return _Double(self._real, **options)
        function = self._real.func if isinstance(self._real, partial) else self._real
        return _Double(_annotated_class(function, "return"), **options)


def _annotated_class(owner, name):
    found = inspect.get_annotations(owner).get(name)
    if isinstance(found, str):
        found = getattr(sys.modules[owner.__module__], found, None)
    return found if inspect.isclass(found) else object


@cache
def _names_of(real):
    names = set(dir(real))
    for base in getattr(real, "__mro__", ()):
        names.update(inspect.get_annotations(base))
        for method in filter(inspect.isfunction, vars(base).values()):
            names.update(_assigned_by(method))
    return tuple(name for name in names if not name.startswith("__"))


@cache
def _assigned_by(method):
    method = inspect.unwrap(method, stop=lambda it: not inspect.isfunction(it.__wrapped__))
    if dis.opmap["STORE_ATTR"] not in method.__code__.co_code:  # disassembling is slow
        return []
    return [
        store.argval
        for load, store in pairwise(dis.get_instructions(method))
        if store.opname == "STORE_ATTR" and load.argrepr.endswith("self")
    ]
