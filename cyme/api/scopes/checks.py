"""The checks of a request with the token of an app. Each raises, or narrows the parameters."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from msgspec import Struct

from cyme.api.events import HISTORY_TIMEOUT_S
from cyme.api.operations import ApiRequest
from cyme.api.service.service import Service
from cyme.api.workers import app_changes, instance_changes
from cyme.brokers.keys import broker_key
from cyme.errors import Forbidden, NotFound
from cyme.interpreter import app_users
from cyme.models.access import Caller
from cyme.models.bundles import with_one_place
from cyme.models.changes import instance_spec_with, spec_with
from cyme.models.parameters import check_changes
from cyme.models.records import App, BranchId, ReleaseState
from cyme.models.releases import OPEN
from cyme.models.worker_spec import WORKER_PARAMETERS, WorkerSpec
from cyme.store.journal.event import EventFilter
from cyme.values import replace
from cyme.watching.listing.filters import LIMIT_MAX, TaskFilter
from cyme.watching.mutes.rules import FAILURE
from cyme.watching.tasks.use_cases import SELECTED_MAX
from cyme.watching.tokens.separation import check_change
from cyme.watching.workers.broker_plans import broker_plans


class Scoped(Struct, frozen=True):
    """A request, the app of its token, and the names in its path."""

    service: Service
    req: ApiRequest
    app: str
    names: Mapping[str, str]

    def require(self, is_allowed: object, action: str) -> None:
        if not is_allowed:
            raise refusal(self.req.caller, action)

    def app_of(self, instance: str) -> str | None:
        """Return the app of an instance, also of a deleted one, whose log and events remain."""
        record = self.service.parts.records.instance_or_tombstone(instance)
        return record.app if record else None

    def require_instance(self, name: str | None) -> None:
        self.require(self.app_of(name or "") in {None, self.app}, f"use the instance {name!r}")

    @property
    def spec(self) -> WorkerSpec:
        record = self.service.parts.records.app(self.app)
        return record.spec if record else WorkerSpec()


def refusal(caller: Caller, action: str) -> Forbidden:
    return Forbidden(
        f"The token {caller.name!r} is only for the app {caller.app!r}, so it cannot {action}. "
        "That needs a token for all apps."
    )


# --- what a request names ------------------------------------------------------------------------


def one_app(it: Scoped) -> None:
    """Set the parameter ``app``, which takes one name."""
    given = it.req.given
    it.require(given.get("app") in {None, it.app} and not given.get("unmanaged"), "use another app")
    it.req.given = {**given, "app": it.app}


def some_apps(it: Scoped) -> None:
    """Set the parameter ``app``, which takes a list."""
    it.require(set(it.req.given.get("app") or ()) <= {it.app}, "use another app")
    it.req.given = {**it.req.given, "app": (it.app,)}


def own_instance(it: Scoped) -> None:
    for name in (it.names.get("name"), it.req.given.get("name"), it.req.given.get("instance")):
        it.require_instance(name)


def known_instance(it: Scoped) -> None:
    """Check an instance for an operation that also reaches workers without a record."""
    name = it.names["name"]
    it.require(it.app_of(name) == it.app, f"use the instance {name!r}")


def own_task(it: Scoped) -> None:
    it.require(it.service.task_reports.find(it.names["task"]).app == it.app, "use this task")


def own_task_or_group(it: Scoped) -> None:
    try:
        own_task(it)
    except NotFound:
        group = TaskFilter(group=it.names["task"], limit=SELECTED_MAX)
        apps = {each.app for each in it.service.task_reports.matching(group)}
        if not apps:
            raise
        it.require(apps - {None} == {it.app}, "use this group")


def own_workflow(it: Scoped) -> None:
    rows = it.service.workflows.show(it.names["task"], members=SELECTED_MAX).rows
    apps = {each.app for each in rows if each.app}
    it.require(apps == {it.app}, "use a workflow that has tasks of another app")


def no_foreign_task(it: Scoped) -> None:
    """Check a task that may not have run yet. Apps can share a result backend."""
    with suppress(NotFound):
        it.require(
            it.service.task_reports.find(it.names["task"]).app in {None, it.app}, "use this task"
        )


def own_queue(it: Scoped) -> None:
    """Refuse the messages of a queue that another app has at the same broker."""
    name = it.names["name"]
    find = it.service.find
    parts = it.service.parts
    it.service.applications.insist_on_all()  # an application may name its broker and its queues
    ours = parts.namespace_of(broker_key(find.broker_of(find.app(it.app))))
    for app in parts.records.apps():
        if app.name != it.app and parts.namespace_of(broker_key(find.broker_of(app))) == ours:
            is_shared = parts.records.queue(app.name, name) or find.own_queue(app, name)
            it.require(not is_shared, f"use the queue {name!r}, which another app has too")


def own_subject(it: Scoped) -> None:
    """Check the subject of a diagnosis, which would count all tasks of a name."""
    subject = it.req.given.get("subject") or it.app
    is_own = _is_own(it, subject, is_task=lambda apps: apps == {it.app})
    it.require(is_own, f"ask about {subject!r}")


def new_mute(it: Scoped) -> None:
    """Check the subject of a mute, which also covers the alerts that belong to no app."""
    if it.req.given["cause"] == FAILURE:  # it covers no alert
        return
    subject = it.req.given["subject"] or it.app
    is_of_cluster = "://" in subject or it.service.parts.peers.info(BranchId(subject)) is not None
    is_own = _is_own(it, subject, is_task=lambda apps: it.app in apps)
    it.require(subject == it.app or (is_own and not is_of_cluster), f"mute {subject!r}")


def own_mute(it: Scoped) -> None:
    apps = {each.app for each in it.service.mutes.lasting() if each.id == it.names["name"]}
    it.require(apps <= {it.app}, "end this mute")


def _is_own(it: Scoped, subject: str, *, is_task: Callable[[set[str | None]], bool]) -> bool:
    """``is_task`` decides by the apps that have a task of that name."""
    records = it.service.parts.records
    if subject == it.app or it.app_of(subject) == it.app:
        return True
    if records.app(subject) or records.instance(subject):
        return False
    is_own = records.schedule(it.app, subject.removeprefix(f"{it.app}/")) is not None
    with suppress(NotFound):
        is_own = is_own or bool(it.service.find.direct_or_declared(it.app, subject))
    with suppress(NotFound):
        is_own = is_own or it.service.task_reports.find(subject).app == it.app
    return is_own or is_task(_apps_with_task(it.service, subject))


def _apps_with_task(service: Service, name: str) -> set[str | None]:
    seen = service.task_reports.recent(TaskFilter(names=(name,), limit=LIMIT_MAX))
    plans = broker_plans(service.context)
    registered = {app for plan in plans for app, tasks in plan.tasks.items() if name in tasks}
    return {*registered, *(each.app for each in seen if each.app)}


def own_worker(it: Scoped) -> None:
    node = it.names["node"]
    workers = it.service.running_workers.all()
    apps = {each.app for each in workers if each.node == node}
    # A worker that is in no list may still answer, and then belongs to the watch's own app.
    is_own = apps == {it.app} if apps else it.service.watching.app == it.app
    it.require(is_own, "use this worker")


def own_records(it: Scoped) -> None:
    """Check the records of a trial or a comparison."""
    for each in (*it.req.given.get("changes", ()), *it.req.given.get("records", ())):
        it.require((each.name if each.kind == "app" else each.app) == it.app, "use another app")
        if each.kind == "instance":
            it.require_instance(each.name)


# --- whose user runs the code --------------------------------------------------------------------


def app_change(it: Scoped) -> None:
    _check_app(it, with_one_place(it.spec, _changed_app(it)))


def deletion(it: Scoped) -> None:
    it.require(not any(it.spec.user), "delete an app that has a --uid or a --gid")


def new_bundle(it: Scoped) -> None:
    """Check the settings with which an archive is resolved, which may run its code."""
    _check_app(it, replace(_changed_app(it), bundle=it.req.given["archive"], workdir=None))


def instance_change(it: Scoped) -> None:
    _check_app(it, it.spec)  # an instance creates its app
    name = it.names.get("name") or it.req.given.get("name")
    record = it.service.parts.records.instance(name or "")
    own = record.spec if record else WorkerSpec()
    changes = _of_workers(instance_changes(it.service, it.app, name, it.req.given))
    specs = [it.spec]
    release = it.service.parts.records.release(it.app)
    if release is not None and release.state in OPEN:  # the app may end up with either
        specs += release.before.spec, release.after.spec
    for spec in specs:
        _check_change(own.over(spec), instance_spec_with(own, changes).over(spec))


def rollback(it: Scoped) -> None:
    """Check both ends of the release that a rollback would begin or turn round."""
    releases = it.service.hosting.releases
    given = it.req.given
    if given.get("to"):
        release = releases.restore(it.app, given["to"], dry_run=True, **it.req.call)
    else:
        release = releases.roll_back(
            it.app, number=given.get("release"), dry_run=True, **it.req.call
        )
    for revision in (release.before, release.after):
        _check_app(it, revision.spec)
    if release.state is ReleaseState.REVERTING:  # the app may not have its settings yet
        _check_change(release.after.spec, release.before.spec)


def _check_change(before: WorkerSpec, after: WorkerSpec) -> None:
    check_change(before, after, is_isolating=app_users.is_isolating())


def _changed_app(it: Scoped) -> WorkerSpec:
    return spec_with(it.spec, _of_workers(app_changes(it.service, it.app, it.req.given)))


def _of_workers(given: Mapping[str, Any]) -> dict[str, Any]:
    changes = {name: value for name, value in given.items() if name in WORKER_PARAMETERS}
    check_changes(changes)
    return changes


def _check_app(it: Scoped, after: WorkerSpec) -> None:
    records = it.service.parts.records
    last = records.app_or_tombstone(it.app)
    if last is not None and last.deleted:
        it.require(_had_no_user(it, last), "create that app again, which may have had a --uid")
    for own in (WorkerSpec(), *(each.spec for each in records.instances_of(it.app))):
        _check_change(own.over(it.spec), own.over(after))


def _had_no_user(it: Scoped, deleted: App) -> bool:
    """Ask the event of the deletion, because a tombstone has no settings."""
    wanted = EventFilter(apps=(it.app,), kinds=("app.deleted",), since=deleted.updated_at)
    events = it.service.feed.history(wanted, 1, timeout_s=HISTORY_TIMEOUT_S).events
    return any(each.data.get("had_user") is False for each in events)
