"""Sends tasks as the application's own code does, hooks included, and reports what was published.

Each request calls ``apply_async`` once. The answer is one of:

``{"sent": id}``
    A message was published. A hook may have given the task another id.
``{"refused": parameter, "why": why}``
    The application has no such task (``name``), or the task takes other arguments (``args``).
``{"declined": why}``
    A hook decided to publish nothing.
``{"failed": why}``
    A hook raised an exception before anything was published.
"""

# ruff: noqa: PLC0415, UP017 - Celery may be missing, and Python may be an old one

from __future__ import annotations

import json
import re
import sys
import traceback
from datetime import datetime, timezone
from difflib import get_close_matches
from typing import Any

from cyme.inside.programs.sender.beat import as_from_beat, configured_entries
from cyme.inside.programs.sender.beat_hooks import beat_hooks, send_as_beat
from cyme.inside.programs.sender.django_beat import has_tables, schedule_of_row
from cyme.inside.programs.sender.recording import TaskCall, end_transaction, written_down

#: Exceptions by which celery-once and celery-singleton report that the task waits already.
_DUPLICATES = frozenset({"AlreadyQueued", "DuplicateTaskError"})

#: The names and ids of the tasks that were published during the current request.
_published: list[tuple[str, str]] = []


def watch_publishing() -> None:
    from celery.signals import after_task_publish

    after_task_publish.connect(_note_published, weak=False)


def _note_published(sender: str, headers: Any = None, body: Any = None, **_: Any) -> None:
    _published.append((sender, (headers or {}).get("id") or body["id"]))


def sent(app: Any, request: dict[str, Any]) -> dict[str, Any]:
    """Send a ``TaskRequest``."""
    refusal = None if request.get("is_unchecked") else _unknown(app, request["name"])
    return refusal or _sent(app, _call_of(request), request["id"])


def prepared(app: Any, request: dict[str, Any]) -> dict[str, Any]:
    """Return the message of a ``TaskRequest``, or why it is refused. Its queue is declared."""
    from kombu.exceptions import EncodeError

    try:
        unknown = _unknown(app, request["name"])
        return unknown or written_down(app, _call_of(request), {}, declares=True)
    except (TypeError, EncodeError) as exc:
        return {"refused": "args", "why": str(exc)}


def run_sent(app: Any, run: dict[str, Any]) -> dict[str, Any]:
    """Send a ``RunRequest`` as beat would. No failure of it keeps the next run from being sent."""
    request = run["task"]
    try:
        call = _call_of_run(app, run)
        if call is None:
            return {"refused": "name", "why": "the application has no such task or entry"}
        headers = {**(call.options.get("headers") or {}), **json.loads(run["headers"])}
        options = {**call.options, **_call_of(request).options, "headers": headers}
        entry = _beat_entry(app, run, call) if beat_hooks() else None
        return _sent(app, call._replace(options=options), request["id"], entry)
    except Exception as exc:  # noqa: BLE001 - the application's code may raise anything
        return {"failed": last_line(exc)}


def _call_of_run(app: Any, run: dict[str, Any]) -> TaskCall | None:
    from celery.beat import BeatLazyFunc
    from kombu.utils.json import loads

    def value_of(argument: Any) -> Any:
        return argument() if isinstance(argument, BeatLazyFunc) else argument

    request = run["task"]
    if run["options"]:  # a row of django-celery-beat, whose JSON may stand for dates
        args, kwargs = loads(request["arguments"])
        return TaskCall(request["name"], args, kwargs, loads(run["options"]))
    if not run["entry"]:
        return _call_of(request) if request["name"] in app.tasks else None
    entry = app.conf.beat_schedule.get(run["entry"])
    if entry is None:
        return None
    return as_from_beat(
        entry["task"],
        [value_of(each) for each in entry.get("args") or ()],
        {name: value_of(each) for name, each in (entry.get("kwargs") or {}).items()},
        entry.get("options") or {},
    )


def _beat_entry(app: Any, run: dict[str, Any], call: TaskCall) -> tuple[str, Any] | None:
    """Return the name and the schedule that beat has for a run; None if beat has no such entry."""
    if not (run["entry"] or run["options"]):
        return None
    row = call.options["headers"].get("periodic_task_name")
    if row and not run["entry"] and has_tables():
        schedule = schedule_of_row(row)
        return None if schedule is None else (row, schedule)
    name = run["entry"] or call.task  # the entry that beat adds has the name of its task
    fields = configured_entries(app).get(name)
    return None if fields is None else (name, fields["schedule"])


def _call_of(request: dict[str, Any]) -> TaskCall:
    args, kwargs = json.loads(request["arguments"])
    options = {each: request[each] for each in ("queue", "priority") if request[each] is not None}
    for each in ("eta", "expires"):
        if request[each] is not None:
            options[each] = datetime.fromtimestamp(request[each], timezone.utc)
    return TaskCall(request["name"], args, kwargs, options)


def _unknown(app: Any, name: str) -> dict[str, Any] | None:
    if name in app.tasks:
        return None
    same = [each for each in app.tasks if each.endswith(f".{name.rpartition('.')[2]}")]
    near = same or get_close_matches(name, app.tasks, 1)
    meant = f"; did you mean {near[0]}?" if near else ""
    return {"refused": "name", "why": f"the application has no such task{meant}"}


def _declare_broadcasts(app: Any) -> None:
    """Make fanout exchanges known to the next producer, on a broker that has no exchanges itself.

    Celery does not declare a ``Broadcast`` when it sends. On Redis kombu then takes the exchange
    for a direct one, and puts the task into a list that no worker reads.
    """
    exchanges = [each.exchange for each in app.amqp.queues.values()]
    fanouts = [each for each in exchanges if each is not None and each.type == "fanout"]
    if fanouts:
        with app.producer_or_acquire() as producer:
            if producer.connection.transport.driver_type != "amqp":
                for exchange in fanouts:
                    exchange(producer.channel).declare()


def _sent(
    app: Any, call: TaskCall, task_id: str, entry: tuple[str, Any] | None = None
) -> dict[str, Any]:
    options = {**call.options, "task_id": task_id}
    task = app.tasks.get(call.task)
    result = None
    error = None
    _published.clear()
    try:
        _declare_broadcasts(app)
        if entry is not None:
            result = send_as_beat(app, call._replace(options=options), *entry)
        elif task is None:
            result = app.send_task(call.task, call.args, call.kwargs, **options)
        else:
            result = task.apply_async(call.args, call.kwargs, **options)
    except Exception as exc:  # noqa: BLE001 - a hook may raise anything, also after it has published
        traceback.print_exc()
        error = exc
    finally:
        _close_databases()
        end_transaction(app)
    returned = getattr(result, "id", None)
    ids = [each for name, each in _published if name == call.task or each in (task_id, returned)]
    if ids:
        return {"sent": task_id if task_id in ids else str(ids[0])}
    if error is not None:
        return _not_sent(error)
    if returned and returned != task_id:
        return {"declined": f"apply_async returned the task {returned} instead"}
    return {"declined": "apply_async published no message, for example because a lock is held"}


def _not_sent(error: Exception) -> dict[str, Any]:
    from kombu.exceptions import EncodeError, OperationalError

    if isinstance(error, (OperationalError, OSError)):
        raise error  # a server is down, so the caller may try again
    if isinstance(error, (TypeError, EncodeError)):
        return {"refused": "args", "why": str(error)}
    kind = "declined" if type(error).__name__ in _DUPLICATES else "failed"
    return {kind: f"apply_async raised {last_line(error)}"}


def _close_databases() -> None:
    """Close the connections of a hook: a server may end them before the next run."""
    database = sys.modules.get("django.db")
    if database is not None and sys.modules["django.conf"].settings.configured:
        database.connections.close_all()


def last_line(error: BaseException) -> str:
    text = traceback.format_exception_only(type(error), error)[-1]
    # SQLAlchemy appends a link, and the statement with its parameters, such as a task's arguments.
    return re.split(r"\n\[SQL: |\n\(Background on this error", text)[0].strip()
