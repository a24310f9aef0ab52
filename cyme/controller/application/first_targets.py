"""Remembers where the links of an app led on this machine when the app was created.

Until its first deploy, an app follows its links: a load or a worker's start may take any directory
that they lead to for a while. Nobody has chosen that code, so a rollback must not restore it.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from cyme.controller.application.locations import targets_of
from cyme.models.records import App, Targets

#: A branch that learns of an app later than this many seconds cannot know where its links led.
APP_AGE_S_MAX = 60.0

#: For each app, when it was created and the targets of its links.
Noted = Mapping[str, tuple[float, Targets]]


class FirstTargets:
    def __init__(self) -> None:
        self.noted: dict[str, tuple[float, Targets]] = {}

    def note(self, app: App, now: float) -> None:
        """Follow a version of an app's record."""
        if app.deleted:
            self.noted.pop(app.name, None)
        elif app.version == 1 and now - app.created_at < APP_AGE_S_MAX and not self._knows(app):
            links = tuple((link, to) for link, to in targets_of(app.spec) if link != to)
            self.noted.update({app.name: (app.created_at, links)} if links else {})

    def drop(self, app: App) -> None:
        """Forget the targets, because a caller has chosen other code since."""
        if self._knows(app):
            self.noted[app.name] = app.created_at, ()

    def of(self, app: App) -> dict[str, str]:
        """Return the targets that still exist."""
        targets = self.noted[app.name][1] if self._knows(app) else ()
        return {link: target for link, target in targets if Path(target).is_dir()}

    def _knows(self, app: App) -> bool:
        return app.name in self.noted and self.noted[app.name][0] == app.created_at
