"""Use cases of scaling: policies, pauses, and instances for a limited time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from cyme.base.text.words import listed
from cyme.controller.applications import Applications
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import NotFound, TooLarge
from cyme.models.access import Caller, Role, require
from cyme.models.groups import Queues
from cyme.models.records import Instance, Policy
from cyme.models.scaling import (
    PAUSE,
    SCALING,
    Bounds,
    GroupScaling,
    Mark,
    Pause,
    Scaling,
)
from cyme.store.scaling import (
    group_policy_name,
    group_scalings_of,
    mark_of,
    pause_of,
    scaling_of,
)
from cyme.values import replace
from cyme.watching.scaling.marks import Marks, without_policy
from cyme.watching.scaling.rules.policies import (
    Changes,
    changed,
    changed_group,
    check_maximums,
    check_minimums,
)

GROUP_POLICIES_PER_APP_MAX: Final = 100


class Scalings(UseCases):
    def __init__(self, context: Context, applications: Applications, marks: Marks) -> None:
        super().__init__(context)
        self._applications = applications
        self._marks = marks

    def find(self, app: str) -> tuple[Policy, Scaling] | None:
        """Return the record of an app's policy, and the policy as it applies now."""
        record = self._records.policy(app, SCALING)
        scaling = self.of_app(app)
        return None if record is None or scaling.bounds is None else (record, scaling)

    def get(self, app: str) -> tuple[Policy, Scaling]:
        policy = self.find(self._find.app(app).name)
        if policy is None:
            raise NotFound(f"The app {app!r} has no scaling policy.")
        return policy

    def groups(self, app: str) -> list[tuple[Policy, GroupScaling]]:
        """Return the policies of an app's groups as they apply now, with their records."""
        now = self._clock.wall()
        policies = (
            (record, each.at(now)) for record, each in group_scalings_of(self._records, app)
        )
        return [(record, each) for record, each in policies if each.bounds is not None]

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
        with self._marks.holding(app, deadline):
            record = self._find.app(app)
            # The record of an expired policy may still exist, but a caller no longer sees it.
            existing = self._records.policy(app, SCALING) if self.find(app) else None
            check_match("scaling policy", existing, if_match)
            before = scaling_of(self._records, app) or Scaling()
            after = changed(before, changes, until, self._clock.wall())
            if existing is not None and after == before:
                return Written(existing, created=False, changed=False)
            check_minimums(after, [each for _, each in self.groups(app)], self._clock.wall(), "max")
            policy = self._writes.policy_with(record, SCALING, after)
            has_new_limit = _pool_limit(before) != _pool_limit(after)
            marks = self._marks.lowered(app) if has_new_limit else ()
            self._writes.commit([policy, *marks], deadline)
            action = f"{_described(after.bounds, after.until)}, set"
            self._writes.record("scaling.changed", caller, action, app=app)
        return Written(policy, created=existing is None, changed=True)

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
        with self._marks.holding(app, deadline):
            record = self._find.app(app)
            now = self._clock.wall()
            others = {each.queues: (policy, each) for policy, each in self.groups(app)}
            existing, before = others.pop(queues, (None, GroupScaling(queues=queues)))
            check_match("scaling policy", existing, if_match)
            if len(others) >= GROUP_POLICIES_PER_APP_MAX:
                raise TooLarge(f"{len(others)} groups of {app!r} have a policy. Delete one first.")
            of_app = self.of_app(app)
            after = changed_group(before, changes, until, now, of_app)
            if after == before and existing is not None:
                return Written(existing, created=False, changed=False)
            check_minimums(of_app, [*(each for _, each in others.values()), after], now, "min")
            policy = self._writes.policy_with(record, group_policy_name(queues), after)
            has_new_limit = _pool_limit(before) != _pool_limit(after)
            marks = self._marks.lowered(app, queues) if has_new_limit else ()
            self._writes.commit([policy, *marks], deadline)
            bounds = after.bounds.over(of_app.bounds) if after.bounds else None
            action = f"{', '.join(queues)}: {_described(bounds, after.until)}, set"
            self._writes.record("scaling.changed", caller, action, app=app, queues=list(queues))
        return Written(policy, created=existing is None, changed=True)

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
        with self._marks.holding(app, deadline):
            groups = self.groups(app)
            ends_groups = bool(groups) and not keeps_groups
            own = self.find(app) if ends_groups else self.get(app)  # ``get`` raises without one
            check_match("scaling policy", own[0] if own else None, if_match)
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
        with self._marks.holding(app, deadline):
            record, _ = self.get_group(app, queues)
            check_match("scaling policy", record, if_match)
            self._end(app, [record], deadline)
            action = f"the policy of {', '.join(queues)} deleted"
            self._writes.record("scaling.ended", caller, action, app=app, queues=list(queues))

    def _end(self, app: str, policies: Sequence[Policy], deadline: float) -> None:
        """Delete some policies, and correct the marks of the instances that they applied to."""
        ended = {each.name for each in policies}
        left = self._marks.policy_names(app) - ended
        records = [self._writes.tombstone(each) for each in policies]
        for instance, mark in self._marks.of_app(app):
            own = self._marks.group_policy_of(instance)
            if own in left:
                continue  # the policy of its group still applies
            has_lost_policy = own in ended or SCALING in ended
            if left and not has_lost_policy:
                continue
            # The app's policy may allow a smaller pool. The scaler raises it again if it can.
            after = replace(mark, concurrency=None) if SCALING in left else without_policy(mark)
            if after != mark:
                records.append(self._marks.record_of(instance, after))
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
        with self._marks.holding(app, deadline):
            if not self.groups(app):
                self.get(app)  # raises if there is nothing to pause
            if self.pause_of(app) == Pause(until=until):
                return
            records = [self._writes.policy_with(self._find.app(app), PAUSE, Pause(until=until))]
            for instance, mark in self._marks.of_app(app):
                is_retiring = mark.is_retiring or mark.is_added
                after = replace(mark, is_retiring=is_retiring, concurrency=None)
                if after != mark:
                    records.append(self._marks.record_of(instance, after))
            self._writes.commit(records, deadline)
            action = "paused" if until is None else f"paused until {_moment(until)}"
            self._writes.record("scaling.paused", caller, action, app=app)

    def resume(self, app: str, *, caller: Caller, timeout_s: float) -> None:
        require(caller, Role.OPERATOR, "scale apps")
        deadline = self._deadlines.after(timeout_s)
        with self._marks.holding(app, deadline):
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
        if self._marks.change(instance, changes, timeout_s):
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
        has_changed = self._marks.change(instance, changes, timeout_s)
        if has_changed and until is not None:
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


def _pool_limit(scaling: Scaling | GroupScaling) -> int | None:
    return scaling.bounds.max_concurrency if scaling.bounds else None


def _described(bounds: Bounds | None, until: float | None) -> str:
    assert bounds is not None
    end = "" if until is None else f" until {_moment(until)}"
    return f"{bounds.min} to {bounds.max} workers for a wait under {bounds.wait_under_s:g} s{end}"


def _moment(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
