"""Sends failed tasks anew from their recorded arguments, because no message of them is kept.

Such a task has an id of its own, and no step of a workflow follows it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, MutableMapping, Set
from typing import Final, cast

import gevent

from cyme.base.text.corrections import Correction
from cyme.brokers.task_interfaces import FailedTask
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, DeadlineExceeded, Unavailable
from cyme.models.access import Caller
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.retrying import rules
from cyme.watching.retrying.rules import Call
from cyme.watching.sending.by_name import TaskSending
from cyme.watching.workers.use_cases import Workers

#: The timeout for one task, in seconds. The first one may have to load the application.
SEND_TIMEOUT_S: Final = 60.0

QueuesOf = Callable[[str | None], Mapping[str, Set[str]]]


class RecordedCalls(UseCases):
    def __init__(self, context: Context, sending: TaskSending, workers: Workers) -> None:
        super().__init__(context)
        self._sending = sending
        self._workers = workers

    def as_recorded(self, task: TaskSnapshot, queues_of: QueuesOf | None = None) -> Call:
        """Return the call of a task, as far as it is known. Raises like ``rules.call_of``.

        A plain worker does not report the queue of a task, but it may have only one.

        Args:
            queues_of: Replaces the method of that name, which takes too long for each of many.
        """
        queue = task.queue
        if not queue:
            queues = (queues_of or self.queues_of)(task.app).get(task.worker, set())
            queue = next(iter(queues)) if len(queues) == 1 else None
        return rules.call_of(task, queue)

    def whole(self, task: TaskSnapshot, correction: Correction | None, queues_of: QueuesOf) -> Call:
        """Return the call to send for a task. Raises the error that says why there is none."""
        call = self.as_recorded(task, queues_of)
        has_route = self._find_application(None, self._find.app(call.app)) is not None
        return rules.call_to_send(task, call, correction, has_route=has_route)

    def new_id(self, call: Call) -> str:
        return self._sending.new_id(call.app, timeout_s=SEND_TIMEOUT_S)

    def send(self, call: Call, uuid: str, caller: Caller) -> str:
        return self._sending.send(
            call.app,
            call.name,
            call.args or (),
            call.kwargs,
            queue=call.queue,
            task_id=uuid,
            caller=caller,
            timeout_s=SEND_TIMEOUT_S,
        )

    def queues_of(self, app: str | None) -> Mapping[str, Set[str]]:
        """Return the lasting queues of an app's watched workers, by node name."""
        queues: dict[str, set[str]] = {}
        for worker in self._workers.surveyed(app):
            queues.setdefault(worker.node, set()).update(worker.lasting_queues)
        return queues


class RecordedTasks:
    """The ``Source`` of one retry for such tasks. A task's message is its call and its new id."""

    is_atomic = False

    def __init__(
        self, calls: RecordedCalls, caller: Caller, sent_as: MutableMapping[str, str]
    ) -> None:
        self._calls = calls
        self._caller = caller
        self._sent_as = sent_as
        self.sent: set[str] = set()
        self.refused: set[str] = set()
        self.vanished: set[str] = set()
        self.unsure: set[str] = set()
        self.refusal: CymeError | None = None  # the latest

    def send(self, task: FailedTask) -> None:
        call, uuid = cast(tuple[Call, str], task.message)
        self.unsure.add(task.id)
        try:
            self._sent_as[task.id] = self._calls.send(call, uuid, self._caller)
        except (Unavailable, DeadlineExceeded):
            raise  # the broker may have it
        except CymeError as exc:
            self.refused.add(task.id)
            self.refusal = exc
        else:
            self.sent.add(task.id)
        self.unsure.remove(task.id)

    def wait(self, duration_s: float) -> None:
        gevent.sleep(duration_s)
