"""The table cells that combine several fields of a row, or that need to know their meaning."""

from __future__ import annotations

from typing import Any

from cyme.base.text.durations import duration_text
from cyme.cli.last_queue import application_of
from cyme.cli.rows import QueueRow, TokenRow
from cyme.cli.text import figures
from cyme.cli.text.columns import text_of
from cyme.cli.text.paint import Paint, state_paint
from cyme.cli.text.tables import Column
from cyme.client.info import plain
from cyme.client.replies.apps import PastRunInfo, ScheduleInfo
from cyme.client.replies.cluster import AuditEntryInfo, EventInfo, TokenInfo
from cyme.client.replies.health import AlertInfo
from cyme.client.replies.releases import ChangeInfo, ReleaseInfo
from cyme.client.replies.tasks import (
    FailureGroupInfo,
    ListedWorkflowInfo,
    SeenTaskInfo,
    WorkflowProgressInfo,
    WorkflowRowInfo,
)
from cyme.client.replies.workers import InstanceInfo, WorkerInfo

_NO_ARGUMENTS = frozenset({"()", "[]", "{}"})


def queue_rate(index: int, title: str, **options: Any) -> Column[QueueRow]:
    """Return a column for the rate into (0) or out of (1) a queue, or else for its bound."""

    def value(row: QueueRow) -> str:
        if (rate := (row.in_rate, row.out_rate)[index]) is not None:
            return figures.rate(rate)
        return f"<={figures.rate(row.rates_max[index])}" if row.rates_max else ""

    return Column(title, value, right=True, **options)


def concurrency(row: WorkerInfo) -> str:
    """Return the limits of a worker's concurrency: ``4``, or ``1-10``."""
    least = row.min_concurrency
    most = row.max_concurrency
    if most is None or least is None or least == most:
        return text_of(most if most is not None else least)
    return f"{least}-{most}"


def instance_queues(row: InstanceInfo) -> str:
    """Return the queues of an instance. If it names none, it consumes from its application's."""
    return "(default)" if application_of(row) and not row.queues else text_of(row.queues)


def progress_text(progress: WorkflowProgressInfo) -> str:
    parts = [f"{progress.succeeded} of {progress.total} done"]
    others = ((progress.failed, "failed"), (progress.not_sent, "not sent"))
    return ", ".join(parts + [f"{count} {word}" for count, word in others if count])


def workflow_progress(row: ListedWorkflowInfo) -> str:
    return f"{'' if row.is_exact else 'about '}{progress_text(row.progress)}"


def workflow_duration(row: ListedWorkflowInfo) -> str:
    began = figures.parsed(row.began_at)
    ended = figures.parsed(row.ended_at)
    return figures.seconds((ended - began).total_seconds()) if began and ended else ""


def token_scope(row: TokenRow) -> str:
    return ":".join(filter(None, (row.scope, row.branch or row.app)))


def token_expiry(row: TokenInfo) -> str:
    if row.state == "expired":
        return "expired"
    return f"in {figures.time_left(row.expires_at)}" if row.expires_at else "never"


def broker_url(row: WorkerInfo) -> str:
    return row.broker.url if row.broker else ""


def task_runner(task: SeenTaskInfo) -> str:
    """Return a task's instance, or the node name of a worker that Cyme did not start."""
    is_received = task.state != "PENDING"  # until then, the node is that of its sender
    return text_of(task.instance or (task.worker if is_received else None))


def task_arguments(task: SeenTaskInfo | WorkflowRowInfo) -> str:
    return " ".join(each for each in (task.args, task.kwargs) if each and each not in _NO_ARGUMENTS)


def failure_message(group: FailureGroupInfo) -> str:
    message = text_of(group.message)
    if group.mark is None:
        return message
    return f"(handled) {message}" if group.is_handled else f"(happened again) {message}"


def alert_reason(alert: AlertInfo) -> str:
    return ("(muted) " if alert.is_muted else "") + text_of(alert.reason)


def event_paint(kind: str) -> Paint:
    return state_paint(kind.rpartition(".")[2]) or Paint.CYAN


def event_subject(row: EventInfo) -> str:
    """Return an event's subject, such as ``instance/w1``."""
    if row.instance:
        return f"instance/{row.instance}"
    data = row.data
    if data.get("alert"):
        return f"{data['alert'].partition('-')[0]}/{text_of(data.get('subject'))}"
    nouns = [("queue", None), ("schedule", None), ("app", row.app)]
    if row.kind.startswith("branch"):
        nouns.append(("branch", row.branch))  # in other events, the branch is only the observer
    names = ((noun, data.get(noun) or name) for noun, name in nouns)
    return next((f"{noun}/{name}" for noun, name in names if name), "")


def when(row: ScheduleInfo) -> str:
    """Return when a schedule runs, in the form in which it was defined."""
    if row.every is not None:
        return f"every {duration_text(row.every)}"
    if row.at:
        return f"once, {row.at}"
    if row.cron and row.timezone not in {None, "", "UTC"}:  # the next run is shown in local time
        return f"{row.cron} ({row.timezone})"
    return str(row.cron or row.solar or "")


def next_run(row: ScheduleInfo) -> str:
    if row.at and row.last_runs:
        return "done"
    if not row.is_enabled:
        return "paused"
    return figures.clock_time(row.next_runs[0].at) if row.next_runs else ""


def last_success(row: ScheduleInfo) -> str:
    run = row.last_success
    if run is None:
        return "none found in the task history"
    return f"the run of {figures.clock_time(run.due)}, task {run.uuid}"


def of_last_run(title: str, column: Column[PastRunInfo]) -> Column[ScheduleInfo]:
    """Return a schedule column that applies a run column to the last run."""

    def value(row: ScheduleInfo) -> str:
        return column.value(row.last_runs[0]) if row.last_runs else ""

    return Column(title, value, right=column.right, paint=column.paint)


def change_text(change: ChangeInfo) -> str:
    """Return one change of a release, as ``workdir: /srv/42 -> /srv/43``.

    Secrets are masked as in the plan of ``cyme apply``, because pipelines log this text.
    """
    from cyme.client.fleet.values import without_secrets  # noqa: PLC0415 - slow to import

    parameter, _, key = change.parameter.partition(".")
    before, after = (
        text_of(without_secrets(parameter, {key: value})[key]) if text_of(value) else "(not set)"
        for value in plain([change.before, change.after])
    )
    return f"{change.parameter}: {before} -> {after}"


def first_release(failure: FailureGroupInfo) -> str:
    return text_of(failure.new_in_label or failure.new_in_release)


def release_state(row: ReleaseInfo) -> str:
    return f"{row.state} with doubts" if row.state == "done" and row.doubts else row.state


def release_changes(release: ReleaseInfo) -> str:
    if release.label:  # only its platform knows them
        return ""
    unchanged = "nothing" if release.shipment else "new code in the same place"
    return "; ".join(map(change_text, release.changes)) or unchanged


def request(row: AuditEntryInfo) -> str:
    return f"{row.method} {row.path} {row.parameters}".strip()
