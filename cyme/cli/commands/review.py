"""``cyme review``: the mistakes that the traffic shows, before they do harm."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from shlex import join

from cyme.base.text.words import counted
from cyme.cli.exits import Exit
from cyme.cli.options import OUTPUT, command, option
from cyme.cli.printing import print_result
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint
from cyme.client.replies.health import ReviewInfo, ReviewItemInfo, UnknownCheckInfo


@command(
    "review",
    "Name the mistakes that the traffic of the last week shows, before they do harm. Each item has "
    "its evidence, its distance to the harm, and its cure. A setting alone is never an item.",
    """
    cyme review
    cyme review -a shop --passed                also list the checks that have passed
    cyme review --fail                          for a pipeline
    cyme mute early-ack shop.export --for 30d   accept an item
    """,
)
@option("--passed", "List the checks that have passed.")
@option("--fail", "Exit with 1 if there is an item that is not muted.")
@OUTPUT
def review(session: CommandSession, passed: bool, fail: bool) -> int:
    found = session.patient_client.review(app=session.given.app)
    print_result(session, found, _lines(session, found, lists_passed=passed))
    if fail and found.open:
        return Exit.FAILED
    # A gate that cannot tell is closed.
    is_blind = any(not each.check for each in found.unknown)
    return Exit.UNREACHABLE if fail and is_blind else Exit.OK


def _lines(session: CommandSession, found: ReviewInfo, *, lists_passed: bool) -> Iterator[str]:
    items = found.open
    has_several_apps = len({each.app for each in items} - {""}) > 1
    for item in items:
        yield from _item_lines(session, item, names_app=has_several_apps)
        yield ""
    for item in found.muted:
        until = max(each.until for each in item.mutes)
        yield f"Muted for {figures.time_left(until)} more: {one_line(item.reason)}"
    if lists_passed:
        yield from (f"Passed: {each.text} ({each.check})" for each in found.passed)
    yield from _unknown_lines(found.unknown)
    yield session.painted(_summary(found), Paint.BUSY if items or not found.passed else Paint.GOOD)


def _item_lines(session: CommandSession, item: ReviewItemInfo, *, names_app: bool) -> Iterator[str]:
    doubt = "" if item.is_certain else "Probably: "
    app = f" (app {item.app})" if names_app and item.app else ""
    yield session.painted(one_line(doubt + item.reason + app), Paint.BUSY)
    for sentence in (*item.evidence, item.distance):
        yield f"  {one_line(sentence)}"
    for line in item.cure.splitlines():
        yield f"  -> {session.painted(one_line(line), Paint.BOLD)}"
    yield f"  {one_line(item.advice)}"
    mute = ["cyme", "mute", item.check, item.subject, *(["-a", item.app] if app else [])]
    yield f"  To accept it: {one_line(join(mute))} --for 30d"


def _unknown_lines(unknown: Sequence[UnknownCheckInfo]) -> Iterator[str]:
    checks_by_reason: dict[str, list[str]] = {}
    for each in unknown:
        checks_by_reason.setdefault(each.why, []).append(each.check or "all checks")
    for why, checks in checks_by_reason.items():
        yield f"Not known ({', '.join(checks)}): {one_line(why)}."


def _summary(found: ReviewInfo) -> str:
    items = counted(len(found.open), "item") if found.open else "No items"
    return f"{items}. {counted(len(found.passed), 'check')} passed."
