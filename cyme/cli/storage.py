"""Prints what Cyme keeps at the broker of an app."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cyme.cli.rows import as_row
from cyme.cli.text.clean import one_line
from cyme.cli.text.figures import size
from cyme.client.errors import ClientError

if TYPE_CHECKING:
    from cyme.cli.session import Session

_FIGURES = {
    "used_bytes": "used",
    "budget_bytes": "budget",
    "failed_tasks": "copies of failed tasks",
    "results": "results of queued URLs",
    "gave_way": "copies that gave way",
    "broker_used_bytes": "the broker uses",
    "broker_limit_bytes": "the broker's limit",
}


def lines_of(session: Session, app: str) -> Iterator[str]:
    try:
        storage = as_row(session.client.apps.of(app).storage())
    except ClientError:  # an older branch does not report it
        return
    yield "Cyme's data at the broker"
    width = max(map(len, _FIGURES.values()))
    for name, label in _FIGURES.items():
        if (figure := storage[name]) is not None:
            yield f"  {label:{width}}  {size(figure) if name.endswith('_bytes') else figure}"
    if storage["note"]:
        yield f"  {one_line(storage['note'])}"
