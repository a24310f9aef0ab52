"""Stores the groups of watched workers, so that a group outlives its workers and the watch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cyme.base.clock import ExpiryClock
from cyme.base.text.words import first_few
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, NotFound
from cyme.models.access import Caller, Role, require
from cyme.models.groups import GROUP, GROUP_KEPT_S, Group
from cyme.models.policies import policy_name
from cyme.models.running_workers import RunningWorker, groups_of
from cyme.store.groups import group_record, stored_groups
from cyme.watching.watch.rules import group_changes
from cyme.watching.workers.use_cases import Workers

WRITE_TIMEOUT_S: Final = 10.0

_NAMED_MAX: Final = 5


class StoredGroups(UseCases):
    def __init__(self, context: Context, workers: Workers) -> None:
        super().__init__(context)
        self._workers = workers
        self._expiry = ExpiryClock(self._clock, GROUP_KEPT_S)

    def follow(
        self, app: str, workers: Sequence[RunningWorker], ended: Sequence[RunningWorker]
    ) -> None:
        """Store the groups of an app's workers, and forget those that have long had none."""
        running = groups_of(workers, self._clock.wall())
        stored = stored_groups(self._records, app)
        changes = group_changes(stored, running, self._expiry.now(), ended)
        for group in changes.stored:
            self._store(app, group)
        for name in changes.forgotten:
            self._delete(app, name)

    def forget(self, app: str, name: str, *, caller: Caller) -> None:
        """Forget a group that has no worker.

        Raises:
            Conflict: It has workers, which would bring it back.
        """
        require(caller, Role.OPERATOR, "forget groups")
        workers = self._workers.of_app(app)
        if nodes := [each.node for each in workers if each.group == name and each.runs]:
            raise Conflict(
                f"The group {name!r} has workers: {first_few(nodes, most=_NAMED_MAX)}. "
                "Stop them first."
            )
        if group_record(self._records, app, name) is None:
            raise NotFound.of("group", name, f"'cyme get groups -a {app}' lists the groups.")
        self._delete(app, name)
        self._writes.record("group.deleted", caller, f"the group {name} forgotten", app=app)

    def _store(self, app: str, group: Group) -> None:
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding(GROUP, app, group.name, deadline):
            name = policy_name(GROUP, group.name)
            policy = self._writes.policy_with(self._find.app(app), name, group)
            self._writes.commit([policy], deadline)

    def _delete(self, app: str, name: str) -> None:
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding(GROUP, app, name, deadline):
            if record := group_record(self._records, app, name):
                self._writes.commit([self._writes.tombstone(record)], deadline)
