"""Gathers the facts that show whether work comes out, from task events and earlier diagnoses."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial
from typing import Final

from cyme.base.greenlets.cooperation import cooperatively, give_way
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.latest import Latest
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.workflows import workflow_task
from cyme.watching.collecting.collector import LISTENERS_MAX
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.rules import accounts, piles, timed
from cyme.watching.diagnosis.rules.backlog import Backlog
from cyme.watching.diagnosis.rules.case import Case
from cyme.watching.diagnosis.rules.holding import limited
from cyme.watching.diagnosis.rules.inputs import DueStep, Facts
from cyme.watching.diagnosis.rules.open_workflows import OpenWorkflows
from cyme.watching.diagnosis.rules.workflows import due_steps
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues.monitor import QueueMonitor

#: Maximum number of queues whose backlog is remembered.
BACKLOGS_MAX: Final = 2_000

#: So many of a queue's waiting tasks are read, within so many seconds for all queues.
PEEK_MAX: Final = 100
PEEK_S: Final = 0.3


class ProgressFactFinder(UseCases):
    def __init__(
        self, context: Context, telemetry: TaskMonitor, queue_monitor: QueueMonitor
    ) -> None:
        super().__init__(context)
        self._telemetry = telemetry
        self._queue_monitor = queue_monitor
        self._backlogs: Latest[tuple[object, str], Backlog] = Latest(BACKLOGS_MAX)
        self._workflows: Latest[object, OpenWorkflows] = Latest(LISTENERS_MAX)

    def added(self, asked: Asked, facts: Facts) -> Facts:
        """Return the facts of a broker with those of its progress."""
        ledger = self._telemetry.collecting.ledgers().get(asked.key) or TaskLedger()
        locate = cache(self._telemetry.locate)
        recents = list(ledger.recents)
        complete_s = piles.complete_s(facts, recents)
        is_asked = asked.task_filter(lambda task: locate(task.worker_id).app or task.app)
        tasks = ledger.clocks.tasks(filter(is_asked, recents))
        give_way()
        polled = partial(self._queue_monitor.polled, asked.broker)
        progress = accounts.by_queue(facts, tasks, polled, complete_s)
        deadline = self._deadlines.after(PEEK_S)
        for queue in facts.queues:
            case = Case.of(facts, queue)
            left_s = max(0.0, deadline - self._clock.monotonic())
            progress[queue.name] = replace(
                progress[queue.name],
                backlog=self._backlog(asked, case),
                next_names=self._next_names(asked, case, left_s),
            )
        facts = replace(
            facts,
            progress=progress,
            piles=dict(piles.of_names(facts, tasks, complete_s)),
            ended=accounts.ended_lately(facts, tasks, asked.queues),
            failures=accounts.fresh_failures(ledger.outcomes, facts.now),
        )
        give_way()
        facts = replace(
            facts, put_off=accounts.put_off(tasks, facts.now), timed=timed.periods_s(tasks)
        )
        give_way()
        if asked.is_about_all:  # the next step of a workflow may wait in any queue
            facts = replace(facts, due_steps=self._due_steps(tasks, facts.now))
        workflows = self._workflows[asked.place] = self._workflows.get(asked.place, OpenWorkflows())
        return workflows.added(facts, ledger.recents, None if asked.is_about_all else asked.queues)

    def _backlog(self, asked: Asked, case: Case) -> Backlog:
        key = asked.place, case.queue.name
        backlog = self._backlogs.get(key, Backlog())
        is_worth_noting = case.waiting or key in self._backlogs
        if case.queue.depth is not None and is_worth_noting:
            backlog = self._backlogs[key] = backlog.after(case.facts.now, case.waiting)
        return backlog

    def _next_names(self, asked: Asked, case: Case, timeout_s: float) -> frozenset[str] | None:
        """Return the names that wait for a rate limit or a consumer, if the broker shows them."""
        is_limited = any(each.answer and limited(each, each.answer) for each in case.consuming)
        is_unserved = not (case.running or case.unmanaged or case.queue.is_paused)
        if not (is_limited or is_unserved) or not case.queue.depth:
            return None
        if not asked.broker.kind.shows_messages or not timeout_s:
            return None
        try:
            tasks = self._queue_monitor.waiting(
                asked.broker, case.queue.name, count=PEEK_MAX, timeout_s=timeout_s
            )
        except CymeError:
            return None
        return frozenset(each.name for each in tasks if each.name) or None

    def _due_steps(self, tasks: Sequence[SeenTask], now: float) -> tuple[DueStep, ...]:
        if not any(each.plan for each in tasks):
            return ()  # only a plan names a step that has not begun
        locate = cache(self._telemetry.locate)
        steps = (
            workflow_task(each, locate(each.worker_id).app, None)
            for each in cooperatively(tasks)
            if each.plan or each.root or each.parent or each.group
        )
        return tuple(due_steps(steps, now))
