"""What the routes need to know of the watched workers and their application."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence, Set

from cyme.api.flower.arguments import refusal
from cyme.api.service.service import Service
from cyme.models.application import Application
from cyme.models.running_workers import RunningWorker


class WatchedWorkers:
    """The workers of a watch. Only the checks and ``survey`` wait for workers."""

    def __init__(self, service: Service) -> None:
        assert service.watching.app is not None
        self.app = service.watching.app
        self._service = service
        self._workers = service.running_workers

    def all(self) -> Sequence[RunningWorker]:
        """Return one worker for each node name of the last hour, as Flower knows them."""
        workers = self._workers.watched_lately(self._workers.watched_broker)
        workers.sort(key=lambda each: (each.node, each.is_online, each.seen_at))
        return list({each.node: each for each in workers}.values())

    def active(self) -> Counter[str]:
        """Return how many tasks run under each node name."""
        active: Counter[str] = Counter()
        for each in self._workers.watched():
            if each.is_online:
                active[each.node] += each.active or 0
        return active

    def present(self) -> Sequence[RunningWorker]:
        return list({each.node: each for each in self._workers.watched() if each.runs}.values())

    def survey(self) -> None:
        self._workers.unsupervised()

    def survey_at_start(self) -> None:
        """A script may ask before the watch has looked for workers."""
        if not self._workers.coverage.surveys:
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
        of_workers = self._workers.watched_tasks(self._workers.watched_broker)
        return {*of_workers, *(application.tasks if application else ())}
