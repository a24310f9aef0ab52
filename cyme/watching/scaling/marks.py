"""Reads and writes *marks*: the scaler's notes beside the record of an instance.

The scaler writes with the least possible stamp, so a caller's concurrent write always wins. The
scaler repeats its own change at its next look.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from typing import Any, Final

from cyme.controller.use_cases import UseCases
from cyme.models.access import Caller, Role
from cyme.models.groups import Queues, sorted_queues
from cyme.models.policies import policy_name
from cyme.models.records import EPOCH_STAMP, Instance, Policy
from cyme.models.scaling import (
    GROUP_SCALING,
    MARK,
    SCALING,
    Mark,
)
from cyme.store.scaling import (
    group_policy_name,
    mark_of,
    mark_record,
)
from cyme.values import replace

#: The scaler copies instances whose code only an administrator may choose.
SCALER: Final = Caller(Role.ADMIN, "the scaler")


class Marks(UseCases):
    def holding(self, app: str, deadline: float) -> AbstractContextManager[None]:
        """Lock all scaling policies and marks of an app."""
        return self._writes.holding("policy", app, SCALING, deadline)

    def of_app(self, app: str) -> Iterator[tuple[Instance, Mark]]:
        return ((each, mark_of(self._records, each)) for each in self._records.instances_of(app))

    def change_for_scaler(self, instance: Instance, *, timeout_s: float, **changes: Any) -> None:
        self.change(instance, changes, timeout_s, yields=True)

    def change(
        self,
        instance: Instance,
        changes: Mapping[str, Any],
        timeout_s: float,
        *,
        yields: bool = False,
    ) -> bool:
        """Change the mark of an instance; return whether it differs now."""
        deadline = self._deadlines.after(timeout_s)
        with self.holding(instance.app, deadline):
            before = mark_of(self._records, instance)
            after = replace(before, **changes)
            if after != before:
                record = self.record_of(instance, after)
                self._writes.commit([self.yielding(record) if yields else record], deadline)
        return after != before

    def record_of(self, instance: Instance, mark: Mark) -> Policy:
        """Return the record that gives an instance a mark. A blank mark deletes the stored one."""
        stored = mark_record(self._records, instance)
        if mark.is_blank and stored is not None:
            return self._writes.tombstone(stored)
        name = policy_name(MARK, instance.name)
        return self._writes.policy_with(self._find.app(instance.app), name, mark)

    def yielding(self, record: Policy) -> Policy:
        """Return a record with the least possible stamp."""
        stored = self._records.policy_or_tombstone(record.app, record.name)
        before = EPOCH_STAMP if stored is None else stored.stamp
        return replace(record, stamp=before.next(0, self._records.branch_id))

    def lowered(self, app: str, queues: Queues | None = None) -> Iterator[Policy]:
        """Yield the marks of an app, or of one group, without their raised pools."""
        for instance, mark in self.of_app(app):
            if not mark.concurrency:
                continue
            if queues is None or queues == sorted_queues(self._find.queues_consumed(instance)):
                yield self.record_of(instance, replace(mark, concurrency=None))

    # --- the policies that a mark depends on ----------------------------------------------------

    def policy_names(self, app: str) -> set[str]:
        policies = self._records.policies_of(app)
        return {each.name for each in policies if each.kind in (SCALING, GROUP_SCALING)}

    def group_policy_of(self, instance: Instance) -> str:
        """Return the name that the policy of an instance's group has, or would have."""
        return group_policy_name(sorted_queues(self._find.queues_consumed(instance)))


def without_policy(mark: Mark) -> Mark:
    """Return a mark as it must be without a policy. A retiring worker still retires."""
    return replace(mark, is_added=mark.is_added and mark.is_retiring, concurrency=None)
