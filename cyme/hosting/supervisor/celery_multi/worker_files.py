"""The files that a branch writes beside a worker, for itself and for its next start.

``worker.json`` identifies the worker. It records whether the worker was asked to stop, which queues
Cyme gave it (the application chooses any others), and how long its start took. The next start is
allowed at least that long. ``leaving.json`` names the earlier workers, which finish their tasks.
Each of those lists its tasks in ``finishing-<pid>.json`` (``cyme.inside.worker.finishing``).
``finishing-<pid>.asked`` asks a silent worker for that list (``cyme.inside.worker.handover``).
``worker.fresh`` has its memory before the first task (``cyme.inside.worker.fresh_memory``), and
``worker.kept`` the memory that tasks have left behind (``cyme.inside.worker.kept_memory``).
``worker.secrets`` has the secrets that its workers were given, which its log may still show.
"""

from __future__ import annotations

import json
import logging
import os
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from cyme.hosting.supervisor.rules.worker_memory import pages_in, sizes_of
from cyme.models.workers import Finishing, FinishingTask, Process
from cyme.store.files import replace_file
from cyme.values import asdict
from cyme.worker_protocol.other_user import SILENT_FILE

logger = logging.getLogger(__name__)

#: Celery's own, with the pid of the worker's main process.
PID_FILE = "worker.pid"

SECRETS_FILE = "worker.secrets"
#: That file has this many of them, beside those of the latest worker.
EARLIER_SECRETS_MAX = 200

_WORKER = "worker.json"
_LEAVING = "leaving.json"
_FRESH = "worker.fresh"
_KEPT = "worker.kept"
_FILE_BYTES_MAX = 16 * 1024 * 1024


def facts(directory: Path) -> Mapping[str, Any]:
    """Return the stored facts about the worker; empty if the file is unreadable."""
    stored = _read(directory / _WORKER)
    return stored if isinstance(stored, dict) else {}


def remember(directory: Path, process: Process | None = None, **more: object) -> None:
    """Add the worker's identity and other facts to its file."""
    _write(
        directory / _WORKER, {**facts(directory), **(asdict(process) if process else {}), **more}
    )


def recorded(directory: Path) -> Process | None:
    """Return the stored identity of the worker; None if it is missing or unreadable."""
    return _process(facts(directory))


def remember_secrets(directory: Path, secrets: Collection[str]) -> None:
    known = given_secrets(directory)
    if not set(secrets) <= set(known):
        earlier = [each for each in known if each not in secrets][-EARLIER_SECRETS_MAX:]
        with suppress(OSError):  # a full disk takes no line of the log either
            replace_file(directory / SECRETS_FILE, json.dumps([*earlier, *secrets]))


def given_secrets(directory: Path) -> list[str]:
    stored = _read(directory / SECRETS_FILE)
    return list(map(str, stored)) if isinstance(stored, list) else []


def remember_leaving(directory: Path, leaving: Sequence[Process]) -> None:
    _write(directory / _LEAVING, [asdict(process) for process in leaving])


def recorded_leaving(directory: Path) -> list[Process]:
    """Return the recorded earlier workers, living or not, the oldest first."""
    listed = _read(directory / _LEAVING) or []
    processes = [_process(fields) for fields in listed if isinstance(fields, dict)]
    return [process for process in processes if process is not None]


def mark_silent(directory: Path, pid: int) -> None:
    _write(directory / SILENT_FILE.format(pid=pid), None)


def finishing(directory: Path, pid: int) -> Finishing | None:
    """Return a worker's report of its last tasks; None if it is missing or unreadable."""
    try:
        report = _read(directory / f"finishing-{pid}.json")
        tasks = [
            FinishingTask(str(each["uuid"]), str(each["name"]), _moment(each["began_at"]))
            for each in report["tasks"]
        ]
        return Finishing(float(report["since"]), tuple(tasks))
    except (ValueError, KeyError, TypeError):
        return None


def fresh_bytes(directory: Path, pid: int) -> int | None:
    """Return the memory of a worker before its first task; None if it has not recorded that."""
    try:
        pages = {int(each): pages_in(text) for each, text in _read(directory / _FRESH).items()}
    except (AttributeError, KeyError, TypeError, ValueError):
        return None
    if pages.get(pid) is None:
        return None
    return sum(
        sizes_of({each: own_pages for each, own_pages in pages.items() if own_pages}).values()
    )


def kept_bytes(directory: Path, pids: Collection[int]) -> Mapping[str, int]:
    """Return the memory that the tasks of each name have left in some processes."""
    kept: Counter[str] = Counter()
    try:
        for pid, names in _read(directory / _KEPT).items():
            if int(pid) in pids:
                kept.update({name: 1024 * int(kib) for name, kib in names.items()})
    except (AttributeError, OverflowError, TypeError, ValueError):
        return {}
    return kept


def _moment(value: Any) -> float | None:
    return None if value is None else float(value)


def forget_finishing(directory: Path, but: Collection[int]) -> None:
    """Remove the task lists of all workers except those with the pids in ``but``."""
    kept = {f"finishing-{pid}" for pid in but}
    for path in directory.glob("finishing-*"):
        if path.stem not in kept:
            with suppress(OSError):
                path.unlink()


def forget(directory: Path) -> None:
    """Remove the worker's identity files, including any pid file that it left."""
    for name in (_WORKER, PID_FILE, _FRESH, _KEPT):
        (directory / name).unlink(missing_ok=True)


def _process(fields: Mapping[str, Any]) -> Process | None:
    try:
        return Process(
            int(fields["pid"]),
            float(fields["started"]),
            str(fields["boot_id"]),
            str(fields["digest"]),
        )
    except (ValueError, KeyError, TypeError):
        return None


def text_of(path: Path) -> str:
    """Return the text of a file beside a worker, or raise ``OSError`` or ``ValueError``.

    For a worker with ``--uid``, the path is a link into a directory of its user. That user must not
    make root read another file, wait for a pipe, or fill its memory.
    """
    file = path.parent / path.readlink() if path.is_symlink() else path
    descriptor = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        return os.read(descriptor, min(os.fstat(descriptor).st_size, _FILE_BYTES_MAX)).decode()
    finally:
        os.close(descriptor)


def _read(path: Path) -> Any:
    try:
        return json.loads(text_of(path))
    except (OSError, RecursionError, ValueError):
        return None


def _write(path: Path, content: object) -> None:
    """Write a file atomically, readable only by this user."""
    new = path.with_name(f"{path.name}.new")
    try:
        descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            json.dump(content, file)
        new.replace(path)
    except OSError as exc:
        # The worker runs, and its marker also identifies it.
        logger.warning("cannot write %s: %s", path, exc)
