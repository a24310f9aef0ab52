"""Flower's routes that send a task, read its result, or end it."""

from __future__ import annotations

import signal
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Annotated, Any, Final

import msgspec

from cyme.api.flower.arguments import Arguments, refusal
from cyme.api.flower.fleet import WatchedWorkers
from cyme.api.flower.search import json_of, value_of
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, operation
from cyme.api.parameters import BODY_BYTES_MAX, parse_json, read_body
from cyme.api.service.service import Service
from cyme.api.tasks import WAIT_S_MAX
from cyme.base.text.masking import masked_text
from cyme.models.task_events import UUID_CHARS_MAX
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.watching.sending.access import can_queue_url

#: The states in which Celery has a result.
_READY: Final = frozenset({TaskState.SUCCESS, TaskState.FAILURE, TaskState.REVOKED})

#: No task is sent for later than this many seconds from now.
_DELAY_S_MAX: Final = 1e10

#: Longer arguments of an exception are not parsed, because that blocks the event loop.
_ARGUMENTS_CHARS_MAX: Final = 500

_Delay = Annotated[float, msgspec.Meta(ge=-_DELAY_S_MAX, le=_DELAY_S_MAX)]
_Name = Annotated[str, msgspec.Meta(pattern=r"\A[ -~]+\Z", max_length=UUID_CHARS_MAX)]

Reply = Mapping[str, Any]


class Call(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The body of a request. Celery's other options could name further tasks to send."""

    args: list[Any] = []
    kwargs: dict[str, Any] | None = None
    queue: _Name | None = None
    routing_key: str | None = None
    countdown: _Delay | None = None
    eta: str | None = None
    expires: _Delay | str | None = None
    priority: Annotated[int, msgspec.Meta(ge=0, le=255)] | None = None
    task_id: _Name | None = None
    timeout: Annotated[float, msgspec.Meta(ge=0)] | None = None


class FlowerSendingResource:
    def __init__(self, service: Service, fleet: WatchedWorkers) -> None:
        self._service = service
        self._fleet = fleet

    @operation("Send a task and wait for it", "POST /api/task/apply/{name}", takes=None)
    def apply(self, req: ApiRequest, name: str) -> Reply:
        call = _call_of(req, name)
        self._fleet.check_task(name)
        uuid = self._send(req, name, call)
        return self._result(uuid, WAIT_S_MAX if call.timeout is None else call.timeout)

    @operation("Send a known task", "POST /api/task/async-apply/{name}", takes=None)
    def apply_async(self, req: ApiRequest, name: str) -> Reply:
        call = _call_of(req, name)
        self._fleet.check_task(name)
        return self._pending(self._send(req, name, call))

    @operation("Send a task", "POST /api/task/send-task/{name}", takes=None)
    def send_task(self, req: ApiRequest, name: str) -> Reply:
        return self._pending(self._send(req, name, _call_of(req, name)))

    def _send(self, req: ApiRequest, name: str, call: Call) -> str:
        expires_s, expires = _expiry(call.expires)
        return self._service.task_sending.send(
            self._fleet.app,
            name,
            call.args,
            call.kwargs,
            queue=call.queue,
            countdown_s=call.countdown,
            eta=_moment(call.eta) if call.eta and call.countdown is None else None,
            expires_s=expires_s,
            expires=expires,
            priority=call.priority,
            task_id=call.task_id,
            is_unchecked=True,
            **req.call,
        )

    def _pending(self, uuid: str) -> Reply:
        state = {"state": TaskState.PENDING} if self._has_backend() else {}
        return {"task-id": uuid, **state}

    @operation("Show the result of a task", "GET /api/task/result/{task}", takes=None)
    def show_result(self, req: ApiRequest, task: str) -> Reply:
        wait_s = Arguments(req).number("timeout") or 0.0
        self._check_backend()
        return self._result(task, wait_s)

    def _result(self, uuid: str, wait_s: float) -> Reply:
        tasks = self._service.tasks
        outcome = tasks.wait(self._fleet.app, uuid, wait_s=min(wait_s, WAIT_S_MAX))
        if outcome.state not in _READY:
            # Scripts wait while the state is PENDING, so the states of the events must not show.
            outcome = tasks.stored_outcome(self._fleet.app, uuid, timeout_s=CALL_TIMEOUT_S)
        reply: dict[str, Any] = {"task-id": uuid, "state": outcome.custom_state or outcome.state}
        if outcome.state in _READY:
            reply["result"] = self._value(uuid, outcome)
        if outcome.state is TaskState.FAILURE:
            reply["traceback"] = outcome.traceback and self._masked(outcome.traceback)
        return reply

    def _value(self, uuid: str, outcome: TaskOutcome) -> object:
        """Return a task's result, or the ``repr`` of its exception."""
        if outcome.state is TaskState.SUCCESS and not outcome.note:
            return outcome.result
        seen = self._service.task_reports.snapshot(uuid)
        if outcome.state is TaskState.SUCCESS:  # only its event has the result
            return json_of(seen.result) if seen and seen.result else None
        if seen and seen.exception and seen.exception.endswith(")"):  # it is not cut
            return seen.exception
        match outcome.result:
            case {"exc_type": kind, "exc_message": message}:
                arguments = _arguments_of(message, outcome.traceback or "")
                return self._masked(f"{kind}({', '.join(map(repr, arguments))})")
        return None

    def _masked(self, text: str) -> str:
        return masked_text(text, self._service.find.secrets_of(self._fleet.app))

    @operation("Abort a task", "POST /api/task/abort/{task}", takes=None)
    def abort(self, req: ApiRequest, task: str) -> Reply:
        self._check_backend()
        self._service.tasks.abort(self._fleet.app, task, **req.call)
        return {"message": f"Aborted '{task}'"}

    @operation("Revoke a task", "POST /api/task/revoke/{task}", takes=None)
    def revoke(self, req: ApiRequest, task: str) -> Reply:
        given = Arguments(req)
        terminate = given.flag("terminate")
        name = _signal_name(given.text("signal") or "SIGTERM") if terminate else None
        req.given = {"terminate": terminate}
        self._service.watched_workers.revoke(task, signal=name, caller=req.caller)
        return {"message": f"Revoked '{task}'"}

    def _has_backend(self) -> bool:
        application = self._fleet.application()
        if application is None:
            return self._service.parts.default_result_backend is not None
        return bool(application.result_backend)

    def _check_backend(self) -> None:
        if not self._has_backend():
            raise refusal(503, "No result backend is configured")


def _arguments_of(message: object, traceback: str) -> tuple[object, ...]:
    """Return the arguments of an exception.

    The message of an outcome joins them. A traceback's last line shows several as a tuple.
    """
    last_line = traceback.rstrip().rpartition("\n")[2]
    written = last_line.partition(": ")[2]
    if written == message or not written.startswith("(") or len(written) > _ARGUMENTS_CHARS_MAX:
        return (message,)
    arguments = value_of(written)
    if not isinstance(arguments, tuple):
        return (message,)
    joined = ", ".join(str(each) for each in arguments if each is not None)
    return arguments if joined == message else (message,)


def _call_of(req: ApiRequest, task: str) -> Call:
    """Read the body as JSON, whatever its type is: ``curl -d`` calls it a form."""
    if can_queue_url(task):
        raise refusal(403, f"Flower's routes do not send {task}, because that could queue a URL")
    given = parse_json(read_body(req, BODY_BYTES_MAX) or b"{}")
    try:
        call = msgspec.convert(given, Call, strict=False)
    except msgspec.ValidationError as exc:
        raise refusal(400, f"Invalid option: {exc}") from None
    if call.routing_key not in {None, call.queue}:
        raise refusal(
            400, "Invalid option: Cyme takes a routing_key only if it is the queue's name"
        )
    req.given = {"queue": call.queue} if call.queue else {}
    return call


def _expiry(given: float | str | None) -> tuple[float | None, float | None]:
    """Return an expiry either in seconds from now or as a moment."""
    if not isinstance(given, str):
        return given, None
    try:
        return msgspec.convert(given, _Delay, strict=False), None
    except msgspec.ValidationError:
        return None, _moment(given)


def _moment(text: str) -> float:
    """Read a time. Without a zone it is in UTC, as Celery's workers take it by default."""
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise refusal(400, "Invalid option: write a time as 2030-01-31 12:00:00.0") from None
    return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()


def _signal_name(word: str) -> str:
    name = f"SIG{word.upper().removeprefix('SIG')}"
    if name not in signal.Signals.__members__:
        raise refusal(400, f"Unknown signal '{word}'")
    return name
