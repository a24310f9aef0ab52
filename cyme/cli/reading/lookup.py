"""Finds objects by their names, and suggests a name for a missing one."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cyme.cli import kinds
from cyme.cli.exits import CommandFailed, Exit, error_text
from cyme.cli.kinds import ResourceKind
from cyme.cli.rows import as_row, as_rows
from cyme.cli.text.tables import Row
from cyme.client.errors import ClientError, NotFound
from cyme.text.words import did_you_mean

if TYPE_CHECKING:
    from cyme.cli.session import Session
    from cyme.client.models import Model
    from cyme.client.sections import Section


def section_of(session: Session, kind: ResourceKind, app: str) -> Section[Any]:
    """Return the client's collection of the apps, or of one kind of objects of an app."""
    model = session.client.apps.of(app)
    sections: Mapping[ResourceKind, Section[Any]] = {
        kinds.APPS: session.client.apps,
        kinds.INSTANCES: model.instances,
        kinds.QUEUES: model.queues,
        kinds.SCHEDULES: model.schedules,
        kinds.LIMITS: model.limits,
    }
    return sections[kind]


def rows_in_apps(session: Session, kind: ResourceKind, names: Sequence[str]) -> list[Row]:
    """Return the queues, schedules or limits of the app, or of all apps.

    Without an app, the first name must exist in exactly one app.
    """
    app = session.app
    if app is None:
        rows = _in_all_apps(session, kind)
        if not names:
            return rows
        apps = [str(each["app"]) for each in rows if each["name"] == names[0]]
        if len(apps) != 1:
            who = (
                f"The apps {', '.join(apps)} have one" if apps else f"No app has a {kind.singular}"
            )
            raise CommandFailed(
                f"{who} named {names[0]!r}; name the app with -a.",
                Exit.USAGE if apps else Exit.NOT_FOUND,
            )
        app = apps[0]
    return [{"app": app, **row} for row in rows_in(section_of(session, kind, app), names)]


def _in_all_apps(session: Session, kind: ResourceKind) -> list[Row]:
    if kind is kinds.QUEUES:
        return as_rows(session.client.all_queues())
    if kind is kinds.SCHEDULES:
        return as_rows(session.client.all_schedules())
    return as_rows(session.client.all_limits())


def rows_named(rows: Sequence[Row], key: str, names: Sequence[str], missing: str) -> list[Row]:
    """Return the rows of some names, or all. ``missing`` begins the error for an unknown name."""
    existing = [str(row[key]) for row in rows]
    for name in names:
        if name not in existing:
            raise CommandFailed(
                f"{missing} {name!r}.{did_you_mean(name, existing)}", Exit.NOT_FOUND
            )
    return [row for name in names for row in rows if str(row[key]) == name] or list(rows)


def rows_in(section: Section[Any], names: Sequence[str]) -> list[Row]:
    """Return the named objects of a collection, or all."""
    if not names:
        return as_rows(section.all())
    return [row_named(name, section.get, section.all_names) for name in names]


def row_named(name: str, read: Callable[[str], Model], all_names: Callable[[], list[str]]) -> Row:
    """Return one object. Suggest a name for a missing one."""
    try:
        return as_row(read(name))
    except NotFound as exc:
        try:
            existing = [str(each) for each in all_names()]
        except ClientError:
            existing = []
        raise CommandFailed(
            f"{error_text(exc)}{did_you_mean(name, existing)}", Exit.NOT_FOUND
        ) from exc
