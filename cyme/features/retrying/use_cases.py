"""Use cases that run failed tasks again, from their original messages.

Workers keep the messages of failed tasks at their broker. The event leader of a broker processes
them, one retry at a time, and selects the tasks by their events. A retry by id enters at ``by_id``.

The remote calls name their filter ``wanted``, which is on the wire.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain
from typing import Final, Protocol
from uuid import uuid4

import gevent
from gevent.event import AsyncResult
from gevent.pool import Group

from cyme.brokers.keys import broker_key, queues_at, shares_queues
from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, DeadlineExceeded, Unavailable
from cyme.features.retrying import rules
from cyme.features.retrying.facts import RetryFacts
from cyme.features.retrying.rules import RetryState, TaskRetry
from cyme.features.retrying.run import RetryRun
from cyme.features.tasks.reach import LISTED_MAX
from cyme.models.access import Caller, Role, require
from cyme.models.records import BranchId, Broker
from cyme.models.tasks import KeptDetails
from cyme.monitoring.attempts.attempt import operators_note
from cyme.monitoring.listing.filters import TaskFilter
from cyme.monitoring.tasks import TaskMonitor
from cyme.peers.remote import remote
from cyme.text.words import counted
from cyme.values import replace

logger = logging.getLogger(__name__)

#: How long a request waits for a short retry, so that the reply has its result, in seconds.
SHORT_RETRY_S: Final = 5.0

#: Number of its own retries that a branch remembers.
REMEMBERED_MAX: Final = 20

#: Timeout for all branches to report their retries, in seconds.
LIST_RETRIES_S: Final = 2.0

RATE_DEFAULT: Final = 50.0

#: Takes the details of kept tasks by their ids, and returns the ids of those to send.
Choice = Callable[[Mapping[str, KeptDetails]], Collection[str]]

#: The fraction of a request's time that such a choice may take.
CHOICE_PART: Final = 0.8


class FailedChords(Protocol):
    """What a retry by filter needs of ``features.workflows``."""

    def reopen_for(self, kept: Mapping[str, KeptDetails], *, is_dry_run: bool) -> set[str]:
        """Reopen the chords that wait only for some kept tasks, and return their tasks' ids."""


class TaskRetries(UseCases):
    def __init__(
        self,
        context: Context,
        chords: FailedChords,
        facts: RetryFacts,
        telemetry: TaskMonitor,
        gateway: TaskGateway,
    ) -> None:
        super().__init__(context)
        self._chords = chords
        self._facts = facts
        self._telemetry = telemetry
        self._gateway = gateway
        self._retries: dict[str, TaskRetry] = {}
        self._running: dict[str, RetryRun] = {}
        self._reserved: list[Broker] = []
        self._greenlets = Group()
        self._greenlet_of: dict[str, gevent.Greenlet] = {}

    def stop(self, timeout_s: float) -> None:
        """Stop all retries because this branch stops. Unsent tasks stay at the broker."""
        self._greenlets.kill(timeout=timeout_s)

    def retry_all(
        self,
        task_filter: TaskFilter,
        *,
        rate: float,
        dry_run: bool,
        caller: Caller,
        timeout_s: float,
    ) -> Sequence[TaskRetry]:
        """Run all matching failed tasks again, or count them.

        At most ``rate`` tasks are sent per second. Returns the progress on each broker. The retry
        continues in the background, and a broker has only one retry at a time.
        """
        require(caller, Role.OPERATOR, "run tasks again")
        if not dry_run:  # the sending branch records the end, but it may die first
            action = "retry of failed tasks requested"
            self._writes.record("tasks.retry-asked", caller, action, app=caller.app)
        return self.ask_leaders(
            task_filter, rate=0.0 if dry_run else rate, caller=caller, timeout_s=timeout_s
        )

    def ask_leaders(
        self,
        task_filter: TaskFilter,
        *,
        uuid: str | None = None,
        rate: float,
        caller: Caller,
        timeout_s: float,
    ) -> Sequence[TaskRetry]:
        """Have the event leader of each broker of a filter begin a retry."""
        require(caller, Role.OPERATOR, "run tasks again")
        by_broker: dict[tuple[str, str], TaskRetry] = {}
        for broker in self._facts.brokers_of(task_filter):
            _, scope = queues_at((broker_key(broker), broker.options))  # a key prefix, or an app
            if (broker.masked_url, scope) in by_broker:
                continue  # a leader answers for all brokers that share their queues
            retries = self._leaders.ask(
                broker,
                self.retry_on_broker_here,
                broker=broker,
                wanted=task_filter,
                uuid=uuid,
                rate=rate,
                caller=caller,
                timeout_s=timeout_s,
            )
            by_broker |= {(each.broker, scope): each for each in retries}
        return list(by_broker.values())

    @remote(writes=True)
    def retry_on_broker_here(
        self,
        broker: Broker,
        wanted: TaskFilter,
        uuid: str | None,
        rate: float,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> tuple[TaskRetry, ...]:
        """Run the failed tasks of one broker again.

        With ``uuid``, only that task is retried, whatever its events show, unless it failed before
        ``wanted.since``. A ``rate`` of 0 only counts.
        """
        in_use = self._facts.brokers_of(wanted)
        # This branch may reach the same queues under another URL, or not know the broker yet.
        same = [each for each in in_use if shares_queues(each, broker, self._namespace_of)]
        return self._retry_on(same or [broker], wanted, uuid, rate, caller, timeout_s)

    def _retry_on(
        self,
        brokers: Sequence[Broker],
        task_filter: TaskFilter,
        uuid: str | None,
        rate: float,
        caller: Caller,
        timeout_s: float,
    ) -> tuple[TaskRetry, ...]:
        self._check_free(brokers, caller)
        begun = [self._start(broker, task_filter, uuid, rate, caller) for broker in brokers]
        greenlets = [greenlet for _, greenlet in begun]
        # Wait for a single task or a count. A longer retry is reported while it runs.
        if uuid is not None or not rate:
            gevent.joinall(greenlets, timeout=min(SHORT_RETRY_S, timeout_s / 2))
        return tuple(self._progress_of(retry) for retry, _ in begun)

    def retry_chosen(
        self,
        broker: Broker,
        uuids: Collection[str],
        choose: Choice,
        *,
        rate: float,
        caller: Caller,
        timeout_s: float,
    ) -> TaskRetry:
        """Retry on this branch the tasks that ``choose`` takes from those that are kept.

        No other retry runs between the choice and the sending. ``choose`` must make the chords of
        its tasks wait for them. If it raises, so does this, and nothing is sent.
        """
        self._check_free([broker], caller)
        chosen = AsyncResult()

        def select(run: RetryRun) -> None:
            run.select(uuids)
            late = DeadlineExceeded("The check took too long, so nothing was sent. Try again.")
            try:
                with gevent.Timeout(timeout_s * CHOICE_PART, late):
                    run.select(choose(run.details()))
            except CymeError as exc:
                chosen.set_exception(exc)
                raise
            chosen.set()

        retry_id, greenlet = self._start(broker, TaskFilter(), None, rate, caller, select)
        gevent.wait([chosen, greenlet], timeout=timeout_s, count=1)
        if not chosen.ready():
            reason = self._progress_of(retry_id).reason or "the retry was stopped"
            raise Conflict(f"Nothing was sent: {reason}.")
        chosen.get()  # raises what ``choose`` has raised
        greenlet.join(timeout=min(SHORT_RETRY_S, timeout_s * (1 - CHOICE_PART) / 2))
        return self._progress_of(retry_id)

    def kept_details(
        self, broker: Broker, uuid: str, *, caller: Caller, timeout_s: float
    ) -> KeptDetails | None:
        """Read a task's kept message with its whole arguments, in turn with the retries."""
        self._check_free([broker], caller)
        found: dict[str, KeptDetails] = {}

        def select(run: RetryRun) -> None:
            found.update(run.details(is_whole=True))
            run.select(())

        retry_id, greenlet = self._start(broker, TaskFilter(), uuid, 0.0, caller, select)
        greenlet.join(timeout=timeout_s * CHOICE_PART)
        greenlet.kill(timeout=timeout_s * (1 - CHOICE_PART) / 2)
        reading = self._retries[retry_id]
        if greenlet.dead:
            del self._retries[retry_id]  # it was no retry
        if not found and reading.state is not RetryState.DONE:
            why = reading.reason or "The broker took too long."
            raise Unavailable(f"The kept messages cannot be read. {why}")
        return found.get(uuid)

    @contextmanager
    def turn(self, broker: Broker) -> Iterator[None]:
        """Let no retry begin on a broker during a block. Raises ``Conflict`` if one runs."""
        self._check_unused([broker])
        self._reserved.append(broker)
        try:
            yield
        finally:
            self._reserved.remove(broker)

    def _check_free(self, brokers: Sequence[Broker], caller: Caller) -> None:
        require(caller, Role.OPERATOR, "run tasks again")
        self._check_unused(brokers)

    def _check_unused(self, brokers: Sequence[Broker]) -> None:
        for reserved in self._reserved:
            if any(shares_queues(reserved, each, self._namespace_of) for each in brokers):
                raise Conflict(
                    f"The deletion of an app is reading the failed tasks on the broker "
                    f"{reserved.masked_url}. Try again."
                )
        for run in self._running.values():
            if any(shares_queues(run.broker, each, self._namespace_of) for each in brokers):
                raise Conflict(
                    f"A retry is already under way on the broker {run.broker.masked_url}. Wait "
                    "until it ends (GET /cluster/tasks/retry/)."
                )

    def retries(self) -> Sequence[TaskRetry]:
        """Return the latest retries of all branches, the newest first."""
        answers = self._peers.ask_all(
            self._peers.present(), self.task_retries_here, timeout_s=LIST_RETRIES_S
        )
        return sorted(chain(*answers.values()), key=lambda each: each.began_at, reverse=True)

    @remote(writes=False)
    def task_retries_here(self) -> tuple[TaskRetry, ...]:
        return tuple(self._progress_of(retry) for retry in self._retries)

    def stop_all(self, *, caller: Caller, timeout_s: float) -> Sequence[TaskRetry]:
        """Stop the caller's running retries on all branches. Unsent tasks stay at the broker."""
        require(caller, Role.OPERATOR, "run tasks again")
        running = (each for each in self.retries() if each.state is RetryState.RUNNING)
        branches = {each.branch for each in running if each.is_for(caller)}
        stopped: list[TaskRetry] = []
        for branch in sorted(branches):
            stopped += self._peers.ask(
                BranchId(branch), self.stop_retries_here, caller=caller, timeout_s=timeout_s
            )
        return stopped

    @remote(writes=True)
    def stop_own_retries_here(self, *, caller: Caller, timeout_s: float) -> tuple[TaskRetry, ...]:
        """Only Cyme 0.7 makes this call."""
        return self.stop_retries_here(caller=caller, timeout_s=timeout_s)

    @remote(writes=True)
    def stop_retries_here(self, *, caller: Caller, timeout_s: float) -> tuple[TaskRetry, ...]:
        require(caller, Role.OPERATOR, "run tasks again")
        ids = [each for each in self._running if self._retries[each].is_for(caller)]
        greenlets = [self._greenlet_of[each] for each in ids]
        gevent.killall(greenlets, block=False)
        gevent.joinall(greenlets, timeout=timeout_s / 2)
        return tuple(self._progress_of(each) for each in ids)

    # --- one retry -------------------------------------------------------------------------------

    def _start(
        self,
        broker: Broker,
        task_filter: TaskFilter,
        uuid: str | None,
        rate: float,
        caller: Caller,
        select: Callable[[RetryRun], None] | None = None,
    ) -> tuple[str, gevent.Greenlet]:
        """Start a retry in the background; return its id and its greenlet."""
        apps = task_filter.apps or ()
        retry = TaskRetry(
            id=str(uuid4()),
            branch=self._records.branch_id,
            broker=broker.masked_url,
            by=caller.name,
            dry_run=not rate,
            rate=rate,
            began_at=self._clock.wall(),
            app=caller.app or (apps[0] if len(apps) == 1 else ""),
        )
        for old in rules.to_forget(list(self._retries), self._running, REMEMBERED_MAX):
            del self._retries[old]
        self._retries[retry.id] = retry
        task_filter = self._facts.narrowed(task_filter, broker)
        run = self._new_run(retry, broker, task_filter, uuid, caller, is_chosen=select is not None)
        self._running[retry.id] = run
        greenlet = self._greenlets.spawn(self._run, retry, run, task_filter, caller, select)
        self._greenlet_of[retry.id] = greenlet
        return retry.id, greenlet

    def _new_run(
        self,
        retry: TaskRetry,
        broker: Broker,
        task_filter: TaskFilter,
        uuid: str | None,
        caller: Caller,
        *,
        is_chosen: bool,
    ) -> RetryRun:
        facts = self._facts
        is_by_id = uuid is not None
        # A retry by id or by choice sends no other task, so only a filter finds unreported ones.
        is_by_filter = not is_by_id and not is_chosen
        return RetryRun(
            tasks=self._gateway,
            broker=broker,
            clock=self._clock,
            message_matches=partial(
                facts.message_matches, task_filter, facts.plans_on(broker), only_app=caller.app
            ),
            has_succeeded=facts.has_succeeded,
            rate=retry.rate,
            on_sent=partial(self._note_resent, caller),
            selected=set() if uuid is None else {uuid},
            since=(task_filter.since or 0.0) if is_by_id else 0.0,
            unreported=partial(facts.unreported, retry.began_at) if is_by_filter else None,
        )

    def _run(
        self,
        retry: TaskRetry,
        run: RetryRun,
        task_filter: TaskFilter,
        caller: Caller,
        select: Callable[[RetryRun], None] | None,
    ) -> None:
        state = RetryState.STOPPED  # if the greenlet is killed
        reason = ""
        try:
            if select is not None:
                select(run)
                run.note_awaited(run.selected)
            elif not run.selected:
                selection = self._facts.select(task_filter)
                run.select(selection.uuids)
                reason = selection.note
                self._retries[retry.id] = replace(retry, cancelled=selection.cancelled)
                # Afterwards no message would be left that has the callback of a chord.
                run.note_awaited(self._chords.reopen_for(run.details(), is_dry_run=retry.dry_run))
            run.run()
            if retry.dry_run:
                tasks = self._facts.described(run.first_kept(LISTED_MAX))
                self._retries[retry.id] = replace(self._retries[retry.id], tasks=tasks)
            in_doubt = rules.note_on_doubt(sorted(run.in_doubt - run.selected))
            state = RetryState.DONE
            reason = f"{reason} {in_doubt}".strip()
        except CymeError as exc:
            state = RetryState.FAILED
            reason = exc.detail
        except Exception:  # the top of a greenlet
            logger.exception("running tasks again failed")
            state = RetryState.FAILED
            reason = "an internal error; see the branch's log"
        finally:
            self._end(retry.id, state, reason, task_filter, caller)

    def _end(
        self, retry_id: str, state: RetryState, reason: str, task_filter: TaskFilter, caller: Caller
    ) -> None:
        why_not_kept = partial(self._facts.why_not_kept, task_filter)
        retry = self._progress_of(retry_id)
        ended = rules.ended(retry, state, reason, self._clock.wall(), why_not_kept)
        self._retries[retry_id] = ended
        del self._running[retry_id], self._greenlet_of[retry_id]
        if ended.sent:
            action = f"{counted(ended.sent, 'failed task')} run again"
            self._writes.record("tasks.retried", caller, action, app=caller.app)

    def _progress_of(self, retry_id: str) -> TaskRetry:
        retry = self._retries[retry_id]
        run = self._running.get(retry_id)
        if run is None:
            return retry
        return replace(
            retry,
            matched=len(run.selected),
            kept=run.kept,
            sent=run.sent,
            succeeded=len(run.succeeded),
            refused=len(run.refused),
            unsure=len(run.unsure),
            in_chord=len(run.in_chord),
            gave_way=run.gave_way,
        )

    def _note_resent(self, caller: Caller, uuid: str, failed_at: float, is_sent: bool) -> None:
        at = self._clock.wall() if is_sent else None
        self._telemetry.history.note_attempt(operators_note(uuid, failed_at, by=caller.name, at=at))
        for ledger in self._telemetry.collecting.ledgers().values():
            ledger.recents.set_resent(uuid, at)
