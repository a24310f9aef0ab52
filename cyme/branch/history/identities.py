"""Reads and writes what the directory of a watch is for (``cyme.store.watch_directories``).

A start writes that into a file. Cyme 0.7 wrote none, so its directories are recognized by their
names: their stored settings suggest command lines, and one of those must give that name.
"""

from __future__ import annotations

import sqlite3
from ast import literal_eval
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import product
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from cyme.base.text.urls import masked
from cyme.branch.directory import APPLICATIONS_DIR, DATABASE_FILE, LOCK_FILE, WATCH_FILE
from cyme.brokers.keys import broker_key
from cyme.controller.application.loader import stored_applications
from cyme.models.application import Application
from cyme.models.broker import PLAIN
from cyme.models.records import Broker
from cyme.models.worker_spec import command_name
from cyme.store.files import replace_file
from cyme.store.watch_directories import (
    TASKS_MAX,
    WatchDirectory,
    WatchIdentity,
    flower_name,
    watch_name,
)
from cyme.values import replace

#: Every application has these tasks, or may have them from a library.
_SHARED_TASKS: Final = ("celery.", "cyme.")
_DEBUG_TASK: Final = ".debug_task"  # of Celery's guide for Django


class _Records(NamedTuple):
    """What the database of a directory names. All is empty if that is on a server."""

    apps: frozenset[str] = frozenset()
    urls: frozenset[str] = frozenset()
    commands: frozenset[str] = frozenset()


def with_application(
    identity: WatchIdentity, name: str, application: Application, workdir: str
) -> WatchIdentity:
    """Return an identity with the settings of an application, or of a worker command."""
    options = application.broker_options
    tasks = (each for each in application.tasks if not each.startswith(_SHARED_TASKS))
    return replace(
        identity,
        key_prefix=str((literal_eval(options.transport) or {}).get("global_keyprefix") or ""),
        control_exchange=options.control_exchange,
        event_exchange=options.event_exchange,
        application=command_name(name),
        workdir=workdir,
        tasks=tuple(sorted(each for each in tasks if not each.endswith(_DEBUG_TASK))),
        is_by_url=False,
    )


def write_identity(directory: Path, identity: WatchIdentity) -> None:
    kept = replace(identity, tasks=identity.tasks[:TASKS_MAX])
    replace_file(directory / WATCH_FILE, msgspec.json.encode(kept).decode())


def read_identity(directory: Path) -> WatchIdentity | None:
    try:
        return msgspec.json.decode((directory / WATCH_FILE).read_bytes(), type=WatchIdentity)
    except (OSError, msgspec.DecodeError):
        return None


def read_directory(path: Path, wanted: WatchIdentity, url: str | None) -> WatchDirectory | None:
    """Describe a directory; None if its purpose is unknown. ``url`` is the wanted broker's."""
    try:
        started_at = (path / LOCK_FILE).stat().st_mtime
    except OSError:
        return None
    identity = read_identity(path) or next(_recognized(path, wanted, url), None)
    return None if identity is None else WatchDirectory(path.name, identity, started_at)


def _recognized(path: Path, wanted: WatchIdentity, url: str | None) -> Iterator[WatchIdentity]:
    """Yield the identities of the command lines that lead to the name of a directory."""
    records = _records_in(path)
    if records.apps and wanted.app not in records.apps:
        return
    urls = sorted({*records.urls, *filter(None, [url])})
    for each in urls:
        if path.name in _names_by_url(wanted, each):
            bare = replace(wanted, application="", workdir="", tasks=(), is_by_url=True)
            yield replace(bare, broker=broker_key(Broker(each)))
    for stored_name, application in stored_applications(path / APPLICATIONS_DIR):
        workdir = application.workdir or ""
        for name, given in product((stored_name, *records.commands), (None, *urls)):
            used = given or application.broker_url
            if used and path.name == _name_by_code(wanted, given, name, workdir):
                known = replace(wanted, broker=broker_key(Broker(used)))
                yield with_application(known, name, application, workdir)


def _names_by_url(wanted: WatchIdentity, url: str) -> Iterator[str]:
    """Yield the names for a URL with the wanted options. A default may be given or left out."""
    usual = {
        "key_prefix": "",
        "control_exchange": PLAIN.control_exchange,
        "event_exchange": PLAIN.event_exchange,
    }
    values = {name: getattr(wanted, name) for name in usual}
    if wanted.port:
        if values == usual:  # Flower has no such options
            yield flower_name(masked(url), "", wanted.port)
        return
    spellings = ((it, None) if it == usual[name] else (it,) for name, it in values.items())
    for given in product(*spellings):
        options = dict(zip(usual, given, strict=True))
        yield watch_name(broker_key(Broker(url)), wanted.app, options=options)


def _name_by_code(wanted: WatchIdentity, url: str | None, application: str, workdir: str) -> str:
    if wanted.port:
        return flower_name(masked(url or ""), application, wanted.port)
    key = url and broker_key(Broker(url))
    return watch_name(key, wanted.app, application=application, workdir=workdir)


def _records_in(directory: Path) -> _Records:
    """Read the database without its lock, because another watch may run on it."""
    address = f"{(directory / DATABASE_FILE).absolute().as_uri()}?mode=ro"
    with suppress(sqlite3.Error), closing(sqlite3.connect(address, uri=True)) as database:

        def column(query: str) -> frozenset[str]:
            return frozenset(value for (value,) in database.execute(query) if value)

        return _Records(
            column("SELECT name FROM cyme_app"),
            column("SELECT url FROM cyme_broker"),
            column("SELECT worker_command FROM cyme_app"),
        )
    return _Records()
