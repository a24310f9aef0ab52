"""The program for task operations that only the Celery application itself can perform.

It runs in the application's own interpreter (``cyme/tasks/bin/celery --program``) and works on
Python 3.8. It imports the standard library, Celery, and those modules of Cyme that do the same. Its
arguments are those of ``cyme.inside.loading.load``.

Each input line is a request in JSON. Each output line is the answer, or ``{"error": why}``. The
application's own output goes to standard error.

These requests change nothing:

``{"ready": null}``
    ``{}``, once the application is loaded. The answer that follows the load has its ``files``.
``{"settings": null}``
    ``{"settings": literal}``: the answer of ``cyme.inside.programs.reader``, without its ``files``.
``{"logins": name}``
    ``{}``, or ``{"failed": why}`` if a server that sending this task needs cannot be used.
``{"ids": [id]}``
    ``{"found": {id: its state in the result backend}}``, with a ``note`` where none are kept.
``{"names": [name]}``
    ``{"late": [name]}``: the tasks that are acknowledged only when they are done.
``{"serialize": body as JSON}``
    ``{"body": ..., "type": ..., "encoding": ...}`` by the application's serializer, or ``why`` not.
``{"decode": [body in Base64, content type, encoding]}``
    ``{"body": ...}`` by a serializer that the application accepts, or ``why`` not.
``{"beat": {"known": version, "is_new": ..., "is_dry_run": true}}``
    ``{"source": ..., "version": ..., "entries": [{...}]}``: the entries of Celery's beat. They are
    null where their version is known and the code is not new, or where ``refusal`` is the reason.

These act:

``{"beat": {..., "is_dry_run": false}}``
    The same answer. Queues are declared, and changes of ``beat_schedule`` are written into the
    tables of django-celery-beat, as beat does.
``{"prepare": [TaskRequest]}``
    ``{"prepared": [...]}``: the message of each (``inside.recording``), or why it is refused. Its
    queue is declared.
``{"send": TaskRequest}``, ``{"run": RunRequest}``
    The task is sent; ``inside.sending`` has the answers.
``{"abort": id}``
    ``{}``: the result backend has the state ``ABORTED`` for the task; or ``why`` not.
``{"reopen": {"chords": [KeptChord], "again": [id], "is_dry_run": false}}``
    ``{}``: failed chords wait for some tasks again; or the ``ChordRefusal``, and nothing changed.
``{"broker": {"action": ..., "of": ..., "until": monotonic seconds}}``
    ``{"answer": ...}`` or ``{"unavailable": why}``. The actions ``depths``, ``hidden``,
    ``visibility_timeouts`` and ``limits`` only read. The others are ``purge`` of a queue,
    ``purge_lines`` and ``give_back`` of lines, and ``publish`` and ``release`` of messages.
``{"ran": {name: seconds}}``
    ``{}``: the rows of django-celery-beat record when each ran last.

The program exits when it has been idle for a while, and at the end of its input.
"""

from __future__ import annotations

import json
import os
import select
import sys
import traceback
from collections.abc import Callable
from typing import Any, TextIO

from cyme.inside.loading import Loaded, load
from cyme.inside.programs.loaded_files import LoadedFiles
from cyme.inside.programs.requests import take_standard_files
from cyme.inside.programs.sender.beat_schedulers import beat_schedule
from cyme.inside.programs.sender.broker import at_broker
from cyme.inside.programs.sender.chords import reopen
from cyme.inside.programs.sender.django_beat import note_runs
from cyme.inside.programs.sender.logins import tried_logins
from cyme.inside.programs.sender.results import aborted, plain, results
from cyme.inside.programs.sender.sending import (
    last_line,
    prepared,
    run_sent,
    sent,
    watch_publishing,
)
from cyme.inside.programs.sender.serializing import decoded, serialized

#: The program exits after this many seconds without a request.
EXIT_AFTER_IDLE_S = 60.0


def loaded(name: str, arguments: list[str]) -> Loaded:
    """Return the application as a worker loads it."""
    application = load(name, arguments)
    application.app.conf.task_always_eager = False  # tasks must be sent, not run here
    watch_publishing()
    return application


def settings(application: Loaded) -> dict[str, Any]:
    from cyme.inside.programs import literals, reader  # noqa: PLC0415 - few senders need them

    variables = dict(os.environ)
    answer = reader.settings_of(application)
    os.environ.update(variables)  # the reader removes those that override the broker
    return {"settings": repr(literals.plain(answer, str))}


def late(app: Any, names: list[str]) -> dict[str, Any]:
    return {"late": [each for each in names if each in app.tasks and app.tasks[each].acks_late]}


#: The function that answers each other kind of request.
ANSWERS: dict[str, Callable[[Any, Any], dict[str, Any]]] = {
    "ready": lambda *_: {},
    "logins": tried_logins,
    "ids": results,
    "names": late,
    "serialize": serialized,
    "decode": decoded,
    "send": sent,
    "run": run_sent,
    "abort": aborted,
    "prepare": lambda app, requests: {"prepared": [prepared(app, each) for each in requests]},
    "beat": lambda app, asked: beat_schedule(app, **asked),
    "reopen": lambda app, asked: reopen(app, **asked),
    "broker": at_broker,
    "ran": lambda _, ran: note_runs(ran),
}


def serve(requests: TextIO, output: TextIO, files: LoadedFiles, name: str, *arguments: str) -> None:
    """Answer requests. ``files`` must watch since before the application was first imported."""
    application = None
    while select.select([requests], [], [], EXIT_AFTER_IDLE_S)[0]:
        line = requests.readline()
        if not line:
            return
        try:
            [(question, asked)] = json.loads(line).items()
            answer: dict[str, Any] = {}
            if application is None:
                application = loaded(name, list(arguments))
                answer["files"] = files.moments()
            if question == "settings":
                answer.update(settings(application))
            else:
                answer.update(ANSWERS[question](application.app, asked))
        except (Exception, SystemExit) as exc:  # noqa: BLE001 - any exception is the answer
            traceback.print_exc()
            answer = {"error": last_line(exc)}
        output.write(json.dumps(answer, default=plain) + "\n")
        output.flush()


def main(*arguments: str) -> None:
    sys.dont_write_bytecode = True  # a request must leave no file in the project
    requests, answers = take_standard_files()
    files = LoadedFiles()
    files.watch()
    serve(requests, answers, files, *arguments)
    # Do not wait for threads that the application has started.
    os._exit(0)
