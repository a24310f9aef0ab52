"""Apps: the defaults of their instances, and the effective settings of their workers."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from functools import partial

import msgspec

from cyme.api.conditions import CONDITIONS, prefers_strict, send_tag, tag_of
from cyme.api.inputs import DeletionParameters, WorkerListParameters, WorkerParameters
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.queues import QueueReply, queue_reply
from cyme.api.releases import CodeReply, code_replies
from cyme.api.replies import Ok, reply
from cyme.api.workers import AppReply, app_changes, app_reply
from cyme.base.greenlets.cooperation import cooperatively
from cyme.controller.application.settings import Origin
from cyme.models.access import Role
from cyme.models.application import Application
from cyme.models.records import App
from cyme.models.restart_order import RestartOrder

#: ``cyme describe app`` waits this many seconds for a broker that hangs.
STORAGE_TIMEOUT_S = 3.0
VERSIONS_TIMEOUT_S = 1.0


class SettingReply(msgspec.Struct, frozen=True, kw_only=True):
    """A Celery setting, its value without secrets, and where the value comes from.

    ``doubt`` says why the workers may get no task with this value; it is usually empty.
    """

    name: str
    value: str | None
    origin: Origin
    doubt: str


class LoadFailureReply(msgspec.Struct, frozen=True, kw_only=True):
    """The application does not load on a branch; ``has_fallback`` if earlier code does."""

    branch: str
    instances: Sequence[str]
    celery_app: str
    workdir: str | None
    since: datetime
    error: str
    has_fallback: bool
    summary: str


class ApplicationReply(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that the workers of an app run with.

    ``error`` is the reason why the Celery application cannot be loaded. Everything except the
    settings is then empty, as for an app without an application. ``restart_order`` is the order in
    use, whether it is set as a parameter or follows from the application's ``lifecycle_hooks``.
    ``is_loading`` means that the only error is that the load has not ended yet.
    """

    celery: str | None
    settings: Sequence[SettingReply]
    queues: Sequence[QueueReply]
    consumed: Sequence[str]
    worker_options: Sequence[str]
    lifecycle_hooks: Sequence[str]
    restart_order: RestartOrder
    restart_order_reason: str
    tasks: Sequence[str]
    deployed: Sequence[CodeReply]
    doubts: Sequence[str]
    error: str
    load_failures: Sequence[LoadFailureReply]
    is_loading: bool


class StorageReply(msgspec.Struct, frozen=True, kw_only=True):
    """What Cyme keeps at an app's broker, for all apps that share its queues.

    A figure is null if the broker does not report it. ``results`` counts those of queued URLs.
    ``gave_way`` counts up to 5,000 copies of failed tasks that did not fit into the budget.
    """

    used_bytes: int | None
    budget_bytes: int | None
    broker_used_bytes: int | None
    broker_limit_bytes: int | None
    failed_tasks: int | None
    results: int | None
    gave_way: int | None
    note: str


class CopiesReply(msgspec.Struct, frozen=True, kw_only=True):
    """How many copies of failed tasks are known to be an app's own; null if Cyme cannot tell."""

    count: int | None


class AppsResource(Resource):
    @operation("List the apps", "GET /", takes=WorkerListParameters)
    def list_apps(self, req: ApiRequest) -> Sequence[str | AppReply]:
        if not req.given["details"]:
            return self._service.apps.names()
        return [self._shown(req, app) for app in cooperatively(self._service.apps.all())]

    @operation("Show an app", "GET /{app}", statuses=(200, 304))
    def show_app(self, req: ApiRequest, app: str) -> AppReply:
        return self._tagged(req, self._service.find.app(app))

    @operation(
        "Create or change an app",
        "PUT [/!]/{app}",
        takes=WorkerParameters,
        statuses=(200, 201),
        headers={
            **CONDITIONS,
            "Prefer": "With handling=strict, load the application of a new app first, and refuse "
            "a broker that cannot work.",
        },
    )
    def put_app(self, req: ApiRequest, app: str) -> AppReply:
        changes = app_changes(self._service, app, req.given)
        if prefers_strict(req):
            self._service.apps.check_broker(app, changes, caller=req.caller)
        written = self._write(
            req,
            partial(self._service.apps.put, app, changes),
            app,
            find=partial(self._service.find.app, app),
            check=lambda: self._service.dry_run(req.caller).put_app(app, changes),
        )
        return self._tagged(req, written.record)

    @operation("Delete an app", "DELETE [/!]/{app}", takes=DeletionParameters, headers=CONDITIONS)
    def delete_app(self, req: ApiRequest, app: str) -> Ok:
        """Delete an app with the copies of its failed tasks. ``note`` says if some may be left."""
        delete = partial(self._service.kept_copies.delete_app, app, force=req.given["force"])
        note = self._write(req, delete, app, find=partial(self._service.find.app, app))
        return Ok(note=note or msgspec.UNSET)

    @operation("Count the copies of an app's failed tasks", "GET /{app}/copies", role=Role.OPERATOR)
    def count_copies(self, req: ApiRequest, app: str) -> CopiesReply:
        """Count the copies that the deletion of the app would delete."""
        return CopiesReply(count=self._service.kept_copies.count(app, caller=req.caller))

    @operation("Show the effective settings of an app", "GET /{app}/application")
    def show_application(self, req: ApiRequest, app: str) -> ApplicationReply:
        """Show the settings of an app's Celery application, and reload it if it changed."""
        watched = self._service.running_workers.if_only_watched(app)
        in_use = self._service.applications.get(app, timeout_s=CALL_TIMEOUT_S, watched=watched)
        application = in_use.application or Application()
        return reply(
            ApplicationReply,
            application,
            celery=application.celery or None,
            settings=in_use.settings,
            queues=[queue_reply(QueueReply, each) for each in application.queues],
            restart_order=in_use.restarts.order,
            restart_order_reason=in_use.restarts.reason,
            deployed=code_replies(self._service.release_lists.revision(app)),
            doubts=[
                *(self._service.hosting.links.doubts(app) if self._service.has_hosting else ()),
                *in_use.doubts,
                *self._service.applications.broker_doubts(app),
                *self._service.celery_versions.doubts(app, timeout_s=VERSIONS_TIMEOUT_S),
            ],
            error=in_use.error,
            load_failures=in_use.load_failures,
            is_loading=in_use.is_loading,
        )

    @operation("Show what Cyme keeps at an app's broker", "GET /{app}/storage")
    def show_storage(self, req: ApiRequest, app: str) -> StorageReply:
        return reply(StorageReply, self._service.vitals.storage(app, timeout_s=STORAGE_TIMEOUT_S))

    def _shown(self, req: ApiRequest, app: App) -> AppReply:
        names = self._service.instances.names(app.name)
        return app_reply(app, names, req.clearance, broker=self._service.find.broker_of(app))

    def _tagged(self, req: ApiRequest, app: App) -> AppReply:
        shown = self._shown(req, app)
        names = list(shown.instances)
        if shown.broker is not None and app.spec.broker is None:
            # The application can change its broker without changing the record's version.
            names.append(shown.broker.url)
        send_tag(req, req.resp, tag_of(app, names))
        return shown
