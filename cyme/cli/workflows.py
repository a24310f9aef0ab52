"""Prints a workflow as a tree."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from cyme.cli.cells import progress_text
from cyme.cli.printing import table
from cyme.cli.session import Session
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import column, number, state
from cyme.client.errors import ClientError

_WORDS = {"NOT_SENT": "not sent", "PLANNED": "planned"}
_COLUMNS = (
    column("step"),
    state(),
    number("waited", None, figures.seconds),
    number("ran", None, figures.seconds),
    column("uuid"),
    column("note", flexible=True),
)


def lines_of(session: Session, uuid: str) -> Iterator[str]:
    """Yield the workflow of a task; nothing if it is in none, or if the branch is too old."""
    with suppress(ClientError):
        workflow = session.patient_client.workflow(uuid)
        if workflow["progress"]["total"] > 1:
            part = "" if workflow["is_whole"] else " (some tasks may be missing)"
            yield f"workflow: {progress_text(workflow['progress'])}{part}"
            rows = [_row(each, uuid) for each in workflow["rows"]]
            yield from table(session, _COLUMNS, rows, indent="  ")
            if workflow["may_continue"]:
                yield f"  'cyme continue {one_line(uuid)}' runs the failed tasks and the rest"


def _row(row: Mapping[str, Any], own: str) -> dict[str, Any]:
    name, progress = row["name"] or "unknown task", row["progress"]
    notes = [row["retries"] and f"retries: {row['retries']}", row["exception"]]
    if progress is not None:
        name = "group" if row["kind"] == "group" else f"{progress['total']} more"
        notes = [progress_text(progress)]
    return {
        "step": f"{'| ' * row['depth']}{'-> ' * row['follows']}{name}{' *' * (row['uuid'] == own)}",
        "state": _WORDS.get(row["state"], row["state"]),
        "waited": _seconds(row, "wait"),
        "ran": _seconds(row, "run", "try"),
        "uuid": row["uuid"],
        "note": "; ".join(filter(None, notes)),
    }


def _seconds(row: Mapping[str, Any], *span_kinds: str) -> float | None:
    spans = [
        (figures.parsed(each["began_at"]), figures.parsed(each["ended_at"]))
        for each in row["spans"]
        if each["kind"] in span_kinds
    ]
    lengths = [(ended - began).total_seconds() for began, ended in spans if began and ended]
    return sum(lengths) if lengths else None
