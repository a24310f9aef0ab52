"""Removes the secrets of apps and brokers from the directory of a branch that has left.

Only Cyme's own files go. The logs stay with their secrets masked, and so do the files that tasks
have written. Root does this with the rights of the directory's owner, who may have left links.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from cyme.base.text.masking import masked_text, secrets_of
from cyme.branch import directory as names
from cyme.client.calls import Calls
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.supervisor.celery_multi.worker_files import given_secrets
from cyme.interpreter import homes
from cyme.interpreter.programs import Interpreter
from cyme.watching.history.volume_store import ALL_COPIED_FILE, COPIES_DIR

#: The history has tracebacks.
_HISTORY = (f"{names.TASKS_FILE}*", COPIES_DIR)

#: Archives have the settings of projects.
_WITH_SECRETS = (
    *(f"{names.DATABASE_FILE}*", names.BACKUPS_DIR, names.APPLICATIONS_DIR, names.CHANNELS_DIR),
    *(names.ALERT_SECRET_FILE, "errors.msgpack", names.ADOPTIONS_FILE),
    *(names.ALERT_TARGETS_FILE, names.TOKENS_FILE, names.CLUSTER_TOKENS_FILE, "admin.token"),
)


def current_secrets(calls: Calls) -> set[str]:
    """Return the secrets in the records. A worker that Cyme 0.4 has started has no list of them."""
    rows = calls.value("GET", "/instances/", query={"details": True})
    rows += calls.value("GET", "/", query={"details": True})
    urls = [row["broker"]["url"] for row in rows if row["broker"]]
    return set(secrets_of({}, urls)).union(*(secrets_of(row["env"] or {}) for row in rows))


def has_uncopied_history(directory: Path) -> bool:
    """Return whether a stopped branch may have tasks that no other has. They stay."""
    has_history = any(path for pattern in _HISTORY for path in directory.glob(pattern))
    return has_history and not (directory / ALL_COPIED_FILE).exists()


def wipe(directory: Path, secrets: Collection[str], *, as_root: bool = False) -> None:
    """Raise ``OSError`` if a file stays. Only root can remove the files of the users of apps."""
    interpreter = Interpreter(directory, {})
    homes.as_owner(None if as_root else directory, lambda: _wipe_files(directory, secrets))
    for home in (directory, *homes.all_of(directory)):
        BundleDirectories(directory, interpreter, home).clear()
    for each in (*homes.all_of(directory), homes.directory_of(directory)):
        with suppress(OSError):  # tasks have written files there
            each.rmdir()


def _wipe_files(directory: Path, secrets: Collection[str]) -> None:
    for pattern in (*_WITH_SECRETS, *(() if has_uncopied_history(directory) else _HISTORY)):
        for path in directory.glob(pattern):
            _remove(path)
    for worker in directory.glob(f"{names.WORKERS_DIR}/*"):
        known = {*secrets, *given_secrets(worker)}
        for path in [*worker.glob("worker.*"), *worker.glob("user-*")]:
            if path.name.rstrip(".0123456789") in {"worker.log", "worker.out"}:
                _mask(path, known)
            else:
                _remove(path)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()


def _mask(log: Path, secrets: Collection[str]) -> None:
    with log.open("rb") as lines:
        log.unlink()  # first, so that a full disk loses the log and keeps no secret
        log.touch(mode=0o600)
        with log.open("wb") as masked:
            masked.writelines(os.fsencode(masked_text(os.fsdecode(it), secrets)) for it in lines)
