"""Encodes the accounts, and keeps them in a file so that they outlast a restart."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import gevent
import msgspec

from cyme.base.clock import Clock, ExpiryClock
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.greenlets.threads import in_thread
from cyme.store.files import replace_file
from cyme.watching.accounts.record import Account, Accounts
from cyme.watching.accounts.worker_counts import IDLE_WORKER_KEPT_S

logger = logging.getLogger(__name__)

#: The file is beside the task history.
ERRORS_FILE: Final = "errors.msgpack"

#: A power cut loses the runs of at most this many seconds.
SAVE_PERIOD_S: Final = 60.0


def encoded(records: Iterable[Account]) -> bytes:
    """Encode each record as it comes, so that the caller may give way between two."""
    return msgspec.msgpack.encode([msgspec.Raw(msgspec.msgpack.encode(each)) for each in records])


def decoded(data: bytes) -> list[Account]:
    """Return the records in some data. Raises ``ValueError`` if it is damaged."""
    records = decoded_parts(data)
    if not all(map(_is_consistent, records)):
        raise ValueError("its counts do not fit its kinds of errors")
    return records


def decoded_parts(data: bytes) -> list[Account]:
    """Return accounts that need not be whole, as with only the counts of a worker."""
    return msgspec.msgpack.decode(data, type=list[Account])


def _is_consistent(record: Account) -> bool:
    counted = {key for each in record.periods for key in each.errors}
    counted.update(record.streak.tasks if record.streak else ())
    return bool(record.periods) and counted <= record.kinds.keys()


class AccountFile(PeriodicTask):
    """Loads a record at the start, and saves it while it changes. A branch works without it."""

    def __init__(self, record: Accounts, path: Path, clock: Clock, *, kept_s: float) -> None:
        super().__init__(self.save, period_s=SAVE_PERIOD_S, what="saving the accounts of tasks")
        self._record = record
        self._path = path
        self._expiry = ExpiryClock(clock, kept_s)
        self._kept_s = kept_s
        self._saved_changes = 0
        self._log = RateLimitedLog(logger, clock)

    def start(self) -> None:
        try:
            self._expiry.resume(self._path.stat().st_mtime)
            self._record.adopt(decoded(self._path.read_bytes()))
        except FileNotFoundError:
            pass
        except (OSError, ValueError) as exc:
            logger.warning("the accounts of tasks in %s cannot be used (%s)", self._path, exc)
        self._saved_changes = self._record.changes
        super().start()

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        with gevent.Timeout(timeout_s, False):
            self.save()

    def save(self) -> None:
        self._record.forget(self._expiry.now() - self._kept_s)
        for account in cooperatively(list(self._record)):
            account.forget_workers(self._expiry.now() - IDLE_WORKER_KEPT_S)
        changes = self._record.changes
        if changes == self._saved_changes:
            return
        data = encoded(cooperatively(list(self._record)))
        try:
            in_thread(lambda: replace_file(self._path, data))
        except OSError as exc:
            self._log.warn("cannot save the accounts of tasks", str(exc))
        else:
            self._saved_changes = changes
