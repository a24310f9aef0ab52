"""Apps, which set the defaults of their instances."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Self, Unpack

from cyme.client.arguments import UrlOptions
from cyme.client.commands import Commands
from cyme.client.instances import Instances
from cyme.client.limits import Limits
from cyme.client.messages import path_of
from cyme.client.models import STRICT, RunsWorkers, WorkerChanges, WorkerOptions, names
from cyme.client.queues import Queues
from cyme.client.releases import Releases
from cyme.client.replies.apps import CopiesInfo, StorageInfo
from cyme.client.replies.releases import ApplicationInfo
from cyme.client.replies.workers import AppInfo
from cyme.client.scaling import Scaling
from cyme.client.sections import Section
from cyme.client.tasks import AppTasks, Task, queue_url

if TYPE_CHECKING:
    from cyme.client.schedules import Schedules


class App(RunsWorkers):
    """An app: the defaults of its instances, and its instances, queues and schedules."""

    kind = "App"
    _shape = AppInfo
    info: AppInfo

    @property
    def app(self) -> str:
        return self.name

    @property
    def instance_names(self) -> tuple[str, ...]:
        """The names of the app's instances when the app was last read."""
        return names(self.member("instances"))

    @property
    def instances(self) -> Instances:
        return Instances(self._calls, (self.name, "instances"))

    @property
    def queues(self) -> Queues:
        return Queues(self._calls, (self.name, "queues"))

    @property
    def schedules(self) -> Schedules:
        """Its periodic tasks."""
        from cyme.client.schedules import Schedules  # noqa: PLC0415 - slow to import

        return Schedules(self._calls, (self.name, "schedules"))

    @property
    def limits(self) -> Limits:
        """The limits on its tasks over all workers."""
        return Limits(self._calls, (self.name, "limits"))

    @property
    def releases(self) -> Releases:
        """The app's releases; ``add`` deploys and ``rollback`` rolls back."""
        return Releases(self._calls, self.name)

    @property
    def commands(self) -> Commands:
        """One-off commands in the app's code; ``start`` runs one."""
        return Commands(self._calls, self.name)

    @property
    def scaling(self) -> Scaling:
        """The app's scaling by waiting time."""
        return Scaling(self._calls, self.name)

    @property
    def tasks(self) -> AppTasks:
        """The tasks of the app's Celery application."""
        return AppTasks(self._calls, self.name)

    def update(self, *, if_match: str | None = None, **changes: Unpack[WorkerChanges]) -> Self:  # type: ignore[override]
        """Change parameters, and return the app. None resets a parameter."""
        return super().update(if_match=if_match, **changes)

    def application(self) -> ApplicationInfo:
        """Return the effective ``settings``, ``queues``, ``tasks``, ... and their sources.

        The branch loads the app's Celery application for this. If that fails, ``error`` has the
        reason.
        """
        return self._calls.read(ApplicationInfo, "GET", path_of(self.name, "application"))

    def storage(self) -> StorageInfo:
        """Return what Cyme keeps at the app's broker: ``used_bytes``, ``budget_bytes``, ..."""
        return self._calls.read(StorageInfo, "GET", path_of(self.name, "storage"))

    def copies(self) -> CopiesInfo:
        """Return the ``count`` of the copies of failed tasks that are deleted with the app."""
        return self._calls.read(CopiesInfo, "GET", path_of(self.name, "copies"))

    def queue_url(self, queue: str, url: str, **options: Unpack[UrlOptions]) -> Task:
        """Queue a URL for a worker to request, as ``cyme.client.tasks.queue_url`` does."""
        return queue_url(self._calls, self.name, queue, url, **options)

    def task(self, uuid: str) -> Task:
        """Return a task by its id, without making a request."""
        return Task(self._calls, self.name, uuid)


class Apps(Section[App]):
    """The apps of a cluster."""

    model = App

    def add(
        self,
        name: str,
        broker: str | Mapping[str, Any] | None = None,
        arguments: str | None = None,
        extra_config: str | None = None,
        nowait: bool = False,
        *,
        must_be_new: bool = False,
        if_match: str | None = None,
        strict: bool = False,
        **options: Unpack[WorkerOptions],
    ) -> App:
        """Create an app, or change one, and return it.

        Args:
            broker: The URL of its broker, or the parts of one; the branch's default if None.
            arguments: Options of its workers.
            extra_config: Celery's settings for its workers, ``key=value``.
            strict: Load the application of a new app first, and refuse a broker that cannot work.
            options: Its other parameters, by their names in the HTTP API.
        """
        members = {
            "broker": broker,
            "arguments": arguments,
            "extra_config": extra_config,
            **options,
        }
        return self._put(
            name,
            members,
            nowait=nowait,
            must_be_new=must_be_new,
            if_match=if_match,
            headers=STRICT if strict else None,
        )

    def __repr__(self) -> str:
        return "<Apps>"
