"""``cyme queue``, which queues a URL task, and ``pause``, ``resume``, ``peek`` and ``purge``."""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

import click

from cyme.base.text.words import counted
from cyme.cli import actions, kinds, task_pauses, unmanaged, waiting
from cyme.cli.completing import names
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.files import read_bytes
from cyme.cli.moments import WHEN_IT_RUNS
from cyme.cli.options import (
    APP_NAME,
    LISTED,
    OUTPUT,
    QUEUE,
    WAIT_FOR_RESULT,
    YES,
    Decorator,
    command,
    option,
)
from cyme.cli.printing import print_data, print_result, print_rows
from cyme.cli.queue_contents import print_contents
from cyme.cli.reading.lookup import section_of
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.clean import json_safe, one_line
from cyme.cli.text.columns import age, column, number
from cyme.cli.type_names import has_type, split_types
from cyme.client.errors import ClientError, NotFound, TaskPending
from cyme.client.replies.apps import WaitingTaskInfo
from cyme.client.tasks import Task, TaskResult

_WAITING: kinds.ResourceKind[WaitingTaskInfo] = kinds.ResourceKind(
    WaitingTaskInfo, "tasks", "task", (), "uuid",
    (
        column("UUID", lambda it: it.uuid),
        column("NAME", lambda it: it.name, flexible=True),
        age("WAITS", lambda it: it.sent_at),
        column("ETA", lambda it: it.eta, write=figures.clock_time),
        number("RETRIES", lambda it: it.retries),
        column("ARGS", lambda it: it.args, wide=True, flexible=True),
        column("KWARGS", lambda it: it.kwargs, wide=True, flexible=True),
    ),
)  # fmt: skip

#: Renew the request for a result after this long, because the branch may restart meanwhile.
_RESULT_REQUEST_S = 10.0

_FORM = "application/x-www-form-urlencoded"
_JSON = "application/json"


@command(
    "queue",
    "Queue a URL for a worker of an app to request, and print the id of the task. The URL, its "
    "query and the body reach the target unchanged.",
    """
    cyme queue shop orders http://shop.example/import
    cyme queue shop orders http://shop.example/import -d user=george --wait
    cyme queue shop orders http://shop.example/import -X PUT -d @order.json --countdown 60
    """,
)
@click.argument("app_name", metavar="[APP]", type=APP_NAME)
@click.argument("queue_name", metavar="QUEUE", type=QUEUE)
@click.argument("url", metavar="URL", required=False)
@option(
    "-X, --request VERB",
    "The HTTP method of the worker's request.  [default: GET, with -d POST]",
    name="method",
)
@option("-d, --data TEXT", "The request body. @FILE reads it from a file, @- from standard input.")
@option(
    "-t, --content-type TYPE",
    "The media type of the body.  [default: JSON if it looks like JSON, else a form]",
)
@WHEN_IT_RUNS
@option("--priority 0-9", "Its priority.", type=click.IntRange(0, 9))
@option(
    "--retries N",
    "How many times to retry after a failed connection or a 5xx answer.",
    type=click.IntRange(0, 100),
)
@option("--task-timeout SECONDS", "How long the worker's request may take.", name="task_timeout_s")
@WAIT_FOR_RESULT
@OUTPUT
def queue(
    session: CommandSession,
    app_name: str,
    queue_name: str,
    url: str | None,
    method: str | None,
    data: str | None,
    content_type: str | None,
    task_timeout_s: float | None,
    **options: Any,
) -> int:
    if url is None:
        if "://" not in queue_name:
            raise BadUsage("The URL is missing. Use: cyme queue APP QUEUE URL.")
        # Without the app, each argument has arrived one place too early.
        default_app = session.need_app()
        url = queue_name
        queue_name = QUEUE(app_name)
        app_name = default_app
    body = _body(data)
    task = session.client.apps.of(session.need_app(app_name)).queue_url(
        queue_name,
        url,
        method=(method or ("GET" if body is None else "POST")).upper(),
        body=body,
        content_type=content_type or _type_of(body),
        timeout_s=task_timeout_s,
        **options,
    )
    return print_sent(session, task)


def _body(data: str | None) -> bytes | None:
    if data is None or not data.startswith("@"):
        return None if data is None else data.encode("utf-8", "surrogateescape")
    return read_bytes(data[1:])


def _type_of(body: bytes | None) -> str | None:
    if body is None:
        return None
    return _JSON if body.lstrip()[:1] in {b"{", b"["} else _FORM


def print_sent(session: CommandSession, task: Task) -> int:
    """Print the id of a sent task or, with ``--wait``, its result."""
    if session.given.wait:
        session.info(f"The task id is {task.uuid}.")
        return finish(session, task.app, task.uuid)
    print_result(session, task.info, [task.uuid], names=[f"task/{task.uuid}"])
    return Exit.OK


def app_of_task(session: CommandSession, task: str) -> str:
    """Return the app that the user named, or else the app in the task's events."""
    if session.app is not None:
        return session.app
    try:
        app = session.client.task(task).app
    except NotFound:
        app = None
    if not app:
        raise BadUsage(f"The app of the task {task} is not known; name it with -a APP.")
    return app


def finish(session: CommandSession, app: str, task: str) -> int:
    """Wait for a task, print its result, and return 0 if it succeeded, else 1."""
    timeout_s = session.given.wait_timeout_s
    ends_at = time.monotonic() + timeout_s
    results: list[TaskResult] = []
    awaited = session.client.apps.of(app).task(task)

    def poll(is_last: bool) -> bool:
        left_s = max(0.0, ends_at - time.monotonic())
        try:
            results.append(awaited.wait(min(left_s, _RESULT_REQUEST_S)))
        except TaskPending as exc:
            if is_last:
                why = _why_pending(awaited, exc.state, timeout_s)
                raise CommandFailed(
                    f"{why} 'cyme wait task {task} -a {app}' continues to wait.", Exit.TIMED_OUT
                ) from exc
        return bool(results)

    waiting.until(session, timeout_s, poll)
    (result,) = results
    data = {"uuid": task, "state": result.state, "result": result.value}
    more = {"traceback": result.traceback, "note": result.note}
    data |= {name: text for name, text in more.items() if text}
    print_result(session, data, _lines(session, result.value), names=[f"task/{task}"])
    if result.note:
        ending = "The task succeeded, but there" if result.has_succeeded else "There"
        session.info(f"{ending} is no result: {result.note}.")
    if not result.has_succeeded:
        session.warn(f"The task {task} ended with {result.state}.")
        return Exit.FAILED
    return Exit.OK


def _why_pending(task: Task, state: str, timeout_s: float) -> str:
    """Without a stored result and without events, a task that has run is still ``PENDING``."""
    with suppress(ClientError):
        if state == "PENDING" and (result := task.result()).state == state and result.note:
            return (
                f"Cyme cannot tell whether the task {task.uuid} has run: {result.note}, and no "
                f"worker has reported it in {timeout_s:g} s. It still waits, or the workers send "
                "no task events (worker_send_task_events)."
            )
    return f"The task {task.uuid} is not done after {timeout_s:g} s; it is {state}."


def _lines(session: CommandSession, value: Any) -> Iterator[str]:
    """Yield a task's result. For a URL task, yield the response body."""
    if isinstance(value, dict) and value.keys() >= {"status_code", "url", "headers", "content"}:
        session.info(f"{value['status_code']} {value['url']}")
        value = str(value["content"])
    if isinstance(value, str):
        yield from map(one_line, value.split("\n"))
    else:
        yield json_safe(json.dumps(value, ensure_ascii=False, indent=2))


def _words(metavar: str, *others: kinds.ResourceKind[Any]) -> Decorator:
    """Return the argument ``words`` that ``_named`` reads."""

    def complete(ctx: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
        first = (ctx.params.get("words") or ("",))[0]
        typed = (each for each in others if first in {each.singular, each.plural})
        return names(ctx, next(typed, kinds.QUEUES).singular, incomplete)

    return click.argument(
        "words", nargs=-1, required=True, metavar=metavar, shell_complete=complete
    )


def _named(
    session: CommandSession, words: Sequence[str], *others: kinds.ResourceKind[Any]
) -> tuple[kinds.ResourceKind[Any], str, str]:
    """Return the kind, app and name in ``words``. The kind defaults to a queue."""
    if has_type(words[0]) or any(words[0] in {each.singular, each.plural} for each in others):
        kind, given_names = split_types(words, (kinds.QUEUES, *others))
        apps: Sequence[str] = ()
    else:
        kind = kinds.QUEUES
        given_names = [words[-1]]
        apps = words[:-1]
    if len(given_names) != 1 or len(apps) > 1:
        raise BadUsage(f"Name only one {kind.singular}.")
    return kind, session.need_app(*apps), given_names[0]


_SWITCHED = _words("[APP] QUEUE | task NAME | schedule NAME", kinds.SCHEDULES)
_ONLY = option(
    "--only ARGUMENT=VALUE", "For a task: only its calls with this value of an argument."
)


@command(
    "pause",
    "Pause a queue, a task or a schedule until 'cyme resume'. No worker of the app consumes from a "
    "paused queue, but the workers still run the tasks that they hold. The calls of a paused task "
    "wait at the broker, while the rest of their queue goes on. A paused schedule does not run, "
    "and does not catch up on the runs that it missed.",
    """
    cyme pause orders -a shop
    cyme pause task shop.send_mail -a shop
    cyme pause task shop.export -a shop --only tenant=acme
    cyme pause schedule nightly -a shop
    """,
)
@_SWITCHED
@_ONLY
def pause(session: CommandSession, words: Sequence[str], only: str | None) -> Exit:
    if (task := task_pauses.task_in(session, words, only)) is not None:
        return task_pauses.pause(session, task, only)
    kind, app, name = _named(session, words, kinds.SCHEDULES)
    done = section_of(session, kind, app).of(name).pause()
    of_type = ""
    again = "lets workers consume again"
    if kind is kinds.SCHEDULES:
        of_type = "schedule "
        again = "lets it run again"
    session.info(f"{name} is paused: 'cyme resume {of_type}{name} -a {app}' {again}.")
    if kind is kinds.SCHEDULES:
        return Exit.OK
    if done.note:
        session.warn(done.note)
    is_partial = unmanaged.warn_of_pause(session, app, name) or done.is_partial
    return Exit.PARTLY if is_partial else Exit.OK


@command(
    "resume",
    "Resume a paused queue, task or schedule.",
    """
    cyme resume orders -a shop
    cyme resume task shop.send_mail -a shop                 also for all its paused values
    cyme resume task shop.export -a shop --only tenant=acme
    cyme resume schedule nightly -a shop
    """,
)
@_SWITCHED
@_ONLY
def resume(session: CommandSession, words: Sequence[str], only: str | None) -> Exit:
    if (task := task_pauses.task_in(session, words, only)) is not None:
        task_pauses.resume(session, task, only)
        return Exit.OK
    kind, app, name = _named(session, words, kinds.SCHEDULES)
    done = section_of(session, kind, app).of(name).resume()
    is_queue = kind is kinds.QUEUES
    session.info(
        f"Workers of {app} consume from {name} again." if is_queue else f"{name} runs again."
    )
    if is_queue and done.note:
        session.warn(done.note)
    return Exit.PARTLY if is_queue and done.is_partial else Exit.OK


@command(
    "peek",
    "Show the first tasks that wait in a queue, without changing them. RabbitMQ shows them "
    "only with --redeliver.",
    """
    cyme peek orders -a shop
    cyme peek orders -a shop -n 100 -o json     with their arguments, if the app shows arguments
    cyme peek orders -a shop --all              also those at workers, and those behind a limit
    """,
)
@_words("[APP] QUEUE")
@option(
    "-n, --limit N", "Show at most this many tasks.  [default: 20]", type=click.IntRange(1, 100)
)
@option(
    "--all",
    "Also show the tasks that run, that workers have reserved, and that wait for a time, a limit "
    "or a pause. --limit then applies to each of these.",
    name="all_stages",
)
@option("--redeliver", "Like --all, with RabbitMQ's messages. It marks them as redelivered.")
@LISTED
def peek(
    session: CommandSession,
    words: Sequence[str],
    limit: int | None,
    all_stages: bool,
    redeliver: bool,
) -> None:
    _, app, name = _named(session, words)
    if all_stages or redeliver:
        print_contents(session, app, name, limit or 20, redeliver=redeliver)
        return
    queue = session.client.apps.of(app).queues.of(name)
    tasks = queue.waiting(limit or 20)
    doubt = "" if tasks else queue.stats().depth_doubt
    limited = actions.for_limits(session, app, name)
    print_rows(session, _WAITING, tasks, nothing=_nothing_in(app, name, limited, doubt))
    if limited:
        session.info(f"{limited} This list does not show such tasks; --all does.")


def _nothing_in(app: str, queue: str, limited: str, doubt: str) -> str:
    if doubt:
        return f"Cyme finds no message in the queue {queue}, but it may have messages: {doubt}."
    return (
        f"The queue {queue} of the app {app} {'has no message itself' if limited else 'is empty'}."
    )


@command(
    "purge",
    "Delete the messages of a queue, after showing how many there are. This cannot be undone. "
    "That includes the queue's tasks that wait for a limit or a pause.",
    "cyme purge orders -a shop",
)
@_words("[APP] QUEUE")
@YES
@OUTPUT
def purge(session: CommandSession, words: Sequence[str]) -> int:
    _, app, name = _named(session, words)
    stats = session.client.apps.of(app).queues.of(name).stats()
    depth = stats.depth  # None if the broker does not know it
    if stats.error:
        session.warn(f"The queue cannot be read: {stats.error}")
    if stats.depth_doubt and depth:
        session.warn(f"The purge may leave messages: {stats.depth_doubt}.")
    in_lines = stats.get("limited") or 0
    if depth is not None:
        depth += in_lines + (stats.hidden or 0)  # the broker purges hidden messages too
    if in_lines:
        session.info(f"The lines of limits and pauses have {counted(in_lines, 'task')} of {name}.")
    elif depth == 0 and "limited" not in stats and not actions.for_limits(session, app, name):
        session.info(_nothing_in(app, name, "", stats.depth_doubt))
        _warn_of_taken(session, app, name)
        if session.given.output is not None:
            print_data(session, {"purged": 0})
        return Exit.OK
    many = "an unknown number of messages" if depth is None else counted(depth, "message")
    session.confirm(f"Delete {many} of the queue {name} of the app {app}", depth or 2)
    done = session.client.apps.of(app).queues.purge(name, expect=depth)
    session.info(f"Deleted {counted(done.purged, 'message')}.")
    if "limited" in done:
        left = "any tasks" if done.limited is None else counted(done.limited, "task")
        session.warn(
            f"The purge has left {left} in the lines of limits and pauses. Purge again, or run "
            f"'cyme cancel -a {app} --queue {shlex.quote(name)}'."
        )
    _warn_of_taken(session, app, name)
    if session.given.output is not None:
        print_data(session, done)
    return Exit.PARTLY if "limited" in done else Exit.OK


def _warn_of_taken(session: CommandSession, app: str, queue: str) -> None:
    """Warn of the queue's tasks that workers have reserved, because a purge misses them."""
    with suppress(ClientError):  # the purge has succeeded even if this request fails
        taken = session.patient_client.cancel_tasks(
            app=app, queue=queue, state="RECEIVED", dry_run=True
        )
        if taken:
            session.warn(
                f"Workers have reserved {taken} more from the queue, and will run them. 'cyme "
                f"cancel -a {app} --queue {shlex.quote(queue)}' cancels those."
            )
