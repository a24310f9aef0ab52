"""The files of a watch that its store keeps. The functions wait for the disk.

``admin.token`` is not among them, because it is a token and no hash.
"""

from __future__ import annotations

import json
import re
import secrets
import sqlite3
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from itertools import product
from pathlib import Path
from typing import Final

from cyme.base.text.urls import MASK, masked, secrets_in
from cyme.branch import directory as names
from cyme.brokers.keys import broker_key
from cyme.models.records import Broker
from cyme.store.files import replace_file
from cyme.store.journal.writer import LOG_FILE
from cyme.watching.accounts.storage import ERRORS_FILE
from cyme.watching.audit.file import AUDIT_FILE
from cyme.watching.history.schema import connect_to_read

TOKEN_FILES: Final = (names.TOKENS_FILE, names.CLUSTER_TOKENS_FILE)
DATABASES: Final = (names.DATABASE_FILE, AUDIT_FILE)
STORED_FILES: Final = (
    *TOKEN_FILES,
    *DATABASES,
    names.ID_FILE,
    names.WATCH_FILE,
    names.ALERT_TARGETS_FILE,
    names.MUTES_FILE,
    names.CANCELLED_TASKS_FILE,
    ERRORS_FILE,
    LOG_FILE,
)

#: The columns of the records with the key of a broker, and those with a result backend. That is
#: often the broker's server, with its password.
_DIGESTS: Final = (
    ("cyme_broker", "digest"),
    ("cyme_app", "broker_id"),
    ("cyme_instance", "broker_id"),
)
_BACKENDS: Final = (
    ("cyme_app", "result_backend"),
    ("cyme_instance", "result_backend"),
    ("cyme_release", "content"),
)

_BROKER_IN_RELEASE: Final = re.compile(r'(?<="broker": \{"url": )"(?:[^"\\]|\\.)*"')

#: The time of a file is coarse, so a change within this many nanoseconds may leave it as it is.
_TICK_NS: Final = 20_000_000

#: The inode, the size and the time of a file, and those of its write-ahead log.
Look = tuple[tuple[int, int, int], ...]


def look_at(path: Path) -> Look:
    """Return a value that changes with a file; empty if there is no file."""
    look = []
    with suppress(FileNotFoundError):
        for each in (path, Path(f"{path}-wal")):
            status = each.stat()
            look.append((status.st_ino, status.st_size, status.st_mtime_ns))
    return tuple(look)


def is_settled(look: Look) -> bool:
    """Return whether any further change of the file will also change its look."""
    return all(abs(time.time_ns() - changed_at) > _TICK_NS for _, _, changed_at in look)


def content_of(path: Path) -> bytes:
    """Return a file as the store may have it."""
    if path.name not in DATABASES:
        return path.read_bytes()
    with closing(connect_to_read(path)) as source, closing(sqlite3.connect(":memory:")) as copy:
        source.backup(copy)
        if path.name == names.DATABASE_FILE:
            _remove_secrets(copy)
        return copy.serialize()


def restore(directory: Path, files: Mapping[str, bytes], broker_url: str | None) -> None:
    """Write stored files into a directory."""
    for name, content in files.items():
        path = directory / name
        Path(f"{path}-wal").unlink(missing_ok=True)  # SQLite would apply it to the new file
        replace_file(path, content)
    if broker_url and names.DATABASE_FILE in files:
        own = broker_key(Broker(broker_url))
        with closing(sqlite3.connect(directory / names.DATABASE_FILE)) as db, db:
            _change_brokers(db, lambda url: broker_url if broker_key(Broker(url)) == own else url)


def _remove_secrets(db: sqlite3.Connection) -> None:
    """Remove the passwords of brokers from the records, and the results, which have no masks."""
    with db:
        db.execute("DELETE FROM cyme_result")
        db.execute("UPDATE cyme_broker SET password = NULL")
        for digest, url in db.execute("SELECT digest, url FROM cyme_broker").fetchall():
            # With the digest of the URL, a reader could test guesses of its password.
            digests = secrets.token_hex(32), digest
            for table, column in _DIGESTS:
                db.execute(f"UPDATE {table} SET {column} = ? WHERE {column} = ?", digests)
            for secret, (table, column) in product(secrets_in(url), _BACKENDS):
                logins = f":{secret}@", f":{MASK}@"
                db.execute(f"UPDATE {table} SET {column} = replace({column}, ?, ?)", logins)
        _change_brokers(db, masked)
    db.execute("VACUUM")  # unused bytes of the pages still have the old values


def _change_brokers(db: sqlite3.Connection, change: Callable[[str], str]) -> None:
    """Change each URL of a broker. An app and its release must go on having the same one."""

    def in_release(content: str) -> str:
        return _BROKER_IN_RELEASE.sub(lambda url: json.dumps(change(json.loads(url[0]))), content)

    db.create_function("changed", 1, change)
    db.create_function("changed_in_release", 1, in_release)
    db.execute("UPDATE cyme_broker SET url = changed(url)")
    db.execute("UPDATE cyme_release SET content = changed_in_release(content)")
