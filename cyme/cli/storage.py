"""Prints what Cyme keeps at the broker of an app."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from cyme.cli.text.clean import one_line
from cyme.cli.text.figures import size
from cyme.client.errors import ClientError

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def lines_of(session: CommandSession, app: str) -> Iterator[str]:
    try:
        storage = session.client.apps.of(app).storage()
    except ClientError:  # the broker may not answer
        return
    yield "Cyme's data at the broker"
    figures: Sequence[tuple[str, int | None, Callable[[int], str]]] = (
        ("used", storage.used_bytes, size),
        ("budget", storage.budget_bytes, size),
        ("copies of failed tasks", storage.failed_tasks, str),
        ("results of queued URLs", storage.results or None, str),
        ("copies that gave way", storage.gave_way, str),
        ("the broker uses", storage.broker_used_bytes, size),
        ("the broker's limit", storage.broker_limit_bytes, size),
    )
    width = max(len(label) for label, _, _ in figures)
    for label, figure, write in figures:
        if figure is not None:
            yield f"  {label:{width}}  {write(figure)}"
    if storage.note:
        yield f"  {one_line(storage.note)}"
