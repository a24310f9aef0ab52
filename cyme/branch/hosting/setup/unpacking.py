"""Checks a backup, and writes its content into a branch's directory."""

from __future__ import annotations

import errno
import os
import re
import secrets
import shutil
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from cyme.base.formats.backup_format import (
    AUDIT,
    FILES,
    RECORDS,
    SETTINGS,
    BadBackup,
    Member,
    read_backup,
)
from cyme.base.formats.compressed import UnpacksTooLarge
from cyme.branch import directory as names
from cyme.branch.hosting.backup_contents import COPIED, SavedSettings, records_in
from cyme.branch.registry import ADMIN_TOKEN_FILE
from cyme.branch.tokens import TokenFile
from cyme.errors import ProtocolError, SettingsError
from cyme.hosting.backups.use_cases import ARCHIVES_DIR
from cyme.models.access import Role
from cyme.models.records import BranchId, Instance, Record
from cyme.models.records.sync_items import key_of
from cyme.store.database.store import Database
from cyme.store.files import flush, replace_file
from cyme.values import replace
from cyme.version import __version__
from cyme.watching.audit.file import AUDIT_FILE, AuditFile
from cyme.watching.audit.rules import Entry, Kind, entry_id, gap
from cyme.watching.audit.use_cases import entries_in
from cyme.watching.history.volume_store import COPIES_DIR

RESTORE_WRITE_TIMEOUT_S = 600.0

_PLAIN_FILES = frozenset({*COPIED, names.SECRET_FILE, names.ALERT_SECRET_FILE})
_NESTED_FILE = re.compile(rf"{ARCHIVES_DIR}/[0-9a-f]+|{COPIES_DIR}/[0-9a-f]+\.sqlite")


class Backup(Struct, eq=False):
    """A backup that has passed all checks.

    Attributes:
        sizes: The bytes of each of its files, by their paths in a branch's directory.
    """

    path: Path
    description: Mapping[str, Any]
    settings: SavedSettings
    records: list[Record]
    sizes: Mapping[str, int]

    __repr__ = object.__repr__


def checked_backup(path: Path) -> Backup:
    """Read a whole backup, or raise ``SettingsError``. Nothing is written."""
    try:
        description = read_backup(path)
        if _release_of(str(description.get("version"))) > _release_of(__version__):
            raise BadBackup(f"needs Cyme {description['version']} or later")  # noqa: TRY301
        return _contents(path, description)
    except BadBackup as exc:
        raise SettingsError(f"{path} {exc}. Nothing was changed.") from exc
    except OSError as exc:
        raise SettingsError(f"{path} cannot be read: {exc.strerror}.") from exc


def _release_of(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)[:2]]


def _contents(path: Path, description: Mapping[str, Any]) -> Backup:
    settings: list[SavedSettings] = []
    records: list[Record] = []
    sizes: dict[str, int] = {}

    def take(member: Member) -> None:
        name = member.name.removeprefix(FILES)
        if member.name == SETTINGS:
            settings.append(msgspec.json.decode(b"".join(member.pieces), type=SavedSettings))
        elif member.name.startswith(RECORDS):
            records.extend(records_in(b"".join(member.pieces)))
        elif member.name.startswith(AUDIT):
            entries_in(b"".join(member.pieces))
        elif name != member.name and (name in _PLAIN_FILES or _NESTED_FILE.fullmatch(name)):
            sizes[name] = member.size
        else:
            raise BadBackup(f"has the unknown part {member.name[:100]!r}")

    try:
        read_backup(path, take)
    except BadBackup:
        raise
    except UnpacksTooLarge as exc:
        raise BadBackup(f"has a part of the audit record that is refused: {exc}") from exc
    except (ValueError, msgspec.DecodeError, ProtocolError) as exc:
        raise BadBackup("has a part that this version of Cyme cannot read") from exc
    if not settings or names.SECRET_FILE not in sizes:
        raise BadBackup("lacks the settings or the secret")
    return Backup(path, description, settings[0], records, sizes)


def unpack_files(backup: Backup, directory: Path, branch: str) -> None:
    """Write the files and the audit record. Raises ``OSError`` or ``BadBackup``."""
    if (needed := sum(backup.sizes.values())) > shutil.disk_usage(directory).free:
        raise OSError(
            errno.ENOSPC, f"the backup unpacks to {needed // 2**20:,} MiB, more than is free"
        )
    audit = AuditFile(directory / AUDIT_FILE)
    now = time.time()

    def take(member: Member) -> None:
        if member.name.startswith(AUDIT):
            audit.add(entries_in(b"".join(member.pieces)), now)
        elif (name := member.name.removeprefix(FILES)) in backup.sizes:
            _write(directory, Path(name), member)

    if read_backup(backup.path, take) != backup.description:
        raise BadBackup("has changed meanwhile")
    audit.add(_entries_of(backup, branch, now), now)
    _ensure_admin(directory)


def _write(directory: Path, name: Path, member: Member) -> None:
    for parent in reversed(name.parents):
        (directory / parent).mkdir(mode=0o700, exist_ok=True)
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    with os.fdopen(os.open(directory / name, flags, 0o600), "wb") as file:
        file.writelines(member.pieces)
    flush(directory / name)
    flush((directory / name).parent)


def _entries_of(backup: Backup, branch: str, now: float) -> list[Entry]:
    """Return the entries of the restore, and of the time that the backup lacks."""
    restore = Entry(
        id=entry_id(now, secrets.token_hex(4)),
        pool=Kind.CHANGE.value,
        kind=Kind.CHANGE.value,
        at=now,
        last_at=now,
        address="local",
        branch=branch,
        path="cyme-branch restore",
        action="Restore a backup",
    )
    return [gap(backup.description["made_at"], now, secrets.token_hex(4)), restore]


def _ensure_admin(directory: Path) -> None:
    """Give this machine's commands a token, if that of the lost one was revoked or removed."""
    tokens = TokenFile(directory / names.TOKENS_FILE)
    path = directory / ADMIN_TOKEN_FILE
    caller = tokens.authenticate(path.read_text().strip()) if path.exists() else None
    if caller is None or caller.role < Role.ADMIN:
        replace_file(path, tokens.create(f"restore-{secrets.token_hex(2)}", Role.ADMIN) + "\n")


def write_records(
    backup: Backup, directory: Path, branch: str, *, url: str | None, takes_over: bool
) -> None:
    """Fill the database. The new branch gets the instances that no takeover would give it."""

    def placed(record: Record) -> Record:
        if not isinstance(record, Instance) or record.deleted or (takes_over and not record.pinned):
            return record
        here = BranchId(branch)
        return replace(record, home=here, owner=here, epoch=record.epoch + 1)

    url = url or names.database_url(directory)
    database = Database(url, branch_id=branch, backup_dir=directory / names.BACKUPS_DIR)
    database.open()
    try:
        records = list(map(placed, backup.records))
        if set(map(key_of, database.load())) - set(map(key_of, records)):
            raise SettingsError("The database of --db has other records. Name an empty one.")
        database.write(records, timeout_s=RESTORE_WRITE_TIMEOUT_S)
    finally:
        database.close(RESTORE_WRITE_TIMEOUT_S)
