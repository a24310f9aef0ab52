"""Remembers what fleet files have declared, so that a start can tell whether an entry changed."""

from __future__ import annotations

from typing import Final

from cyme.controller.use_cases import UseCases
from cyme.models.limits import TaskLimit
from cyme.models.policies import Declaration, policy_name, value_of
from cyme.models.records import Policy
from cyme.values import replace
from cyme.watching.applying.entries import (
    DECLARATION,
    EntryKey,
    EntryKind,
    StoredDeclaration,
)
from cyme.watching.limits.use_cases import CHANGES_APART_S

WRITE_TIMEOUT_S: Final = 10.0


class Declarations(UseCases):
    def all(self) -> dict[EntryKey, Declaration]:
        """Return the last declaration of each entry, also of one that was deleted since."""
        found: dict[EntryKey, Declaration] = {}
        for app in self._records.apps():
            for record in self._records.policies_of(app.name, DECLARATION):
                if stored := value_of(record, StoredDeclaration):
                    found[EntryKey(app.name, stored.kind, stored.name)] = stored.declaration
            for record in self._records.policies_of(app.name, EntryKind.LIMIT):
                limit = value_of(record, TaskLimit)
                declaration = value_of(record, Declaration)
                if limit and declaration and declaration.declared:
                    found[EntryKey(app.name, EntryKind.LIMIT, limit.task)] = declaration
        return found

    def is_in_effect(self, key: EntryKey) -> bool:
        """Return whether a declared limit or schedule exists, and is no later one of its name."""
        record = self._record(key)
        if record is None:
            return False
        if key.kind is EntryKind.LIMIT:
            limit = value_of(record, TaskLimit)
            return limit is not None and not limit.is_removed
        if key.kind is EntryKind.SCHEDULE:
            schedule = self._records.schedule(key.app, key.name)
            return schedule is not None and schedule.created_at <= record.updated_at
        return False

    def remember(self, key: EntryKey, declaration: Declaration) -> None:
        if key.kind is EntryKind.LIMIT:
            self._store_in_limit(key, declaration)
            return
        stored = StoredDeclaration(kind=key.kind, name=key.name, declaration=declaration)
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding(DECLARATION, key.app, key.name, deadline):
            record = self._record(key)
            is_known = record is not None and value_of(record, StoredDeclaration) == stored
            is_renewed = key.kind is EntryKind.SCHEDULE and not self.is_in_effect(key)
            if is_renewed or not is_known:
                policy = self._writes.policy_with(self._find.app(key.app), _name(key), stored)
                self._writes.commit([policy], deadline)

    def forget(self, key: EntryKey) -> None:
        if key.kind is EntryKind.LIMIT:
            self._store_in_limit(key, Declaration())
            return
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding(DECLARATION, key.app, key.name, deadline):
            if record := self._record(key):
                self._writes.commit([self._writes.tombstone(record)], deadline)

    def _store_in_limit(self, key: EntryKey, declaration: Declaration) -> None:
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding(EntryKind.LIMIT, key.app, key.name, deadline):
            before = self._record(key)
            if before is None or value_of(before, Declaration) == declaration:
                return
            policy = self._writes.policy_with(self._find.app(key.app), before.name, declaration)
            # At a broker the later change wins.
            updated_at = max(policy.updated_at, before.updated_at + CHANGES_APART_S)
            self._writes.commit([replace(policy, updated_at=updated_at)], deadline)

    def _record(self, key: EntryKey) -> Policy | None:
        return self._records.policy(key.app, _name(key))


def _name(key: EntryKey) -> str:
    if key.kind is EntryKind.LIMIT:
        return policy_name(EntryKind.LIMIT.value, key.name)
    return policy_name(DECLARATION, f"{key.kind}/{key.name}")
