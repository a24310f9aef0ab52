"""The forms of output: ``table``, ``wide``, ``json``, ``yaml``, ``name``, ``jsonpath=TEMPLATE``.

Several things are a list in JSON and YAML: an object whose member ``items`` holds them, so that one
template of JSONPath fits whatever their number. One thing that was asked for by its name is that
thing alone.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from cyme.cli.exits import BadUsage, did_you_mean
from cyme.cli.kinds import ResourceKind
from cyme.cli.text.clean import harmless, json_safe, one_line
from cyme.cli.text.tables import Column, Row, Table

if TYPE_CHECKING:
    from cyme.cli.session import Session

FORMS = ("table", "wide", "json", "yaml", "name", "jsonpath")


@dataclass(frozen=True, slots=True)
class Form:
    """How something is written: one of ``FORMS``, and what fills a template of JSONPath."""

    name: str
    fill: Callable[[Any], str] | None = None

    @property
    def is_table(self) -> bool:
        """Whether it is a table, for people."""
        return self.name in {"table", "wide"}


def form_of(session: Session) -> Form:
    """Return how the user wants output written."""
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
    session: Session,
    kind: ResourceKind,
    rows: Sequence[Row],
    *,
    single: bool = False,
    is_part: bool = False,
    nothing: str = "",
) -> None:
    """Print things of one kind in the form that the user wants.

    Args:
        single: Whether one was asked for by its name.
        is_part: Whether others may be there that were not asked for.
        nothing: What is said where there are none.
    """
    form = form_of(session)
    if form.name == "name":
        session.out_lines(one_line(kind.name_of(row)) for row in rows)
    elif not form.is_table:
        print_data(session, rows[0] if single and rows else {"items": list(rows)}, form)
    elif rows:
        columns = kind.columns_for(wide=form.name == "wide")
        session.out_lines(table(session, columns, rows, headers=not session.given.no_headers))
    else:
        of_app = f" of the app {session.given.app}" if session.given.app else ""
        usual = f"There are no {'such ' if is_part else ''}{kind.plural}{of_app}."
        session.say(nothing or usual)


def table(
    session: Session,
    columns: Sequence[Column],
    rows: Sequence[Row],
    *,
    indent: str = "",
    headers: bool = True,
) -> Iterator[str]:
    """Yield the lines of a table that fits the terminal."""
    width = session.width and session.width - len(indent)
    made = Table(columns, headers=headers, width=width, colour=session.colour)
    yield from (indent + line for line in made.lines(rows))


def print_told(
    session: Session, data: Any, lines: Iterable[str], *, names: Iterable[str] | None = None
) -> None:
    """Print data in the form that the user wants: as these lines for people, or these names."""
    form = form_of(session)
    if form.name == "name" and names is not None:
        session.out_lines(names)
    elif form.is_table:
        session.out_lines(lines)
    else:
        print_data(session, data, form)


def print_next(session: Session, kind: ResourceKind, row: Row, form: Form) -> None:
    """Print one of the things that come one by one, so that a reader can tell them apart."""
    if form.name == "name":
        session.out(one_line(kind.name_of(row)))
    elif form.name == "json":
        session.out(json_safe(json.dumps(row, ensure_ascii=False)))
    else:
        if form.name == "yaml":
            session.out("---")
        print_data(session, row, form)


def print_data(session: Session, data: Any, form: Form | None = None) -> None:
    """Print data that is not a table: as JSON unless another form is wanted."""
    form = form or form_of(session)
    if form.name == "yaml":
        from cyme.cli.text.yaml import to_yaml  # noqa: PLC0415 - on request

        session.out(to_yaml(data).rstrip("\n"))
    elif form.fill is not None:
        text = form.fill(data).rstrip("\n")
        # A program gets what was asked for as it is; a terminal obeys some of it.
        session.out(text if session.width is None else harmless(text))
    else:
        indent = None if session.given.format == "json" else 2
        session.out(json_safe(json.dumps(data, ensure_ascii=False, indent=indent)))


def print_written(session: Session, kind: ResourceKind, data: Any) -> None:
    """Print what a write answered, where the user asked for data; words have told the rest."""
    if session.given.format is not None:
        print_data(session, data, Form("json"))
    elif session.given.output is not None:
        rows = [data] if isinstance(data, Mapping) else data
        print_rows(session, kind, rows, single=isinstance(data, Mapping))
