"""Decides for each file of a branch's directory, and for each setting, whether a backup has it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import cast

import msgspec

from cyme.base.formats.backup_format import FILES, RECORDS, SETTINGS, Member
from cyme.base.greenlets.threads import in_thread
from cyme.branch import directory as names
from cyme.branch.registry import ADMIN_TOKEN_FILE
from cyme.branch.settings import Loaded, shared_dir
from cyme.hosting.cluster.codec import calls
from cyme.hosting.cluster.secret import read_secret
from cyme.models.records import Record

#: The files that a restore gets as they are.
COPIED = (
    ADMIN_TOKEN_FILE,
    names.TOKENS_FILE,
    names.CLUSTER_TOKENS_FILE,
    names.ALERT_TARGETS_FILE,
    names.MUTES_FILE,
    names.CANCELLED_TASKS_FILE,
    names.KEYRING_FILE,
    names.CLUSTER_ADDRESS_FILE,
)

#: Those whose content a backup takes from memory, from another place, or from all branches.
GATHERED = (
    names.SETTINGS_FILE,
    names.SECRET_FILE,
    names.ALERT_SECRET_FILE,
    names.DATABASE_FILE,
    names.TASKS_FILE,
    "history",
    "audit.sqlite",
    "bundles",
)

_OF_MACHINE = "it describes the lost machine"
_DERIVED = "the branch makes it again"

#: All others, with the reason.
LEFT_OUT = {
    ".gitignore": _DERIVED,
    names.AUTHORITY_FILE: _DERIVED,
    names.APPLICATIONS_DIR: _DERIVED,
    names.LIMITS_DIR: _DERIVED,
    names.LAST_FLEET_FILE: _DERIVED,
    "shared": _DERIVED,
    "errors.msgpack": "the branch learns the usual errors again",
    names.MOMENTS_FILE: "an old state would repeat periodic runs",
    names.LOCK_FILE: _OF_MACHINE,
    names.NO_WATCH_FILE: _DERIVED,
    names.WATCH_FILE: _DERIVED,
    names.WAITING_WATCHES_DIR: _OF_MACHINE,
    "cyme.sqlite.lock": _OF_MACHINE,
    "tokens.lock": _OF_MACHINE,
    names.ID_FILE: _OF_MACHINE,
    names.RESTORED_FILE: _OF_MACHINE,
    names.RESTORE_CHECK_FILE: _OF_MACHINE,
    names.ADOPTIONS_FILE: _OF_MACHINE,
    names.BACKUPS_DIR: _OF_MACHINE,
    names.WORKERS_DIR: _OF_MACHINE,
    names.CHANNELS_DIR: _OF_MACHINE,
    names.DETACHED_LOG_FILE: _OF_MACHINE,
    "state": _OF_MACHINE,
    "events.jsonl": _OF_MACHINE,
    names.ADDRESSES_FILE: _OF_MACHINE,
    names.OUTLIVED_FILE: _OF_MACHINE,
    "cluster.json": "the new branch would wait for the lost ones",
}

#: The settings that name the lost machine, its files or its way to run. A backup has all others.
MACHINE_SETTINGS = frozenset({
    "id", "instance-dir", "db", "state-dir", "apply", "join", "alone", "advertise", "usual-address",
    "address", "bind", "cluster-address", "cluster-secret", "without-http", "tls-cert", "tls-key",
    "auto-tls", "insecure", "alert-secret-file", "logfile", "detach", "pidfile", "uid", "gid",
    "workdir", "capacity", "prune", "unix-socket", "admin-token", "admin-token-file",
    "app-token",
})  # fmt: skip

_RECORDS_IN_A_PART = 500


class SavedSettings(msgspec.Struct):
    """The settings by their keys, and the ports of ``address`` and ``bind``."""

    values: Mapping[str, object]
    ports: Mapping[str, int]


def own_members(
    loaded: Loaded, directory: Path, alert_secret: bytes | None, records: Sequence[Record]
) -> Iterator[Member]:
    """Yield the members of a backup that come from the asked branch alone."""
    settings = loaded.settings
    values = {key: each for key, each in loaded.written.items() if key not in MACHINE_SETTINGS}
    # Logins, firewalls and a load balancer expect the same ports again.
    ports = {"address": settings.address.port, "bind": settings.bind.port}
    saved = SavedSettings(values, ports if settings.serves_tls and all(ports.values()) else {})
    yield Member.of(SETTINGS, msgspec.json.encode(saved))
    secret_file = settings.cluster_secret or shared_dir(settings) / f"{settings.cluster}.secret"
    yield Member.of(FILES + names.SECRET_FILE, read_secret(secret_file))
    if alert_secret is not None:
        yield Member.of(FILES + names.ALERT_SECRET_FILE, alert_secret)
    for name in COPIED:
        if (directory / name).exists():
            yield Member.of(FILES + name, in_thread((directory / name).read_bytes))
    for first in range(0, len(records), _RECORDS_IN_A_PART):
        packed = in_thread(partial(_packed, records[first : first + _RECORDS_IN_A_PART]))
        yield Member.of(f"{RECORDS}{first}", packed)


def _packed(records: Sequence[Record]) -> bytes:
    """Use the format between branches, which depends on no database, and later versions read."""
    return msgspec.msgpack.encode([calls.encode(each) for each in records])


def records_in(packed: bytes) -> list[Record]:
    each_record = msgspec.msgpack.decode(packed, type=list[bytes])
    return [cast(Record, calls.decode(each, Record)) for each in each_record]
