"""The output formats: tables, JSON, YAML, names, JSONPath templates, CSV and JSON lines.

In JSON and YAML, a list is an object with the member ``items``, so that one JSONPath template works
for any number of items. A single object that was requested by name is printed by itself.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from cyme.base.text.words import counted, did_you_mean
from cyme.cli.exits import BadUsage
from cyme.cli.kinds import ResourceKind
from cyme.cli.text.clean import harmless, json_safe, one_line
from cyme.cli.text.exports import csv_lines, json_lines
from cyme.cli.text.figures import date_time
from cyme.cli.text.tables import Column, R, Row, Table
from cyme.client.info import InfoT, plain
from cyme.client.replies.cluster import MissingPeriodInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: These have a line for each item of a list.
EXPORTS = ("csv", "jsonl")
FORMS = ("table", "wide", "json", "yaml", "name", "jsonpath", *EXPORTS)


class Form(NamedTuple):
    """An output format: one of ``FORMS`` and, for JSONPath, the compiled template."""

    name: str
    fill: Callable[[Any], str] | None = None

    @property
    def is_table(self) -> bool:
        """Whether it is a table, for people."""
        return self.name in {"table", "wide"}


def form_of(session: CommandSession) -> Form:
    """Return the output format that the user chose."""
    text = session.given.output
    if text is None:
        return Form("table")
    name, equals, template = text.partition("=")
    if name == "jsonpath" and equals:
        from cyme.cli.text.jsonpath import BadTemplate, compiled  # noqa: PLC0415 - on request

        try:
            return Form(name, compiled(template))
        except BadTemplate as exc:
            raise BadUsage(f"The template {template!r} cannot be understood: {exc}.") from exc
    if name not in FORMS or name == "jsonpath" or equals:
        hint = "Use jsonpath=TEMPLATE." if name == "jsonpath" else did_you_mean(name, FORMS).strip()
        raise BadUsage(
            f"There is no output {text!r}. {hint or 'There are ' + ', '.join(FORMS) + '.'}"
        )
    return Form(name)


def print_rows(
    session: CommandSession,
    kind: ResourceKind[InfoT],
    rows: Sequence[InfoT],
    *,
    single: bool = False,
    is_part: bool = False,
    nothing: str = "",
    missing: Sequence[MissingPeriodInfo] | None = None,
) -> None:
    """Print objects of one kind in the chosen format.

    Args:
        single: Whether one object was requested by name.
        is_part: Whether a filter may have excluded other objects.
        nothing: The message for an empty table.
        missing: The periods that an answer from the past lacks.
    """
    form = form_of(session)
    if form.name == "name":
        session.out_lines(one_line(kind.name_of(row)) for row in rows)
    elif not form.is_table:
        lacks: dict[str, object] = {} if missing is None else {"missing_periods": list(missing)}
        if session.missing_branches:
            lacks["missing_branches"] = sorted(session.missing_branches)
        print_data(session, rows[0] if single and rows else {"items": list(rows), **lacks}, form)
    elif rows:
        columns = shown_columns(session, kind, form)
        session.out_lines(table(session, columns, rows, headers=not session.given.no_headers))
    else:
        app = None if "app" in session.given.unread else session.given.app
        of_app = f" of the app {app}" if app else ""
        usual = f"There are no {'such ' if is_part else ''}{kind.plural}{of_app}."
        session.info("The recorded periods have no match." if missing else nothing or usual)
    if missing and form.name not in {"json", "yaml"}:
        warn_of_periods(session, missing)


def shown_columns(
    session: CommandSession, kind: ResourceKind[InfoT], form: Form
) -> list[Column[InfoT]]:
    """Return the columns of a kind's table, with the headings for a watch if it is of one."""
    return [
        each._replace(title=each.watch_title)
        if each.watch_title and session.is_lone_watch
        else each
        for each in kind.columns_for(wide=form.name == "wide")
    ]


def warn_of_periods(
    session: CommandSession, periods: Sequence[MissingPeriodInfo], listing: str = "-o yaml"
) -> None:
    """Name the latest missing period and the number of the others, in one line."""
    if not periods:
        return
    *earlier, last = periods
    since = date_time(last.since)
    until = date_time(last.until)
    text = f"The time from {since} to {until} may be missing: {last.detail}."
    if earlier:
        text += f" So may {counted(len(earlier), 'earlier period')}; {listing} lists all."
    session.warn(text)


def table(
    session: CommandSession,
    columns: Sequence[Column[R]],
    rows: Sequence[R],
    *,
    indent: str = "",
    headers: bool = True,
) -> Iterator[str]:
    """Yield the lines of a table that fits the terminal."""
    width = session.width and session.width - len(indent)
    made = Table(columns, headers=headers, width=width, colour=session.colour)
    yield from (indent + line for line in made.lines(rows))


def print_result(
    session: CommandSession, data: Any, lines: Iterable[str], *, names: Iterable[str] | None = None
) -> None:
    """Print ``data`` in the chosen format: ``lines`` for a table, ``names`` for ``-o name``."""
    form = form_of(session)
    if form.name == "name" and names is not None:
        session.out_lines(names)
    elif form.is_table:
        session.out_lines(lines)
    else:
        print_data(session, data, form)


def print_next(session: CommandSession, kind: ResourceKind[Any], row: Row, form: Form) -> None:
    """Print one row of a stream, delimited so that a program can separate the rows."""
    if form.name == "name":
        session.out(one_line(kind.name_of(row)))
    elif form.name in {"json", "jsonl"}:
        session.out(json_safe(json.dumps(plain(row), ensure_ascii=False)))
    elif form.name == "csv":
        raise BadUsage("A stream has no CSV form. Use -o jsonl.")
    else:
        if form.name == "yaml":
            session.out("---")
        print_data(session, row, form)


def print_data(session: CommandSession, data: Any, form: Form | None = None) -> None:
    """Print data that is not a table: as JSON unless another form is wanted."""
    form = form or form_of(session)
    data = plain(data)
    if form.name == "yaml":
        from cyme.cli.text.yaml import to_yaml  # noqa: PLC0415 - on request

        session.out(to_yaml(data).rstrip("\n"))
    elif form.name in EXPORTS:
        _export(session, data, form)
    elif form.fill is not None:
        text = form.fill(data).rstrip("\n")
        # A pipe gets the exact text. Escape it for a terminal, which interprets control codes.
        session.out(text if session.width is None else harmless(text))
    else:
        indent = None if session.given.format == "json" else 2
        session.out(json_safe(json.dumps(data, ensure_ascii=False, indent=indent)))


def _export(session: CommandSession, data: Any, form: Form) -> None:
    items = data.get("items", data) if isinstance(data, dict) else data
    rows = items if isinstance(items, list) else [items]
    if form.name == "jsonl":
        session.out_lines(json_lines(rows))
        return
    records = [each if isinstance(each, dict) else {"value": each} for each in rows]
    lines = csv_lines(records, headers=not session.given.no_headers)
    session.out_lines(lines if session.width is None else map(harmless, lines))


def print_written(
    session: CommandSession, kind: ResourceKind[InfoT], data: InfoT | list[InfoT]
) -> None:
    """Print the reply to a write, if the user asked for an output format."""
    if session.given.format is not None:
        print_data(session, data, Form("json"))
    elif session.given.output is not None:
        rows = data if isinstance(data, list) else [data]
        print_rows(session, kind, rows, single=not isinstance(data, list))
