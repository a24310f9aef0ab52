"""Decides what a start applies of a fleet file, given what the file declared before. No I/O.

Laws:

* While an entry is as it was last applied, its pause stays as it is, and so does a whole limit.
* An entry that is new or has changed is applied in full.
* Only the file that has declared an entry can drop it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence, Set
from hashlib import blake2b

from cyme.client import fleet
from cyme.client.fleet.toml import key_text
from cyme.models.limits import TaskLimit
from cyme.models.policies import Declaration
from cyme.values import replace
from cyme.watching.applying.entries import Entry, EntryKey, EntryKind

Entries = Mapping[EntryKey, Entry]
Declared = Mapping[EntryKey, Declaration]


def entries_of(wanted: fleet.Fleet) -> Entries:
    entries: dict[EntryKey, Entry] = {}
    for name, app in wanted.apps.items():
        entries.update(_entries_of_app(name, app))
    return entries


def _entries_of_app(app_name: str, app: fleet.FleetApp) -> Iterator[tuple[EntryKey, Entry]]:
    for task, parameters in (app.limits or {}).items():
        limit = str(TaskLimit(task=task, **parameters))
        entry = Entry(digest=_digest(parameters), limit=limit)
        yield EntryKey(app_name, EntryKind.LIMIT, task), entry
    for name, parameters in app.queues.items():
        yield EntryKey(app_name, EntryKind.QUEUE, name), Entry(digest=_digest(parameters))
    for name, parameters in (app.schedules or {}).items():
        is_paused = not parameters.get("is_enabled", True)
        entry = Entry(digest=_digest(parameters), is_paused=is_paused)
        yield EntryKey(app_name, EntryKind.SCHEDULE, name), entry
    if app.scaling or app.group_scaling:
        digest = _digest([app.scaling, app.group_scaling, app.is_scaling_paused])
        entry = Entry(digest=digest, is_paused=app.is_scaling_paused)
        yield EntryKey(app_name, EntryKind.SCALING, app_name), entry


def _digest(values: object) -> str:
    text = json.dumps(values, sort_keys=True)
    return blake2b(text.encode(), digest_size=16).hexdigest()


def with_changes_by_hand(
    wanted: fleet.Fleet, current: fleet.Fleet, entries: Entries, declared: Declared
) -> fleet.Fleet:
    """Return the fleet whose plan leaves the pauses and the limits of unchanged entries alone."""
    apps = dict(wanted.apps)
    for key, entry in entries.items():
        is_unchanged = declared.get(key, Declaration()).declared == entry.digest
        if is_unchanged and key.app in current.apps:
            apps[key.app] = _keeping(apps[key.app], current.apps[key.app], key)
    return replace(wanted, apps=apps)


def _keeping(app: fleet.FleetApp, current: fleet.FleetApp, key: EntryKey) -> fleet.FleetApp:
    if key.kind is EntryKind.LIMIT:
        limits = dict(app.limits or {})
        del limits[key.name]
        return replace(app, limits=limits)
    if key.kind is EntryKind.SCALING and (current.scaling or current.group_scaling):
        return replace(app, is_scaling_paused=current.is_scaling_paused)
    schedules = current.schedules or {}
    if key.kind is EntryKind.SCHEDULE and key.name in schedules:
        is_enabled = schedules[key.name].get("is_enabled", True)
        return _with_schedule(app, key.name, is_enabled=is_enabled)
    return app


def with_paused(wanted: fleet.Fleet, tables: Set[str]) -> fleet.Fleet:
    """Return a fleet in which the schedules of some tables are paused."""
    apps = dict(wanted.apps)
    for app_name, app in wanted.apps.items():
        for name in app.schedules or ():
            if f"apps.{key_text(app_name)}.schedules.{key_text(name)}" in tables:
                apps[app_name] = _with_schedule(apps[app_name], name, is_enabled=False)
    return replace(wanted, apps=apps)


def _with_schedule(app: fleet.FleetApp, name: str, *, is_enabled: bool) -> fleet.FleetApp:
    schedules = dict(app.schedules or {})
    parameters = {**schedules[name], "is_enabled": False}
    if is_enabled:
        del parameters["is_enabled"]  # a fleet leaves out the default
    schedules[name] = parameters
    return replace(app, schedules=schedules)


def dropped(entries: Entries, declared: Declared, owner: str) -> list[EntryKey]:
    """Return the entries that the file of ``owner`` once declared, and now lacks."""
    own = [key for key, each in declared.items() if each.declared_by == owner]
    return sorted(key for key in own if key not in entries)


def with_deletions(plan: fleet.Plan, current: fleet.Fleet, keys: Sequence[EntryKey]) -> fleet.Plan:
    """Return a plan that ends with the deletion of some limits and schedules."""
    changes = list(plan.changes)
    for key in keys:
        app = current.apps.get(key.app, fleet.FleetApp())
        section = app.limits if key.kind is EntryKind.LIMIT else app.schedules
        if section and key.name in section:
            kind = fleet.Kind(key.kind)
            found = section[key.name]
            changes.append(fleet.Change(fleet.Action.DELETE, kind, key.app, key.name, found=found))
    return replace(plan, changes=tuple(changes))


def applied_entries(entries: Entries, outcome: fleet.Outcome) -> Entries:
    """Return the entries that need no further change."""
    missing = [*(each.change for each in outcome.failed), *outcome.not_tried]
    left = dict(entries)
    for change in missing:
        if change.kind.value in set(EntryKind):
            name = change.app if change.kind is fleet.Kind.SCALING else change.name
            left.pop(EntryKey(change.app, EntryKind(change.kind), name), None)
    return left
