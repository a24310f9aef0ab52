"""``--apply``: applies a fleet file at the start, and decides what a fault means for the start.

The file is read before anything starts, and applied before the branch serves HTTP. So a branch that
answers its readiness probe has the file's records. A watch is needed most when something is wrong,
so it has two exceptions, which its status names:

* While its broker is away, it starts, and applies the file as soon as it can.
* If it has ever applied a file in full, it starts whatever is wrong with the new one.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Final

import gevent

from cyme.api.app import create_app
from cyme.api.service.service import Service
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.base.runtime.timers import timer_s
from cyme.branch.directory import LAST_FLEET_FILE
from cyme.branch.fleet_attempt import Attempt, Obstacle
from cyme.branch.fleet_file import FaultyFile, FleetFile
from cyme.branch.in_process import InProcess
from cyme.branch.settings import Settings
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.client import Client
from cyme.client.fleet.values import masked_text
from cyme.errors import StartupError
from cyme.models.access import Caller, Role
from cyme.store.files import replace_file
from cyme.watching.applying.entries import NoteCause

logger = logging.getLogger(__name__)

#: The timeout of one request, which may load an application, in seconds.
REQUEST_TIMEOUT_S: Final = 90.0

#: Failed changes are planned again for this long, with this pause, in seconds. A new branch may be
#: fenced for half a minute, and branches that start together may apply the same file.
PLAN_AGAIN_FOR_S: Final = 45.0
APPLY_RETRY_PAUSE_S: Final = 1.0

#: After its start, a watch tries again with a pause that doubles between these, in seconds.
LATER_PAUSE_S_MIN: Final = timer_s(2.0)
LATER_PAUSE_S_MAX: Final = timer_s(60.0)

#: The status shows this much of the faults of a file. The log has all.
NOTE_CHARS_MAX: Final = 1000

#: Whoever starts the branch chooses the code that it runs anyway.
_CALLER: Final = Caller(Role.ADMIN, "--apply")


class FleetStart:
    """Reads the file of ``--apply``, or raises ``FaultyFile`` if the branch must not start."""

    def __init__(self, path: Path, settings: Settings, environ: Mapping[str, str]) -> None:
        workdir = (settings.workdir or Path()).absolute()
        self._path = workdir / path
        self._settings = settings
        self._environ = environ
        self._last_good = workdir / settings.instance_dir / LAST_FLEET_FILE
        self._has_last_good = settings.watch and _exists(self._last_good)
        self._faults = ""  # of the new file
        self._obstacle: Obstacle | None = None
        self._pause_s = LATER_PAUSE_S_MIN
        self._warned: set[str] = set()
        self._file: FleetFile | None = None
        try:
            self._file = self._read(self._path)
        except FaultyFile as exc:
            if not self._has_last_good:
                raise
            self._faults = exc.faults

    def apply(self, service: Service, lifetimes: ShutdownStack) -> None:
        """Make the cluster match the file, or leave that to a task.

        Raises:
            FaultyFile: The cluster refuses a part of the file; nothing was changed.
            StartupError: A change still fails after ``PLAN_AGAIN_FOR_S``.
        """
        self._obstacle = None  # a watch that has waited for its directory starts twice
        if self._faults:
            self._fall_back(service, self._faults)
        deadline = time.monotonic() + PLAN_AGAIN_FOR_S
        client = _client_of(service)
        while obstacle := lifetimes.step("", partial(self._attempt, service, client)):
            if obstacle.is_broker_away or self._has_last_good:
                self._note(service, obstacle)
                again = partial(self._try_again, service, client)
                what = "applying the fleet file"
                lifetimes.run(PeriodicTask(again, period_s=self._next_pause_s, what=what))
                return
            if time.monotonic() >= deadline:
                raise StartupError(
                    f"--apply: {self._path} is not applied in full.\n{obstacle.text}"
                )
            gevent.sleep(APPLY_RETRY_PAUSE_S)

    def _read(self, path: Path) -> FleetFile:
        return FleetFile.read(path, self._environ).with_watched(self._settings)

    def _attempt(self, service: Service, client: Client) -> Obstacle | None:
        if self._file is None:
            return None
        is_new = not self._faults
        attempt = Attempt(
            service=service,
            client=client,
            file=self._file,
            title=self._path.name if is_new else f"the last good {self._path.name}",
            prunes=self._settings.prune and is_new,
            warn=self._warn_once,
        )
        try:
            obstacle = attempt.run()
        except FaultyFile as exc:
            if not self._has_last_good:
                raise
            if is_new:
                self._fall_back(service, exc.faults)
            else:
                self._give_up(exc)
            return self._attempt(service, client)
        if obstacle is None and is_new and self._settings.watch:
            self._keep(self._file)
        return obstacle

    # --- the last good file ----------------------------------------------------------------------

    def _keep(self, file: FleetFile) -> None:
        try:
            in_thread(partial(replace_file, self._last_good, file.text))
        except OSError as exc:
            logger.warning("cannot keep a copy of %s: %s", file.path, exc.strerror)

    def _fall_back(self, service: Service, faults: str) -> None:
        self._faults = faults
        text = f"{self._path.name} is faulty, so the last good file still applies."
        logger.warning("%s Correct it, and restart the watch:\n%s", text, faults)
        service.applied_file.note_trouble(NoteCause.FAULTY, _shown(f"{text} {faults}"))
        try:
            self._file = self._read(self._last_good)
        except FaultyFile as exc:
            self._give_up(exc)

    def _give_up(self, error: FaultyFile) -> None:
        """Go on with the records, which have the last good file, as when a variable is gone."""
        logger.warning("the records stay as they are:\n%s", error.faults)
        self._file = None

    # --- after the start -------------------------------------------------------------------------

    def _next_pause_s(self) -> float | None:
        if self._obstacle is None:
            return None
        return LATER_PAUSE_S_MIN if self._obstacle.is_broker_away else self._pause_s

    def _try_again(self, service: Service, client: Client) -> None:
        try:
            obstacle = self._attempt(service, client)
        except FaultyFile as exc:
            obstacle = Obstacle(exc.faults)
        if obstacle is not None and not obstacle.is_broker_away:
            self._pause_s = min(2 * self._pause_s, LATER_PAUSE_S_MAX)
        self._note(service, obstacle)

    def _note(self, service: Service, obstacle: Obstacle | None) -> None:
        if obstacle == self._obstacle:
            return
        self._obstacle = obstacle
        text = ""
        if obstacle is not None:
            text = f"{self._path.name} is not applied yet; the watch keeps trying. {obstacle.text}"
            logger.warning("%s", text)
        service.applied_file.note_trouble(NoteCause.NOT_APPLIED, _shown(text))

    def _warn_once(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            logger.warning("%s", text)


def _exists(path: Path) -> bool:
    try:
        return path.is_file()
    except OSError:
        return False  # opening the directory reports that


def _shown(text: str) -> str:
    return masked_text("; ".join(text.splitlines()))[:NOTE_CHARS_MAX]


def _client_of(service: Service) -> Client:
    """Return a client of an API that no socket serves, so it needs no real token."""
    api = create_app(service, authenticate=lambda _: _CALLER, open_access=False)
    transport = InProcess(
        api, token=_CALLER.name, name="this branch", may_write=True, on_close=lambda: None
    )
    return Client(transport=transport, timeout_s=REQUEST_TIMEOUT_S, retries=0)
