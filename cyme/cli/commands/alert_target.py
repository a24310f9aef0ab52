"""``cyme alert-target``: the chats and other URLs that alerts are sent to."""

from __future__ import annotations

import sys

import click

from cyme.cli import environment
from cyme.cli.actions import each_of
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.kinds import ALERT_TARGETS
from cyme.cli.options import LISTED, OUTPUT, YES, Group, command, option
from cyme.cli.printing import print_result, print_rows
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import CommandSession
from cyme.client.replies.health import AlertTestInfo

_NONE = "Alerts are sent nowhere. 'cyme alert-target set NAME' adds a target."

alert_target = Group(
    name="alert-target",
    help="Choose where Cyme sends alerts: Slack, Mattermost, Teams, Discord, Google Chat, "
    "PagerDuty, or any URL that accepts JSON. A change applies at once.",
    examples="""
    cyme alert-target set ops < webhook-url.txt
    cyme alert-target test
    cyme alert-target list
    """,
)


@command(
    "set",
    "Create or replace a target. The URL is a secret, so it is read from standard input.",
    group=alert_target,
)
@click.argument("name")
@option(
    "--format",
    "The form of the body. auto recognizes chats by their URLs.  [default: as before, or auto]",
    name="form",
    type=click.Choice(["auto", "json", "text", "teams", "discord", "pagerduty"]),
)
def set_target(session: CommandSession, name: str, form: str | None) -> None:
    if environment.is_terminal(sys.stdin):
        url = click.prompt("URL", hide_input=True, err=True)
    else:
        url = sys.stdin.read()
    if not (url := url.removeprefix("\N{BYTE ORDER MARK}").strip()):
        raise BadUsage("Standard input has no URL.")
    target = session.patient_client.alert_targets.set(name, url, format=form)
    kept = "" if form or target.get("is_auto", True) else f", still in the format {target.format}"
    session.info(f"Alerts are sent to {target.origin}{kept}. Try it: cyme alert-target test {name}")


@command(
    "list", "List the targets, with the deliveries of the server that answers.", group=alert_target
)
@LISTED
def list_targets(session: CommandSession) -> None:
    print_rows(session, ALERT_TARGETS, rows_of(session, ALERT_TARGETS, RowFilter()), nothing=_NONE)


@command("test", "Send a test to targets, or to all, and show the answers.", group=alert_target)
@click.argument("names", nargs=-1, metavar="[NAME]...")
@OUTPUT
def test(session: CommandSession, names: tuple[str, ...]) -> Exit:
    targets = session.patient_client.alert_targets
    names = names or tuple(each.name for each in targets.all())
    if not names:
        raise CommandFailed(_NONE, Exit.NOT_FOUND)
    answers: list[AlertTestInfo] = []
    code = each_of(session, names, lambda name: answers.append(targets.test(name)))
    print_result(session, {"items": answers}, list(map(_line, answers)))
    if all(each.ok for each in answers):
        return code
    return Exit.PARTLY if any(each.ok for each in answers) else Exit.FAILED


@command("delete", "Delete a target.", group=alert_target)
@click.argument("name")
@YES
def delete(session: CommandSession, name: str) -> None:
    session.confirm(f"Send no more alerts to {name}", 1)
    session.patient_client.alert_targets.delete(name)
    session.info(f"The alert target {name} is deleted.")


def _line(answer: AlertTestInfo) -> str:
    if answer.status is None:
        return f"{answer.name} did not answer: {answer.text}"
    verdict = "accepted" if answer.ok else "refused"
    return f"{answer.name} {verdict} the test: HTTP {answer.status} {answer.text}".rstrip()
