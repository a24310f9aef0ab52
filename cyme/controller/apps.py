"""Use cases of apps."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from cyme.application.launch import effective_spec, told_spec
from cyme.controller.owner_calls import names_told
from cyme.controller.results import Written
from cyme.controller.use_cases import UseCases, remote
from cyme.controller.writes import allow_change, check_match
from cyme.errors import Conflict, Fault, InvalidRequest, TooLarge
from cyme.models.access import Caller, Role, require
from cyme.models.application import Said
from cyme.models.changes import spec_with, what_changed
from cyme.models.names import check_name
from cyme.models.parameters import check_changes, check_spec
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    AppName,
    Broker,
    Instance,
    Record,
    WorkerSpec,
)

APPS_MAX = 10_000


class Apps(UseCases):
    """Apps: the defaults of their instances, and the broker that all in them share."""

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
        """Create an app, or change it.

        ``changes`` are fields of ``WorkerSpec``; what is not given stays, None resets. An app keeps
        the URL of the broker that it was created with, be it the default one. A change that
        restarts workers starts a release.
        """
        require(caller, Role.OPERATOR, "create or change apps")
        check_name("app", name)
        check_changes(changes)
        if "queues" in changes:
            raise InvalidRequest.of("queues", "an app consumes from no queues; its instances do")
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(name, deadline, alone=True):
            before = self._records.app(name)
            check_match("app", before, if_match)
            after = self._after(name, before, changes)
            if after == before:
                return Written(after, created=False, changed=False)
            changed = what_changed(before.spec if before else WorkerSpec(), after.spec)
            instances = self._records.instances_of(name)
            check_fits(after, instances, self._default_broker, self._records.said)
            allow_change(caller, {key: changes[key] for key in changed if key in changes})
            releases = self._controller.releases
            release = None if before is None else releases.of_change(before, after, caller.name)
            if release is None:
                self._writes.commit([after], deadline)
            else:
                releases.start(after, release, deadline, after)
            if before is None:
                self._writes.record("app.created", caller, "created", app=name)
            else:
                action = f"{', '.join(changed)} changed"
                self._writes.record("app.changed", caller, action, app=name, changed=changed)
        return Written(after, created=before is None, changed=True)

    def _after(self, name: str, before: App | None, changes: Mapping[str, object]) -> App:
        start = before or self._new_app(name)
        spec = self.spec_after(start, changes)
        if before is None:
            return replace(start, spec=spec)
        return before if spec == before.spec else self._writes.next_version(before, spec=spec)

    def spec_after(self, app: App, changes: Mapping[str, object]) -> WorkerSpec:
        spec = spec_with(app.spec, changes)
        if spec.celery_app is None:
            return replace(spec, broker=spec.broker or self._default_broker)
        if app.spec.celery_app is None and "broker" not in changes:
            return self._left_to_its_application(spec)
        return spec

    def _new_app(self, name: str) -> App:
        if len(self._records.apps()) >= APPS_MAX:
            raise TooLarge(f"There are {APPS_MAX} apps already. Delete one first.")
        return App(
            name=AppName(name),
            spec=WorkerSpec(broker=self._default_broker),
            **self._writes.first_version(self._records.app_or_tombstone(name)),
        )

    def _left_to_its_application(self, spec: WorkerSpec) -> WorkerSpec:
        """Return a spec without the default broker: the application may name one of its own."""
        return replace(spec, broker=None) if spec.broker == self._default_broker else spec

    def implied(self, name: str, changes: Mapping[str, object]) -> App:
        """Return the app that an instance with some changes brings with it.

        Its stamp is the least that there may be: what anybody has said of the app counts more,
        even if this branch has not heard of it yet.
        """
        deleted = self._records.app_or_tombstone(name)
        before = deleted.stamp if deleted is not None else EPOCH_STAMP
        new = self._new_app(name)
        spec = self._left_to_its_application(new.spec) if changes.get("celery_app") else new.spec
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
        """Delete an app, its queues and schedules; with ``force`` its instances too.

        Those of a branch that has failed or left are deleted here. Should that come back, it
        learns so.
        """
        require(caller, Role.OPERATOR, "delete apps")
        deadline = self._deadlines.after(timeout_s)
        check_match("app", self._find.app(name), if_match)
        # No lock is held while others work, as they might wait for this branch meanwhile.
        gone = self._owners.at_all_owners(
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
            rest: list[Record] = [*queues, *schedules, *releases, tombstone(app)]
            self._delete(instances, rest, caller, deadline)
            self._writes.record("app.deleted", caller, "deleted", app=name)

    @remote(writes=True)
    def delete_instances_here(
        self, app: str, names: tuple[str, ...], *, caller: Caller, timeout_s: float
    ) -> tuple[Instance, ...]:
        """Delete instances that this branch owns with their app, all or none."""
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(app, deadline, alone=True):
            living = [name for name in names if self._records.instance(name) is not None]
            owned = [self._find.owned(name, app) for name in living]
            return self._delete(owned, (), caller, deadline)

    def _delete(
        self, instances: Iterable[Instance], rest: Iterable[Record], caller: Caller, deadline: float
    ) -> tuple[Instance, ...]:
        """Delete instances with their app; ``rest`` are the tombstones of what else it had."""
        deleted = tuple(map(self._writes.tombstone, instances))
        self._writes.commit([*deleted, *rest], deadline)
        kind, action = "instance.deleted", "deleted with its app"
        for each in deleted:
            self._writes.record(kind, caller, action, app=each.app, instance=each.name)
        return deleted

    def delete_left(self, name: str, *, by: Caller, timeout_s: float) -> None:
        """Delete what this branch has made in an app that another one has deleted since."""
        deadline, here = self._deadlines.after(timeout_s), self._records.branch_id
        with self._writes.holding_app(name, deadline, alone=True):
            if self._records.app(name) is not None:
                return  # it was created again
            instances = [i for i in self._records.instances_of(name) if i.owner == here]
            queues, schedules = self._records.queues_of(name), self._records.schedules_of(name)
            tombstone = self._writes.tombstone
            rest: list[Record] = [
                *(tombstone(each) for each in queues if each.stamp.origin == here),
                *(tombstone(each) for each in schedules if each.stamp.origin == here),
            ]
            if instances or rest:
                self._delete(instances, rest, by, deadline)

    def _deletable(self, app: str, *, force: bool) -> list[Instance]:
        """Return the instances that are to be deleted with their app, if they may be."""
        instances = self._records.instances_of(app)
        if instances and not force:
            raise Conflict(
                f"The app {app!r} has instances: {names_told([i.name for i in instances])}. "
                "Delete them first, or give force=true to delete all of it."
            )
        return instances

    def _of_present_branches(self, instances: Sequence[Instance]) -> list[Instance]:
        return [each for each in instances if not self._owners.is_absent(each.owner)]


def check_fits(app: App, instances: Sequence[Instance], default_broker: Broker, said: Said) -> None:
    check_spec(app.spec, effective_spec(None, app, default_broker, said), said(app.spec))
    for instance in instances:
        try:
            whole = told_spec(instance, app)
            check_spec(whole, effective_spec(instance, app, default_broker, said), said(whole))
        except InvalidRequest as exc:
            about = f"for the instance {instance.name!r}"
            raise InvalidRequest(
                f"The instance {instance.name!r} would not fit any more: {exc.detail}. "
                "Change it first.",
                [Fault(each.parameter, f"{about}: {each.detail}") for each in exc.faults],
            ) from exc
