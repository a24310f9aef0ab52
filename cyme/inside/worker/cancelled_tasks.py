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
* a message that a task's own ``Strategy`` has taken is out of reach, and the worker reports it.
"""

from __future__ import annotations

import logging
import os
import threading
import time
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property, partial
from typing import Any

from celery.utils.collections import LimitedSet
from celery.worker import state
from celery.worker.request import Request

from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker.deliveries import fields_of, groups_of, queue_of, workflow_of
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.held_tasks import HeldRequests, take_from_pool
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.stored_rules import StoredRules, rules_of
from cyme.inside.worker.termination import Terminations
from cyme.worker_protocol.commands import FROM_BRANCH, OUTCOME_COMMAND

logger = logging.getLogger(__name__)

#: Names the file.
VARIABLE = "CYME_CANCELLED_TASKS"

#: A task stays cancelled this long, in seconds. Celery itself forgets after three hours.
CANCELLED_RETENTION_S = 30 * 24 * 3600
#: The worker remembers this many ids from commands, for the case that its branch is away.
SENT_MAX = 50_000

#: Celery asks the result backend for each id of a ``revoke`` command, and takes no task meanwhile.
#: For more ids than this, each result is stored when its task is discarded.
STORED_AT_ONCE_MAX = 200

#: The worker remembers this many tasks that it has begun.
BEGUN_MAX = 10_000

#: The worker discards this many held tasks at a time, with a pause in seconds between.
DISCARDED_AT_A_TIME = 100
DISCARD_PAUSE_S = 0.01


def install(hooks: Hooks) -> None:
    ids = CancelledIds(os.environ.get(VARIABLE), rules_of(hooks.worker))
    cancellations = Cancellations(hooks.worker, ids)
    cancellations.held.install(hooks)
    hooks.on_message(cancellations.on_message)
    hooks.before_start(cancellations)
    hooks.on_event(["task-started"], cancellations.on_started)
    hooks.on_event(["task-succeeded"], cancellations.terminations.on_success)
    hooks.on_event(["task-revoked"], cancellations.on_revoked)
    hooks.extend_consumer(DiscardedAtEta)
    hooks.wrap_command("revoke", cancellations.revoke)
    hooks.add_command(OUTCOME_COMMAND, lambda _panel, since_s: cancellations.outcome(since_s))


class CancelledIds:
    """The ids in the branch's file or at the broker, and those that a branch has sent."""

    def __init__(self, path: str | None, rules: StoredRules | None = None) -> None:
        self._path = path
        self._rules = rules
        self._version: object = None
        self._ids: Collection[str] = frozenset()
        self.sent = LimitedSet(maxlen=SENT_MAX, expires=CANCELLED_RETENTION_S)

    def __bool__(self) -> bool:
        return bool(self._ids or self.sent)

    def include_any(self, ids: Iterable[object]) -> bool:
        return any(
            isinstance(each, str) and (each in self._ids or each in self.sent) for each in ids
        )

    def refresh(self) -> None:
        """Read the file if it has changed; a fault is logged once, and the last ids stay."""
        if self._rules is not None:
            self._ids = self._rules.cancelled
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
                self._ids = frozenset(line.rstrip("\n").partition(" ")[2] for line in lines) - {""}
        except (OSError, ValueError):
            logger.exception("The file of cancelled tasks cannot be read")
        self._version = version


class Cancellations(Gate):
    """Decides for each request whether it is begun or discarded."""

    def __init__(self, worker: Any, ids: CancelledIds) -> None:
        self._worker = worker
        self._ids = ids
        self.held = HeldRequests()
        self.terminations = Terminations()
        self._begun: deque[tuple[float, tuple[str, ...]]] = deque(maxlen=BEGUN_MAX)
        self._deciding = threading.Lock()

    @cached_property
    def _tasks(self) -> Any:
        return self._worker.app.tasks  # Celery's own property takes a lock each time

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

    def on_revoked(self, request: Any, fields: dict[str, Any]) -> None:
        """Describe the task in the event, which may be its only one."""
        fields.setdefault("name", request.name)
        fields.setdefault("queue", queue_of(self._worker.consumer, request.message))
        fields.setdefault("group_id", request.group)
        fields.setdefault("root_id", request.root_id)
        fields.setdefault("parent_id", request.parent_id)
        fields.setdefault("retries", request.request_dict.get("retries"))
        if self._has(request):
            state.revoked.discard(request.id)

    def revoke(self, original: Any, panel: Any, task_id: Any, *args: Any, **options: Any) -> Any:
        """Answer Celery's command. An application's own revoke is left to Celery."""
        if not options.pop(FROM_BRANCH, False):
            return original(panel, task_id, *args, **options)
        ids = set(task_id)
        self._ids.sent.update(ids)
        if len(ids) <= STORED_AT_ONCE_MAX:
            # A task that a strategy has taken will run, so its result must not be REVOKED.
            taken = {each[0] for each in self.held.of_strategies.ids()}
            original(panel, [each for each in task_id if each not in taken])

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
        are_cancelled = self._ids.include_any
        with self._deciding:
            lately = [ids for at, ids in self._begun if at >= since]
        running = {each.id for each in self.held.running() if self._has(each)}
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


def _becomes_due(request: Any) -> bool:
    request.is_due = not getattr(request, "is_discarded", False)
    return bool(request.is_due)


def _waits_for_eta(request: Any) -> bool:
    return request.eta is not None and not getattr(request, "is_due", False)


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
