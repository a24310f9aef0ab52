"""Makes a worker discard cancelled tasks, whenever it receives them and whatever its pool is.

Celery's ``revoke`` reaches only the workers that listen at that moment. So a branch also keeps the
ids in a file, one line ``<seconds since 1970> <id>`` each. An id is that of a task or of a group.
An attached worker has them from its broker instead (``stored_rules``).

Laws:

* the worker checks a task when it receives it and again just before it begins it, and first reads
  the file if that has changed;
* a task is either begun or discarded, never both;
* a task is discarded by Celery's own ``revoked``, so its result, events and signals are as usual;
* the ids stay out of Celery's list of revoked tasks, which every starting worker asks for;
* a task's id that is no random UUID is free again when its message is discarded, or its run ends;
* a message that a task's own ``Strategy`` has taken is out of reach, and the worker reports it.
"""

from __future__ import annotations

import logging
import os
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from itertools import islice
from typing import Any

from celery.utils.collections import LimitedSet
from celery.utils.functional import maybe_list
from celery.worker import state
from celery.worker.request import Request

from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker.deliveries import fields_of, groups_of, queue_of, workflow_of
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.held_tasks import HeldRequests, take_from_pool
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.stored_rules import StoredRules, rules_of
from cyme.inside.worker.termination import Terminations
from cyme.worker_protocol.cancelled_ids import (
    entry_for,
    is_in_force,
    is_reusable,
    is_tombstone,
    tombstone_of,
    tombstone_time,
)
from cyme.worker_protocol.commands import (
    CANCELLED_AT,
    FREED_EVENT,
    FROM_BRANCH,
    OUTCOME_COMMAND,
    TOMBSTONES_AN_EVENT,
)
from cyme.worker_protocol.failed_tasks import INSTANCE_APP_VARIABLE
from cyme.worker_protocol.stored_rules.documents import milliseconds

logger = logging.getLogger(__name__)

#: Names the file.
VARIABLE = "CYME_CANCELLED_TASKS"

#: The worker remembers this many ids from commands and own tombstones, in case its branch is away.
SENT_MAX = 50_000
#: The worker repeats the tombstones that its branch has not stored this often, in seconds.
REPEAT_PERIOD_S = 15.0

#: Celery asks the result backend for each id of a ``revoke`` command, and takes no task meanwhile.
#: For more ids than this, each result is stored when its task is discarded.
STORED_AT_ONCE_MAX = 200

#: The worker remembers this many tasks that it has begun.
BEGUN_MAX = 10_000

#: The worker discards this many held tasks at a time, with a pause in seconds between.
DISCARDED_AT_A_TIME = 100
DISCARD_PAUSE_S = 0.01


def install(hooks: Hooks) -> None:
    app = os.environ.get(INSTANCE_APP_VARIABLE, "")
    ids = CancelledIds(os.environ.get(VARIABLE), rules_of(hooks.worker), app)
    cancellations = Cancellations(hooks.worker, ids)
    cancellations.held.install(hooks)
    hooks.on_message(cancellations.on_message)
    hooks.before_start(cancellations)
    hooks.on_event(["task-started"], cancellations.on_started)
    hooks.on_event(["task-succeeded"], cancellations.on_succeeded)
    hooks.on_event(["task-failed"], cancellations.on_failed)
    hooks.on_event(["task-revoked"], cancellations.on_revoked)
    hooks.on(LifecycleEvent.CONSUMING, cancellations.on_connected)
    hooks.extend_consumer(DiscardedAtEta)
    hooks.wrap_command("revoke", cancellations.revoke)
    hooks.add_command(OUTCOME_COMMAND, lambda _panel, since_s: cancellations.outcome(since_s))


class CancelledIds:
    """The ids in the branch's file or at the broker, and those that a branch has sent.

    A worker that frees an id knows that at once (``cyme.worker_protocol.cancelled_ids``). The
    others learn it from the branch, which gets an event, or from the broker.
    """

    def __init__(self, path: str | None, rules: StoredRules | None = None, app: str = "") -> None:
        self._path = path
        self._app = app
        self._rules = rules
        self._version: object = None
        self._stored: Mapping[str, int] = {}
        self._own: OrderedDict[str, int] = OrderedDict()
        self._adding = threading.Lock()

    def __bool__(self) -> bool:
        return bool(self._stored or self._own)

    def include_any(self, ids: Iterable[str]) -> bool:
        return any(is_in_force(self._entry(each), self._time) for each in ids)

    def ever_included(self, ids: Iterable[str]) -> bool:
        """Return whether one of some ids is cancelled, or was until it became free."""
        return any(self._time(self._entry(each)) for each in ids)

    def was_freed(self, task_id: str, within_s: float) -> bool:
        """Return whether an id is free after a cancel within the last seconds."""
        is_recent = self._time(task_id) > milliseconds(time.time() - within_s)
        return is_recent and not self.include_any([task_id])

    def add_sent(self, ids: Iterable[str], times: Mapping[str, int]) -> None:
        """Note the ids of a command. A branch of 0.7 sends no times, and sends tombstones."""
        now = milliseconds(time.time())
        for each in (it for it in ids if not is_tombstone(it)):
            self._add(each, times.get(each, now))

    def free(self, task_id: str) -> dict[str, int]:
        """End the cancel of an id that may be used again; return the tombstones that it needs."""
        if not (self.include_any([task_id]) and is_reusable(task_id)):
            return {}
        at = tombstone_time(self._time(task_id))
        tombstones = dict.fromkeys(map(tombstone_of, (task_id, self._entry(task_id))), at)
        for name in tombstones:
            self._add(name, at)
            if self._rules is not None:
                self._rules.add_cancelled(name, at)
        return tombstones

    def unstored_tombstones(self) -> Iterator[tuple[str, int]]:
        """Yield the worker's tombstones that the file of its branch lacks, the latest first."""
        self.refresh()
        with self._adding:
            own = list(self._own.items()) if self._path else []
        for name, at in reversed(own):
            if is_tombstone(name) and at > self._stored.get(name, 0):
                yield name, at

    def refresh(self) -> None:
        """Read the file if it has changed; a fault is logged once, and the last ids stay."""
        if self._rules is not None:
            self._stored = self._rules.cancelled
            return
        # Most branches have cancelled no task, and an exception costs more than the system call.
        if not self._path or (self._version is None and not os.access(self._path, os.F_OK)):
            return
        try:
            file_stat = os.stat(self._path)  # noqa: PTH116 - it runs for every task
        except OSError:
            return
        version = (file_stat.st_ino, file_stat.st_mtime_ns, file_stat.st_size)
        if version == self._version:
            return
        try:
            with open(self._path, encoding="utf-8") as lines:  # noqa: PTH123 - as above
                self._stored = dict(_entries(lines))
        except (OSError, ValueError):
            logger.exception("The file of cancelled tasks cannot be read")
        self._version = version

    def _entry(self, task_id: str) -> str:
        return entry_for(self._app, task_id, self._time)

    def _time(self, name: str) -> int:
        return max(self._stored.get(name, 0), self._own.get(name, 0))

    def _add(self, name: str, at: int) -> None:
        with self._adding:
            self._own[name] = max(at, self._own.get(name, 0))
            self._own.move_to_end(name)
            if len(self._own) > SENT_MAX:
                self._own.popitem(last=False)


class Cancellations(Gate):
    """Decides for each request whether it is begun or discarded."""

    def __init__(self, worker: Any, ids: CancelledIds) -> None:
        self._worker = worker
        self._ids = ids
        self.held = HeldRequests()
        self.terminations = Terminations()
        self._begun: deque[tuple[float, tuple[str, ...]]] = deque(maxlen=BEGUN_MAX)
        self._deciding = threading.Lock()
        self._revoked_by_application = LimitedSet(state.revoked.maxlen, state.revoked.expires)
        self._repeating: Any = None  # the timer's entry

    @cached_property
    def _tasks(self) -> Any:
        return self._worker.app.tasks  # Celery's own property takes a lock each time

    def on_connected(self, consumer: Any) -> None:
        if self._repeating is not None:
            self._repeating.cancel()
        self._repeating = consumer.timer.call_repeatedly(REPEAT_PERIOD_S, self._repeat_tombstones)

    def on_message(self, consumer: Any, message: Any) -> bool:
        """Have a cancelled task discarded on receipt; return whether that is done already."""
        self._ids.refresh()
        try:
            task = self._tasks[fields_of(message)["task"]]
            is_own = has_own_strategy(task)
            ids = _ids_of(message) if self._ids or is_own else ()
        except Exception:  # noqa: BLE001 - Celery meets the same error, and refuses the message
            return False
        if ids and self._ids.include_any(ids):
            state.revoked.add(ids[0])  # Celery looks there next, and discards it
            if is_own:
                _discard_message(consumer, task, message)
            return is_own
        if ids and ids[0] in state.revoked:
            self._forget_revoke(ids[0])
        if is_own:
            self.held.of_strategies.add(task.name, ids, message)
        return False

    def admit(self, request: Any) -> bool:
        request.pool = self._worker.pool
        with self._deciding:
            may_run = not getattr(request, "is_discarded", False) and not self._has(request)
            if may_run:
                request.begun_at = time.monotonic()
        if not may_run:
            self._discard(request)
        return may_run

    def on_started(self, request: Any, _fields: object) -> None:
        with self._deciding:
            self._begun.append((time.monotonic(), _ids_of(request.message)))

    def on_succeeded(self, request: Any, fields: dict[str, Any]) -> bool | None:
        if self._ids:
            self._free(request)
        return self.terminations.on_success(request, fields)

    def on_failed(self, request: Any, _fields: object) -> None:
        if self._ids and not _may_return(request.task):
            self._free(request)

    def on_revoked(self, request: Any, fields: dict[str, Any]) -> None:
        """Describe the task in the event, which may be its only one."""
        fields.setdefault("name", request.name)
        fields.setdefault("queue", queue_of(self._worker.consumer, request.message))
        fields.setdefault("group_id", request.group)
        fields.setdefault("root_id", request.root_id)
        fields.setdefault("parent_id", request.parent_id)
        fields.setdefault("retries", request.request_dict.get("retries"))
        if getattr(request, "is_discarded", False) or self._has(request):
            state.revoked.discard(request.id)
            self._free(request)

    def revoke(self, original: Any, panel: Any, task_id: Any, *args: Any, **options: Any) -> Any:
        """Answer Celery's command. An application's own revoke is left to Celery."""
        if not options.pop(FROM_BRANCH, False):
            self._revoked_by_application.update(maybe_list(task_id) or ())
            return original(panel, task_id, *args, **options)
        self._ids.add_sent(task_id, options.get(CANCELLED_AT, {}))
        self._ids.refresh()
        # A busy worker may read the command after another one has freed an id.
        ids = {each for each in task_id if self._ids.include_any([each])}
        if len(ids) <= STORED_AT_ONCE_MAX:
            # A task that a strategy has taken will run, so its result must not be REVOKED.
            waiting = ids - {each[0] for each in self.held.of_strategies.ids()}
            reusable = [each for each in waiting if is_reusable(each) and each not in state.revoked]
            original(panel, [each for each in task_id if each in waiting])
            for each in reusable:  # Celery would pass them on to new workers, and to its state file
                state.revoked.discard(each)

        def named(requests: Iterable[Any]) -> list[Any]:
            return [each for each in requests if not ids.isdisjoint(_ids_of(each.message))]

        self._discard_held(panel.consumer, named(self.held.waiting()))
        if options.get("terminate"):
            self.terminations.begin(panel.consumer, named(self.held.running()))
        return {"ok": f"{len(ids)} tasks flagged as revoked"}

    def outcome(self, since_s: float) -> dict[str, list[str]]:
        """Return the ids of the cancelled tasks that run, or began within the last seconds."""
        self._ids.refresh()
        since = time.monotonic() - since_s
        are_cancelled = self._ids.ever_included
        with self._deciding:
            lately = [ids for at, ids in self._begun if at >= since]
        running = {it.id for it in self.held.running() if are_cancelled(_ids_of(it.message))}
        began = {ids[0] for ids in lately if are_cancelled(ids)}
        return {
            "running": sorted(running),
            "ended": sorted(began - running),
            "out_of_reach": [ids[0] for ids in self.held.of_strategies.ids() if are_cancelled(ids)],
            **self.terminations.outcome(),
        }

    def _has(self, request: Any) -> bool:
        self._ids.refresh()
        return bool(self._ids) and self._ids.include_any(_ids_of(request.message))

    def _free(self, request: Any) -> None:
        self._report(list(self._ids.free(str(request.id)).items()))

    def _repeat_tombstones(self) -> None:
        self._report(list(islice(self._ids.unstored_tombstones(), TOMBSTONES_AN_EVENT)))

    def _report(self, tombstones: Sequence[tuple[str, int]]) -> None:
        if tombstones and (events := self._worker.consumer.event_dispatcher):
            events.send(FREED_EVENT, cyme_tombstones=tombstones)

    def _forget_revoke(self, task_id: str) -> None:
        """A plain worker keeps a branch's ``revoke``, and passes it on to this one by mingle."""
        is_of_branch = self._ids.was_freed(task_id, within_s=state.revoked.expires)
        if is_of_branch and task_id not in self._revoked_by_application:
            state.revoked.discard(task_id)

    def _discard(self, request: Any) -> bool:
        """Discard a request unless it has begun or is discarded; return whether it was."""
        with self._deciding:
            if hasattr(request, "begun_at") or getattr(request, "is_discarded", False):
                return False
            request.is_discarded = True
        # It may still wait for a slot, where Celery would pass over it by recursion.
        request.execute_using_pool = partial(_pass_over, request)
        _revoke(request)
        return True

    def _discard_held(self, consumer: Any, requests: Sequence[Any]) -> None:
        """Discard requests that wait for a slot or for their ETA, a few at a time."""
        # The pool would begin these by itself, so they go first.
        requests = sorted(requests, key=lambda each: not hasattr(each, "begun_at"))
        for request in requests[:DISCARDED_AT_A_TIME]:
            if not self.held.waits(request):
                continue
            had_slot = take_from_pool(request)
            if self._discard(request) and _waits_for_eta(request):
                # Celery raised the prefetch count for it, and would lower it only at its ETA.
                consumer.qos.decrement_eventually()
            if had_slot:
                self._worker.pool.offer_process()
        if len(requests) > DISCARDED_AT_A_TIME:
            rest = requests[DISCARDED_AT_A_TIME:]
            consumer.timer.call_after(DISCARD_PAUSE_S, self._discard_held, (consumer, rest))


class DiscardedAtEta:
    """A mixin for Celery's ``Consumer``, with the handlers that it calls at a task's ETA."""

    def apply_eta_task(self, request: Any) -> None:
        if _becomes_due(request):
            super().apply_eta_task(request)  # type: ignore[misc]

    def _limit_post_eta(self, request: Any, *args: Any) -> None:
        if _becomes_due(request):
            super()._limit_post_eta(request, *args)  # type: ignore[misc]


def _entries(lines: Iterable[str]) -> Iterator[tuple[str, int]]:
    for line in lines:
        seconds, _, name = line.rstrip("\n").partition(" ")
        try:
            at = milliseconds(float(seconds))
        except (ValueError, OverflowError):
            continue
        if name:
            yield name, at


def _becomes_due(request: Any) -> bool:
    request.is_due = not getattr(request, "is_discarded", False)
    return bool(request.is_due)


def _waits_for_eta(request: Any) -> bool:
    return request.eta is not None and not getattr(request, "is_due", False)


def _may_return(task: Any) -> bool:
    """Return whether the broker may deliver a task again that has failed."""
    is_acknowledged = getattr(task, "acks_on_failure", task.acks_on_failure_or_timeout)
    return bool(task.acks_late and (task.reject_on_worker_lost or not is_acknowledged))


def _ids_of(message: Any) -> tuple[str, ...]:
    """Return the id of a task, and then those of its groups."""
    return (str(fields_of(message).get("id")), *groups_of(message))


def _pass_over(request: Any, pool: Any, **_: object) -> None:
    state.task_ready(request)  # Celery may have reserved it again since it was discarded
    pool.offer_process()


def _revoke(request: Any) -> None:
    state.revoked.add(request.id)
    try:
        request.revoked()
    except Exception:  # the user's result backend and signal handlers run in there
        logger.exception("The cancelled task %s is discarded without a result", request.id)
        request.acknowledge()


def _discard_message(consumer: Any, task: Any, message: Any) -> None:
    """Discard a message as Celery's own strategy would."""
    request = Request(
        message,
        on_ack=message.ack_log_error,
        hostname=consumer.hostname,
        eventer=consumer.event_dispatcher,
        app=consumer.app,
        connection_errors=consumer.connection_errors,
        task=task,
        headers={"id": None, **fields_of(message), "eta": None, "expires": None},
        body=((), {}, dict(workflow_of(message))),
        decoded=True,
    )
    _revoke(request)
