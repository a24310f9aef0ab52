"""Reads an app's scaling policy and the marks of its instances from the records."""

from __future__ import annotations

from cyme.models.policies import policy_name, value_of
from cyme.models.records import Instance, Policy
from cyme.models.scaling import MARK, SCALING, Mark, Scaling
from cyme.store.records import RecordStore


def scaling_of(records: RecordStore, app: str) -> Scaling | None:
    policy = records.policy(app, SCALING)
    return None if policy is None else value_of(policy, Scaling)


def mark_record(records: RecordStore, instance: Instance) -> Policy | None:
    return records.policy(instance.app, policy_name(MARK, instance.name))


def mark_of(records: RecordStore, instance: Instance) -> Mark:
    """Return the mark of an instance; a blank one if it has none."""
    policy = mark_record(records, instance)
    mark = None if policy is None else value_of(policy, Mark)
    is_current = mark is not None and mark.generation == instance.generation
    return mark if mark is not None and is_current else Mark.blank(instance)
