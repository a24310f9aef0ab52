"""Finds the workers of an app whose Celery is newer than any that Cyme was tested with."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.celery_versions import untested
from cyme.models.records import App
from cyme.peers.remote import remote
from cyme.watching.workers.use_cases import Workers

_Versions = tuple[tuple[str, str], ...]


class CeleryVersions(UseCases):
    def __init__(self, context: Context, workers: Workers) -> None:
        super().__init__(context)
        self._workers = workers

    def doubts(self, app: str, *, timeout_s: float) -> Sequence[str]:
        """Return a warning for each such version. It asks no worker."""
        record = self._find.app(app)
        versions = list(self._of_instances(record))
        broker = self._find.broker_of(record)
        with suppress(CymeError):  # the event leader may not know a new app yet
            ask = self._leaders.ask
            versions += ask(broker, self.celery_versions_here, app=app, timeout_s=timeout_s)
        return untested(versions)

    @remote(writes=False)
    def celery_versions_here(self, *, app: str, timeout_s: float) -> _Versions:  # noqa: ARG002
        """Return the node name and the version of each unmanaged worker of an app."""
        workers = self._workers.unsupervised_on(self._find.broker_of(self._find.app(app)))
        own = [each for each in workers if app == each.app or app in each.apps]
        return tuple((each.node, each.celery) for each in own if each.celery)

    def _of_instances(self, app: App) -> Iterator[tuple[str, str]]:
        """Yield the version in each interpreter. An instance may have another one than its app."""
        for instance in self._records.instances_of(app.name):
            if application := self._find_application(instance, app):
                yield instance.name, application.celery
        is_watched = self._workers.is_watched_app(app.name)  # its workers run elsewhere
        if not is_watched and (application := self._find_application(None, app)):
            yield "", application.celery
