"""Restarts workers when the code of their application changes; for development.

It watches the files that an application has loaded, and the directories that packages are installed
into. Code that cannot be loaded restarts nothing: the workers run on until it can.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.base.text.words import first_few
from cyme.controller.application.code_monitor import Moments, moments
from cyme.controller.application.known import LoadedApplications
from cyme.controller.application.released import wanted_spec
from cyme.controller.application.sources import source_of
from cyme.errors import WorkerStartFailed
from cyme.models.application import ApplicationSource
from cyme.models.records import Instance
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore

AUTORELOAD_PERIOD_S: Final = 1.0

#: An event names at most this many changed files.
FILES_SHOWN_MAX: Final = 3


class Autoreload(PeriodicTask):
    """Looks for changed code as long as a branch runs.

    Attributes:
        python: The interpreter of workers for which none was named.
        restart: Restarts the worker of an instance gracefully.
    """

    def __init__(
        self,
        *,
        records: RecordStore,
        applications: LoadedApplications,
        python: str,
        restart: Callable[[str], None],
        journal: Journal,
    ) -> None:
        self.records = records
        self.applications = applications
        self.python = python
        self.restart = restart
        self.journal = journal
        super().__init__(self.poll, period_s=AUTORELOAD_PERIOD_S, what="looking for changed code")
        self._running: dict[ApplicationSource, Moments] = {}  # the files that workers started with
        self._latest: dict[ApplicationSource, Moments] = {}

    def poll(self) -> None:
        """Look once, and restart the workers whose code has changed and can be loaded."""
        instances: dict[ApplicationSource, list[Instance]] = defaultdict(list)
        for instance in self.records.instances_owned():
            spec = wanted_spec(self.records, instance, self.records.app(instance.app))
            source = source_of(spec, self.python)
            if source is not None:
                instances[source].append(instance)
        for source, users in instances.items():
            application = self.applications.known(source)
            if application is not None:
                self._compare(source, dict(application.files), users)

    def _compare(
        self, source: ApplicationSource, loaded: Moments, instances: Sequence[Instance]
    ) -> None:
        running = self._running.setdefault(source, loaded)
        now = in_thread(lambda: moments(loaded))
        is_settled = self._latest.get(source) == now  # editors and pip write for a while
        self._latest[source] = now
        changed = [path for path, moment in now.items() if running.get(path, moment) != moment]
        if not changed or not is_settled:
            return
        self._running[source] = now
        app = instances[0].app
        try:
            self.applications.load(source)
        except WorkerStartFailed:  # which the watch of the code reports
            return
        files = first_few([Path(path).name for path in changed], FILES_SHOWN_MAX)
        self.journal.record("app.code-changed", f"{files} changed, so its workers restart", app=app)
        for instance in instances:
            self.restart(instance.name)
