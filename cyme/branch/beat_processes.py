"""Finds the processes of this machine that run Celery's beat for an application.

With the package setproctitle, Celery replaces a command line with a title that has the same words.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

import psutil

from cyme.models.command_lines import PYTHON, app_name
from cyme.models.records import Broker

#: ``-B`` alone or beside ``-E``; the title of a process has the options in brackets.
BEAT_OPTION = re.compile(r"(?<!\S)(?:--beat|-E?BE?)(?![^\s)])")

_BEAT_COMMAND = re.compile(r"\bcelery\b.* beat(?![^\s)\]])")
_WORKER_COMMAND = re.compile(r"\bcelery.* worker\b")
_APPLICATION = re.compile(r"(?<![^\s(])(?:-A ?|--app[ =])([^\s)]+)")


def beats_of(celery_app: str, workdir: str | None, broker: Broker) -> list[int]:
    """Return the pids of an application's beats, without the children of a worker with ``-B``."""
    parents = {}
    for process in psutil.process_iter():
        with suppress(psutil.Error):  # it has ended
            if _is_beat(process.cmdline()) and _is_of(process, celery_app, workdir, broker):
                parents[process.pid] = process.ppid()
    return [pid for pid, parent in parents.items() if parent not in parents]


def _is_beat(words: list[str]) -> bool:
    command = " ".join(words)
    program = command.partition(" ")[0].rpartition("/")[2]
    if not (PYTHON.fullmatch(program) or program.startswith("[celery")):
        return False  # a shell or a pager may have the same words
    if _WORKER_COMMAND.search(command):
        return bool(BEAT_OPTION.search(command))
    return bool(_BEAT_COMMAND.search(command))


def _is_of(process: psutil.Process, celery_app: str, workdir: str | None, broker: Broker) -> bool:
    """Return whether a beat is the application's, and not that of its copy for staging."""
    named = _APPLICATION.search(" ".join(process.cmdline()))
    if named and app_name(named[1]) != app_name(celery_app):
        return False
    try:
        given = process.environ().get("CELERY_BROKER_URL")
        directory = Path(process.cwd())
        ports = {each.raddr.port for each in process.net_connections() if each.raddr}
    except psutil.AccessDenied:  # only the command line of another user's process is public
        return named is not None
    if given and not _is_alike(Broker(given), broker):
        return False
    if workdir is not None and directory == Path(workdir).resolve():
        return True
    # After a deploy, the app's code is in another directory than the beat.
    return named is not None and broker.port in ports


def _is_alike(one: Broker, other: Broker) -> bool:
    """Return whether two URLs may name one broker, whose host can have several names."""
    try:
        return (one.port, one.virtual_host) == (other.port, other.virtual_host)
    except ValueError:
        return False
