"""Writes records durably under their locks, and records who changed them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, TypeVar

from cyme.base.clock import Clock
from cyme.base.greenlets.deadlines import Deadlines
from cyme.controller.results import MUST_BE_NEW
from cyme.errors import PreconditionFailed
from cyme.models import changes
from cyme.models.access import Caller
from cyme.models.policies import content_of
from cyme.models.records import App, Instance, Policy, Queue, Record, Release, Schedule
from cyme.store.journal.log import Journal
from cyme.store.locks import Locks
from cyme.store.records import RecordStore

R = TypeVar("R", App, Queue, Schedule, Instance, Release, Policy)


class Writes:
    """The steps that all writes have in common."""

    def __init__(
        self, *, records: RecordStore, journal: Journal, clock: Clock, deadlines: Deadlines
    ) -> None:
        self._records = records
        self._journal = journal
        self._clock = clock
        self._deadlines = deadlines
        self._locks = Locks(clock)

    def holding_app(
        self, app: str, deadline: float, *, alone: bool = False
    ) -> AbstractContextManager[None]:
        """Lock an app: exclusively (``alone``) to change or delete it, else for its content."""
        return self._locks.hold(("app", app), alone=alone, deadline=deadline)

    @contextmanager
    def holding(
        self, kind: str, app: str, name: str, deadline: float, *, creates_app: bool = False
    ) -> Iterator[None]:
        """Lock one record of an app for a change, and take the app's lock too."""
        # Instance names are unique in the cluster, and other names within their app.
        key = (kind, name) if kind == "instance" else (kind, app, name)
        with (
            self.holding_app(app, deadline, alone=creates_app),
            self._locks.hold(key, alone=True, deadline=deadline),
        ):
            yield

    def first_version(self, deleted: Record | None) -> dict[str, Any]:
        """Return the common fields of a new record; ``deleted`` is its name's tombstone."""
        now = self._clock.wall()
        return {
            "stamp": self._records.next_stamp(),
            "version": deleted.version + 1 if deleted is not None else 1,
            "created_at": now,
            "updated_at": now,
        }

    def next_version(self, record: R, **changed: object) -> R:
        """Return a record with some fields changed, stamped now."""
        stamp = self._records.next_stamp()
        return changes.next_version(record, stamp, self._clock.wall(), **changed)

    def policy_with(self, app: App, name: str, value: object) -> Policy:
        """Return the next version of an app's policy, or its first one, with this value."""
        if before := self._records.policy(app.name, name):
            return self.next_version(before, content=content_of(value, before))
        first = self.first_version(self._records.policy_or_tombstone(app.name, name))
        content = content_of(value)
        since = app.created_at
        return Policy(app=app.name, name=name, content=content, app_created_at=since, **first)

    def without_queue(self, instance: Instance, queue: str) -> Instance:
        queues = tuple(name for name in instance.queues if name != queue)
        return self.next_version(instance, queues=queues)

    def tombstone(self, record: R) -> R:
        return changes.tombstone(record, self._records.next_stamp(), self._clock.wall())

    def commit(self, records: Sequence[Record], deadline: float) -> None:
        self._records.commit(records, self._deadlines.left_s(deadline))

    def record(
        self,
        kind: str,
        caller: Caller,
        action: str,
        *,
        app: str | None = None,
        instance: str | None = None,
        **data: object,
    ) -> None:
        """Record an event: what was done, and by whom."""
        reason = f"{action} by {caller.name}"
        self._journal.record(kind, reason, app=app, instance=instance, by=caller.name, **data)


def check_match(
    kind: str, record: App | Queue | Schedule | Instance | Policy | None, if_match: int | None
) -> None:
    """Check that a record is at the version that the caller has read."""
    if if_match is None or (if_match == MUST_BE_NEW and record is None):
        return
    if record is None:
        raise PreconditionFailed(
            f"If-Match expects version {if_match}, but the {kind} does not exist. To create it, "
            "leave out If-Match."
        )
    if if_match == MUST_BE_NEW:
        raise PreconditionFailed(
            f"The request expects a new {kind}, but {record.name!r} exists already."
        )
    if record.version != if_match:
        raise PreconditionFailed(
            f"The {kind} {record.name!r} is at version {record.version} now, not at {if_match}. "
            "Read it again before you change it."
        )
