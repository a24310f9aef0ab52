"""Settles the open tasks of the brokers that this branch leads, in rounds.

A verdict is entered only if its task has had no event since the questions began, and if the branch
is not behind with its events.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from math import inf
from typing import Final

from msgspec import Struct, field

from cyme.base.clock import Clock
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.relay import EVENTS_PERIOD_S
from cyme.models.branches import is_before
from cyme.models.records import Broker
from cyme.models.task_events import STARTED, TaskEventKind
from cyme.models.tasks import TaskState
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.attempts.timeline import ROUNDING_S
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.missing_periods import Reason
from cyme.watching.ledger.collected import Collected
from cyme.watching.settling.facts import CALL_TIMEOUT_S, SettlingFacts
from cyme.watching.settling.rules import doubts
from cyme.watching.settling.rules.inputs import Evidence, QuietTask, Signs
from cyme.watching.settling.rules.verdicts import Settlement, verdict_on
from cyme.watching.settling.stored_tasks import stored_tasks
from cyme.watching.tasks.use_cases import TaskReports

SETTLING_PERIOD_S: Final = timer_s(5.0)

#: Seconds between two looks at a broker, unless a worker has ended.
LOOK_PERIOD_S: Final = timer_s(9.0)

#: Seconds between two searches of the history.
STORED_PERIOD_S: Final = 3600.0

#: A second look confirms a verdict after so many seconds.
CONFIRM_S: Final = 3.0

#: On a relayed broker, the last events of an ended worker may wait in files for this many seconds.
UNREAD_S: Final = EVENTS_PERIOD_S + 3.0

#: A branch that is more seconds behind concludes nothing, because a task's end may be unread.
LAG_S_MAX: Final = 0.1

#: One look is about at most this many tasks.
DOUBTED_MAX: Final = 5_000


class _Check(Struct, kw_only=True):
    """What the looks at a task have shown since its latest event, whose number is ``heard``."""

    heard: int
    listed_at: float = -inf
    next_at: float = -inf
    has_lost_its_worker: bool = False
    is_released: bool = False
    verdict: Settlement | None = None
    verdict_at: float = inf


class _Memory(Struct):
    """What remains between two rounds at one broker. The keys are the ids of tasks."""

    checks: dict[str, _Check] = field(default_factory=dict)
    searched_at: float = -inf
    looked_at: float = -inf


class Settling(PeriodicTask):
    def __init__(
        self,
        facts: SettlingFacts,
        telemetry: TaskMonitor,
        reports: TaskReports,
        peers: Peers,
        clock: Clock,
    ) -> None:
        super().__init__(self.settle, period_s=SETTLING_PERIOD_S, what="settling open tasks")
        self._facts = facts
        self._telemetry = telemetry
        self._reports = reports
        self._peers = peers
        self._clock = clock
        self._memories: dict[str, _Memory] = {}

    def settle(self) -> None:
        """Do one round."""
        collecting = self._telemetry.collecting
        keys = collecting.listening()
        self._memories = {key: self._memories.get(key) or _Memory() for key in keys}
        for key, memory in self._memories.items():
            collected = collecting.sink_of(key)
            if collected is not None and _is_up_to_date(collected):
                self._search_history(collected, memory)
                self._settle(collected, memory)

    def _search_history(self, collected: Collected, memory: _Memory) -> None:
        now = self._clock.monotonic()
        if now - memory.searched_at < STORED_PERIOD_S:
            return
        spans, _ = self._telemetry.queries.spans(timeout_s=CALL_TIMEOUT_S)
        is_loading = any(each.reason == Reason.NOT_LOADED for each in spans)

        def is_wanted(row: TaskSnapshot) -> bool:
            is_recent = collected.ledger.recents.find(row.uuid) is not None
            return not is_recent and self._facts.is_of(collected.key, row)

        collected.ledger.stored = {it.uuid: it for it in stored_tasks(self._reports, is_wanted)}
        if not is_loading:  # else the store may have further open tasks
            memory.searched_at = now

    def _settle(self, collected: Collected, memory: _Memory) -> None:
        tasks = list(self._quiet_tasks(collected, memory))
        uuids = {each.task.uuid for each in tasks}
        memory.checks = {uuid: it for uuid, it in memory.checks.items() if uuid in uuids}
        if not tasks:
            return
        released = {uuid for uuid, each in memory.checks.items() if each.is_released}
        signs = replace(self._facts.signs(collected, tasks), released=released)
        by_broker: defaultdict[Broker, list[QuietTask]] = defaultdict(list)
        for each in self._doubted(tasks, signs, memory):
            by_broker[self._facts.broker_of(each.task) or collected.broker].append(each)
        for broker, some in by_broker.items():
            heard = [each.task.heard for each in some]
            evidence = self._facts.evidence(collected.ledger, broker, some, signs)
            unchanged = [it for it, at in zip(some, heard, strict=True) if it.task.heard == at]
            if _is_up_to_date(collected):
                self._judge(collected, memory, unchanged, evidence, signs)

    def _quiet_tasks(self, collected: Collected, memory: _Memory) -> Iterator[QuietTask]:
        ledger = collected.ledger
        ledger.stored = {each.uuid: each for each in ledger.stored_tasks()}
        now = self._clock.wall()
        until = now - doubts.QUIET_S
        followed_since = self._facts.followed_since(ledger)
        tasks = [*ledger.recents.open(), *ledger.lost_tasks(), *ledger.stored.values()]
        for task in cooperatively(tasks):
            check = memory.checks.get(task.uuid)
            if check is not None and check.heard != task.heard:
                del memory.checks[task.uuid]
                check = None
            since = followed_since.get(task.worker_id, inf)
            if check is None and doubts.counts_down(task, since, now):
                continue
            if task.heard_at < until and not task.waits_again:
                yield QuietTask(task, check.listed_at if check else -inf)

    def _doubted(
        self, tasks: Sequence[QuietTask], signs: Signs, memory: _Memory
    ) -> list[QuietTask]:
        """Return the tasks for the next look: those whose worker has ended, and then the others."""
        may_look = self._clock.monotonic() - memory.looked_at >= LOOK_PERIOD_S
        urgent = []
        others = []
        for each in cooperatively(tasks):
            check = memory.checks.get(each.task.uuid)
            is_due = check is None or check.next_at <= self._clock.monotonic()
            is_news = check is None or not check.has_lost_its_worker
            if (is_due or is_news) and doubts.has_lost_its_worker(each, signs):
                urgent.append(each)
            elif may_look and is_due and doubts.is_in_doubt(each, signs):
                others.append(each)
        if others:
            memory.looked_at = self._clock.monotonic()
        return [*urgent, *others][:DOUBTED_MAX]

    # --- verdicts -------------------------------------------------------------------------------

    def _judge(
        self,
        collected: Collected,
        memory: _Memory,
        tasks: Sequence[QuietTask],
        evidence: Evidence,
        before: Signs,
    ) -> None:
        is_relayed = not collected.broker.kind.carries_events
        confirmed = []
        for each in cooperatively(tasks):
            task = each.task
            check = memory.checks.setdefault(task.uuid, _Check(heard=task.heard))
            if evidence.listed.get(task.uuid) == task.worker:
                check.listed_at = before.now
                check.is_released = False
            check.has_lost_its_worker = doubts.has_lost_its_worker(
                each._replace(listed_at=check.listed_at), before
            )
            verdict = self._note(check, each, evidence)
            wait_s = UNREAD_S if is_relayed else 0.0 if verdict and verdict.is_final else CONFIRM_S
            if verdict and self._clock.monotonic() - check.verdict_at >= wait_s:
                confirmed.append((task, check.heard, verdict))
        # On a relayed broker, a branch that is cut off takes the events of its own workers.
        unsure = [it for it, _, verdict in confirmed if is_relayed or not verdict.is_final]
        stored = collected.ledger.stored.keys()
        unsure += (task for task, _, _ in confirmed if task.uuid in stored)
        elsewhere = self._with_later_events(unsure, stored)
        for task, heard, verdict in cooperatively(confirmed):
            if task.heard == heard:
                self._enter(collected, task, verdict, is_known=task.uuid in elsewhere)

    def _note(self, check: _Check, held: QuietTask, evidence: Evidence) -> Settlement | None:
        """Judge a task, and remember since when the verdict has been the same."""
        now = self._clock.monotonic()
        verdict = verdict_on(held, evidence)
        if verdict and verdict.kind is TaskEventKind.UNKNOWN and self._is_upgrading():
            verdict = None
        check.is_released |= verdict is not None and verdict.reason == WhyUnknown.SILENT
        if verdict != check.verdict:
            check.verdict = verdict
            check.verdict_at = now
        is_answered = verdict is None and not evidence.is_broker_away
        check.next_at = now + doubts.pause_s(held.task, evidence.signs.now) if is_answered else now
        return verdict

    def _is_upgrading(self) -> bool:
        """A branch of 0.7 fails on a task whose state is ``UNKNOWN``."""
        return any(is_before(it.version, (0, 8)) for it in self._peers.infos() if not it.is_absent)

    def _enter(
        self, collected: Collected, task: SeenTask, verdict: Settlement, *, is_known: bool
    ) -> None:
        is_stored = collected.ledger.stored.pop(task.uuid, None) is not None
        if is_stored and collected.ledger.recents.find(task.uuid):
            return  # it has had an event after all
        if is_known:
            collected.forget([task.uuid])
        elif verdict.kind is STARTED:
            collected.revive(task)
        else:
            collected.adopt([task] if is_stored else [])
            collected.enter([task.conclusion(verdict.kind, verdict.reason, self._clock.wall())])

    def _with_later_events(self, tasks: Collection[SeenTask], stored: Set[str]) -> set[str]:
        """Return the tasks of which another leader, or the own history, has a later event."""
        since = {task.uuid: task.at + ROUNDING_S for task in tasks}
        has_stored = not stored.isdisjoint(since)
        branches = self._peers.present() if has_stored else self._peers.others() if since else ()
        call = self.tasks_with_news_here
        answers = self._peers.ask_all(branches, call, timeout_s=CALL_TIMEOUT_S, since=since)
        return {uuid for each in answers.values() for uuid in each}

    @remote(writes=False)
    def tasks_with_news_here(
        self, since: Mapping[str, float], *, timeout_s: float
    ) -> tuple[str, ...]:
        """Return the tasks of which this branch has an event after given times."""
        seen = self._telemetry.known.find(tuple(since), timeout_s=timeout_s)
        return tuple(
            each.uuid
            for each in seen
            if each.state == TaskState.SUCCESS or each.at > since[each.uuid]
        )


def _is_up_to_date(collected: Collected) -> bool:
    return collected.is_listening and not collected.is_holding and collected.lag_s <= LAG_S_MAX
