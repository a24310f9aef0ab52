"""``--apply``: reads the fleet file, and adds the options of a watch to its apps."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from pathlib import Path

from msgspec import Struct

from cyme.branch.settings import Settings
from cyme.branch.watched import watched_parameters
from cyme.client import fleet
from cyme.client.fleet.file import text_of
from cyme.errors import SettingsError
from cyme.values import replace, repr_without

logger = logging.getLogger(__name__)

#: An app with one of these decides by itself how it reaches a broker.
_CHOOSE_BROKER = frozenset({"broker", "celery_app", "worker_command"})


class FaultyFile(SettingsError):
    """The fleet file is refused."""

    def __init__(self, faults: str) -> None:
        super().__init__(f"--apply: nothing was changed. Correct the file:\n{faults}")
        self.faults = faults


class FleetFile(Struct, frozen=True):
    path: Path
    wanted: fleet.Fleet
    text: str  # as it is written, so without the values of variables

    __repr__ = repr_without("text")

    @classmethod
    def read(cls, path: Path, environ: Mapping[str, str]) -> FleetFile:
        """Read a file, or raise ``FaultyFile`` with all its faults."""
        try:
            text = text_of(path)
            return cls(path, fleet.parse(text, file=str(path), environ=environ), text)
        except fleet.InvalidFleet as exc:
            raise FaultyFile(str(exc)) from exc

    def with_watched(self, settings: Settings) -> FleetFile:
        """Add the options of ``--watch`` to its app. A file resets each parameter that it omits."""
        name = settings.watched_app
        if name is None:
            return self
        if name not in self.wanted.apps:
            logger.warning("%s lacks the watched app %r; -a chooses that name", self.path, name)
            return self
        app = self.wanted.apps[name]
        if app.instances:
            raise FaultyFile(f"{self.path}: the app {name!r} is watched, and cannot run instances.")
        if app.follows_beat and not settings.watches_application:
            raise FaultyFile(
                f"{self.path}: follows_beat needs the application of {name!r}. Run 'cyme watch -A' "
                "beside its code. Or keep beat, or declare each schedule with a queue."
            )
        given = watched_parameters(settings) | {"broker": settings.broker}
        return self.with_parameters(name, given, logger.warning)

    def other_services(self, watched_app: str) -> list[str]:
        """Return the other apps whose workers run elsewhere, on the watched broker."""
        names = []
        for name, app in self.wanted.apps.items():
            has_workers = bool(app.instances or app.scaling or app.group_scaling)
            if (
                name != watched_app
                and not has_workers
                and _CHOOSE_BROKER.isdisjoint(app.parameters)
            ):
                names.append(name)
        return names

    def with_parameters(
        self, name: str, given: Mapping[str, object], warn: Callable[[str], None]
    ) -> FleetFile:
        """Return the file with the parameters that the watch gives to an app."""
        app = self.wanted.apps[name]
        for key in given.keys() & app.parameters.keys():
            if given[key] != app.parameters[key]:
                warn(f"the options of --watch override {key} of {name} in {self.path}")
        parameters = {key: it for key, it in {**app.parameters, **given}.items() if it is not None}
        apps = {**self.wanted.apps, name: replace(app, parameters=parameters)}
        return replace(self, wanted=replace(self.wanted, apps=apps))
