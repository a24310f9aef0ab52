"""``cyme send``, ``correct``, ``run`` and ``take-over``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import click

from cyme.base.text.repeated_options import overridden
from cyme.base.text.words import counted
from cyme.cli import kinds, messages, reruns
from cyme.cli.commands.queue import print_sent
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.moments import WHEN_IT_RUNS
from cyme.cli.options import (
    APP_NAME,
    LISTED,
    OUTPUT,
    QUEUE,
    SCHEDULE,
    TASK,
    WAIT_FOR_RESULT,
    command,
    option,
)
from cyme.cli.parameters import json_or_text
from cyme.cli.printing import print_rows
from cyme.cli.session import CommandSession
from cyme.cli.text.columns import column
from cyme.client.replies.apps import TakenOverInfo

_TAKEN: kinds.ResourceKind[TakenOverInfo] = kinds.ResourceKind(
    TakenOverInfo, "schedules", "schedule", (), "name",
    (
        column("ENTRY", lambda it: it.entry, flexible=True),
        column("SCHEDULE", lambda it: it.name, flexible=True),
        column("RESULT", lambda it: it.done),
        column("MISSED RUN", lambda it: it.missed),
        column("WHY", lambda it: it.why, flexible=True, folds=True),
    ),
)  # fmt: skip


def _named(texts: Sequence[str]) -> Mapping[str, Any]:
    pairs = [text.partition("=") for text in texts]
    for name, equals, _ in pairs:
        if not name or not equals:
            raise BadUsage(f"{name!r} is not an argument such as currency=EUR.")
    messages.warn(*overridden((each[::2] for each in pairs), "The argument "))
    return {name: json_or_text(value) for name, _, value in pairs}


@command(
    "send",
    "Send a task, and print its id. Under a watch with one app, APP may be left out. An argument "
    "is read as JSON if it is valid JSON, else as a string. The application determines the route, "
    "serializer and priority.",
    """
    cyme send shop.tasks.charge 42 EUR          under a watch
    cyme send shop shop.tasks.charge 42 EUR
    cyme send shop shop.tasks.charge '[1, 2]' -k note="for George" --wait
    cyme send shop shop.tasks.remind --queue slow --countdown 600
    """,
)
@click.argument("first", metavar="[APP] TASK", type=APP_NAME)
@click.argument("args", nargs=-1, metavar="[ARGUMENT]...")
@option("-k, --kwarg NAME=VALUE", "A keyword argument. May be repeated.", multiple=True)
@option(
    "--queue NAME", "The queue to send the task to.  [default: the application's route]", type=QUEUE
)
@WHEN_IT_RUNS
@option("--priority N", "Its priority.", type=click.IntRange(0, 255))
@WAIT_FOR_RESULT
@OUTPUT
def send(
    session: CommandSession,
    first: str,
    args: Sequence[str],
    kwarg: Sequence[str],
    **options: Any,
) -> int:
    if args and (not session.implied_app or session.has_app(first)):
        app_name = session.need_app(first)
        (name, *args) = args
    elif session.implied_app in {None, first}:
        raise BadUsage("Name an app and a task. Use: cyme send APP TASK.")
    else:
        app_name = session.need_app()
        name = first
    arguments = [json_or_text(text) for text in args]
    task = session.client.apps.of(app_name).tasks.send(name, arguments, _named(kwarg), **options)
    return print_sent(session, task)


@command(
    "correct",
    """Run a failed task again with corrected arguments, and print the id under which it runs.

Only the arguments that you name change. The others come from the task's kept message, and its
workflow goes on. Without such a message, they come from the task's record, and no chain goes on.
Then give each argument again that is masked, recorded only in part, or no JSON value.

A failure runs again only once. The same correction a second time prints the first one's id.""",
    """
    cyme correct 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa -k email=ann@example.com
    cyme correct 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa --arg 2=EUR
    cyme correct 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa 4711 EUR --wait     all positional ones
    """,
)
@click.argument("uuid", metavar="TASK", type=TASK)
@click.argument("args", nargs=-1, metavar="[ARGUMENT]...")
@option("--arg N=VALUE", "The positional argument N, from 1 on. May be repeated.", multiple=True)
@option("-k, --kwarg NAME=VALUE", "A keyword argument. May be repeated.", multiple=True)
@option("--drop NAME", "Remove a keyword argument. May be repeated.", multiple=True)
@option("--queue NAME", "The queue to send the task to.  [default: its own]", type=QUEUE)
@reruns.FORCE_RERUN
@WAIT_FOR_RESULT
@OUTPUT
def correct(
    session: CommandSession,
    uuid: str,
    args: Sequence[str],
    arg: Sequence[str],
    kwarg: Sequence[str],
    **options: Any,
) -> int:
    positions = _named(arg)
    if not all(map(str.isdecimal, positions)):
        raise BadUsage("--arg takes a number and a value, such as 2=EUR. For a name, use -k.")
    sent = session.client.correct(
        uuid,
        args=[json_or_text(text) for text in args] or None,
        positions={int(number): value for number, value in positions.items()},
        kwargs=_named(kwarg),
        **options,
    )
    if sent.is_repeated and sent.rerun:
        session.info(f"The task {uuid} was corrected already, {reruns.by_whom(sent.rerun)}.")
    elif not sent.is_kept:
        session.info(f"Its arguments come from its record. {reruns.NO_CHAIN}")
    if sent.is_in_chord:
        session.warn(f"It belongs to a chord. {reruns.CHORD}")
    return print_sent(session, session.client.apps.of(sent.app).tasks.of(sent.uuid or ""))


@command(
    "run",
    "Send the task of a schedule now, and print its id. The schedule's regular runs do not "
    "change. This also works while the schedule is paused.",
    """
    cyme run nightly -a shop
    cyme run nightly -a shop --wait             and print what it returns
    """,
)
@click.argument("name", metavar="SCHEDULE", type=SCHEDULE)
@WAIT_FOR_RESULT
@OUTPUT
def run(session: CommandSession, name: str) -> int:
    task = session.client.apps.of(session.need_app()).schedules.of(name).run()
    return print_sent(session, task)


@command(
    "take-over",
    """Take over the periodic tasks of an app from Celery beat.

Cyme reads them from the application's beat_schedule, or from Django's tables if it uses
django-celery-beat, and follows later changes there. It sends the tasks that became due since beat
stopped. Stop beat first. The command refuses while a beat runs on the machine of a branch.""",
    """
    cyme take-over shop --dry-run               what would be sent, and what Cyme cannot send
    cyme take-over shop                         after the beat has ended
    """,
)
@click.argument("app_name", metavar="[APP]", required=False, type=APP_NAME)
@option("--dry-run", "Only show what would be done.")
@LISTED
def take_over(session: CommandSession, app_name: str | None, dry_run: bool) -> int:
    app_name = session.need_app(app_name)
    taken = session.client.apps.of(app_name).schedules.take_over(dry_run=dry_run)
    print_rows(session, _TAKEN, taken, nothing="Its application has no periodic tasks.")
    refused = sum(each.done == "refused" for each in taken)
    if refused:
        session.info(f"Cyme cannot send {counted(refused, 'periodic task')}.")
    if hooks := [each.entry for each in taken if each.done == "stops"]:
        session.warn(f"Without beat, these hooks no longer run: {', '.join(hooks)}.")
    if dry_run and taken:
        session.info("This was a dry run: nothing was changed.")
    if not refused:
        return Exit.OK
    is_any_sent = not dry_run and refused + len(hooks) < len(taken)
    return Exit.PARTLY if is_any_sent else Exit.FAILED
