"""Loads and starts the hosting half of a lone watch, at the first need for it.

Laws:

* Two versions never mix in one process. If Cyme was upgraded since the start, the half stays off,
  and the watch asks for a restart.
* A native thread imports the half, so the watch goes on meanwhile.
* One greenlet starts the half, so a request that ends early cannot leave it half started.
* The watch goes on without the half if that cannot open its files or its sockets.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from importlib import import_module, invalidate_caches
from typing import TYPE_CHECKING, cast

from gevent.event import AsyncResult

from cyme.base.greenlets.late_import import import_in_thread
from cyme.base.greenlets.periodic_task import PeriodicTask, aligned
from cyme.base.runtime.build import build_version, installed_version
from cyme.branch.base import Base
from cyme.branch.lone_watch import has_neighbour, records_need_hosting
from cyme.branch.registry import changed_at
from cyme.branch.settings import shared_dir
from cyme.branch.shutdown_stack import StopAsked
from cyme.errors import Conflict, CymeError, Unavailable
from cyme.models.records import Record

if TYPE_CHECKING:
    from cyme.branch.hosting.half import HostingHalf

logger = logging.getLogger(__name__)

#: A lone watch looks for another branch on its machine this often, in seconds.
NEIGHBOUR_PERIOD_S = 2.0
#: A request waits this many seconds for the start.
START_TIMEOUT_S = 30.0

_MTIME_PRECISION_NS = 2 * 10**9


def load_hosting() -> type[HostingHalf]:
    """Import the hosting half."""
    return cast("type[HostingHalf]", import_module("cyme.branch.hosting.half").HostingHalf)


class HostingStart(PeriodicTask):
    """Starts the half for a request, for a record that needs it, or for another branch.

    ``start`` builds and starts the half from its class.
    """

    def __init__(self, base: Base, start: Callable[[type[HostingHalf]], None]) -> None:
        super().__init__(self._check, period_s=self._pause_s, what="starting the hosting half")
        self._base = base
        self._start = start
        self._has_started = False
        self._have_records_changed = False
        self._state_dir = shared_dir(base.settings)
        self._registry_at = 0  # its last change that brought no neighbour
        self._asked: AsyncResult[None] | None = None
        self._upgrade = ""  # the other version that was installed during the import
        self._logged = ""
        base.records.listen(self._note_change)

    def require(self) -> None:
        """Return when the half runs, or raise why it cannot start."""
        if self._asked is None:
            self._asked = AsyncResult()
        asked = self._asked
        self.wake()
        asked.wait(START_TIMEOUT_S)
        if not asked.ready():
            raise Unavailable("The watch is still starting its supervisor. Try again.")
        asked.get()

    def _note_change(self, _records: Sequence[Record], _here: bool) -> None:
        self._have_records_changed = True

    def _pause_s(self) -> float | None:
        return None if self._has_started else aligned(NEIGHBOUR_PERIOD_S)

    def _check(self) -> None:
        asked = self._asked
        self._asked = None
        try:
            if not self._has_started and (asked is not None or self._is_needed()):
                self._start(self._load())
                self._has_started = True
        except (CymeError, StopAsked) as exc:
            self._refuse(asked, exc)
        else:
            if asked is not None:
                asked.set()

    def _is_needed(self) -> bool:
        if self._have_records_changed and records_need_hosting(self._base.records):
            return True
        self._have_records_changed = False
        # A change within the precision of the file system may not show, so a recent one stays due.
        registry_at = changed_at(self._state_dir)
        if registry_at == self._registry_at:
            return False
        if has_neighbour(self._base):
            return True
        if abs(time.time_ns() - registry_at) > _MTIME_PRECISION_NS:
            self._registry_at = registry_at
        return False

    def _load(self) -> type[HostingHalf]:
        _check_version(self._upgrade or installed_version())
        invalidate_caches()
        try:
            half = import_in_thread(load_hosting)
        except Exception as exc:  # the files of two versions may raise anything
            self._note_upgrade()
            raise Unavailable(f"The watch cannot load its supervisor ({exc}).") from exc
        self._note_upgrade()
        return half

    def _note_upgrade(self) -> None:
        """Refuse for good if the import may have read the files of another version."""
        if (installed := installed_version()) != build_version():
            self._upgrade = installed or "unknown"
            _check_version(installed)

    def _refuse(self, asked: AsyncResult[None] | None, cause: Exception) -> None:
        is_for_callers = isinstance(cause, Conflict | Unavailable)
        reason = cause.detail if isinstance(cause, CymeError) else "It stops."
        if asked is not None:
            refusal = Unavailable(f"The watch cannot start its supervisor. {reason}")
            asked.set_exception(cause if is_for_callers else refusal)
        if reason != self._logged:
            self._logged = reason
            logger.warning("the watch cannot run instances or join other branches: %s", reason)


def _check_version(installed: str) -> None:
    if installed != build_version():
        raise Conflict(
            f"This watch runs Cyme {build_version()}, but {installed or 'no version'} is installed "
            "now. Restart the watch, and try again."
        )
