"""Makes the columns of tables from the fields of rows, and writes any value as a cell."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from cyme.cli.text import figures
from cyme.cli.text.paint import state_paint
from cyme.cli.text.tables import Column, R
from cyme.client.info import plain


def text_of(value: object) -> str:
    """Return a value as the text of a cell; a missing value is empty."""
    match value:
        case None | "":
            return ""
        case bool():
            return "yes" if value else "no"
        case float():
            return f"{value:g}"
        case Mapping():
            return ",".join(f"{name}={text_of(each)}" for name, each in value.items())
        case list() | tuple():
            return ",".join(text_of(each) for each in value)
    return str(value)


def sorted_by(field: Callable[[R], object], rows: Sequence[R], *, reverse: bool) -> list[R]:
    """Sort rows by a field of any type: missing values first, then numbers, then strings."""

    def rank(row: R) -> tuple[int, float, str]:
        value = field(row)
        if value is None or isinstance(value, int | float):
            return (0 if value is None else 1, float(value or 0), "")
        return (2, 0.0, text_of(value))

    return sorted(rows, key=rank, reverse=reverse)


def json_text(value: object) -> str:
    return json.dumps(plain(value), ensure_ascii=False)


def column(
    title: str, field: Callable[[R], object], write: Callable[[Any], str] = text_of, **options: Any
) -> Column[R]:
    """Return a column for a field. Its cell is empty if the field is None."""

    def value(row: R) -> str:
        field_value = field(row)
        return "" if field_value is None else write(field_value)

    return Column(title, value, **options)


def number(
    title: str, field: Callable[[R], object], write: Callable[[Any], str] = text_of, **options: Any
) -> Column[R]:
    return column(title, field, write, right=True, **options)


def age(title: str, field: Callable[[R], str | None], **options: Any) -> Column[R]:
    def write(moment: object) -> str:
        return figures.age_since(moment, datetime.now(UTC))

    return number(title, field, write, **options)


def state(field: Callable[[R], str | None]) -> Column[R]:
    return column("STATE", field, paint=state_paint)
