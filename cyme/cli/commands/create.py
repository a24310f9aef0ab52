"""``cyme create``: apps, instances, queues, schedules and consumers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli import actions, inheritance, kinds, waiting
from cyme.cli.completing import typed_words
from cyme.cli.exits import BadUsage
from cyme.cli.local_paths import with_absolute_paths
from cyme.cli.options import NOWAIT, OUTPUT, QUEUE, WAIT_TIMEOUT, command, kept, on_branch, option
from cyme.cli.parameters import parameters_in, split_words
from cyme.cli.printing import print_written
from cyme.cli.session import CommandSession, present
from cyme.cli.type_names import split_types
from cyme.client.errors import NotFound
from cyme.client.info import TypedInfo
from cyme.client.replies.workers import InstanceInfo

if TYPE_CHECKING:
    from cyme.cli.text.tables import Row

_CREATED = (kinds.APPS, kinds.INSTANCES, kinds.QUEUES, kinds.SCHEDULES, kinds.CONSUMERS)


@command(
    "create",
    "Create an app, an instance, a queue, a schedule, or a consumer (INSTANCE QUEUE). Parameters "
    "are those of the HTTP API, as NAME=VALUE; @FILE reads a value from a file, @- from standard "
    "input. If you give an instance no name, Cyme generates one.",
    """
    cyme create app shop broker=amqp://user@host// password=@secret.txt
    cyme create app shop celery_app=shop.tasks workdir=/srv/shop python=/srv/shop/venv/bin/python
    cyme create queue orders -a shop
    cyme create instance w1 -a shop --queues orders --wait
    cyme create instance -a shop max_concurrency=8 labels.zone=a -o name
    cyme create schedule nightly -a shop task=shop.report cron='0 3 * * *' timezone=Europe/Vienna
    cyme create schedule sync -a shop task=shop.sync every=5m args='[1, 2]' kwargs='{"full": true}'
    cyme create consumer w1 orders
    """,
)
@typed_words(_CREATED, "TYPE [NAME]... [PARAMETER=VALUE]...")
@OUTPUT
@NOWAIT
@option(
    "-q, --queues NAMES",
    "The queues that the instance consumes from, separated by commas.",
    type=QUEUE,
)
@on_branch("The branch to run the instance on; it stays there unless pinned=false is given.")
@option("--exist-ok", "Update the object if it exists, instead of failing.")
@kept("--wait", "Wait until the worker of an instance runs.")
@WAIT_TIMEOUT
def create(
    session: CommandSession,
    words: Sequence[str],
    queues: str | None,
    branch: str | None,
    exist_ok: bool,
) -> int:
    names_and_type, parameters = split_words(words)
    if not names_and_type:
        raise BadUsage("Name the type to create. Use: cyme create TYPE NAME.")
    kind, names = split_types(names_and_type, _CREATED)
    inherited = _app_labels(session, parameters) if kind is kinds.INSTANCES else {}
    members = with_absolute_paths(session, parameters_in(parameters, inherited))
    members |= present({"queues": queues, "branch": branch})
    if kind is not kinds.INSTANCES and (queues or branch or session.given.wait):
        raise BadUsage("--queues, --branch and --wait are for instances.")
    things: Sequence[str | None] = names or (None,)
    if kind is kinds.CONSUMERS:
        if len(names) < 2:  # noqa: PLR2004 - an instance and a queue
            raise BadUsage("Use: cyme create consumer INSTANCE QUEUE.")
        consumer, *things = names
    elif not names and kind is not kinds.INSTANCES:
        raise BadUsage(f"The {kind.singular} needs a name.")
    elif kind is not kinds.APPS:
        session.need_app()
    written: list[TypedInfo] = []

    def make(name: str | None) -> None:
        if kind is kinds.CONSUMERS:
            written.append(actions.set_consumer(session, consumer, str(name), consumes=True))
        else:
            written.append(actions.create(session, kind, name, members, may_exist=exist_ok))

    code = actions.each_of(session, things, make)
    inheritance.warn_of_replaced(session, written[-1:], members)
    if session.given.wait:
        made = [each.name for each in written if isinstance(each, InstanceInfo)]
        waiting.wait_for(session, made, waiting.is_running, "running")
        written = [session.client.instances.get(name).info for name in made]
    print_written(session, kind, written[0] if len(things) == len(written) == 1 else written)
    return code


def _app_labels(session: CommandSession, parameters: Sequence[str]) -> Row:
    """Return the labels that a word such as ``labels.gpu=yes`` adds to, as it does in ``set``."""
    if any(word.startswith("labels.") for word in parameters):
        with suppress(NotFound):  # the app is created with its first instance
            return {"labels": session.client.apps.get(session.need_app()).info.labels}
    return {}
