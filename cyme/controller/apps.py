"""Use cases of apps."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from cyme.base.text.words import listed
from cyme.controller.applications import Applications
from cyme.controller.interfaces import ReleaseStarter
from cyme.controller.proposals import Judge
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import (
    Conflict,
    DeadlineExceeded,
    InvalidRequest,
    Remedy,
    TooLarge,
    UnusableBroker,
    WorkerStartFailed,
)
from cyme.models.access import Caller, Role, require
from cyme.models.changes import what_changed
from cyme.models.records import EPOCH_STAMP, App, AppName, Instance, Record, WorkerSpec
from cyme.peers.remote import remote
from cyme.values import replace

APPS_MAX = 10_000

#: The check of a new app's broker waits this long for its application, in seconds.
LOAD_TIMEOUT_S = 10.0


class Apps(UseCases):
    """An app sets the defaults of its instances, and the broker that they share."""

    def __init__(
        self,
        context: Context,
        applications: Applications,
        release_starter: ReleaseStarter,
        judge: Judge,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._release_starter = release_starter
        self._judge = judge

    def names(self) -> list[str]:
        return [app.name for app in self.all()]

    def all(self) -> list[App]:
        return self._records.apps()

    def put(
        self,
        name: str,
        changes: Mapping[str, object],
        *,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Written[App]:
        """Create or change an app.

        ``changes`` are fields of ``WorkerSpec``. An omitted field is unchanged, and None resets a
        field. An app keeps the broker URL that it was created with, even if that was the default. A
        change that restarts workers starts a release.
        """
        require(caller, Role.OPERATOR, "create or change apps")
        deadline = self._deadlines.after(timeout_s)
        self._applications.learn_serializers(name, None, changes, caller.role)
        with self._writes.holding_app(name, deadline, alone=True):
            before = self._records.app(name)
            check_match("app", before, if_match)
            proposal = self._judge.app(before or self._new_app(name), changes, caller)
            if proposal.record == before:
                return Written(proposal.record, created=False, changed=False)
            proposal.allow(caller)
            after = self._writes.next_version(proposal.record) if before else proposal.record
            changed = what_changed(before.spec if before else WorkerSpec(), after.spec)
            releases = self._release_starter
            release = None if before is None else releases.of_change(before, after, caller.name)
            if release is None:
                self._writes.commit([after], deadline)
            else:
                releases.start(after, release, deadline, after)
            if before is None:
                self._writes.record("app.created", caller, "created", app=name)
            else:
                action = f"{', '.join(changed)} changed" if changed else "URLs confirmed"
                self._writes.record("app.changed", caller, action, app=name, changed=changed)
        return Written(after, created=before is None, changed=True)

    def check_broker(self, name: str, changes: Mapping[str, object], *, caller: Caller) -> None:
        """Refuse a new app whose broker can never work for its application.

        Code that is missing, broken or slow passes, because it may be copied or repaired later.
        """
        require(caller, Role.OPERATOR, "create or change apps")
        if self._records.app(name) is not None:
            return
        proposal = self._judge.app(self._new_app(name), changes, caller)
        proposal.allow(caller)  # loading runs the code
        try:
            spec = proposal.record.spec
            if application := self._applications.load_if_here(spec, LOAD_TIMEOUT_S):
                self._applications.check_senders(spec, application)
        except UnusableBroker as exc:
            raise InvalidRequest(f"The app {name!r} is not created. {exc.detail}") from exc
        except (WorkerStartFailed, DeadlineExceeded):
            return

    def _new_app(self, name: str) -> App:
        if len(self._records.apps()) >= APPS_MAX:
            raise TooLarge(f"There are {APPS_MAX} apps already. Delete one first.")
        return App(
            name=AppName(name),
            spec=WorkerSpec(broker=self._default_broker),
            **self._writes.first_version(self._records.app_or_tombstone(name)),
        )

    def implied(self, name: str, changes: Mapping[str, object]) -> App:
        """Return the app that is created implicitly with its first instance.

        The app has the lowest possible stamp, so any explicit write of the app wins, even a write
        that has not reached this branch yet.
        """
        deleted = self._records.app_or_tombstone(name)
        before = deleted.stamp if deleted is not None else EPOCH_STAMP
        new = self._new_app(name)
        spec = (
            WorkerSpec() if changes.get("celery_app") or changes.get("worker_command") else new.spec
        )
        return replace(new, spec=spec, stamp=before.next(0, self._records.branch_id))

    def delete(
        self,
        name: str,
        *,
        force: bool = False,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> None:
        """Delete an app with its queues and schedules; with ``force``, its instances too.

        This branch deletes the instances of a branch that has failed or left. That branch learns of
        the deletion if it returns.
        """
        require(caller, Role.OPERATOR, "delete apps")
        deadline = self._deadlines.after(timeout_s)
        check_match("app", self._find.app(name), if_match)
        # No lock is held during calls to other branches, which might be waiting for this one.
        gone = self._owners.ask_all(
            self._of_present_branches(self._deletable(name, force=force)),
            self.delete_instances_here,
            deadline=deadline,
            app=name,
            caller=caller,
        )
        with self._writes.holding_app(name, deadline, alone=True):
            app = self._find.app(name)
            check_match("app", app, if_match)
            instances = [i for i in self._deletable(name, force=force) if i.name not in gone]
            self._owners.check_all_mine(self._of_present_branches(instances))
            tombstone = self._writes.tombstone
            queues = map(tombstone, self._records.queues_of(name))
            schedules = map(tombstone, self._records.schedules_of(name))
            releases = map(tombstone, self._records.releases_of(name))
            policies = map(tombstone, self._records.policies_of(name))
            rest: list[Record] = [*queues, *schedules, *releases, *policies, tombstone(app)]
            self._delete(instances, rest, caller, deadline)
            had_user = any(app.spec.user)
            self._writes.record("app.deleted", caller, "deleted", app=name, had_user=had_user)

    @remote(writes=True)
    def delete_instances_here(
        self, app: str, names: tuple[str, ...], *, caller: Caller, timeout_s: float
    ) -> tuple[Instance, ...]:
        """Atomically delete instances of this branch, as part of deleting their app."""
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(app, deadline, alone=True):
            living = [name for name in names if self._records.instance(name) is not None]
            owned = [self._find.owned(name, app) for name in living]
            return self._delete(owned, (), caller, deadline)

    def _delete(
        self, instances: Iterable[Instance], rest: Iterable[Record], caller: Caller, deadline: float
    ) -> tuple[Instance, ...]:
        """Delete instances with their app; ``rest`` has the tombstones of its other records."""
        deleted = tuple(map(self._writes.tombstone, instances))
        self._writes.commit([*deleted, *rest], deadline)
        kind = "instance.deleted"
        action = "deleted with its app"
        for each in deleted:
            self._writes.record(kind, caller, action, app=each.app, instance=each.name)
        return deleted

    def delete_left(self, name: str, *, by: Caller, timeout_s: float) -> None:
        """Delete the records that this branch created in an app that another branch deleted."""
        deadline = self._deadlines.after(timeout_s)
        here = self._records.branch_id
        with self._writes.holding_app(name, deadline, alone=True):
            if self._records.app(name) is not None:
                return  # it was created again
            instances = [i for i in self._records.instances_of(name) if i.owner == here]
            queues = self._records.queues_of(name)
            schedules = self._records.schedules_of(name)
            tombstone = self._writes.tombstone
            rest: list[Record] = [
                *(tombstone(each) for each in queues if each.stamp.origin == here),
                *(tombstone(each) for each in schedules if each.stamp.origin == here),
            ]
            if instances or rest:
                self._delete(instances, rest, by, deadline)

    def _deletable(self, app: str, *, force: bool) -> list[Instance]:
        """Return the instances to delete with an app; raise ``Conflict`` if that needs force."""
        instances = self._records.instances_of(app)
        if instances and not force:
            remedy = Remedy("force")
            raise Conflict(
                f"The app {app!r} has instances: {listed([i.name for i in instances])}. "
                f"Delete them first, or {remedy} to delete them with the app."
            ).suggesting(remedy)
        return instances

    def _of_present_branches(self, instances: Sequence[Instance]) -> list[Instance]:
        return [each for each in instances if not self._peers.is_absent(each.owner)]
