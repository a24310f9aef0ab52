"""Use cases that run failed tasks again.

The event leader of a broker does that for one request at a time, and selects the tasks by their
events. A retry by id enters at ``by_id``.

The remote calls name their filter ``wanted``, which is on the wire.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import Final, NamedTuple, Protocol
from uuid import uuid4

import gevent
from gevent.event import AsyncResult
from gevent.pool import Group

from cyme.base.text.corrections import Correction
from cyme.base.text.words import counted
from cyme.brokers.keys import broker_key, queues_at, shares_queues
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, DeadlineExceeded, InvalidRequest, Unavailable
from cyme.models.access import Caller, Role, require
from cyme.models.records import BranchId, Broker
from cyme.models.tasks import KeptDetails
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import rules
from cyme.watching.retrying.rules import PLAIN, Rerun, RerunOptions, RetryState, TaskRetry
from cyme.watching.retrying.run import RetryRun, RunParts, Unreported
from cyme.watching.retrying.turns import BrokerTurns
from cyme.watching.tasks.reach import LISTED_MAX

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
    """What a retry by filter needs of ``watching.workflows``."""

    def reopen_for(self, kept: Mapping[str, KeptDetails], *, is_dry_run: bool) -> set[str]:
        """Reopen the chords that wait only for some kept tasks, and return their tasks' ids."""


class _Request(NamedTuple):
    """``select`` chooses the tasks in place of the filter and the id."""

    wanted: TaskFilter
    uuid: str | None
    rate: float
    caller: Caller
    options: RerunOptions = PLAIN
    select: Callable[[RetryRun], None] | None = None


class TaskRetries(UseCases):
    def __init__(self, context: Context, chords: FailedChords, parts: RunParts) -> None:
        super().__init__(context)
        self._chords = chords
        self._parts = parts
        self._facts = parts.facts
        self._retries: dict[str, TaskRetry] = {}
        self._running: dict[str, RetryRun] = {}
        self.turns = BrokerTurns(lambda one, other: shares_queues(one, other, self._namespace_of))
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
        options: RerunOptions = PLAIN,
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
        rate = 0.0 if dry_run else rate
        return self.ask_leaders(
            task_filter, rate=rate, options=options, caller=caller, timeout_s=timeout_s
        )

    def ask_leaders(
        self,
        task_filter: TaskFilter,
        *,
        uuid: str | None = None,
        rate: float,
        options: RerunOptions = PLAIN,
        caller: Caller,
        timeout_s: float,
    ) -> Sequence[TaskRetry]:
        """Have the event leader of each broker of a filter begin a retry."""
        require(caller, Role.OPERATOR, "run tasks again")
        by_broker: dict[tuple[str, str], TaskRetry] = {}
        is_plain = options == PLAIN
        call = self.retry_on_broker_here if is_plain else self.rerun_on_broker_here
        for broker in self._facts.brokers_of(task_filter):
            _, scope = queues_at((broker_key(broker), broker.options))  # a key prefix, or an app
            if (broker.masked_url, scope) in by_broker:
                continue  # a leader answers for all brokers that share their queues
            retries = self._leaders.ask(
                broker,
                call,
                broker=broker,
                wanted=task_filter,
                uuid=uuid,
                rate=rate,
                caller=caller,
                timeout_s=timeout_s,
                **({} if is_plain else {"options": options}),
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
        """A plain retry, which a leader of the release before this one can do too."""
        return self.rerun_on_broker_here(
            broker, wanted, uuid, rate, PLAIN, caller=caller, timeout_s=timeout_s
        )

    @remote(writes=True, since=(0, 8))
    def rerun_on_broker_here(
        self,
        broker: Broker,
        wanted: TaskFilter,
        uuid: str | None,
        rate: float,
        options: RerunOptions,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> tuple[TaskRetry, ...]:
        """Run the failed tasks of one broker again.

        With ``uuid``, only that task is retried, whatever its events show, unless it failed before
        ``wanted.since``. A ``rate`` of 0 only counts.
        """
        require(caller, Role.OPERATOR, "run tasks again")
        deadline = self._deadlines.after(timeout_s * CHOICE_PART)
        in_use = self._facts.brokers_of(wanted)
        # This branch may reach the same queues under another URL, or not know the broker yet.
        same = [each for each in in_use if shares_queues(each, broker, self._namespace_of)]
        try:
            self.turns.await_free(same or [broker], timeout_s)
        except Conflict:
            if uuid is None or (answer := self.first_answer(broker, [uuid], (), caller)) is None:
                raise
            return (answer,)
        request = _Request(wanted, uuid, rate, caller, options)
        begun = dict(self._start(each, request) for each in same or [broker])
        greenlets = list(begun.values())
        if uuid is not None and options.anew:  # its answer needs the new id
            gevent.joinall(greenlets, timeout=self._deadlines.left_s(deadline))
        elif uuid is not None or not rate:  # a longer retry is reported while it runs
            gevent.joinall(greenlets, timeout=min(SHORT_RETRY_S, timeout_s / 2))
        errors = [each.value for each in greenlets if isinstance(each.value, CymeError)]
        if errors and uuid is not None and options.anew:
            raise errors[0]
        return tuple(map(self._progress_of, begun))

    def first_answer(
        self, broker: Broker, uuids: Sequence[str], failed: Collection[str], caller: Caller
    ) -> TaskRetry | None:
        """Return the reruns of some tasks; None without any, or if a ``failed`` one has none."""
        require(caller, Role.OPERATOR, "run tasks again")
        notes = self._parts.reruns.closing_notes(uuids)
        if not notes or not {each.uuid for each in notes}.issuperset(failed):
            return None
        latest = max(notes, key=lambda each: each.next_at or 0.0)
        retry = self._new_retry(broker, _Request(TaskFilter(), None, RATE_DEFAULT, caller))
        return replace(
            retry,
            state=RetryState.DONE,
            ended_at=retry.began_at,
            not_kept=0,
            repeated=len(notes),
            rerun=Rerun.of(latest),
        )

    def retry_chosen(
        self,
        broker: Broker,
        uuids: Collection[str],
        choose: Choice,
        *,
        rate: float,
        correction: Correction | None = None,
        caller: Caller,
        timeout_s: float,
    ) -> TaskRetry:
        """Retry on this branch the tasks that ``choose`` takes from those that are kept.

        No other retry runs between the choice and the sending. ``choose`` must make the chords of
        its tasks wait for them. If it raises, so does this, and nothing is sent.
        """
        require(caller, Role.OPERATOR, "run tasks again")
        self.turns.await_free([broker], timeout_s)
        chosen = AsyncResult()

        def select(run: RetryRun) -> None:
            run.select(uuids)
            late = DeadlineExceeded("The check took too long, so nothing was sent. Try again.")
            try:
                with gevent.Timeout(timeout_s * CHOICE_PART, late):
                    run.select(choose(run.details(is_whole=correction is not None)))
            except CymeError as exc:
                chosen.set_exception(exc)
                raise
            chosen.set()

        options = RerunOptions(correction=correction)
        request = _Request(TaskFilter(), None, rate, caller, options, select)
        retry_id, greenlet = self._start(broker, request)
        gevent.wait([chosen, greenlet], timeout=timeout_s, count=1)
        if not chosen.ready():
            reason = self._progress_of(retry_id).reason or "the retry was stopped"
            raise Conflict(f"Nothing was sent: {reason}.")
        chosen.get()  # raises what ``choose`` has raised
        greenlet.join(timeout=min(SHORT_RETRY_S, timeout_s * (1 - CHOICE_PART) / 2))
        if isinstance(greenlet.value, InvalidRequest):
            raise greenlet.value
        return self._progress_of(retry_id)

    def kept_details(
        self, broker: Broker, uuid: str, *, caller: Caller, timeout_s: float
    ) -> KeptDetails | None:
        """Read a task's kept message with its whole arguments, in turn with the retries."""
        require(caller, Role.OPERATOR, "run tasks again")
        self.turns.await_free([broker], timeout_s)
        run = RetryRun(self._parts, broker, caller, rate=0.0)
        run.select([uuid])
        late = DeadlineExceeded("The broker took too long.")
        try:
            with self.turns.taken(broker), gevent.Timeout(timeout_s * CHOICE_PART, late):
                return run.details(is_whole=True).get(uuid)
        except CymeError as exc:
            raise Unavailable(f"The kept messages cannot be read. {exc.detail}") from exc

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

    def _new_retry(self, broker: Broker, request: _Request) -> TaskRetry:
        apps = request.wanted.apps or ()
        return TaskRetry(
            id=str(uuid4()),
            branch=self._records.branch_id,
            broker=broker.masked_url,
            by=request.caller.name,
            dry_run=not request.rate,
            rate=request.rate,
            began_at=self._clock.wall(),
            app=request.caller.app or (apps[0] if len(apps) == 1 else ""),
            anew=request.options.anew,
        )

    def _start(self, broker: Broker, request: _Request) -> tuple[str, gevent.Greenlet]:
        """Start a retry in the background; return its id and its greenlet."""
        retry = self._new_retry(broker, request)
        for old in rules.to_forget(list(self._retries), self._running, REMEMBERED_MAX):
            del self._retries[old]
        self._retries[retry.id] = retry
        request = request._replace(wanted=self._facts.narrowed(request.wanted, broker))
        run = self._new_run(retry, broker, request)
        self._running[retry.id] = run
        self.turns.take(broker)
        greenlet = self._greenlets.spawn(self._run, retry, run, request)
        self._greenlet_of[retry.id] = greenlet
        return retry.id, greenlet

    def _new_run(self, retry: TaskRetry, broker: Broker, request: _Request) -> RetryRun:
        facts = self._facts
        wanted = request.wanted
        unreported = None
        if request.uuid is None and request.select is None:
            plans = facts.plans_on(broker)
            unreported = Unreported(
                among=partial(facts.unreported, retry.began_at),
                matches=partial(facts.message_matches, wanted, plans, only_app=request.caller.app),
                takes_expected=rules.takes_expected(wanted),
            )
        return RetryRun(
            self._parts,
            broker,
            request.caller,
            rate=retry.rate,
            options=request.options,
            since=0.0 if request.uuid is None else wanted.since or 0.0,
            unreported=unreported,
        )

    def _run(self, retry: TaskRetry, run: RetryRun, request: _Request) -> CymeError | None:
        """Do a retry, and return the error that has kept a task from being sent."""
        state = RetryState.STOPPED  # if the greenlet is killed
        reason = ""
        try:
            note = self._select(retry, run, request)
            run.run()
            if retry.dry_run or retry.anew:
                tasks = self._facts.described(run.first_sent(LISTED_MAX))
                self._retries[retry.id] = replace(self._retries[retry.id], tasks=tasks)
            state = RetryState.DONE
            reason = " ".join(filter(None, (note, *_notes_of(run))))
        except CymeError as exc:
            state = RetryState.FAILED
            reason = exc.detail
            return exc
        except Exception:  # the top of a greenlet
            logger.exception("running tasks again failed")
            state = RetryState.FAILED
            reason = "an internal error; see Cyme's log"
        finally:
            self._end(retry.id, state, reason, request)
        return run.refusal

    def _select(self, retry: TaskRetry, run: RetryRun, request: _Request) -> str:
        """Give a run its tasks, and return a note on them."""
        if request.select is not None:
            request.select(run)
            run.note_awaited(run.selected)
            return ""
        if request.uuid is not None:
            run.select([request.uuid])
            return ""
        selection = self._facts.select(request.wanted)
        run.select(selection.tasks, selection.tasks)
        run.expected |= selection.expected
        retry = replace(retry, cancelled=selection.cancelled, is_partial=selection.is_partial)
        self._retries[retry.id] = retry
        # Afterwards no message would be left that has the callback of a chord.
        run.note_awaited(self._chords.reopen_for(run.details(), is_dry_run=retry.dry_run))
        return selection.note

    def _end(self, retry_id: str, state: RetryState, reason: str, request: _Request) -> None:
        why_not_kept = partial(self._facts.why_not_kept, request.wanted)
        retry = self._progress_of(retry_id)
        run = self._running.pop(retry_id)
        del self._greenlet_of[retry_id]
        self.turns.give_back(run.broker)
        correction = request.options.correction
        if note := run.note_on(correction.uuid if correction else request.uuid or ""):
            retry = replace(retry, rerun=Rerun.of(note))
        ended = rules.ended(retry, state, reason, self._clock.wall(), why_not_kept)
        self._retries[retry_id] = ended
        if ended.sent:
            action = f"{counted(ended.sent, 'failed task')} run again"
            self._writes.record("tasks.retried", request.caller, action, app=request.caller.app)

    def _progress_of(self, retry_id: str) -> TaskRetry:
        retry = self._retries[retry_id]
        run = self._running.get(retry_id)
        if run is None:
            return retry
        return replace(
            retry,
            matched=run.matched,
            kept=run.kept,
            sent=run.sent,
            succeeded=len(run.succeeded),
            refused=run.refused,
            unsure=len(run.unsure),
            in_chord=len(run.in_chord),
            gave_way=run.gave_way,
            repeated=len(run.repeated),
            expected=len(run.expected),
            recorded=len(run.recorded),
        )


def _notes_of(run: RetryRun) -> Iterator[str]:
    yield rules.note_on_doubt(sorted(run.in_doubt - run.selected))
    yield rules.note_on_unsure(sorted(run.unsure))
    if run.options.anew and run.unsendable is not None:
        uuid, error = run.unsendable
        yield rules.note_on_unsent(run.unsendables, uuid, error.detail)
    if run.options.anew and run.refused and run.refusal is not None:
        yield run.refusal.detail
