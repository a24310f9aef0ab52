"""Ends temporary bounds, pauses and stops when their time is over, and removes stale marks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from cyme.controller.instances import Instances
from cyme.controller.use_cases import Context, UseCases
from cyme.models.policies import value_of
from cyme.models.records import Instance, Policy
from cyme.models.scaling import (
    MARK,
    PAUSE,
    SCALING,
    GroupScaling,
    Mark,
    Scaling,
)
from cyme.store.scaling import (
    group_scalings_of,
    pause_of,
    scaling_of,
)
from cyme.watching.scaling.marks import SCALER, Marks, without_policy


class _Expired(NamedTuple):
    """The next record of a policy whose time has ended, and the event that reports it."""

    record: Policy
    kind: str
    reason: str


class Expiry(UseCases):
    def __init__(self, context: Context, instances: Instances, marks: Marks) -> None:
        super().__init__(context)
        self._instances = instances
        self._marks = marks

    def end_what_has_expired(self, app: str, *, timeout_s: float) -> None:
        deadline = self._deadlines.after(timeout_s)
        now = self._clock.wall()
        for instance, mark in list(self._marks.of_app(app)):
            self._end_stop(instance, mark, now, timeout_s)
        with self._marks.holding(app, deadline):
            expired = [*self._expired_bounds(app, now), *self._expired_pause(app)]
            records = [each.record for each in expired]
            records += self._unused_marks(app)
            records += self._left_behind(app)
            if records:
                self._writes.commit([self._marks.yielding(each) for each in records], deadline)
            for each in expired:
                self._journal.record(each.kind, each.reason, app=app)

    def _end_stop(self, instance: Instance, mark: Mark, now: float, timeout_s: float) -> None:
        """Start an instance whose stop has expired, and forget a stop that is over."""
        if mark.stopped_until is None:
            return
        if instance.version < mark.stopped_version:
            return  # the mark has arrived before the record that stops the instance
        if instance.spec.is_enabled is False:
            if now < mark.stopped_until:
                return
            if self._peers.is_absent(instance.owner):
                return
            self._start(instance, timeout_s)
        self._marks.change_for_scaler(
            instance, stopped_until=None, stopped_version=0, timeout_s=timeout_s
        )

    def _start(self, instance: Instance, timeout_s: float) -> None:
        is_app_stopped = self._find.app(instance.app).spec.is_enabled is False
        changes = {"is_enabled": True if is_app_stopped else None}  # None follows the app
        self._instances.put(
            instance.app, instance.name, changes, caller=SCALER, timeout_s=timeout_s
        )

    def _expired_bounds(self, app: str, now: float) -> Iterator[_Expired]:
        records = self._records
        writes = self._writes
        kind = "scaling.ended"
        policies: list[tuple[Policy, Scaling | GroupScaling]] = [*group_scalings_of(records, app)]
        own = records.policy(app, SCALING)
        of_app = scaling_of(records, app)
        if own and of_app:
            policies.append((own, of_app))
        lasting = {record.name for record, each in policies if each.at(now).bounds}
        for record, scaling in policies:
            if scaling.at(now) == scaling:
                continue
            whose = f" of {', '.join(scaling.queues)}" if isinstance(scaling, GroupScaling) else ""
            reason = f"the temporary bounds{whose} have ended"
            if scaling.standing is not None:
                after = writes.policy_with(self._find.app(app), record.name, scaling.at(now))
                yield _Expired(after, kind, reason)
            # The record stays until its workers have retired, or they would become ordinary ones.
            elif not any(mark.is_added for _, mark in self._uncovered(app, lasting)):
                yield _Expired(writes.tombstone(record), kind, reason)

    def _expired_pause(self, app: str) -> Iterator[_Expired]:
        record = self._records.policy(app, PAUSE)
        if record and pause_of(self._records, app, self._clock.wall()) is None:
            yield _Expired(self._writes.tombstone(record), "scaling.resumed", "the pause has ended")

    def _left_behind(self, app: str) -> Iterator[Policy]:
        """Yield the corrected marks of steps that have raced with the deletion of their policy."""
        for instance, mark in self._uncovered(app, self._marks.policy_names(app)):
            names = (SCALING, self._marks.group_policy_of(instance))
            is_deleted = any(self._records.policy_or_tombstone(app, each) for each in names)
            if is_deleted and without_policy(mark) != mark:
                yield self._marks.record_of(instance, without_policy(mark))

    def _uncovered(self, app: str, policies: set[str]) -> Iterator[tuple[Instance, Mark]]:
        """Yield the instances to which none of some policies, given by their names, applies."""
        if SCALING in policies:
            return  # the app's policy applies to all
        for instance, mark in self._marks.of_app(app):
            # The queues of an instance are unknown while its application loads.
            is_unknown = policies and not self._find.queues_consumed(instance)
            if not is_unknown and self._marks.group_policy_of(instance) not in policies:
                yield instance, mark

    def _unused_marks(self, app: str) -> Iterator[Policy]:
        """Yield the tombstones of marks whose instances are deleted."""
        for record in self._records.policies_of(app, MARK):
            mark = value_of(record, Mark)
            if mark is None:
                continue
            instance = self._records.instance_or_tombstone(mark.instance)
            if instance is None:
                continue  # a mark can arrive before its instance
            is_replaced = instance.generation > mark.generation
            is_deleted = instance.generation == mark.generation and instance.deleted
            if is_replaced or is_deleted:
                yield self._writes.tombstone(record)
