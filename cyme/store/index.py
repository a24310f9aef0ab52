"""All records in memory, and the indexes that make reading them cheap.

No method blocks or switches greenlets. A read always sees the latest write.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any, TypeVar

from cyme.models.records import App, BranchId, Instance, Policy, Queue, Record, Release, Schedule
from cyme.models.releases import is_admitted, released

R = TypeVar("R", App, Queue, Schedule, Instance, Release, Policy)

#: The namespace of a record's name: its kind, and for some kinds its app.
_Room = tuple[type[Record], str]


class RecordIndex:
    """The records of the cluster as the branch ``branch_id`` knows them.

    Lists are sorted by name. Of the getters by name, only ``..._or_tombstone`` returns tombstones.
    """

    def __init__(self, branch_id: str) -> None:
        self.branch_id = BranchId(branch_id)
        self.changes = 0  # grows whenever a record is added, replaced or removed
        self._rooms: dict[_Room, dict[str, Any]] = {}
        self._names_by_app: dict[str, set[str]] = {}
        self._owned: dict[str, set[str]] = {}
        self._release_numbers: dict[str, int] = {}  # the highest of each app
        self._counts: Counter[tuple[type[Record], bool]] = Counter()
        self._released: dict[tuple[str, bool], App] = {}  # by name and admission

    def apps(self) -> list[App]:
        return _living(self._all(App))

    def app(self, name: str) -> App | None:
        return _alive(self.app_or_tombstone(name))

    def app_or_tombstone(self, name: str) -> App | None:
        return self._all(App).get(name)

    def instances(self) -> list[Instance]:
        return _living(self._all(Instance))

    def instance(self, name: str) -> Instance | None:
        return _alive(self.instance_or_tombstone(name))

    def instance_or_tombstone(self, name: str) -> Instance | None:
        return self._all(Instance).get(name)

    def instances_of(self, app: str) -> list[Instance]:
        return self._named(self._names_by_app.get(app, ()))

    def deleted_instances_of(self, app: App) -> list[Instance]:
        """Return the tombstones of an app's instances."""
        deleted = (each for each in self._all(Instance).values() if each.deleted)
        return [it for it in deleted if it.app == app.name and it.created_at >= app.created_at]

    def instances_owned(self, branch: str | None = None) -> list[Instance]:
        """Return the instances that a branch (None: this one) runs."""
        return self._named(self._owned.get(self.branch_id if branch is None else branch, ()))

    def count_owned(self, branch: str) -> int:
        return len(self._owned.get(branch, ()))

    def queues_of(self, app: str) -> list[Queue]:
        return _living(self._all(Queue, app))

    def queue(self, app: str, name: str) -> Queue | None:
        return _alive(self.queue_or_tombstone(app, name))

    def queue_or_tombstone(self, app: str, name: str) -> Queue | None:
        return self._all(Queue, app).get(name)

    def schedules_of(self, app: str) -> list[Schedule]:
        return _living(self._all(Schedule, app))

    def has_schedules(self, app: str) -> bool:
        return any(not each.deleted for each in self._all(Schedule, app).values())

    def schedule(self, app: str, name: str) -> Schedule | None:
        return _alive(self.schedule_or_tombstone(app, name))

    def schedule_or_tombstone(self, app: str, name: str) -> Schedule | None:
        return self._all(Schedule, app).get(name)

    def release(self, app: str) -> Release | None:
        """Return the latest release of an app: the only one that its workers follow."""
        record = self.app(app)
        latest = self.release_or_tombstone(app)
        if record is None or latest is None or latest.app_created_at != record.created_at:
            return None
        return _alive(latest)

    def released_app(self, instance: Instance) -> App | None:
        """Return the app of an instance with the settings of the instance's revision.

        The instances of a revision get the same object, because callers cache by its identity.
        """
        app = self.app(instance.app)
        release = self.release(instance.app)
        if app is None or release is None:
            return app
        key = app.name, is_admitted(release, instance.name)
        if key not in self._released:
            self._released[key] = released(app, release, instance.name)
        return self._released[key]

    def latest_releases(self) -> list[Release]:
        return [each for app in self._release_numbers if (each := self.release(app))]

    def release_or_tombstone(self, app: str) -> Release | None:
        """Return the release with the highest number, even of a deleted app of this name."""
        return self._all(Release, app).get(str(self._release_numbers.get(app)))

    def releases_of(self, app: str) -> list[Release]:
        """Return the releases under the name of an app, the latest first."""
        return sorted(_living(self._all(Release, app)), key=lambda each: -each.number)

    def policies_of(self, app: str, kind: str | None = None) -> list[Policy]:
        """Return the policies of an app, or only those of one kind."""
        names = [name for name, it in self._all(Policy, app).items() if kind in (None, it.kind)]
        policies = (self.policy(app, name) for name in sorted(names))
        return [each for each in policies if each is not None]

    def policy(self, app: str, name: str) -> Policy | None:
        # An earlier Cyme deletes an app without its policies.
        record = self.app(app)
        policy = self.policy_or_tombstone(app, name)
        if record is None or policy is None or policy.app_created_at != record.created_at:
            return None
        return _alive(policy)

    def policy_or_tombstone(self, app: str, name: str) -> Policy | None:
        return self._all(Policy, app).get(name)

    def queues_consumed(self, instance: Instance) -> list[Queue]:
        """Return the declarations of the queues that an instance is to consume from."""
        queues = (self.queue(instance.app, name) for name in instance.queues)
        return [queue for queue in queues if queue is not None]

    def records(self) -> list[Record]:
        """Return all records, tombstones included."""
        return [record for room in self._rooms.values() for record in room.values()]

    def same(self, record: Record) -> Record | None:
        """Return the known record or tombstone with the same key, or None."""
        return self._rooms.get(_room_of(record), {}).get(record.name)

    def count(self, kind: type[Record], *, deleted: bool) -> int:
        """Return the number of tombstones, or of live records, of a kind."""
        return self._counts[kind, deleted]

    def _all(self, kind: type[R], app: str = "") -> Mapping[str, R]:
        return self._rooms.get((kind, app), {})

    def _named(self, names: Collection[str]) -> list[Instance]:
        instances = self._all(Instance)
        return [instances[name] for name in sorted(names)]

    def _put(self, record: Record) -> None:
        """Add a record, replacing the one with the same key."""
        self.changes += 1
        if isinstance(record, App | Release):
            self._released.clear()
        before = self.same(record)
        if before is not None:
            self._counts[type(before), before.deleted] -= 1
        self._counts[type(record), record.deleted] += 1
        self._rooms.setdefault(_room_of(record), {})[record.name] = record
        if isinstance(record, Release) and record.number > self._release_numbers.get(record.app, 0):
            self._release_numbers[record.app] = record.number
        if isinstance(before, Instance):
            _drop(self._names_by_app, before.app, before.name)
            _drop(self._owned, before.owner, before.name)
        if isinstance(record, Instance) and not record.deleted:
            self._names_by_app.setdefault(record.app, set()).add(record.name)
            self._owned.setdefault(record.owner, set()).add(record.name)

    def _remove(self, tombstones: Sequence[Record]) -> None:
        for record in tombstones:
            self.changes += 1
            self._counts[type(record), True] -= 1
            room = self._rooms[_room_of(record)]
            del room[record.name]
            if not room:
                del self._rooms[_room_of(record)]
            if isinstance(record, Release):
                self._released.clear()
                self._release_numbers.pop(record.app, None)
                if room:
                    self._release_numbers[record.app] = max(map(int, room))


def _room_of(record: Record) -> _Room:
    return type(record), "" if isinstance(record, App | Instance) else record.app


def _alive(record: R | None) -> R | None:
    return None if record is None or record.deleted else record


def _living(records: Mapping[str, R]) -> list[R]:
    return [records[name] for name in sorted(records) if not records[name].deleted]


def _drop(names: dict[str, set[str]], key: str, name: str) -> None:
    """Remove a name from an index, and remove its set if that becomes empty."""
    if key in names:
        names[key].discard(name)
        if not names[key]:
            del names[key]
