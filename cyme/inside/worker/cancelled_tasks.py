"""Makes a worker discard cancelled tasks, whenever it receives them and whatever its pool is.

Celery's ``revoke`` reaches only the workers that listen at that moment. So a branch also keeps the
ids in a file, one line ``<seconds since 1970> <id>`` each. An id is that of a task or of a group.

Laws:

* the worker checks a task when it receives it and again just before it begins it, and first reads
  the file if that has changed;
* a task is either begun or discarded, never both;
* a task is discarded by Celery's own ``revoked``, so its result, events and signals are as usual.
"""

from __future__ import annotations

import logging
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from celery.exceptions import TaskRevokedError
from celery.worker import request as worker_request
from celery.worker import state
from celery.worker.consumer import Consumer
from celery.worker.control import Panel
from celery.worker.worker import WorkController

from cyme.inside.worker.deliveries import groups_of, queue_of
from cyme.inside.worker.held_tasks import HeldRequests, take_from_pool
from cyme.inside.worker.termination import Terminations
from cyme.worker_protocol.commands import FROM_BRANCH, OUTCOME_COMMAND

logger = logging.getLogger(__name__)

#: Names the file.
VARIABLE = "CYME_CANCELLED_TASKS"

#: A task stays cancelled this long, in seconds. Celery itself forgets after three hours.
KEPT_S = 30 * 24 * 3600


#: Celery asks the result backend for each id of a ``revoke`` command, and takes no task meanwhile.
#: For more ids than this, each result is stored when its task is discarded.
MARKED_MAX = 200

#: The worker remembers this many tasks that it has begun.
BEGUN_MAX = 10_000

#: The worker discards this many held tasks at a time, with a pause in seconds between.
DISCARDED_AT_A_TIME = 100
PAUSE_S = 0.01


def heed_cancelled_tasks(_app: Any) -> None:
    state.revoked.expires = max(state.revoked.expires, KEPT_S)
    cancellations = Cancellations(CancelledIds(os.environ.get(VARIABLE)))
    cancellations.held.install()
    _wrap_requests(cancellations)
    _wrap_events(cancellations)
    for name in ("apply_eta_task", "_limit_post_eta"):
        setattr(Consumer, name, _unless_discarded(getattr(Consumer, name)))
    _add_commands(cancellations)


class CancelledIds:
    """The ids in the branch's file, and those that Celery has been sent."""

    def __init__(self, path: str | None) -> None:
        self._path = path
        self._version: object = None
        self._ids: frozenset[str] = frozenset()

    def __contains__(self, uuid: object) -> bool:
        return isinstance(uuid, str) and (uuid in self._ids or uuid in state.revoked)

    def refresh(self) -> None:
        """Read the file if it has changed; a fault is logged once, and the last ids stay."""
        if not self._path:
            return
        try:
            found = os.stat(self._path)  # noqa: PTH116 - it runs for every task
        except OSError:  # no task has been cancelled yet
            return
        version = (found.st_ino, found.st_mtime_ns, found.st_size)
        if version == self._version:
            return
        try:
            with open(self._path, encoding="utf-8") as lines:  # noqa: PTH123 - as above
                self._ids = frozenset(line.rstrip("\n").partition(" ")[2] for line in lines) - {""}
        except (OSError, ValueError):
            logger.exception("The file of cancelled tasks cannot be read")
        self._version = version


class Cancellations:
    """Decides for each request whether it is begun or discarded."""

    def __init__(self, ids: CancelledIds) -> None:
        self.ids = ids
        self.held = HeldRequests()
        self.terminations = Terminations()
        self._begun: deque[tuple[float, tuple[str, ...]]] = deque(maxlen=BEGUN_MAX)
        self._deciding = threading.Lock()
        self._slots_to_free = 0

    def is_cancelled(self, request: Any) -> bool:
        self.ids.refresh()
        return any(each in self.ids for each in _ids_of(request))

    def begin(self, request: Any) -> bool:
        """Return whether a request may run now; otherwise it is discarded."""
        with self._deciding:
            may_run = not getattr(request, "is_discarded", False) and not self.is_cancelled(request)
            if may_run:
                request.begun_at = time.monotonic()
        if not may_run:
            self.discard(request)
            state.task_ready(request)  # Celery may have reserved it again since it was discarded
        return may_run

    def note_accepted(self, request: Any) -> None:
        with self._deciding:
            self._begun.append((time.monotonic(), _ids_of(request)))

    def free_slot(self, worker: Any) -> None:
        """Free the slot of a discarded request in a prefork pool.

        That hands the slot to the next request, which may be discarded too. A loop serves those,
        because hundreds of them would exhaust the stack.
        """
        self._slots_to_free += 1
        if self._slots_to_free > 1:
            return
        try:
            while self._slots_to_free:
                getattr(worker, "_quick_release", lambda: None)()
                self._slots_to_free -= 1
        finally:
            self._slots_to_free = 0

    def discard(self, request: Any) -> bool:
        """Discard a request unless it has begun or is discarded; return whether it was."""
        with self._deciding:
            if hasattr(request, "begun_at") or getattr(request, "is_discarded", False):
                return False
            request.is_discarded = True
        state.revoked.add(request.id)
        try:
            request.revoked()
        except Exception:  # the user's result backend and signal handlers run in there
            logger.exception("The cancelled task %s is discarded without a result", request.id)
            request.acknowledge()
        return True

    def discard_held(self, consumer: Any, requests: Sequence[Any]) -> None:
        """Discard requests that wait for a slot or for their ETA, a few at a time."""
        # The pool would begin these by itself, so they go first.
        requests = sorted(requests, key=lambda each: not hasattr(each, "begun_at"))
        for request in requests[:DISCARDED_AT_A_TIME]:
            if not self.held.waits(request):
                continue
            had_slot = take_from_pool(request)
            if self.discard(request) and _waits_for_eta(request):
                # Celery raised the prefetch count for it, and would lower it only at its ETA.
                consumer.qos.decrement_eventually()
            if had_slot:
                self.free_slot(consumer.controller)
        if len(requests) > DISCARDED_AT_A_TIME:
            rest = requests[DISCARDED_AT_A_TIME:]
            consumer.timer.call_after(PAUSE_S, self.discard_held, (consumer, rest))

    def outcome(self, since_s: float) -> dict[str, list[str]]:
        """Return the ids of the cancelled tasks that run, or began within the last seconds."""
        self.ids.refresh()
        since = time.monotonic() - since_s
        with self._deciding:
            lately = [ids for at, ids in self._begun if at >= since]
        running = {each.id for each in self.held.running() if self.is_cancelled(each)}
        began = {ids[0] for ids in lately if any(each in self.ids for each in ids)}
        return {
            "running": sorted(running),
            "ended": sorted(began - running),
            **self.terminations.outcome(),
        }


def _ids_of(request: Any) -> tuple[str, ...]:
    return (request.id, *groups_of(request))


def _waits_for_eta(request: Any) -> bool:
    return request.eta is not None and not getattr(request, "is_due", False)


def _wrap_requests(cancellations: Cancellations) -> None:
    request_class = worker_request.Request
    create, on_accepted = request_class.__init__, request_class.on_accepted
    process_task = WorkController._process_task  # noqa: SLF001 - the one way into the pool

    def create_and_check(self: Any, *args: Any, **kwargs: Any) -> None:
        create(self, *args, **kwargs)
        if cancellations.is_cancelled(self):
            state.revoked.add(self.id)  # Celery looks there next, and discards it

    def process_unless_cancelled(worker: Any, request: Any) -> None:
        # Pools of threads and greenlets keep a task waiting after they were given it.
        request.pool = worker.pool
        if _queues_tasks(worker.pool) or cancellations.begin(request):
            process_task(worker, request)
        else:
            cancellations.free_slot(worker)

    def accept_unless_cancelled(self: Any, *args: Any, **kwargs: Any) -> Any:
        pool = getattr(self, "pool", None)
        if pool is not None and _queues_tasks(pool) and not cancellations.begin(self):
            raise _exit_of(pool, self.id)
        cancellations.note_accepted(self)
        return on_accepted(self, *args, **kwargs)

    request_class.__init__, request_class.on_accepted = create_and_check, accept_unless_cancelled
    WorkController._process_task = process_unless_cancelled  # noqa: SLF001 - as above


def _queues_tasks(pool: Any) -> bool:
    return bool(pool.is_green) or type(pool).__module__ == "celery.concurrency.thread"


def _exit_of(pool: Any, uuid: str) -> Any:
    """Return the exception that ends a pool's job silently."""
    if not pool.is_green:
        return TaskRevokedError(uuid)
    from greenlet import GreenletExit  # noqa: PLC0415 - workers without greenlets may lack it

    return GreenletExit()


def _wrap_events(cancellations: Cancellations) -> None:
    send_event = worker_request.Request.send_event

    def send_described_event(self: Any, type: str, **fields: Any) -> Any:  # noqa: A002 - Celery's
        if type == "task-succeeded" and cancellations.terminations.has_killed(self, fields):
            return None
        if type == "task-revoked":  # it may be the only event of its task
            queue = queue_of(cancellations.held.consumer, self.message)
            fields = {"name": self.name, "queue": queue, "group_id": self.group, **fields}
        return send_event(self, type, **fields)

    worker_request.Request.send_event = send_described_event


def _unless_discarded(handle: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a handler that Celery calls at a task's ETA."""

    def on_due(consumer: Any, request: Any, *args: Any) -> Any:
        if getattr(request, "is_discarded", False):
            return None
        request.is_due = True
        return handle(consumer, request, *args)

    return on_due


def _add_commands(cancellations: Cancellations) -> None:
    celery_revoke = Panel.data["revoke"]

    def revoke(panel: Any, task_id: Any, *args: Any, **options: Any) -> Any:
        if not options.pop(FROM_BRANCH, False):
            return celery_revoke(panel, task_id, *args, **options)
        ids = set(task_id)
        state.revoked.update(ids)
        if len(ids) <= MARKED_MAX:
            celery_revoke(panel, task_id)
        held = cancellations.held
        waiting = [each for each in held.waiting() if not ids.isdisjoint(_ids_of(each))]
        cancellations.discard_held(panel.consumer, waiting)
        if options.get("terminate"):
            running = [each for each in held.running() if not ids.isdisjoint(_ids_of(each))]
            cancellations.terminations.begin(panel.consumer, running)
        return {"ok": f"{len(ids)} tasks flagged as revoked"}

    def outcome(_panel: Any, since_s: float) -> dict[str, list[str]]:
        return cancellations.outcome(since_s)

    Panel.data["revoke"] = revoke
    Panel.register(outcome, name=OUTCOME_COMMAND, type="inspect", visible=False)
