"""Reads the stored groups of an app from the records."""

from __future__ import annotations

from cyme.models.groups import GROUP, Group
from cyme.models.policies import policy_name, value_of
from cyme.models.records import Policy
from cyme.store.records import RecordStore


def group_record(records: RecordStore, app: str, name: str) -> Policy | None:
    return records.policy(app, policy_name(GROUP, name))


def stored_groups(records: RecordStore, app: str) -> dict[str, Group]:
    """Return the groups that an app has had lately, by their names."""
    groups = (value_of(record, Group) for record in records.policies_of(app, GROUP))
    return {group.name: group for group in groups if group is not None}
