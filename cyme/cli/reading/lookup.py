"""Finds objects by their names, and suggests a name for a missing one."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cyme.base.text.words import did_you_mean
from cyme.cli import kinds
from cyme.cli.exits import CommandFailed, Exit, error_text
from cyme.cli.kinds import ResourceKind
from cyme.cli.rows import HasInfo, infos
from cyme.client.errors import ClientError, NotFound
from cyme.client.info import Info, InfoT

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.client import Limit, Queue, Schedule
    from cyme.client.sections import Section


def section_of(session: CommandSession, kind: ResourceKind[Any], app: str) -> Section[Any]:
    """Return the client's collection of the apps, or of one kind of objects of an app."""
    model = session.client.apps.of(app)
    sections: Mapping[ResourceKind[Any], Section[Any]] = {
        kinds.APPS: session.client.apps,
        kinds.INSTANCES: model.instances,
        kinds.QUEUES: model.queues,
        kinds.SCHEDULES: model.schedules,
        kinds.LIMITS: model.limits,
    }
    return sections[kind]


def rows_in_apps(
    session: CommandSession, kind: ResourceKind[InfoT], names: Sequence[str]
) -> list[InfoT]:
    """Return the queues, schedules or limits of the app, or of all apps.

    Without an app, the first name must exist in exactly one app.
    """
    app = session.app
    if app is None:
        models = _in_all_apps(session, kind)
        if not names:
            return [kind.shape(each.info) for each in models]
        apps = [each.app for each in models if each.name == names[0]]
        if len(apps) != 1:
            who = (
                f"The apps {', '.join(apps)} have one" if apps else f"No app has a {kind.singular}"
            )
            raise CommandFailed(
                f"{who} named {names[0]!r}; name the app with -a.",
                Exit.USAGE if apps else Exit.NOT_FOUND,
            )
        app = apps[0]
    rows: list[Info] = rows_in(section_of(session, kind, app), names)
    return [kind.shape({"app": app, **row}) for row in rows]


def _in_all_apps(
    session: CommandSession, kind: ResourceKind[Any]
) -> Sequence[Queue | Schedule | Limit]:
    if kind is kinds.QUEUES:
        return session.client.all_queues()
    if kind is kinds.SCHEDULES:
        return session.client.all_schedules()
    return session.client.all_limits()


def rows_named(
    rows: Sequence[InfoT], key: Callable[[InfoT], str], names: Sequence[str], missing: str
) -> list[InfoT]:
    """Return the rows of some names, or all. ``missing`` begins the error for an unknown name."""
    existing = [key(row) for row in rows]
    for name in names:
        if name not in existing:
            raise CommandFailed(
                f"{missing} {name!r}.{did_you_mean(name, existing)}", Exit.NOT_FOUND
            )
    return [row for name in names for row in rows if key(row) == name] or list(rows)


def rows_in(section: Section[Any], names: Sequence[str]) -> list[Any]:
    """Return the named objects of a collection, or all."""
    if not names:
        return infos(section.all())
    return [row_named(name, section.get, section.all_names) for name in names]


def row_named(
    name: str, read: Callable[[str], HasInfo[InfoT]], all_names: Callable[[], list[str]]
) -> InfoT:
    """Return one object. Suggest a name for a missing one."""
    try:
        return read(name).info
    except NotFound as exc:
        try:
            existing = [str(each) for each in all_names()]
        except ClientError:
            existing = []
        raise CommandFailed(
            f"{error_text(exc)}{did_you_mean(name, existing)}", Exit.NOT_FOUND
        ) from exc
