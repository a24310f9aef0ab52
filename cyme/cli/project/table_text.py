"""Writes ``[tool.cyme]`` for a project, with the source of each line."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from cyme.base.text.masking import masked_text
from cyme.cli.project.interpreters import Interpreter
from cyme.cli.project.reading import Reading, source
from cyme.cli.project.stated_workers import line_of, lines_of
from cyme.cli.project.workers import ALL_QUEUES, Worker
from cyme.cli.text.clean import one_line
from cyme.client.replies.workers import RunningWorkerInfo


def table_lines(
    reading: Reading, python: Interpreter, running: Sequence[RunningWorkerInfo]
) -> Iterator[str]:
    """Yield the table. Workers that are ``running`` take the place of the project's commands."""
    yield "[tool.cyme]"
    yield from map(_cleaned, _of_application(reading, python))
    for worker, origin in [*map(_of_running, running)] or _of_files(reading):
        yield ""
        yield from map(_cleaned, lines_of(worker, origin))


def _of_application(reading: Reading, python: Interpreter) -> Iterator[str]:
    application = reading.application
    origin = source(application.origin, is_guess=application.is_guess)
    key = "worker-command" if application.is_command else "celery-app"
    yield f"{line_of(key, application.celery_app)}  # {origin}"
    if (workdir := reading.tree.name_of(application.workdir)) != ".":
        yield f"{line_of('workdir', workdir)}  # {origin}"
    if not python.is_guess and (version := python.version()):
        yield f"{line_of('python', version)}  # from {python.origin}"


def _of_files(reading: Reading) -> list[tuple[Worker, str]]:
    workers = reading.workers
    if workers.each:
        return [(each, source(each.origin, is_guess=workers.is_guess)) for each in workers.each]
    queues = [ALL_QUEUES, *dict.fromkeys([*reading.queues, *reading.queues_of_calls])]
    worker = Worker(origin="", place="", parameters={}, queues=queues, pool={})
    return [(worker, f'a guess: "{ALL_QUEUES}" stands for the queues of the application')]


def _of_running(running: RunningWorkerInfo) -> tuple[Worker, str]:
    # The queue of ``worker_direct`` has the worker's own name.
    queues = [each for each in running.queues if not re.search(r"\.dq2?$", each)]
    size = {"min_concurrency": running.slots, "max_concurrency": running.slots}
    parameters = {name: each for name, each in {"pool": running.pool, **size}.items() if each}
    worker = Worker(origin="", place="", parameters=parameters, queues=queues, pool={})
    return worker, f"from the worker {running.node}"


def _cleaned(line: str) -> str:
    """Everyone with the code can read the table, and a file's name must not end a comment."""
    return one_line(masked_text(line, ()))
