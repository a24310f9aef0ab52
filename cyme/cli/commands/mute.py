"""``cyme mute`` and ``cyme unmute``: accept a finding or an alert for a time."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import click

from cyme.base.text.durations import duration_text
from cyme.cli.actions import each_of
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.given import warn_of_ignored
from cyme.cli.options import OUTPUT, command, option
from cyme.cli.printing import print_result, table
from cyme.cli.reading.cluster import vitals
from cyme.cli.session import CommandSession
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import column
from cyme.cli.text.tables import Column
from cyme.client.errors import ClientError
from cyme.client.info import TypedInfo
from cyme.client.replies.health import MuteInfo


class _Problem(TypedInfo):
    cause: str
    subject: str
    app: str | None
    reason: str
    is_muted: bool


_PROBLEMS: Sequence[Column[_Problem]] = (
    column("CAUSE", lambda it: it.cause),
    column("SUBJECT", lambda it: it.subject),
    column("APP", lambda it: it.app, flexible=True),
    column("REASON", lambda it: it.reason, flexible=True, folds=True),
)


@command(
    "mute",
    "Mute a finding or an alert. It stays listed, sends no alert, and does not "
    "fail 'cyme status'. CAUSE is the cause of a finding or the kind of an alert. Without SUBJECT, "
    "the mute covers all subjects.",
    """
    cyme mute                                   list what can be muted now
    cyme mute queue-paused orders --for 2h --note 'database upgrade'
    cyme mute tasks-failing -a shop             all tasks of one app, for an hour
    cyme mute failure 3f7b0c61d2 --for 30d      mark a row of 'cyme get failures' as handled
    cyme get mutes
    """,
)
@click.argument("cause", required=False)
@click.argument("subject", default="")
@option("--for SECONDS", "How long, up to 30d.  [default: 1h]", name="for_s", default=3600.0)
@option("--note TEXT", "Why it is muted. Other operators see it.", default="")
@OUTPUT
def mute(session: CommandSession, cause: str | None, subject: str, for_s: float, note: str) -> None:
    if cause is None:
        warn_of_ignored("for_s", "note")
        rows = [each for each in _problems(session) if not each.is_muted]
        print_result(session, {"items": rows}, table(session, _PROBLEMS, rows) if rows else [])
        session.info("'cyme mute CAUSE SUBJECT' mutes one." if rows else "Nothing needs a mute.")
        return
    made = session.patient_client.mutes.add(
        cause, subject, app=session.given.app, for_s=for_s, note=note
    )
    print_result(session, made, [f"{_named(made)} is muted for {duration_text(for_s)}."])
    with suppress(ClientError):  # the mute is stored, and this only helps to notice a misspelling
        if cause != "failure" and not any(_is_covered(each, made) for each in _problems(session)):
            session.info("No finding or alert has this name now. 'cyme mute' lists them.")


@command(
    "unmute",
    "End a mute. Without SUBJECT, end all mutes of the cause. An alert that still fires is sent.",
    """
    cyme unmute queue-paused orders
    cyme unmute tasks-failing -a shop
    """,
)
@click.argument("cause")
@click.argument("subject", required=False)
def unmute(session: CommandSession, cause: str, subject: str | None) -> Exit:
    mutes = session.patient_client.mutes
    matching = [
        each
        for each in mutes.all()
        if each.cause == cause
        and subject in {None, each.subject}
        and session.given.app in {None, each.app}
    ]
    if not matching:
        raise CommandFailed("There is no such mute. 'cyme get mutes' lists them.", Exit.NOT_FOUND)

    def end(each: MuteInfo) -> None:
        mutes.delete(each.id)
        session.info(f"{_named(each)} is no longer muted.")

    return each_of(session, matching, end)


def _problems(session: CommandSession) -> Sequence[_Problem]:
    """Return a row for each subject of each finding, and for the other alerts."""
    diagnosis = session.client.why()
    rows = [
        _Problem(
            {"cause": each.cause, "app": each.app, "reason": each.reason}
            | {"subject": subject, "is_muted": bool(each.mutes)}
        )
        for each in (*diagnosis.findings, *diagnosis.muted)
        for subject in each.subjects
    ]
    named = {(each.cause, each.subject) for each in rows}
    return rows + [
        _Problem(
            {"subject": each.subject, "app": each.app, "reason": each.reason}
            | {"cause": each.kind, "is_muted": each.is_muted}
        )
        for each in vitals(session).alerts
        if (each.kind, each.subject) not in named
    ]


def _is_covered(problem: _Problem, made: MuteInfo) -> bool:
    is_named = made.cause == problem.cause and made.subject in {"", problem.subject}
    is_in_app = not problem.app or made.app in {"", problem.app}
    return is_named and is_in_app


def _named(made: MuteInfo) -> str:
    subject = f" of {made.subject}" if made.subject else ""
    return one_line(made.cause + subject + (f" in the app {made.app}" if made.app else ""))
