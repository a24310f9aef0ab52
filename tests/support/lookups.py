"""Fakes of the two functions that many parts receive: ``FindApplication`` and ``NamespaceOf``.

A part keeps the function that it was built with. So a test builds it with one of these, and changes
the answers later.
"""

from __future__ import annotations

from cyme.brokers.keys import NamespaceOf
from cyme.models.application import Application, FindApplication, no_application
from cyme.models.records import App, Instance


class FakeFindApplication:
    """A ``FindApplication`` that knows no application, unless it is given another one."""

    def __init__(self, find: FindApplication = no_application) -> None:
        self._find = find

    def answer_with(self, find: FindApplication) -> None:
        self._find = find

    def __call__(self, instance: Instance | None, app: App | None) -> Application | None:
        return self._find(instance, app)


class FakeNamespaceOf:
    """A ``NamespaceOf`` for which each key is its own namespace, until it is given another one."""

    def __init__(self) -> None:
        self._namespace_of: NamespaceOf = str

    def answer_with(self, namespace_of: NamespaceOf) -> None:
        self._namespace_of = namespace_of

    def __call__(self, key: str) -> str:
        return self._namespace_of(key)
