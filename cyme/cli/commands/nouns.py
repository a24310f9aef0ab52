"""``cyme apps``, ``cyme instances.add``, ``cyme queues delete`` ...: commands by noun.

They call the same functions as ``get``, ``create`` and ``delete``. Their arguments are positional,
and ``add`` updates an object that already exists.
"""

from __future__ import annotations

from typing import Any

import click

from cyme.base.text.words import did_you_mean
from cyme.cli import actions, kinds, last_queue
from cyme.cli.commands.describe import print_details
from cyme.cli.commands.scale import autoscale
from cyme.cli.kinds import ResourceKind
from cyme.cli.options import (
    INSTANCE,
    LISTED,
    NO_HEADERS,
    NOWAIT,
    OUTPUT,
    QUEUE,
    Group,
    Named,
    command,
    option,
    together,
)
from cyme.cli.parameters import json_object
from cyme.cli.printing import Form, print_data, print_rows, print_written
from cyme.cli.reading import row_of, rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import CommandSession, present


class Noun(Group):
    """A noun with its actions. The default action is ``list``."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the action that the words name."""
        word, *rest = args
        action = self.get_command(ctx, {"all": "list"}.get(word, word))
        if action is None and self is consumers:
            # The word after ``consumers`` is then the instance whose consumers are listed.
            return "list", self.commands["list"], args
        if action is None and not ctx.resilient_parsing:
            action_names = [*self.commands, "all"]
            raise click.UsageError(
                f"{self.name} has no {word!r}.{did_you_mean(word, action_names)} "
                f"There are {', '.join(action_names)}.",
                ctx,
            )
        return word, action, rest


def _noun(kind: ResourceKind[Any], description: str) -> Noun:
    @click.pass_context
    def listed(ctx: click.Context) -> None:
        if ctx.invoked_subcommand is None:
            ctx.invoke(noun.commands["list"])

    noun = Noun(name=kind.plural, help=description, invoke_without_command=True, callback=listed)
    OUTPUT(noun)
    NO_HEADERS(noun)
    return noun


def _things(kind: ResourceKind[Any], description: str, *members: str) -> Noun:
    """Return a noun with the actions ``list`` and ``get``.

    With ``members``, it also has ``add`` and ``delete``. ``add`` takes the members in this order.
    """
    noun = _noun(kind, description)
    name = click.argument("name", type=Named(kind.singular))

    @command("list", f"List {kind.plural}.", group=noun)
    @LISTED
    def list_all(session: CommandSession) -> None:
        _list(session, kind, RowFilter(with_vitals=session.given.format is None))

    @command("get", f"Show one of the {kind.plural}.", group=noun)
    @name
    @OUTPUT
    def get(session: CommandSession, name: str) -> None:
        if session.given.format is not None:
            print_data(session, row_of(session, kind, name), Form("json"))
        else:
            print_details(session, kind, [name])

    if not members:
        return noun
    things = "declared queues" if kind is kinds.QUEUES else kind.plural

    @command("add", f"Create or change one of the {things}.", group=noun)
    @click.argument("name", required=kind is not kinds.INSTANCES)
    @together(*(click.argument(member, required=False) for member in members))
    @OUTPUT
    @NOWAIT
    def add(session: CommandSession, name: str | None, **given: Any) -> None:
        if given.get("options"):
            given["options"] = json_object(given["options"], "options of a queue")
        written = actions.create(session, kind, name, present(given), may_exist=True)
        print_written(session, kind, written)

    @command("delete", f"Delete one of the {things}.", group=noun)
    @name
    @option("--force", "Delete it even if others depend on it or its branch is gone.")
    @OUTPUT
    @NOWAIT
    def delete(session: CommandSession, name: str, force: bool) -> None:
        if kind is kinds.QUEUES and force:
            last_queue.warn_of_deletion(session, session.need_app(), [name])
        actions.delete(session, kind, name, force=force)
        _print_ok(session, kind, name)

    return noun


def _list(session: CommandSession, kind: ResourceKind[Any], row_filter: RowFilter) -> None:
    rows = rows_of(session, kind, row_filter)
    if session.given.format is not None:
        print_data(session, [row[kind.key] for row in rows], Form("json"))
    else:
        print_rows(session, kind, rows)


def _print_ok(session: CommandSession, kind: ResourceKind[Any], name: str) -> None:
    """Print the API's reply to a deletion, if the user asked for an output format."""
    if session.given.format is not None:
        print_data(session, {"ok": "ok"}, Form("json"))
    elif session.given.output is not None:
        print_rows(session, kind, [kind.shape({kind.key: name})], single=True)


_OF_WORKERS = ("broker", "arguments", "extra_config")
_OF_QUEUES = ("exchange", "exchange_type", "routing_key", "options")
apps = _things(kinds.APPS, "List the apps; or add, get, delete one.", *_OF_WORKERS)
instances = _things(
    kinds.INSTANCES, "List instances; or add, get, delete, stats, autoscale one.", *_OF_WORKERS
)
queues = _things(
    kinds.QUEUES, "List queues; or add, get, delete one. Their options are JSON.", *_OF_QUEUES
)
consumers = _noun(
    kinds.CONSUMERS, "List the queues that an instance consumes from; or add, delete one."
)
branches = _things(kinds.BRANCHES, "List the branches; or get one.")
instances.add_command(autoscale)


@command("stats", "Show the statistics that a worker reports.", group=instances)
@click.argument("name", type=INSTANCE)
@OUTPUT
def _stats(session: CommandSession, name: str) -> None:
    app = actions.app_of(session, name)
    print_data(session, session.client.apps.of(app).instances.of(name).stats())


@command("list", "List the queues that an instance consumes from.", group=consumers)
@click.argument("instance", required=False, type=INSTANCE)
@LISTED
def _list_consumers(session: CommandSession, instance: str | None = None) -> None:
    _list(session, kinds.CONSUMERS, RowFilter(names=[instance] if instance else []))


def _consumer_action(name: str, description: str, *, consumes: bool) -> None:
    @command(name, description, group=consumers)
    @click.argument("instance", type=INSTANCE)
    @click.argument("queue", type=QUEUE)
    @OUTPUT
    @NOWAIT
    def act(session: CommandSession, instance: str, queue: str) -> None:
        if not consumes:
            last_queue.warn_of_cancel(session, instance, [queue])
        actions.set_consumer(session, instance, queue, consumes=consumes)
        _print_ok(session, kinds.CONSUMERS, queue)


_consumer_action("add", "Make an instance consume from a queue.", consumes=True)
_consumer_action("delete", "Stop an instance from consuming from a queue.", consumes=False)
