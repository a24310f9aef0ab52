"""Reads an app's scaling policies and the marks of its instances from the records."""

from __future__ import annotations

from cyme.models.groups import Queues
from cyme.models.policies import policy_name, value_of
from cyme.models.records import Instance, Policy
from cyme.models.scaling import (
    GROUP_SCALING,
    MARK,
    PAUSE,
    SCALING,
    GroupScaling,
    Mark,
    Pause,
    Scaling,
)
from cyme.store.records import RecordStore


def scaling_of(records: RecordStore, app: str) -> Scaling | None:
    policy = records.policy(app, SCALING)
    return None if policy is None else value_of(policy, Scaling)


def group_policy_name(queues: Queues) -> str:
    return policy_name(GROUP_SCALING, "\0".join(queues))


def group_scalings_of(records: RecordStore, app: str) -> list[tuple[Policy, GroupScaling]]:
    """Return the policies of an app's groups with their records, sorted by their queues."""
    scalings = (
        (record, scaling)
        for record in records.policies_of(app, GROUP_SCALING)
        if (scaling := value_of(record, GroupScaling))
    )
    return sorted(scalings, key=lambda each: each[1].queues)


def pause_of(records: RecordStore, app: str, now: float) -> Pause | None:
    """Return the pause of an app's scaling, unless it has ended."""
    policy = records.policy(app, PAUSE)
    pause = None if policy is None else value_of(policy, Pause)
    return pause if pause is not None and pause.lasts_at(now) else None


def mark_record(records: RecordStore, instance: Instance) -> Policy | None:
    return records.policy(instance.app, policy_name(MARK, instance.name))


def mark_of(records: RecordStore, instance: Instance) -> Mark:
    """Return the mark of an instance; a blank one if it has none."""
    policy = mark_record(records, instance)
    mark = None if policy is None else value_of(policy, Mark)
    is_current = mark is not None and mark.generation == instance.generation
    return mark if mark is not None and is_current else Mark.blank(instance)
