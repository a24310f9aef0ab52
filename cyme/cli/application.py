"""Reads and prints the settings of an app's workers, and the source of each setting."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli.printing import table
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import column
from cyme.cli.text.figures import clock_time
from cyme.cli.text.tables import Column
from cyme.client.errors import ClientError
from cyme.client.replies.apps import QueueInfo
from cyme.client.replies.releases import ApplicationInfo, CodeInfo, SettingInfo
from cyme.client.replies.workers import AppInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

_SETTINGS: Sequence[Column[SettingInfo]] = (
    column("SETTING", lambda it: it.name),
    column("VALUE", lambda it: it.value, flexible=True),
    column("FROM", lambda it: it.origin),
)
_QUEUES: Sequence[Column[QueueInfo]] = (
    column("QUEUE", lambda it: it.name),
    column("EXCHANGE", lambda it: it.exchange),
    column("TYPE", lambda it: it.exchange_type),
    column("ROUTING KEY", lambda it: it.routing_key, flexible=True),
)
_CODE: Sequence[Column[CodeInfo]] = (
    column("BRANCHES", lambda it: it.branches, flexible=True),
    column("WORKDIR", lambda it: it.workdir, flexible=True, folds=True),
    column("PYTHON", lambda it: it.python, flexible=True, folds=True),
    column("DIGEST", lambda it: it.digest),
)
_ORDERS = {
    "start-first": "the next worker starts while the old one finishes its tasks",
    "stop-first": "the next worker starts when the old one has ended",
}


def warnings_of(session: CommandSession, app: AppInfo) -> Sequence[str]:
    """Return why an app's application cannot run, or may behave unexpectedly."""
    is_asked = (app.celery_app or app.worker_command) and not session.given.nowait
    return _notes(_read(session, app.name)) if is_asked else ()


def lines_of(session: CommandSession, app: str) -> Iterator[str]:
    """Yield the settings, queues and tasks of an app's application."""
    application = _read(session, app)
    if application is None:
        return
    notes = _notes(application)
    if notes:
        yield "application"
        yield from (f"  {one_line(each)}" for each in notes)
    # A watch restarts no worker, and deploys no code.
    if (order := application.restart_order) and not session.is_lone_watch:
        yield "restarts"
        yield f"  {order}: {_ORDERS.get(order, 'see the manual')}"
        yield f"  reason: {one_line(application.restart_order_reason)}"
    if (deployed := application.deployed) and not session.is_lone_watch:
        yield "deployed code"
        yield from table(session, _CODE, deployed, indent="  ")
    settings = application.settings
    if session.is_lone_watch and application.celery is None:  # the defaults would be guesses
        settings = [each for each in settings if each.origin != "default"]
    yield "settings"
    yield from table(session, _SETTINGS, settings, indent="  ")
    if application.queues:
        yield "queues of the application"
        default: Column[QueueInfo] = column("DEFAULT", lambda it: it.name in application.consumed)
        yield from table(session, [*_QUEUES, default], application.queues, indent="  ")
    if application.tasks:
        yield f"tasks of the application, which runs with Celery {application.celery}"
        yield from (f"  {one_line(name)}" for name in application.tasks)


def _notes(application: ApplicationInfo | None) -> Sequence[str]:
    """Return the application's load errors and warnings."""
    if not application:
        return []
    failures = application.load_failures
    notes = [f"Since {clock_time(each.since)} {each.summary}" for each in failures]
    is_repeated = any(each.error == application.error for each in failures)
    return [
        each
        for each in ("" if is_repeated else application.error, *notes, *application.doubts)
        if each
    ]


def _read(session: CommandSession, app: str) -> ApplicationInfo | None:
    application: ApplicationInfo | None = None
    with suppress(ClientError):  # the app may have no application
        application = session.client.apps.of(app).application()
    return application
