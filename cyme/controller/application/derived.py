"""Keeps a value that follows from all records and their applications, until one of them changes.

Each branch has the records of the whole cluster. Periodic work that read them all would make an
idle branch cost more with each worker of the other machines.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from cyme.models.application import Application, FindApplication
from cyme.models.records import App, Instance
from cyme.store.index import RecordIndex

T = TypeVar("T")

_Lookup = tuple[Instance | None, App | None, Application | None]


class Derived(Generic[T]):
    """The result of ``derive``, which finds applications through the function that it receives."""

    def __init__(
        self, records: RecordIndex, find: FindApplication, derive: Callable[[FindApplication], T]
    ) -> None:
        self._records = records
        self._find = find
        self._derive = derive
        self._kept: tuple[int, Sequence[_Lookup], T] | None = None

    def get(self) -> T:
        if self._kept is not None:
            changes, lookups, value = self._kept
            if changes == self._records.changes and all(
                self._find(instance, app) is found for instance, app, found in lookups
            ):
                return value
        return self._renew()

    def expire(self) -> None:
        """Derive the value again, because another input has changed."""
        self._kept = None

    def _renew(self) -> T:
        # An application loads without a change of records. One lookup stands for all similar ones.
        lookups: dict[object, _Lookup] = {}

        def find(instance: Instance | None, app: App | None) -> Application | None:
            found = self._find(instance, app)
            settings = instance and instance.spec, app and (app.name, app.spec)
            lookups[settings, id(found)] = instance, app, found
            return found

        changes = self._records.changes
        value = self._derive(find)
        self._kept = changes, list(lookups.values()), value
        return value
