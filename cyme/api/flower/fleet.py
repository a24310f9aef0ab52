"""What the routes need to know of the watched workers and their application."""

from __future__ import annotations

from collections.abc import Sequence, Set

from cyme.api.flower.arguments import refusal
from cyme.models.application import Application
from cyme.models.running_workers import Presence
from cyme.monitoring.roster import WorkerPast
from cyme.service.service import Service


class Fleet:
    """The workers of a watch. Only the checks and ``survey`` wait for workers."""

    def __init__(self, service: Service) -> None:
        assert service.watching.app is not None
        self.app = service.watching.app
        self._service = service
        self._unmanaged = service.unmanaged_workers

    def all(self) -> Sequence[WorkerPast]:
        """Return the workers of the last hour."""
        return self._unmanaged.watched_pasts(self._unmanaged.watched_broker)

    def present(self) -> Sequence[WorkerPast]:
        workers = self._unmanaged.present_pasts(self._unmanaged.watched_broker)
        return [each for each in workers if not each.has_ended]

    def is_online(self, worker: WorkerPast) -> bool:
        """Return whether a worker answers or sends events; either may be switched off."""
        is_heard = worker.heard is not None and worker.heard.is_up and not worker.has_ended
        return is_heard or worker.presence(self._service.events.now()) is Presence.RUNNING

    def survey(self) -> None:
        self._unmanaged.list()

    def survey_at_start(self) -> None:
        """A script may ask before the watch has looked for workers."""
        if not self._unmanaged.surveys:
            self.survey()

    def application(self) -> Application | None:
        return self._service.parts.find_application(None, self._service.find.app(self.app))

    def check_worker(self, node: str) -> None:
        if not self._has(node):
            self.survey()
        if not self._has(node):
            raise refusal(404, f"Unknown worker '{node}'")

    def check_task(self, name: str) -> None:
        """Refuse a task that neither the application nor a worker has."""
        if name not in self._task_names():
            self.survey()
        if name not in self._task_names():
            raise refusal(404, f"Unknown task '{name}'")

    def _has(self, node: str) -> bool:
        return any(each.node == node for each in self.present())

    def _task_names(self) -> Set[str]:
        application = self.application()
        of_workers = self._unmanaged.watched_tasks(self._unmanaged.watched_broker)
        return {*of_workers, *(application.tasks if application else ())}
