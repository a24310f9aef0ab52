"""Use cases of scaling: an app's policy, instances for a limited time, and the scaler's writes.

The scaler writes with the least possible stamp, so a caller's concurrent write always wins. The
scaler repeats its own change at its next look.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from cyme.controller.branches import Branches
from cyme.controller.instances import Instances
from cyme.controller.results import Written
from cyme.controller.use_cases import UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict, NotFound, NotSupported
from cyme.models.access import Caller, Role, require
from cyme.models.policies import policy_name, value_of
from cyme.models.records import EPOCH_STAMP, App, Instance, Policy, Queue, QueueName, WorkerSpec
from cyme.models.scaling import MARK, SCALING, Mark, Scaling, changed
from cyme.models.worker_options import own_without_beat
from cyme.peers.remote import remote
from cyme.store.scaling import mark_of, mark_record, scaling_of

#: The scaler copies instances whose code only an administrator may choose.
SCALER: Final = Caller(Role.ADMIN, "the scaler")


class Scalings(UseCases):
    _branches: Branches
    _instances: Instances

    def find(self, app: str) -> tuple[Policy, Scaling] | None:
        """Return the record of an app's policy, and the policy as it applies now."""
        record = self._records.policy(app, SCALING)
        scaling = (scaling_of(self._records, app) or Scaling()).at(self._clock.wall())
        return None if record is None or scaling.bounds is None else (record, scaling)

    def get(self, app: str) -> tuple[Policy, Scaling]:
        found = self.find(self._find.app(app).name)
        if found is None:
            raise NotFound(f"The app {app!r} has no scaling policy.")
        return found

    def mark(self, instance: Instance) -> Mark:
        return mark_of(self._records, instance)

    def put(
        self,
        app: str,
        changes: Mapping[str, float | None],
        *,
        until: float | None = None,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Written[Policy]:
        """Set the policy of an app; ``cyme.models.scaling.changed`` defines how."""
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            record, known = self._find.app(app), self._records.policy(app, SCALING)
            known = known if self.find(app) else None
            check_match("scaling policy", known, if_match)
            before = scaling_of(self._records, app) or Scaling()
            after = changed(before, changes, until, self._clock.wall())
            if known is not None and after == before:
                return Written(known, created=False, changed=False)
            policy = self._writes.policy_with(record, SCALING, after)
            marks = [
                self._marked(each, replace(mark, concurrency=None))
                for each, mark in self._marks(app)
                if mark.concurrency and _pool_limit(before) != _pool_limit(after)
            ]
            self._writes.commit([policy, *marks], deadline)
            self._writes.record("scaling.changed", caller, f"{_described(after)}, set", app=app)
        return Written(policy, created=known is None, changed=True)

    def delete(
        self, app: str, *, caller: Caller, if_match: int | None = None, timeout_s: float
    ) -> None:
        """End the scaling of an app. The instances that the scaler added become ordinary ones."""
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            record, _ = self.get(app)
            check_match("scaling policy", record, if_match)
            self._writes.commit([self._writes.tombstone(record), *self._released(app)], deadline)
            self._writes.record("scaling.ended", caller, "scaling turned off", app=app)

    # --- for a limited time ---------------------------------------------------------------------

    def put_until(
        self,
        until: float | None,
        put: Callable[..., Written[Instance]],
        *arguments: Any,
        caller: Caller,
        timeout_s: float,
        **options: Any,
    ) -> Written[Instance]:
        """Write an instance with ``put``, and make it temporary, or permanent (None).

        An instance that the scaler has added is the caller's from then on.
        """
        require(caller, Role.OPERATOR, "create or change instances")
        written = put(*arguments, caller=caller, timeout_s=timeout_s, **options)
        instance = written.record
        changes = {"until": until, "is_added": False, "is_retiring": False}
        if self._change_mark(instance, changes, timeout_s):
            action = "made permanent" if until is None else f"kept until {_moment(until)}"
            self._record_change(instance, caller, action)
        return written

    def stop_until(
        self, instance: Instance, until: float | None, *, caller: Caller, timeout_s: float
    ) -> None:
        """Set when a stopped instance starts again; None for never."""
        require(caller, Role.OPERATOR, "create or change instances")
        version = 0 if until is None else instance.version
        changes = {"stopped_until": until, "stopped_version": version}
        if self._change_mark(instance, changes, timeout_s) and until is not None:
            self._record_change(instance, caller, f"stopped until {_moment(until)}")

    def _record_change(self, instance: Instance, caller: Caller, action: str) -> None:
        self._writes.record(
            "instance.changed",
            caller,
            action,
            app=instance.app,
            instance=instance.name,
            changed=["until"],
        )

    def end_what_has_expired(self, app: str, *, timeout_s: float) -> None:
        """End expired temporary bounds and stops, and delete unused marks."""
        deadline, now = self._deadlines.after(timeout_s), self._clock.wall()
        for instance, mark in list(self._marks(app)):
            if mark.stopped_until is None or instance.version < mark.stopped_version:
                continue
            if instance.spec.is_enabled is False and mark.stopped_until <= now:
                if self._peers.is_absent(instance.owner):
                    continue
                is_enabled = None if self._find.app(app).spec.is_enabled is not False else True
                self._instances.put(
                    app,
                    instance.name,
                    {"is_enabled": is_enabled},
                    caller=SCALER,
                    timeout_s=timeout_s,
                )
            elif instance.spec.is_enabled is False:
                continue
            self.write_mark(instance, stopped_until=None, stopped_version=0, timeout_s=timeout_s)
        with self._holding(app, deadline):
            policy = self._expired_policy(app, now)
            records = [*policy, *self._unused_marks(app)]
            known = self._records.policy_or_tombstone(app, SCALING)
            if known is not None and known.deleted:  # a step may have raced with the deletion
                records += self._released(app)
            if records:
                self._writes.commit([self._yielding(each) for each in records], deadline)
            if policy:
                self._journal.record("scaling.ended", "the temporary bounds have ended", app=app)

    def _expired_policy(self, app: str, now: float) -> list[Policy]:
        record, scaling = self._records.policy(app, SCALING), scaling_of(self._records, app)
        if record is None or scaling is None or scaling.at(now) == scaling:
            return []
        if scaling.standing is not None:
            return [self._writes.policy_with(self._find.app(app), SCALING, scaling.at(now))]
        if any(mark.is_added for _, mark in self._marks(app)):
            return []
        return [self._writes.tombstone(record)]

    def _unused_marks(self, app: str) -> Iterator[Policy]:
        """Yield the tombstones of marks whose instances are deleted."""
        for record in self._records.policies_of(app, MARK):
            mark = value_of(record, Mark)
            known = self._records.instance_or_tombstone(mark.instance) if mark else None
            # A mark can arrive before its instance.
            if mark and known and (known.generation, known.deleted) > (mark.generation, False):
                yield self._writes.tombstone(record)

    # --- the scaler's writes --------------------------------------------------------------------

    def add_instance(
        self,
        app: App,
        name: str,
        model: Instance | None,
        *,
        queues: tuple[str, ...],
        concurrency: int | None,
        reason: str,
        timeout_s: float,
    ) -> None:
        """Create an instance for the scaler, as a copy of another one if there is a model."""
        spec = replace(model.spec if model else WorkerSpec(), is_enabled=None)
        # Two beats would send each periodic task twice.
        spec = replace(spec, arguments=own_without_beat(spec.arguments, app.spec.arguments))
        older: list[str] = []
        while True:  # placing raises when no branch is left
            branch = self._branches.place(name, spec.over(app.spec), wanted=None, without=older)
            try:
                records = self._peers.ask(
                    branch,
                    self.add_scaled_instance_here,
                    app=app.name,
                    name=name,
                    spec=spec,
                    queues=tuple(map(QueueName, queues)),
                    concurrency=concurrency,
                    context=self._find.context(app.name, queues),
                    timeout_s=timeout_s,
                )
            except NotSupported:
                older.append(branch)
            else:
                break
        self._owners.merge(records)
        self._journal.record("scaling.up", f"added: {reason}", app=app.name, instance=name)

    @remote(writes=True)
    def add_scaled_instance_here(
        self,
        app: str,
        name: str,
        spec: WorkerSpec,
        queues: tuple[QueueName, ...],
        concurrency: int | None,
        context: tuple[App | Queue, ...],
        *,
        timeout_s: float,
    ) -> tuple[Instance | Policy, ...]:
        """Write a new instance and its mark together. Unlike ``put``, it never creates the app."""
        deadline, branches = self._deadlines.after(timeout_s), self._branches
        self._owners.merge(context)
        with self._writes.holding("instance", app, name, deadline):
            home = self._find.app(app)
            if self._records.instance(name) is not None:
                raise Conflict(f"The instance {name!r} was just created by another request.")
            new = self._instances.new_instance(app, name)
            instance = replace(new, spec=spec, queues=queues)
            mark = replace(Mark.blank(instance), is_added=True, concurrency=concurrency)
            records = (self._marked(instance, mark), instance)
            branches.check_room_for_broker(instance, home)
            with branches.room_for(name):
                self._writes.commit(records, deadline)
            self._writes.record("instance.created", SCALER, "created", app=app, instance=name)
        return records

    def write_mark(self, instance: Instance, *, timeout_s: float, **changes: Any) -> None:
        """Change a mark for the scaler."""
        self._change_mark(instance, changes, timeout_s, yields=True)

    def _change_mark(
        self,
        instance: Instance,
        changes: Mapping[str, Any],
        timeout_s: float,
        *,
        yields: bool = False,
    ) -> bool:
        """Change the mark of an instance; return whether it differs now."""
        deadline = self._deadlines.after(timeout_s)
        with self._holding(instance.app, deadline):
            before = mark_of(self._records, instance)
            after = replace(before, **changes)
            if after != before:
                record = self._marked(instance, after)
                self._writes.commit([self._yielding(record) if yields else record], deadline)
        return after != before

    def _marked(self, instance: Instance, mark: Mark) -> Policy:
        known = mark_record(self._records, instance)
        if mark.is_blank and known is not None:
            return self._writes.tombstone(known)
        name = policy_name(MARK, instance.name)
        return self._writes.policy_with(self._find.app(instance.app), name, mark)

    def _yielding(self, record: Policy) -> Policy:
        known = self._records.policy_or_tombstone(record.app, record.name)
        before = EPOCH_STAMP if known is None else known.stamp
        return replace(record, stamp=before.next(0, self._records.branch_id))

    def _marks(self, app: str) -> Iterator[tuple[Instance, Mark]]:
        return ((each, mark_of(self._records, each)) for each in self._records.instances_of(app))

    def _released(self, app: str) -> Iterator[Policy]:
        """Yield the marks as they must be without a policy. A retiring worker still retires."""
        for instance, mark in self._marks(app):
            released = replace(mark, is_added=mark.is_added and mark.is_retiring, concurrency=None)
            if released != mark:
                yield self._marked(instance, released)

    def _holding(self, app: str, deadline: float) -> AbstractContextManager[None]:
        return self._writes.holding("policy", app, SCALING, deadline)


def _pool_limit(scaling: Scaling) -> int | None:
    return scaling.bounds.max_concurrency if scaling.bounds else None


def _described(scaling: Scaling) -> str:
    bounds = scaling.bounds
    assert bounds is not None
    until = "" if scaling.until is None else f" until {_moment(scaling.until)}"
    return f"{bounds.min} to {bounds.max} workers for a wait under {bounds.wait_under_s:g} s{until}"


def _moment(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
