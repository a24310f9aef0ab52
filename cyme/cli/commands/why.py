"""``cyme why``: why a queue is stuck; ``cyme stack``: where in its code a task is."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

import click

from cyme.base.text.words import counted
from cyme.cli.exits import Exit
from cyme.cli.options import OUTPUT, Named, command, option
from cyme.cli.printing import print_result
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint
from cyme.client.errors import ClientError
from cyme.client.replies.health import DiagnosisInfo, FindingInfo
from cyme.client.replies.tasks import StackInfo

#: Evidence older than this many seconds is shown with its age.
_FRESH_S = 2.0
_SUBJECT = Named("queue", "instance", "app", "schedule", "task")


@command(
    "why",
    "Find out why tasks wait or fail. SUBJECT is a queue, a task, a worker, a schedule or an app. "
    "Without it, check everything. The exit code is 1 if something is stuck.",
    """
    cyme why                                    everything that is stuck
    cyme why -a shop                            only in one app
    cyme why orders                             only this queue
    cyme why 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    """,
)
@click.argument("subject", required=False, type=_SUBJECT)
@OUTPUT
def why(session: CommandSession, subject: str | None) -> int:
    # A default app chooses among queues of one name, but must not hide the findings of others.
    app = session.app if subject else session.given.app
    diagnosis = diagnose(session, subject, app)
    print_result(
        session, diagnosis, _diagnosis(session, diagnosis, is_about_all=not (subject or app))
    )
    if diagnosis.stuck:
        return Exit.FAILED
    if not subject and diagnosis.is_whole:
        _point_to_review(session, app)
    return Exit.OK if diagnosis.is_whole else Exit.UNREACHABLE


def _point_to_review(session: CommandSession, app: str | None) -> None:
    with suppress(ClientError):  # this is only a hint
        if items := session.client.review(app=app or None).open:
            mistakes = counted(len(items), "mistake")
            session.info(f"'cyme review' names {mistakes} that may do harm later.")


def diagnose(session: CommandSession, subject: str | None, app: str | None) -> DiagnosisInfo:
    """Return the diagnosis of a subject, or else of an app, or else of the cluster."""
    return session.client.why(subject, app=app or None)


def _diagnosis(
    session: CommandSession, diagnosis: DiagnosisInfo, *, is_about_all: bool
) -> Iterator[str]:
    if diagnosis.task_state and diagnosis.task_state != diagnosis.summary:
        yield one_line(diagnosis.task_state)
        yield ""
    if not diagnosis.findings:
        yield from _summary_lines(session, diagnosis, is_about_all=is_about_all)
    yield from finding_lines(session, diagnosis.findings)
    yield from muted_lines(diagnosis.muted)
    for title, texts in (
        ("Ruled out", diagnosis.ruled_out),
        ("Not known", diagnosis.unknown),
    ):
        if texts:
            yield ""
            yield f"{title}: {one_line('; '.join(texts))}."


def _summary_lines(
    session: CommandSession, diagnosis: DiagnosisInfo, *, is_about_all: bool
) -> Iterator[str]:
    has_verdict = is_about_all and diagnosis.is_whole and diagnosis.verdict
    if has_verdict and diagnosis.answer == diagnosis.summary:
        yield from verdict_lines(session, diagnosis)
        return
    paint = Paint.GOOD if diagnosis.is_whole else Paint.BUSY
    yield session.painted(one_line(diagnosis.summary), paint)
    if has_verdict:
        yield one_line(diagnosis.verdict)


def verdict_lines(session: CommandSession, diagnosis: DiagnosisInfo) -> Iterator[str]:
    """Yield an answer without findings in colour, and its reservations below it."""
    if not diagnosis.reservations:
        verdict = diagnosis.verdict or "All is well."  # a branch that does not run gives none
        yield session.painted(one_line(verdict), Paint.GOOD)
        return
    yield session.painted(one_line(diagnosis.answer), Paint.GOOD)
    for each in diagnosis.reservations:
        if not each.is_unknown:
            yield one_line(f"But {each.text}.")
    yield one_line(diagnosis.basis_text)
    yield from (one_line(f"{each.text}.") for each in diagnosis.reservations if each.is_unknown)


def finding_lines(session: CommandSession, findings: Sequence[FindingInfo]) -> Iterator[str]:
    """Yield each finding with its evidence and its remedy."""
    has_several_apps = len({each.app for each in findings} - {""}) > 1
    for index, finding in enumerate(findings):
        if index:
            yield ""
        paint = Paint.BAD if index == 0 else Paint.BUSY
        doubt = "" if finding.is_certain else "Probably: "
        app = f" (app {finding.app})" if has_several_apps and finding.app else ""
        yield session.painted(doubt + one_line(finding.reason + app), paint)
        for each in finding.evidence:
            age_s = each.age_s
            age = f" ({figures.age(age_s)} ago)" if age_s > _FRESH_S else ""
            yield f"  {one_line(each.text)}{age}"
        if finding.command:
            yield f"  -> {session.painted(one_line(finding.command), Paint.BOLD)}"
        if finding.advice:
            yield f"  {one_line(finding.advice)}"


def muted_lines(findings: Sequence[FindingInfo]) -> Iterator[str]:
    """Yield each muted finding in a line, and below it the mute that ends last."""
    for finding in findings:
        yield ""
        yield f"Muted: {one_line(finding.reason)}"
        for mute in sorted(finding.mutes, key=lambda each: each.until)[-1:]:
            note = f": {mute.note}" if mute.note else ""
            yield f"  for {figures.time_left(mute.until)} more, by {one_line(mute.by + note)}"


@command(
    "stack",
    "Show where in its code a running task is. The task is not interrupted.",
    """
    cyme stack 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme stack w1                               all tasks that an instance runs
    """,
)
@click.argument("uuid", metavar="TASK|INSTANCE", type=Named("instance", "task"))
@option("--all", "Show all threads of its process.", name="everything")
@OUTPUT
def stack(session: CommandSession, uuid: str, everything: bool) -> None:
    task_stack = session.client.stack(uuid)
    print_result(session, task_stack, _frames(session, task_stack, everything=everything))


def _frames(session: CommandSession, task_stack: StackInfo, *, everything: bool) -> Iterator[str]:
    name = task_stack.name or "The task"
    session.info(f"{name} runs on {task_stack.instance} as process {task_stack.pid}:")
    for thread in task_stack.threads[: None if everything else 1]:
        if everything:
            yield f"thread {one_line(thread.name) or '?'}"
        for each in thread.frames:
            yield f"  {one_line(each.function)}  {one_line(each.file)}:{each.line}"
