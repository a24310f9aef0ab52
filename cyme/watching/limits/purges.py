"""Purges a queue together with its tasks in the lines of limits and pauses.

Apps on one broker may share a queue. A purge deletes the messages of them all, and so their lines.
"""

from __future__ import annotations

import logging
from typing import NamedTuple

from cyme.base.text.words import counted
from cyme.brokers.keys import shares_queues
from cyme.brokers.surveys import LimitReader
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.access import Caller, Role, require
from cyme.peers.remote import remote
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.vitals.use_cases import Vitals

logger = logging.getLogger(__name__)

#: Counting the lines takes at most this part of a purge's time.
COUNTING_PART = 0.25


class Purge(NamedTuple):
    """How many tasks are deleted, and how many have stayed in lines; None if that is unknown."""

    purged: int
    left: int | None = 0


class QueuePurges(UseCases):
    def __init__(
        self, context: Context, vitals: Vitals, limits: AppLimits, limit_reader: LimitReader
    ) -> None:
        super().__init__(context)
        self._vitals = vitals
        self._limits = limits
        self._limit_reader = limit_reader

    def in_lines(self, app: str, queue: str, *, timeout_s: float) -> int | None:
        """Return how many tasks of a queue wait in lines; None if that is unknown."""
        apps = self._limited_apps(app)
        usages = self._limits.usages(apps, timeout_s)
        if len(usages) < len(apps):
            return None
        return sum(each.waiting.get(queue, 0) for of_app in usages.values() for each in of_app)

    def purge(
        self, app: str, queue: str, *, expect: int, caller: Caller, timeout_s: float
    ) -> Purge:
        """Delete the tasks of a queue and of its lines, unless they are many more than expected."""
        require(caller, Role.OPERATOR, "purge queues")
        deadline = self._deadlines.after(timeout_s)
        in_lines = self.in_lines(app, queue, timeout_s=COUNTING_PART * timeout_s)
        if in_lines:  # before anything is deleted
            brokers = (self._find.broker_of(self._find.app(it)) for it in self._limited_apps(app))
            self._peers.check_knows(self._leaders.of(brokers), self.purge_lines_here)
        # Workers move a backlog into its lines quickly, and out of them slowly. So lines come last.
        purged = self._vitals.purge_queue(
            app,
            queue,
            expect=expect,
            in_lines=in_lines or 0,
            caller=caller,
            timeout_s=self._deadlines.left_s(deadline),
        )
        if in_lines is None:  # nobody has compared them with the caller's number
            return Purge(purged, None)
        try:
            for each in self._limited_apps(app):
                purged += self._leaders.ask(
                    self._find.broker_of(self._find.app(each)),
                    self.purge_lines_here,
                    app=each,
                    queue=queue,
                    caller=caller,
                    timeout_s=self._deadlines.left_s(deadline),
                )
        except CymeError as exc:
            logger.warning("cannot purge the lines of the queue %s: %s", queue, exc.detail)
            return Purge(purged, self.in_lines(app, queue, timeout_s=COUNTING_PART * timeout_s))
        return Purge(purged)

    @remote(writes=True, since=(0, 8))
    def purge_lines_here(self, app: str, queue: str, *, caller: Caller, timeout_s: float) -> int:
        require(caller, Role.OPERATOR, "purge queues")
        broker = self._find.broker_of(self._find.app(app))
        limits = self._limits.all(app, removed=True)
        try:
            count = self._limit_reader.purge(broker, app, limits, queue, timeout_s=timeout_s)
        finally:
            self._limits.expire_usage(app)
        if count:
            action = f"{counted(count, 'task')} of queue {queue!r} removed from the lines of limits"
            self._writes.record("queue.purged", caller, action, app=app, queue=queue, count=count)
        return count

    def _limited_apps(self, app: str) -> list[str]:
        """Return the apps with limits for which a queue's name means the same as for this one."""
        broker = self._find.broker_of(self._find.app(app))
        return [
            each
            for each in self._limits.limited_apps()
            if shares_queues(broker, self._find.broker_of(self._find.app(each)))
        ]
