"""The table cells that combine several fields of a row, or that need to know their meaning."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from cyme.cli.text import figures
from cyme.cli.text.columns import text_of
from cyme.cli.text.tables import Column, Row
from cyme.client.durations import duration_text


def queue_rate(index: int, name: str, title: str, **options: Any) -> Column:
    """Return a column for a rate of a queue, or else for its bound at an index of ``rates_max``."""

    def value(row: Row) -> str:
        if row.get(name) is not None:
            return figures.rate(row[name])
        return f"<={figures.rate(row['rates_max'][index])}" if row.get("rates_max") else ""

    return Column(title, value, right=True, **options)


def concurrency(row: Row) -> str:
    """Return the limits of a worker's concurrency: ``4``, or ``1-10``."""
    least, most = row.get("min_concurrency"), row.get("max_concurrency")
    if most is None or least is None or least == most:
        return text_of(most if most is not None else least)
    return f"{least}-{most}"


def progress_text(progress: Mapping[str, int]) -> str:
    parts = [f"{progress['succeeded']} of {progress['total']} done"]
    others = (("failed", "failed"), ("not_sent", "not sent"))
    return ", ".join(
        parts + [f"{progress[name]} {word}" for name, word in others if progress[name]]
    )


def workflow_progress(row: Row) -> str:
    return f"{'' if row['is_exact'] else 'about '}{progress_text(row['progress'])}"


def workflow_duration(row: Row) -> str:
    began, ended = figures.parsed(row["began_at"]), figures.parsed(row["ended_at"])
    return figures.seconds((ended - began).total_seconds()) if began and ended else ""


def token_scope(row: Row) -> str:
    return ":".join(filter(None, (row.get("scope"), row.get("branch") or row.get("app"))))


def token_expiry(row: Row) -> str:
    if row.get("state") == "expired":
        return "expired"
    return f"in {figures.time_left(row['expires_at'])}" if row.get("expires_at") else "never"


def broker_url(row: Row) -> str:
    broker = row.get("broker")
    return str(broker.get("url") or "") if isinstance(broker, Mapping) else ""


def task_runner(task: Row) -> str:
    """Return a task's instance, or the node name of a worker that Cyme did not start."""
    is_received = task.get("state") != "PENDING"  # until then, the node is that of its sender
    return text_of(task.get("instance") or (task.get("worker") if is_received else None))


def alert_reason(alert: Row) -> str:
    return ("(muted) " if alert.get("is_muted") else "") + text_of(alert.get("reason"))


def count_of(name: str) -> Column:
    return Column(name.upper(), lambda row: str(len(row.get(name) or ())), right=True)


def event_subject(row: Row) -> str:
    """Return an event's subject, such as ``instance/w1``."""
    if row.get("instance"):
        return f"instance/{row['instance']}"
    data = row.get("data") or {}
    if data.get("alert"):
        return f"{data['alert'].partition('-')[0]}/{text_of(data.get('subject'))}"
    nouns = ["queue", "schedule", "app"]
    if str(row.get("kind")).startswith(("branch", "cluster")):
        nouns.append("branch")  # in other events, the branch is only the observer
    names = ((noun, data.get(noun) or row.get(noun)) for noun in nouns)
    return next((f"{noun}/{name}" for noun, name in names if name), "")


def when(row: Row) -> str:
    """Return when a schedule runs, in the form in which it was defined."""
    if row.get("every") is not None:
        return f"every {duration_text(row['every'])}"
    if row.get("at"):
        return f"once, {row['at']}"
    return str(row.get("cron") or row.get("solar") or "")


def next_run(row: Row) -> str:
    if row.get("at") and row.get("last_runs"):
        return "done"
    if not row.get("is_enabled", True):
        return "paused"
    return figures.clock_time(row["next_runs"][0]["at"]) if row.get("next_runs") else ""


def of_last_run(title: str, column: Column) -> Column:
    """Return a schedule column that applies a run column to the last run."""

    def value(row: Row) -> str:
        return column.value(row["last_runs"][0]) if row.get("last_runs") else ""

    return replace(column, title=title, value=value)


def change_text(change: Row) -> str:
    """Return one change of a release, as ``workdir: /srv/42 -> /srv/43``.

    Secrets are masked as in the plan of ``cyme apply``, because pipelines log this text.
    """
    from cyme.client.fleet.values import without_secrets  # noqa: PLC0415 - slow to import

    parameter, _, key = change["parameter"].partition(".")
    before, after = (
        text_of(without_secrets(parameter, {key: value})[key]) if text_of(value) else "(not set)"
        for value in (change["before"], change["after"])
    )
    return f"{change['parameter']}: {before} -> {after}"


def first_release(failure: Row) -> str:
    return text_of(failure.get("new_in_label") or failure.get("new_in_release"))


def release_changes(release: Row) -> str:
    if release.get("label"):  # only its platform knows them
        return ""
    unchanged = "nothing" if release.get("shipment") else "new code in the same place"
    return "; ".join(map(change_text, release["changes"])) or unchanged


def event_data(row: Row, name: str) -> str:
    data = row.get("data")
    return text_of(data.get(name)) if isinstance(data, Mapping) else ""


def request(row: Row) -> str:
    return f"{row['method']} {row['path']} {row['parameters']}".strip()
