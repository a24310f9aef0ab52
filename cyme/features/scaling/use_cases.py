"""Use cases of scaling: policies, pauses, instances for a limited time, and the scaler's writes.

The scaler writes with the least possible stamp, so a caller's concurrent write always wins. The
scaler repeats its own change at its next look.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from cyme.controller.applications import Applications
from cyme.controller.branches import Branches
from cyme.controller.instances import Instances
from cyme.controller.results import Written
from cyme.controller.use_cases import UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict, NotFound, NotSupported, TooLarge
from cyme.features.scaling.rules.policies import (
    Changes,
    changed,
    changed_group,
    check_maximums,
    check_minimums,
)
from cyme.models.access import Caller, Role, require
from cyme.models.policies import policy_name, value_of
from cyme.models.records import EPOCH_STAMP, App, Instance, Policy, Queue, QueueName, WorkerSpec
from cyme.models.scaling import (
    GROUP_SCALING,
    MARK,
    PAUSE,
    SCALING,
    Bounds,
    GroupScaling,
    Mark,
    Pause,
    Queues,
    Scaling,
    group_of,
)
from cyme.models.worker_options import own_without_beat
from cyme.peers.remote import remote
from cyme.store.scaling import (
    group_policy_name,
    group_scalings_of,
    mark_of,
    mark_record,
    pause_of,
    scaling_of,
)
from cyme.text.words import listed

#: The scaler copies instances whose code only an administrator may choose.
SCALER: Final = Caller(Role.ADMIN, "the scaler")

GROUP_POLICIES_PER_APP_MAX: Final = 100


class Scalings(UseCases):
    _applications: Applications
    _branches: Branches
    _instances: Instances

    def find(self, app: str) -> tuple[Policy, Scaling] | None:
        """Return the record of an app's policy, and the policy as it applies now."""
        record, scaling = self._records.policy(app, SCALING), self.of_app(app)
        return None if record is None or scaling.bounds is None else (record, scaling)

    def get(self, app: str) -> tuple[Policy, Scaling]:
        found = self.find(self._find.app(app).name)
        if found is None:
            raise NotFound(f"The app {app!r} has no scaling policy.")
        return found

    def groups(self, app: str) -> list[tuple[Policy, GroupScaling]]:
        """Return the policies of an app's groups as they apply now, with their records."""
        now = self._clock.wall()
        found = ((record, each.at(now)) for record, each in group_scalings_of(self._records, app))
        return [(record, each) for record, each in found if each.bounds is not None]

    def get_group(self, app: str, queues: Queues) -> tuple[Policy, GroupScaling]:
        groups = self.groups(self._find.app(app).name)
        for record, each in groups:
            if each.queues == queues:
                return record, each
        others = listed([",".join(each.queues) for _, each in groups])
        raise NotFound(
            f"The app {app!r} has no scaling policy for the queues {','.join(queues)!r}."
            + (f" It has one for {others}." if others else "")
        )

    def of_app(self, app: str) -> Scaling:
        """Return an app's policy as it applies now; one without bounds if it has none."""
        return (scaling_of(self._records, app) or Scaling()).at(self._clock.wall())

    def pause_of(self, app: str) -> Pause | None:
        return pause_of(self._records, app, self._clock.wall())

    def mark(self, instance: Instance) -> Mark:
        return mark_of(self._records, instance)

    def put(
        self,
        app: str,
        changes: Changes,
        *,
        until: float | None = None,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Written[Policy]:
        """Set the policy of an app; ``rules.policies`` defines how."""
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            record, known = self._find.app(app), self._records.policy(app, SCALING)
            known = known if self.find(app) else None
            check_match("scaling policy", known, if_match)
            if known is None:
                self._check_versions(record)
            before = scaling_of(self._records, app) or Scaling()
            after = changed(before, changes, until, self._clock.wall())
            if known is not None and after == before:
                return Written(known, created=False, changed=False)
            check_minimums(after, [each for _, each in self.groups(app)], self._clock.wall(), "max")
            policy = self._writes.policy_with(record, SCALING, after)
            marks = self._lowered(app) if _pool_limit(before) != _pool_limit(after) else ()
            self._writes.commit([policy, *marks], deadline)
            action = f"{_described(after.bounds, after.until)}, set"
            self._writes.record("scaling.changed", caller, action, app=app)
        return Written(policy, created=known is None, changed=True)

    def put_group(
        self,
        app: str,
        queues: Queues,
        changes: Changes,
        *,
        until: float | None = None,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Written[Policy]:
        """Set the policy of the workers that consume from exactly some queues."""
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        self._check_queues(app, queues)
        with self._holding(app, deadline):
            record, now = self._find.app(app), self._clock.wall()
            groups = {each.queues: (policy, each) for policy, each in self.groups(app)}
            known, before = groups.pop(queues, (None, GroupScaling(queues=queues)))
            check_match("scaling policy", known, if_match)
            if known is None:
                self._check_versions(record)
            if len(groups) >= GROUP_POLICIES_PER_APP_MAX:
                raise TooLarge(f"{len(groups)} groups of {app!r} have a policy. Delete one first.")
            of_app = self.of_app(app)
            after = changed_group(before, changes, until, now, of_app)
            if after == before and known is not None:
                return Written(known, created=False, changed=False)
            check_minimums(of_app, [*(each for _, each in groups.values()), after], now, "min")
            policy = self._writes.policy_with(record, group_policy_name(queues), after)
            marks = self._lowered(app, queues) if _pool_limit(before) != _pool_limit(after) else ()
            self._writes.commit([policy, *marks], deadline)
            bounds = after.bounds.over(of_app.bounds) if after.bounds else None
            action = f"{', '.join(queues)}: {_described(bounds, after.until)}, set"
            self._writes.record("scaling.changed", caller, action, app=app, queues=list(queues))
        return Written(policy, created=known is None, changed=True)

    def _check_versions(self, app: App) -> None:
        """Raise ``Conflict`` if a branch might scale the app although it cannot run its workers."""
        kind = self._find.broker_of(app).kind
        for info in self._peers.infos():
            if not (info.can_use(kind) or info.is_absent):
                raise Conflict(
                    f"Branch {info.id!r} has Cyme {info.version}, which cannot scale an app on "
                    f"{kind.name}. Upgrade it first."
                )

    def _check_queues(self, app: str, queues: Queues) -> None:
        """Raise ``NotFound`` for a queue that no worker of the app could consume from."""
        find = self._find
        consumed = {name for each in find.instances_of(app) for name in find.queues_consumed(each)}
        for name in sorted(set(queues) - consumed):
            self._applications.learn_queue(app, name)
            find.queue(app, name)

    def delete(
        self,
        app: str,
        *,
        keeps_groups: bool = False,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> None:
        """End the scaling of an app. The instances that the scaler added become ordinary ones.

        With ``keeps_groups``, the groups that have a policy continue to scale.
        """
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            groups = self.groups(app)
            found = self.find(app) if groups and not keeps_groups else self.get(app)
            check_match("scaling policy", found and found[0], if_match)
            ended = [*filter(None, [self._records.policy(app, SCALING)])]
            if keeps_groups:
                check_maximums([each for _, each in groups])
            else:
                ended += [record for record, _ in group_scalings_of(self._records, app)]
            self._end(app, ended, deadline)
            action = "the app's policy deleted" if keeps_groups and groups else "scaling turned off"
            self._writes.record("scaling.ended", caller, action, app=app)

    def delete_group(
        self,
        app: str,
        queues: Queues,
        *,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> None:
        """Leave a group to the app's policy. Without one, its workers become ordinary ones."""
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            record, _ = self.get_group(app, queues)
            check_match("scaling policy", record, if_match)
            self._end(app, [record], deadline)
            action = f"the policy of {', '.join(queues)} deleted"
            self._writes.record("scaling.ended", caller, action, app=app, queues=list(queues))

    def _end(self, app: str, policies: Sequence[Policy], deadline: float) -> None:
        names = {each.name for each in policies}
        left = self._policy_names(app) - names
        records = [*map(self._writes.tombstone, policies)]
        for instance, mark in self._marks(app):
            own = self._group_policy_of(instance)
            if own in left or (own not in names and SCALING not in names and left):
                continue
            # The app's policy may allow a smaller pool. The scaler raises it again if it can.
            after = replace(mark, concurrency=None) if SCALING in left else _released(mark)
            if after != mark:
                records.append(self._marked(instance, after))
        if not left and (pause := self._records.policy(app, PAUSE)):
            records.append(self._writes.tombstone(pause))
        self._writes.commit(records, deadline)

    # --- the pause ------------------------------------------------------------------------------

    def pause(
        self, app: str, *, until: float | None = None, caller: Caller, timeout_s: float
    ) -> None:
        """Retire the workers that the scaler has added, and add none until the app resumes."""
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            if not self.groups(app):
                self.get(app)
            if self.pause_of(app) == Pause(until=until):
                return
            records = [self._writes.policy_with(self._find.app(app), PAUSE, Pause(until=until))]
            for instance, mark in self._marks(app):
                is_retiring = mark.is_retiring or mark.is_added
                if (after := replace(mark, is_retiring=is_retiring, concurrency=None)) != mark:
                    records.append(self._marked(instance, after))
            self._writes.commit(records, deadline)
            action = "paused" if until is None else f"paused until {_moment(until)}"
            self._writes.record("scaling.paused", caller, action, app=app)

    def resume(self, app: str, *, caller: Caller, timeout_s: float) -> None:
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._holding(app, deadline):
            if pause := self._records.policy(self._find.app(app).name, PAUSE):
                self._writes.commit([self._writes.tombstone(pause)], deadline)
                self._writes.record("scaling.resumed", caller, "resumed", app=app)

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
        """End expired temporary bounds, pauses and stops, and delete unused marks."""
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
            expired = list(self._expired(app, now))
            records = [*(each for each, _, _ in expired), *self._unused_marks(app)]
            records += self._left_behind(app)
            if records:
                self._writes.commit([self._yielding(each) for each in records], deadline)
            for _, kind, reason in expired:
                self._journal.record(kind, reason, app=app)

    def _expired(self, app: str, now: float) -> Iterator[tuple[Policy, str, str]]:
        """Yield the next record of each policy whose time has ended, with its event."""
        records, writes, kind = self._records, self._writes, "scaling.ended"
        policies: list[tuple[Policy, Scaling | GroupScaling]] = [*group_scalings_of(records, app)]
        if (own := records.policy(app, SCALING)) and (of_app := scaling_of(records, app)):
            policies.append((own, of_app))
        lasting = {record.name for record, each in policies if each.at(now).bounds}
        for record, scaling in policies:
            if scaling.at(now) == scaling:
                continue
            whose = f" of {', '.join(scaling.queues)}" if isinstance(scaling, GroupScaling) else ""
            reason = f"the temporary bounds{whose} have ended"
            if scaling.standing is not None:
                after = writes.policy_with(self._find.app(app), record.name, scaling.at(now))
                yield after, kind, reason
            # The record stays until its workers have retired, or they would become ordinary ones.
            elif not any(mark.is_added for _, mark in self._uncovered(app, lasting)):
                yield writes.tombstone(record), kind, reason
        if (pause := records.policy(app, PAUSE)) and self.pause_of(app) is None:
            yield writes.tombstone(pause), "scaling.resumed", "the pause has ended"

    def _left_behind(self, app: str) -> Iterator[Policy]:
        """Yield the corrected marks of steps that have raced with the deletion of their policy."""
        for instance, mark in self._uncovered(app, self._policy_names(app)):
            names = (SCALING, self._group_policy_of(instance))
            is_deleted = any(self._records.policy_or_tombstone(app, each) for each in names)
            if is_deleted and _released(mark) != mark:
                yield self._marked(instance, _released(mark))

    def _uncovered(self, app: str, policies: set[str]) -> Iterator[tuple[Instance, Mark]]:
        """Yield the instances to which none of some policies, given by their names, applies."""
        for instance, mark in () if SCALING in policies else self._marks(app):
            # The queues of an instance are unknown while its application loads.
            is_unknown = policies and not self._find.queues_consumed(instance)
            if not is_unknown and self._group_policy_of(instance) not in policies:
                yield instance, mark

    def _policy_names(self, app: str) -> set[str]:
        policies = self._records.policies_of(app)
        return {each.name for each in policies if each.kind in (SCALING, GROUP_SCALING)}

    def _group_policy_of(self, instance: Instance) -> str:
        """Return the name that the policy of an instance's group has, or would have."""
        return group_policy_name(group_of(self._find.queues_consumed(instance)))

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
            branch = self._branches.place(
                name, spec.over(app.spec), wanted=None, without=older, app=app
            )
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

    def _lowered(self, app: str, queues: Queues | None = None) -> Iterator[Policy]:
        """Yield the marks of an app, or of one group, without their raised pools."""
        for instance, mark in self._marks(app):
            if mark.concurrency and queues in (
                None,
                group_of(self._find.queues_consumed(instance)),
            ):
                yield self._marked(instance, replace(mark, concurrency=None))

    def _holding(self, app: str, deadline: float) -> AbstractContextManager[None]:
        return self._writes.holding("policy", app, SCALING, deadline)


def _released(mark: Mark) -> Mark:
    """Return a mark as it must be without a policy. A retiring worker still retires."""
    return replace(mark, is_added=mark.is_added and mark.is_retiring, concurrency=None)


def _pool_limit(scaling: Scaling | GroupScaling) -> int | None:
    return scaling.bounds.max_concurrency if scaling.bounds else None


def _described(bounds: Bounds | None, until: float | None) -> str:
    assert bounds is not None
    end = "" if until is None else f" until {_moment(until)}"
    return f"{bounds.min} to {bounds.max} workers for a wait under {bounds.wait_under_s:g} s{end}"


def _moment(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
