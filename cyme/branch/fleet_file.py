"""``--apply``: applies a fleet file at the start, through the API as ``cyme apply`` does.

The file is read before anything starts, and applied before the branch serves HTTP. So a branch that
answers its readiness probe has the file's records. Nothing is deleted.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import gevent

from cyme.api.app import create_app
from cyme.branch.offline.transport import InProcess
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.watched import watched_parameters
from cyme.client import Client, fleet
from cyme.client.errors import ClientError
from cyme.client.fleet.toml import key_text
from cyme.errors import SettingsError, StartupError
from cyme.models.access import Caller, Role
from cyme.service.service import Service
from cyme.settings import Settings
from cyme.text.words import counted

logger = logging.getLogger(__name__)

#: The timeout of one request, which may load an application, in seconds.
REQUEST_TIMEOUT_S: Final = 90.0

#: Failed changes are planned again for this long, with this pause, in seconds. A new branch may be
#: fenced for half a minute, and branches that start together may apply the same file.
PLAN_AGAIN_FOR_S: Final = 45.0
APPLY_RETRY_PAUSE_S: Final = 1.0

#: Whoever starts the branch chooses the code that it runs anyway.
_CALLER: Final = Caller(Role.ADMIN, "--apply")


@dataclass(frozen=True, slots=True)
class FleetFile:
    path: Path
    wanted: fleet.Fleet

    @classmethod
    def read(cls, path: Path, environ: Mapping[str, str]) -> FleetFile:
        """Read a file, or raise ``SettingsError`` with all its faults."""
        try:
            return cls(path, fleet.read(path, environ))
        except fleet.InvalidFleet as exc:
            raise _refused(exc) from exc

    def with_watched(self, settings: Settings) -> FleetFile:
        """Add the options of ``--watch`` to its app. A file resets each parameter that it omits."""
        name, apps = settings.watched_app, self.wanted.apps
        if name is None:
            return self
        if name not in apps:
            logger.warning("%s lacks the watched app %r; -a chooses that name", self.path, name)
            return self
        app = apps[name]
        if app.instances:
            raise SettingsError(f"--apply: the app {name!r} is watched, and cannot run instances.")
        if app.follows_beat and not settings.watches_application:
            raise SettingsError(
                f"--apply: follows_beat needs the application of {name!r}. Run 'cyme watch -A' "
                "beside its code. Or keep beat, or declare each schedule with a queue."
            )
        given = watched_parameters(settings) | {"broker": settings.broker}
        for key in given.keys() & app.parameters.keys():
            if given[key] != app.parameters[key]:
                logger.warning("the options of --watch override %s in %s", key, self.path)
        parameters = {key: it for key, it in {**app.parameters, **given}.items() if it is not None}
        apps = {**apps, name: replace(app, parameters=parameters)}
        return replace(self, wanted=replace(self.wanted, apps=apps))

    def apply(self, service: Service, lifetimes: ShutdownStack) -> None:
        """Make the cluster match the file.

        Raises:
            SettingsError: The cluster refuses a part of the file; nothing was changed.
            StartupError: A change still fails after ``PLAN_AGAIN_FOR_S``.
        """
        service.watching.keep_app()
        deadline = time.monotonic() + PLAN_AGAIN_FOR_S
        with _client_of(service) as client:
            while fault := lifetimes.step("", lambda: self._attempt(client)):
                if time.monotonic() >= deadline:
                    raise StartupError(f"--apply: {self.path} is not applied in full.\n{fault}")
                gevent.sleep(APPLY_RETRY_PAUSE_S)

    def _attempt(self, client: Client) -> str:
        """Plan and make the changes; return what failed, or an empty text."""
        try:
            plan, faults = self._plan(client, self.wanted)
            # A file that was right must still start a new pod after the time of a single run. The
            # API accepts such a time in a paused schedule, and still refuses one that is no time.
            if past := {each.table for each in faults if each.key == "at"}:
                plan, faults = self._plan(client, _with_paused(self.wanted, past))
        except fleet.InvalidFleet as exc:
            raise _refused(exc) from exc
        except ClientError as exc:
            return exc.detail
        if faults:
            raise _refused(fleet.InvalidFleet(faults))
        outcome = fleet.apply(client, plan)
        if not outcome.is_complete:
            return outcome.text()
        for table in sorted(past):
            logger.warning("%s: [%s] is paused, because its time has passed", self.path, table)
        logger.info("applied %s: %s", self.path, counted(len(outcome.done), "change"))
        return ""

    def _plan(
        self, client: Client, wanted: fleet.Fleet
    ) -> tuple[fleet.Plan, Sequence[fleet.FleetFault]]:
        plan = fleet.plan(fleet.observe(client, wanted), wanted)
        return plan, fleet.refusals(client, plan, file=str(self.path))


def _with_paused(wanted: fleet.Fleet, tables: Set[str]) -> fleet.Fleet:
    """Return a fleet in which the schedules of some tables are paused."""
    apps = dict(wanted.apps)
    for app_name, app in wanted.apps.items():
        schedules = dict(app.schedules or {})
        for name, parameters in schedules.items():
            if f"apps.{key_text(app_name)}.schedules.{key_text(name)}" in tables:
                schedules[name] = {**parameters, "is_enabled": False}
        apps[app_name] = replace(app, schedules=schedules or app.schedules)
    return replace(wanted, apps=apps)


def _refused(error: fleet.InvalidFleet) -> SettingsError:
    return SettingsError(f"--apply: nothing was changed. Correct the file:\n{error}")


def _client_of(service: Service) -> Client:
    """Return a client of an API that no socket serves, so it needs no real token."""
    api = create_app(service, authenticate=lambda _: _CALLER, open_access=False)
    transport = InProcess(
        api, token=_CALLER.name, name="this branch", may_write=True, on_close=lambda: None
    )
    return Client(transport=transport, timeout_s=REQUEST_TIMEOUT_S, retries=0)
