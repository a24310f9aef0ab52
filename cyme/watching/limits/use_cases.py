"""Use cases of limits over all workers of an app. ``per_worker`` has Celery's own, per worker."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Any, Final

from msgspec import Struct

from cyme.base.greenlets.gather import Results, for_all
from cyme.base.text.words import did_you_mean
from cyme.brokers.surveys import LimitReader
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import BrokerRefused, CymeError, NotFound, Remedy, TooLarge
from cyme.models.access import Caller, Role, require
from cyme.models.limit_warnings import limit_warnings
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.policies import policy_name, value_of
from cyme.models.records import App, Broker, Policy
from cyme.models.running_workers import RunningWorker
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.limits.rules import (
    KIND,
    LIMITS_PER_APP_MAX,
    changed_limit,
    limits_in,
    with_pause,
    without_pause,
)
from cyme.watching.workers.use_cases import Workers

logger = logging.getLogger(__name__)

#: The figures of the broker serve all who ask for this long, in seconds.
FRESH_S: Final = 0.5
#: With very many lines they serve longer, so that reading takes at most this share of the time.
READING_SHARE: Final = 0.2

#: A broker has this long to show whether it permits a limit, in seconds.
PERMISSION_CHECK_TIMEOUT_S: Final = 3.0

#: If an app has only removed limits, and no task has waited for ``SETTLED_AFTER_S``, the broker is
#: asked once in ``SETTLED_FRESH_S``. A dead worker returns its tasks within 90 seconds. Only a
#: worker whose branch is away can add a task later. In seconds.
SETTLED_AFTER_S: Final = 120.0
SETTLED_FRESH_S: Final = 300.0

#: Two changes of a limit differ by this many seconds, so also when rounded to milliseconds.
CHANGES_APART_S: Final = 0.002

APPS_AT_A_TIME: Final = 8


class _Reading(Struct, frozen=True, kw_only=True):
    """The figures of an app's limits; moments are monotonic seconds."""

    at: float
    took_s: float
    policies: Sequence[Policy]
    usages: tuple[LimitUsage, ...]
    empty_since: float  # infinite while the app has a limit or a waiting task

    def is_fresh(self, now: float) -> bool:
        is_settled = self.at - self.empty_since >= SETTLED_AFTER_S
        fresh_s = max(FRESH_S, self.took_s / READING_SHARE)
        return now - self.at < (SETTLED_FRESH_S if is_settled else fresh_s)


class AppLimits(UseCases):
    def __init__(
        self,
        context: Context,
        limit_reader: LimitReader,
        workers: Workers,
        merge_stored: Callable[[Broker, float], object],  # with the rules for attached workers
    ) -> None:
        super().__init__(context)
        self._limit_reader = limit_reader
        self._workers = workers
        self._merge_stored = merge_stored
        self._read: dict[str, _Reading] = {}

    def all(self, app: str, *, removed: bool = False) -> list[TaskLimit]:
        """Return the limits of an app; with ``removed`` also those that tasks may be left of."""
        limits = limits_in(self._records.policies_of(app, KIND))
        return [each for each in limits if removed or not each.is_removed]

    def in_effect(self, app: str) -> list[TaskLimit]:
        """Return the limits of an app, and those that only pause their task."""
        return [each for each in self.all(app, removed=True) if each.has_effect]

    def stored(self, app: str, task: str) -> TaskLimit:
        """Return the limit of a task with its pause; one without effect if there is neither."""
        policy = self._records.policy(app, policy_name(KIND, task))
        return (policy and value_of(policy, TaskLimit)) or TaskLimit(task=task)

    def get(self, app: str, task: str) -> Policy:
        policy = self._policy(self._find.app(app).name, task)
        if policy is None:
            raise NotFound.of("limit", task, Remedy("create-limit", app, task))
        return policy

    def proposal(self, app: str, task: str, changes: Mapping[str, Any]) -> TaskLimit:
        """Return a limit as a change would leave it, or raise the fault of the change."""
        self._check_room(app, task)
        return changed_limit(self.stored(app, task), changes)

    def _check_room(self, app: str, task: str) -> None:
        if not self.stored(app, task).has_effect and len(self.in_effect(app)) >= LIMITS_PER_APP_MAX:
            raise TooLarge(f"The app {app!r} has {LIMITS_PER_APP_MAX} limits already. Delete one.")

    def put(
        self,
        app: str,
        task: str,
        changes: Mapping[str, Any],
        *,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Written[Policy]:
        """Create a limit, or change some of its fields."""
        require(caller, Role.OPERATOR, "change limits")
        deadline = self._deadlines.after(timeout_s)
        self._check_broker(app, self.proposal(app, task, changes), timeout_s)
        with self._writes.holding(KIND, app, task, deadline):
            record = self._find.app(app)
            before = self._policy(app, task)
            check_match(KIND, before, if_match)
            limit = self.proposal(app, task, changes)
            if before is not None and value_of(before, TaskLimit) == limit:
                return Written(before, created=False, changed=False)
            policy = self._policy_with(record, limit)
            self._writes.commit([policy], deadline)
        kind = "limit.created" if before is None else "limit.changed"
        self._writes.record(kind, caller, f"{task} limited to {limit}", app=app, task=task)
        return Written(policy, created=before is None, changed=True)

    def pause(
        self, app: str, task: str, only: str | None, *, caller: Caller, timeout_s: float
    ) -> TaskLimit:
        """Hold back the calls of a task, or ``only`` those with one value. Its numbers stay."""
        require(caller, Role.OPERATOR, "pause tasks")
        deadline = self._deadlines.after(timeout_s)
        self._check_broker(app, with_pause(self.stored(app, task), only), timeout_s)
        with self._writes.holding(KIND, app, task, deadline):
            self._check_room(app, task)
            before = self.stored(app, task)
            limit = with_pause(before, only)
            if limit == before:
                return limit
            self._writes.commit([self._policy_with(self._find.app(app), limit)], deadline)
        action = f"{task} paused for {only}" if only else f"{task} paused"
        self._writes.record("limit.paused", caller, action, app=app, task=task)
        return limit

    def resume(
        self, app: str, task: str, only: str | None, *, caller: Caller, timeout_s: float
    ) -> TaskLimit:
        """End all pauses of a task, or ``only`` that of one value. Its numbers apply again."""
        require(caller, Role.OPERATOR, "resume tasks")
        deadline = self._deadlines.after(timeout_s)
        record = self._find.app(app)
        with self._writes.holding(KIND, app, task, deadline):
            before = self.stored(app, task)
            limit = without_pause(before, only)
            if limit == before:
                return limit
            policies = [self._policy_with(record, limit), *self._oldest_removed(app)]
            self._writes.commit(policies, deadline)
        action = f"{task} resumed for {only}" if only else f"{task} resumed"
        self._writes.record("limit.resumed", caller, action, app=app, task=task)
        return limit

    def _check_broker(self, app: str, limit: TaskLimit, timeout_s: float) -> None:
        """Raise if the broker would refuse the limit. A broker that is away is no obstacle."""
        broker = self._find.broker_of(self._find.app(app))
        timeout_s = min(PERMISSION_CHECK_TIMEOUT_S, timeout_s / 2)
        if not broker.kind.has_limits:
            raise broker.kind.refusal("Limits")
        try:
            ask = self.check_limit_here
            self._leaders.ask(broker, ask, timeout_s=timeout_s, app=app, task=limit.task)
        except BrokerRefused:
            raise
        except CymeError as exc:
            logger.info("The permissions for a limit of %s are not checked: %s", app, exc.detail)

    @remote(writes=False)
    def check_limit_here(self, app: str, task: str, *, timeout_s: float) -> None:
        broker = self._find.broker_of(self._find.app(app))
        self._limit_reader.check(broker, app, TaskLimit(task=task), timeout_s=timeout_s)
        self._merge_stored(broker, timeout_s)  # an unrelated branch may have changed the limit

    @remote(writes=False)
    def pause_reach_here(self, app: str) -> str:  # noqa: ARG002 - a branch of 0.7 sends it
        """Tell a branch of 0.7 that no instance ignores the pause of a task."""
        return ""

    def delete(
        self, app: str, task: str, *, caller: Caller, if_match: int | None = None, timeout_s: float
    ) -> None:
        """Remove a limit. The tasks that wait for it run as workers become free, unless paused."""
        require(caller, Role.OPERATOR, "delete limits")
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding(KIND, app, task, deadline):
            check_match(KIND, self.get(app, task), if_match)
            removed = self._policy_with(
                self._find.app(app), self.stored(app, task).without_numbers()
            )
            self._writes.commit([removed, *self._oldest_removed(app)], deadline)
        action = f"the limit of {task} deleted"
        self._writes.record("limit.deleted", caller, action, app=app, task=task)

    def unknown_name(self, app: str, task: str) -> str:
        """Return a sentence if watched workers of an app run, and none of them has a task."""
        names = {name for each in self._workers.surveyed(app) for name in each.registered}
        if not names or task in names:
            return ""
        return f"No running worker of {app} has a task named {task!r}.{did_you_mean(task, names)}"

    def warning(self, app: str, task: str) -> str:
        """Return why a limit may have no effect; empty if no reason is known."""
        application = self._find_application(None, self._find.app(app))
        if application is not None and application.tasks and task not in application.tasks:
            return f"The application of {app} has no task named {task!r}."
        if application is not None and task in application.own_strategies:
            return (
                f"{task} has its own Strategy. The limit applies only if that passes the messages "
                "on to Celery's default strategy, which celery-batches does not."
            )
        if self._workers.is_watched_app(app):
            with_task = {it.node: it for it in self._consumers_of(app) if task in it.registered}
            return " ".join(limit_warnings(app, with_task, self.stored(app, task)))
        return self._find.missing_addition("limits", [app])

    def _consumers_of(self, app: str) -> list[RunningWorker]:
        """Return an app's watched workers, and those without an app that read one of its queues."""
        queues = {each.name for each in self._records.queues_of(app)}
        return [
            each
            for each in self._workers.surveyed()
            if each.app == app or (not each.announced_app and queues.intersection(each.queues))
        ]

    def cost_warning(self, app: str, limit: TaskLimit) -> str:
        """Return why a limit is costly on the app's broker; empty if it is not."""
        kind = self._find.broker_of(self._find.app(app)).kind
        if not (limit.rate and limit.per and kind.has_costly_rates):
            return ""
        return (
            f"On {kind.name}, a rate for each {limit.per} needs four durable queues for each "
            "value, and three of them stay for the rate's period. For more than some hundred "
            "values, limit the tasks at once instead, or use Redis as the broker."
        )

    def usage(self, app: str, *, timeout_s: float) -> Sequence[LimitUsage]:
        """Return the figures of an app's limits, and of removed ones that tasks are left of.

        An app that has never had a limit costs no call of a branch or a broker.
        """
        if not self.all(app, removed=True):
            return ()
        broker = self._find.broker_of(self._find.app(app))
        return self._leaders.ask(broker, self.limit_usage_here, timeout_s=timeout_s, app=app)

    def expire_usage(self, app: str) -> None:
        """Let the next caller read the figures of an app from its broker."""
        self._read.pop(app, None)

    def limited_apps(self) -> list[str]:
        """Return the apps that have, or had, a limit."""
        return [each.name for each in self._records.apps() if self.all(each.name, removed=True)]

    def usages(self, apps: Sequence[str], timeout_s: float) -> Results[str, Sequence[LimitUsage]]:
        """Return the figures of several apps, and the errors of their brokers."""
        read = partial(self.usage, timeout_s=timeout_s)
        return for_all(apps, read, at_once_max=APPS_AT_A_TIME, timeout_s=timeout_s)

    @remote(writes=False)
    def limit_usage_here(self, app: str, *, timeout_s: float) -> tuple[LimitUsage, ...]:
        reader = self._limit_reader
        limits = self.all(app, removed=True)
        self._read = {name: each for name, each in self._read.items() if self._records.app(name)}
        policies = list(self._records.policies_of(app, KIND))
        last = self._read.get(app)
        if last is not None and last.policies != policies:
            last = None
        if last is not None and last.is_fresh(self._clock.monotonic()):
            return last.usages
        broker = self._find.broker_of(self._find.app(app))
        began = self._clock.monotonic()
        read = zip(limits, reader.usage(broker, app, limits, timeout_s=timeout_s), strict=True)
        usages = tuple(usage for limit, usage in read if usage.waiting or limit.has_effect)
        now = self._clock.monotonic()
        since = inf if usages else min(now, last.empty_since if last else inf)
        self._read[app] = _Reading(
            at=now, took_s=now - began, policies=policies, usages=usages, empty_since=since
        )
        return usages

    def _policy(self, app: str, task: str) -> Policy | None:
        policy = self._records.policy(app, policy_name(KIND, task))
        return None if policy is None or _is_removed(policy) else policy

    def _policy_with(self, app: App, limit: TaskLimit) -> Policy:
        """At a broker the later change wins, so it must be later even if this clock is behind."""
        name = policy_name(KIND, limit.task)
        before = self._records.policy(app.name, name)
        policy = self._writes.policy_with(app, name, limit)
        earliest = before.updated_at + CHANGES_APART_S if before else 0.0
        return replace(policy, updated_at=max(policy.updated_at, earliest))

    def _oldest_removed(self, app: str) -> list[Policy]:
        """Return tombstones for the removed limits beyond the number that an app keeps."""
        removed = filter(_has_no_effect, self._records.policies_of(app, KIND))
        by_age = sorted(removed, key=lambda policy: policy.updated_at)
        return [self._writes.tombstone(each) for each in by_age[:-LIMITS_PER_APP_MAX]]


def _is_removed(policy: Policy) -> bool:
    limit = value_of(policy, TaskLimit)
    return limit is None or limit.is_removed


def _has_no_effect(policy: Policy) -> bool:
    limit = value_of(policy, TaskLimit)
    return limit is None or not limit.has_effect
