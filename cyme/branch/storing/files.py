"""The files of a watch that its store keeps. The functions wait for the disk.

``admin.token`` is not among them, because it is a token and no hash.
"""

from __future__ import annotations

import secrets
import sqlite3
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from cyme.branch import directory as names
from cyme.brokers.keys import broker_key
from cyme.events.writer import LOG_FILE
from cyme.features.audit.file import AUDIT_FILE
from cyme.models.records import Broker
from cyme.monitoring.accounts.storage import ERRORS_FILE
from cyme.monitoring.history.schema import connect_to_read
from cyme.store.files import replace_file
from cyme.text.urls import MASK, masked, secrets_in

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
        with closing(sqlite3.connect(directory / names.DATABASE_FILE)) as db, db:
            for digest, url in db.execute("SELECT digest, url FROM cyme_broker").fetchall():
                if broker_key(Broker(url)) == broker_key(Broker(broker_url)):
                    db.execute(
                        "UPDATE cyme_broker SET url = ? WHERE digest = ?", (broker_url, digest)
                    )


def _remove_secrets(db: sqlite3.Connection) -> None:
    """Remove the passwords of brokers from the records, and the results, which have no masks."""
    with db:
        db.execute("DELETE FROM cyme_result")
        for digest, url in db.execute("SELECT digest, url FROM cyme_broker").fetchall():
            if masked(url) != url:
                _mask_broker(db, digest, url)
    db.execute("VACUUM")  # unused bytes of the pages still have the old values


def _mask_broker(db: sqlite3.Connection, digest: str, url: str) -> None:
    # With the digest of the URL, a reader could test guesses of its password.
    values = {"old": digest, "new": secrets.token_hex(32), "url": url, "masked": masked(url)}
    db.execute(
        "UPDATE cyme_broker SET digest = :new, url = :masked, password = NULL WHERE digest = :old",
        values,
    )
    db.execute("UPDATE cyme_release SET content = replace(content, :url, :masked)", values)
    for table in ("cyme_app", "cyme_instance"):
        db.execute(f"UPDATE {table} SET broker_id = :new WHERE broker_id = :old", values)
    for secret in secrets_in(url):  # a result backend is often the same server
        login = f":{secret}@"
        db.execute("UPDATE cyme_release SET content = replace(content, ?, ?)", (login, f":{MASK}@"))
        db.execute(
            "UPDATE cyme_app SET result_backend = NULL WHERE instr(result_backend, ?)", (login,)
        )
