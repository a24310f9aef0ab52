"""Starts releases and follows them. The cluster does the work, so the command may end any time."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any

from cyme.base.text.retry_lines import retry_line
from cyme.base.text.words import counted, first_few
from cyme.cli import actions, kinds, waiting
from cyme.cli.cells import change_text
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.options import COUNT_MAX
from cyme.cli.printing import print_rows
from cyme.cli.rows import infos
from cyme.client.replies.releases import GroupVerdictInfo, ReleaseInfo, ShipmentInfo, VerdictInfo
from cyme.models.status import ChangeState

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: The parameters that ``--rolling`` is for.
ROLLED = frozenset(
    {
        "celery_app",
        "worker_command",
        "bundle",
        "workdir",
        "python",
        "env",
        "pool",
        "arguments",
        "extra_config",
        "disabled_additions",
    }
)

#: With ``--rolling`` the first worker is watched this long, in seconds.
ROLLING_WATCH_S = 5.0


#: When a step has taken this long, the command shows which instances it waits for, in seconds.
EXPLAIN_AFTER_S = 20.0

BRANCHES_SHOWN_MAX = 5
TASKS_SHOWN_MAX = 20

_VERDICTS = {
    "good": (Exit.OK, "Release {} is good"),
    "failed": (Exit.FAILED, "Release {} has failed"),
    "unknown": (Exit.PARTLY, "Cyme cannot tell whether release {} is good"),
    "pending": (Exit.TIMED_OUT, "Release {} has no verdict yet"),
    "absent": (Exit.NOT_FOUND, "Release {} has not appeared"),
}


def open_release(session: CommandSession, app: str) -> ReleaseInfo | None:
    """Return the release of an app that is under way."""
    latest = infos(session.client.apps.of(app).releases.all())[:1]
    return latest[0] if latest and not (latest[0].ended_at or latest[0].label) else None


def check_outcome(session: CommandSession, release: ReleaseInfo) -> None:
    """Raise ``CommandFailed`` if a release that was open is rolled back or has failed.

    Wait for a deploy to end, because instances do not show that it has yet to reach them.
    """
    history = session.client.apps.of(release.app).releases
    if release.kind == "change":
        release = history.get(release.number).info
    elif not (release := follow(session, release, session.given.wait_timeout_s)).ended_at:
        raise CommandFailed(goes_on(release), Exit.TIMED_OUT)
    is_latest = history.all()[0].number == release.number
    if is_latest and release.state in {"reverting", "reverted", "failed"}:
        raise CommandFailed(f"The app {release.app} runs as before: {release.reason}")


def await_verdict(
    session: CommandSession,
    name: str,
    *,
    group: str | None = None,
    strict: bool,
    allows_unknown: bool = False,
    timeout_s: float,
) -> Exit:
    """Wait for the verdict on a release of attached workers, and show it."""
    history = session.client.apps.of(session.need_app()).releases
    answer = VerdictInfo({})
    began_at = time.monotonic()
    shown_at = began_at
    at_zero_at = -math.inf

    def poll(is_last: bool) -> bool:
        nonlocal answer, shown_at, at_zero_at
        before = _verdict_lines(answer)
        answer = history.verdict(name, group=group, strict=strict)
        if is_last or answer.verdict not in ("absent", "pending"):
            return True
        now = time.monotonic()
        if allows_unknown and has_nothing_to_judge(answer):
            at_zero_at = now
        if news := [line for line in _verdict_lines(answer) if line not in before]:
            shown_at = now
            for line in news:
                session.info(line)
        elif now - shown_at >= EXPLAIN_AFTER_S:
            shown_at = now
            session.info(f"still {answer.verdict} after {now - began_at:.0f} s of {timeout_s:g} s")
        return False

    # The rollout may restart the watch too.
    waiting.until(session, timeout_s, poll, answered_at=time.monotonic())
    # A group that wakes just before the timeout needs as much time as one that wakes at once.
    left_s = at_zero_at + timeout_s - time.monotonic()
    if left_s > 0 and answer.verdict in ("absent", "pending") and not has_nothing_to_judge(answer):
        session.info(f"A group at zero has got work, so the command waits {left_s:.0f} s more.")
        timeout_s += round(left_s)
        waiting.until(session, left_s, poll, answered_at=time.monotonic())
    if len(answer.groups) > 1:
        session.info("; ".join(f"{_group_text(it)}: {it.verdict}" for it in answer.groups))
    _show_doubts(session, answer)
    if session.given.output is not None and answer.number:
        release = ReleaseInfo({**history.get(answer.number).info, **answer})
        print_rows(session, kinds.RELEASES, [release], single=True)
    subject = name if group is None else f"{name} of the group {group}"
    return _conclude(session, answer, subject, allows_unknown=allows_unknown)


def _conclude(
    session: CommandSession, answer: VerdictInfo, subject: str, *, allows_unknown: bool
) -> Exit:
    """Show the last line of a verdict. Raise ``CommandFailed`` unless the release may stay."""
    from cyme.models.releases import PLATFORM_ADVICE  # noqa: PLC0415 - slow to import

    code, words = _VERDICTS.get(answer.verdict, _VERDICTS["unknown"])
    text = f"{words.format(subject)}: {answer.reason}."
    if allows_unknown and has_nothing_to_judge(answer):
        session.warn(text)
        return Exit.OK
    if allows_unknown and answer.is_suspect:
        text += " Cyme may have missed its harm, so --allow-unknown does not apply."
    if code is Exit.OK:
        session.info(text)
        return code
    has_advice = code in (Exit.FAILED, Exit.NOT_FOUND)
    raise CommandFailed(f"{text} {PLATFORM_ADVICE}" if has_advice else text, code)


def has_nothing_to_judge(answer: VerdictInfo) -> bool:
    """Return whether ``--allow-unknown`` applies, also because the groups are scaled to zero."""
    if answer.is_suspect:
        return False
    is_at_zero = bool(answer.groups) and not any(each.has_workers for each in answer.groups)
    return answer.verdict == "unknown" or (answer.verdict == "absent" and is_at_zero)


def _verdict_lines(answer: VerdictInfo) -> list[str]:
    """Return a line for each group, and one for the whole unless a group on trial explains it."""
    lines = [f"{_group_text(each)}: {each.verdict}: {each.reason}" for each in answer.groups]
    if not any(each.verdict == "pending" for each in answer.groups):
        lines.append(f"{answer.verdict}: {answer.reason}")
    return lines


def _group_text(group: GroupVerdictInfo) -> str:
    return f"group {group.name}" if group.name else "workers without a group"


def start(session: CommandSession, app: str, members: Mapping[str, Any]) -> ReleaseInfo:
    """Start a release, and show what changes and what can be restored."""
    release = session.client.apps.of(app).releases.add_with(members)
    return _announced(session, app, release.info, dry_run=bool(members.get("dry_run")))


def start_rollback(session: CommandSession, app: str, members: Mapping[str, Any]) -> ReleaseInfo:
    """Take a release back, or start the release that undoes it and show what that changes."""
    release = session.client.apps.of(app).releases.rollback_with(members)
    if release.number == members.get("to"):  # the app has it already
        _warn(session, release.info)
        return release.info
    return _announced(session, app, release.info, dry_run=bool(members.get("dry_run")))


def _announced(
    session: CommandSession, app: str, release: ReleaseInfo, *, dry_run: bool
) -> ReleaseInfo:
    if is_taken_back(release):
        return release
    undoes = f", to undo release {release.undoes}" if release.undoes else ""
    if release.restores:
        undoes = f", to return to release {release.restores}"
    begins = "would begin" if dry_run else "begins"
    session.info(f"Release {release.number} of {app} {begins}{undoes}.")
    for change in release.changes:
        session.info(f"~ {change_text(change)}")
    if release.way_back and not undoes:
        session.info(release.way_back)
    _show_code(session, release)
    _warn(session, release)
    return release


def _show_code(session: CommandSession, release: ReleaseInfo) -> None:
    for code in release.code:
        if code.digest:
            where = f" in {code.workdir}" if code.workdir else ""
            branches = first_few(code.branches, BRANCHES_SHOWN_MAX)
            session.info(f"The code{where} has the digest {code.digest} on {branches}.")


def _show_shipment(
    session: CommandSession, shipment: ShipmentInfo | None, shown: ShipmentInfo | None
) -> None:
    """Show each branch that has reached another state, and the new output of the command."""
    if not shipment:
        return
    states = {each.branch: each.state for each in shown.builds} if shown else {}
    for build in shipment.builds:
        if build.state != states.get(build.branch):
            state = "built" if build.state == "done" else build.state
            detail = f": {build.detail}" if build.detail else ""
            session.info(f"  {build.branch}: {state}{detail}")
            show_output(session, build.log)
    if run := shipment.before:
        earlier = shown.before if shown else None
        seen = earlier.skipped + (earlier.output or "").count("\n") if earlier else 0
        if run.skipped > seen:
            session.info(f"  ({counted(run.skipped - seen, 'line')} left out)")
        show_output(session, run.output, max(0, seen - run.skipped))


def show_output(session: CommandSession, output: str | None, first: int = 0) -> None:
    """Show the lines of a program that has run on a branch."""
    for line in (output or "").split("\n")[first:-1]:
        session.info(f"  | {line}")


def _warn(session: CommandSession, release: ReleaseInfo, before: ReleaseInfo | None = None) -> None:
    """Show what is new in the warnings of a release."""
    shown = before or ReleaseInfo({})
    for warning in release.warnings:
        if warning not in shown.warnings:
            session.warn(warning)
    if release.waits_for not in (None, shown.waits_for):
        session.warn(f"waiting: {release.waits_for}")


def is_taken_back(release: ReleaseInfo) -> bool:
    """Return whether a rollback answered with a release that it took back, or a failed one."""
    return release.state in {"reverting", "reverted", "failed"}


def follow(session: CommandSession, release: ReleaseInfo, step_s: float = math.inf) -> ReleaseInfo:
    """Report each step of a release, and return it when it has ended or one step takes too long."""
    history = session.client.apps.of(release.app).releases
    number = release.number
    shown = ""
    since = time.monotonic()
    is_explained = False

    def poll(_is_last: bool) -> bool:
        nonlocal release, shown, since, is_explained
        before = release
        release = history.get(number).info
        _show_shipment(session, release.shipment, before.shipment)
        if release.code != before.code:
            _show_code(session, release)
        _warn(session, release, before)
        if (line := _progress(release)) != shown:
            (session.warn if line.startswith(("revert", "failed")) else session.info)(line)
            shown = line
            since = time.monotonic()
            is_explained = False
        if not is_explained and time.monotonic() - since > EXPLAIN_AFTER_S:
            _explain_delay(session, release)
            is_explained = True
        return bool(release.ended_at) or time.monotonic() - since > step_s

    try:
        waiting.until(session, math.inf, poll, answered_at=time.monotonic())
    except KeyboardInterrupt:
        session.warn(goes_on(release))
        raise
    if release.state == "done":
        _show_doubts(session, release)
    return release


def _show_doubts(session: CommandSession, release: ReleaseInfo | VerdictInfo) -> None:
    """Show what a release has left open."""
    if unseen := release.unseen:
        session.info(f"not seen on the new code: {first_few(unseen, TASKS_SHOWN_MAX)}")
    for doubt in release.doubts:
        session.warn(f"doubt: {doubt}")


def _explain_delay(session: CommandSession, release: ReleaseInfo) -> None:
    for row in infos(session.client.apps.of(release.app).instances.all()):
        is_held_up = row.change not in (ChangeState.NONE, ChangeState.QUEUED)
        if is_held_up or row.state not in ("running", "stopped"):
            session.info(f"{row.name}: {row.state}: {row.reason}")
    if release.state == "first" and release.kind == "deploy":
        session.info(
            "One worker of each group is watched until it has run 20 tasks and no doubt is open, "
            "or until the time of --watch is over (by default up to 2 minutes)."
        )


def _progress(release: ReleaseInfo) -> str:
    if release.state == "running":
        return f"running: {release.updated} of {release.instances} instances have it"
    return f"{release.state}: {release.reason}"


def name_retry(session: CommandSession, release: ReleaseInfo) -> None:
    """After a rollback, show the line that runs the tasks again which the release has failed."""
    if release.state == "done" and release.undoes:
        release = session.client.apps.of(release.app).releases.get(release.undoes).info
    elif not (release.state == "reverted" and release.first):
        return
    line = retry_line(release.app, datetime.fromisoformat(release.created_at).timestamp())
    session.info(f"'{line}' runs the tasks again that have failed since release {release.number}.")


def goes_on(release: ReleaseInfo) -> str:
    return (
        f"The cluster continues release {release.number}. 'cyme get releases -a "
        f"{release.app}' shows it, and 'cyme rollback {release.app}' rolls it back."
    )


def roll_out(session: CommandSession, app: str, members: Mapping[str, Any]) -> None:
    """Change an app by a release, for ``--rolling``; raise ``CommandFailed`` unless it is done."""
    step_s = session.given.wait_timeout_s + ROLLING_WATCH_S
    part = session.given.at_a_time or 1
    options = {
        "at_a_time": "all" if part >= COUNT_MAX else part,
        "watch": ROLLING_WATCH_S,
        "start_timeout": step_s + ROLLING_WATCH_S,
    }
    history = session.client.apps.of(app).releases
    planned = history.add_with({**members, "dry_run": True}).info
    if session.given.local or all(each.parameter == "link" for each in planned.changes):
        actions.change(session, kinds.APPS, app, app, members)
        return
    release = follow(session, start(session, app, {**members, **options}), step_s)
    if release.state == "done":
        session.info(f"The app {app} is changed.")
        return
    code = Exit.FAILED
    if not release.ended_at:
        session.warn(f"Release {release.number} has made no progress for {step_s:g} s.")
        history.rollback_with({"release": release.number})
        code = Exit.TIMED_OUT
    raise CommandFailed("The app is not changed.", Exit.PARTLY if release.passed else code)
