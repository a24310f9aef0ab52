"""The decorator that defines a command, and the options that commands share.

A new command needs a line in ``cyme.cli.catalogue``, and a function like this in a module of
``cyme.cli.commands``::

    @command("undrain", "Have a drained branch take instances again.")
    @click.argument("branch", type=BRANCH)
    def undrain(session: CommandSession, branch: str) -> None:
        session.client.branch_of(branch).undrain()
        session.info(f"The branch {branch} takes instances again.")

It may return an exit code.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from math import isnan
from typing import TYPE_CHECKING, Any

import click

from cyme.base.text.repeated_options import overridden
from cyme.cli import messages
from cyme.cli.exits import BadUsage
from cyme.cli.given import DEFAULT_WAIT_TIMEOUT_S, given_in, is_typed

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from cyme.cli.session import CommandSession

Decorator = Callable[[Any], Any]

#: More than any cluster has.
COUNT_MAX = 1_000_000
#: These options apply only if there is a question, a table or a change. A script cannot know.
_PRECAUTIONS = frozenset({"yes", "no_headers", "wait", "at_a_time"})
CONTEXT_SETTINGS: dict[str, Any] = {
    "help_option_names": ["-h", "--help"], "max_content_width": 100,
}  # fmt: skip


def session_in(ctx: click.Context) -> CommandSession:
    from cyme.cli.session import CommandSession  # noqa: PLC0415 - the help of a command needs none

    session: CommandSession | None = ctx.meta.get("cyme.cli.session")
    if session is None:
        session = ctx.meta["cyme.cli.session"] = CommandSession(given_in(ctx))
        ctx.find_root().call_on_close(session.close)
    return session


class Named(click.ParamType):  # type: ignore[type-arg] # generic only in later click versions
    """The name of an object. A shell completes it, and it may have the form of ``-o name``.

    The type prefix may also be one of ``others``. Names of those kinds are not completed.
    """

    def __init__(self, kind: str, *others: str) -> None:
        self.name = kind
        self._kinds = (kind, *others)

    def convert(self, value: str, _param: object, _ctx: object) -> str:
        kind, _, name = value.partition("/")
        return name if name and kind in self._kinds else value

    def shell_complete(
        self, ctx: click.Context, _param: object, incomplete: str
    ) -> list[CompletionItem]:
        from click.shell_completion import CompletionItem  # noqa: PLC0415 - only for completion

        from cyme.cli.completing import names  # noqa: PLC0415 - as above

        return [CompletionItem(name) for name in names(ctx, self.name, incomplete)]


INSTANCE = Named("instance")
BRANCH = Named("branch")
APP_NAME = Named("app")
QUEUE = Named("queue")
SCHEDULE = Named("schedule")
CONTEXT = Named("context")
TASK = Named("task")


def together(*decorators: Decorator) -> Decorator:
    """Return several options as one, for commands that share them."""

    def decorate(function: Any) -> Any:
        for each in reversed(decorators):
            function = each(function)
        return function

    return decorate


def _seconds(given: object) -> float:
    from cyme.base.text.durations import seconds_in  # noqa: PLC0415 - the overview needs none

    seconds = seconds_in(str(given))
    if seconds is None:
        raise BadUsage(f"{given!r} is not a number of seconds, or a duration such as 5m or 1h30m.")
    return seconds


def _wait_seconds(given: object) -> float:
    """Parse a timeout. It may be infinite, and a negative value from a script means no wait."""
    try:
        seconds = float(str(given))
    except ValueError:
        return _seconds(given)
    return _seconds(given) if isnan(seconds) else max(seconds, 0.0)


def _at_a_time(text: str) -> int:
    if text == "all":
        return COUNT_MAX
    if not (text.isdecimal() and int(text)):
        raise click.BadParameter("give a number, or all")
    return int(text)


def _joined(_ctx: click.Context, _option: click.Parameter, texts: Sequence[str]) -> str | None:
    return ",".join(filter(None, dict.fromkeys(texts))) if texts else None


def option(spelling: str, text: str, *, name: str | None = None, **settings: Any) -> Decorator:
    """Return an option that is spelled as the help shows it: ``-n, --limit N``.

    Without a value it is a flag, unless it has a type; ``SECONDS`` may be a duration such as 5m.
    ``NAMES`` and ``KINDS`` have commas, and their repetitions add up.
    """
    *flags, last = spelling.split(", ")
    last, _, metavar = last.partition(" ")
    if metavar:
        settings["metavar"] = metavar
    elif "type" not in settings:
        settings["is_flag"] = True
    if metavar == "SECONDS":
        settings.setdefault("type", _seconds)
    if metavar in {"NAMES", "KINDS"}:
        settings |= {"multiple": True, "callback": _joined}
    return click.option(*flags, last, *([name] if name else []), help=text, **settings)


def kept(spelling: str, text: str, **settings: Any) -> Decorator:
    """Return an option that is stored in a field of ``Given``, not passed to the function."""
    word, _, metavar = spelling.rpartition("--")[2].partition(" ")
    field = word.replace("-", "_") + ("_s" if metavar == "SECONDS" else "")

    def keep(ctx: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value is not None and value is not False:
            given_in(ctx).values[field] = value
            if is_typed(ctx, parameter) and field not in _PRECAUTIONS:
                given_in(ctx).unread[field] = f"--{word}"

    name = f"given_{field}"
    return option(spelling, text, name=name, expose_value=False, callback=keep, **settings)


_TIMEOUT_RANGE_S = click.FloatRange(0.1, 86400)
_DIRECTORY = click.Path(file_okay=False)
_FILE = click.Path(dir_okay=False)
LEVEL = click.Choice(("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"), case_sensitive=False)
_REPLY = click.Choice(("pretty", "json"))

APP = kept("-a, --app APP", "The app to work on.", type=APP_NAME)
NOWAIT = kept("-n, --nowait", "Do not wait for a change; Cyme finishes it.")
CONNECTION = (
    kept("-u, --url URL", "The URL of Cyme; separate several with commas."),
    kept("--context NAME", "The context to use for this command.", type=CONTEXT),
    kept("--state-dir DIR", "Find the Cyme that runs with this --state-dir.", type=_DIRECTORY),
    kept(
        "--timeout SECONDS", "How long to wait for an answer.  [default: 30]", type=_TIMEOUT_RANGE_S
    ),
)
LOCAL = (
    kept("-L, --local", "Work on a branch's directory without its HTTP server."),
    kept(
        "-D, --instance-dir DIR",
        "The branch's directory, for --local.  [default: instances]",
        type=_DIRECTORY,
    ),
    kept("-b, --broker URL", "The broker to use when an app is created."),
    kept("-F, --format", "Print the API's reply as JSON.", type=_REPLY),
    kept("-l, --loglevel LEVEL", "The log level for requests.  [default: WARNING]", type=LEVEL),
    kept("-f, --logfile FILE", "The log file.  [default: standard error]", type=_FILE),
)
OUTPUT = kept(
    "-o, --output FORMAT",
    "table, wide, json, yaml, csv, jsonl, name or jsonpath=TEMPLATE.",
    shell_complete=lambda _ctx, _option, begun: [
        name
        for name in ("table", "wide", "json", "yaml", "csv", "jsonl", "name", "jsonpath=")
        if name.startswith(begun)
    ],
)
#: For commands that may print a table.
NO_HEADERS = kept("--no-headers", "Do not print the table header.")
LISTED = together(OUTPUT, NO_HEADERS)
#: For commands that follow a stream. Users of tail expect -f, and those of kubectl -w.
FOLLOW = option(
    "-f, -w, --watch, --follow", "Keep showing what is new until Ctrl-C.", name="follow"
)
YES = kept("-y, --yes", "Do not ask.")
AT_A_TIME = kept(
    "--at-a-time [N|all]",
    "How many instances restart at the same time.  [default: 1]",
    type=_at_a_time,
)
STOP_TIMEOUT = kept(
    "--stop-timeout SECONDS",
    "Drop tasks that take longer than this to finish.  [default: the configured limit, if any]",
)


def wait_timeout(text: str, default: int = DEFAULT_WAIT_TIMEOUT_S) -> Decorator:
    return kept(
        "--wait-timeout SECONDS", text, type=_wait_seconds, default=default, show_default=True
    )


WAIT_TIMEOUT = wait_timeout("Give up after this many seconds.")
#: For commands that send a task.
WAIT_FOR_RESULT = together(
    kept("--wait", "Wait for the task's result and print it."),
    wait_timeout("Give up after this many seconds.", 60),
)


def on_branch(text: str) -> Decorator:
    return option("--branch ID", text, type=BRANCH)


def selector(text: str) -> Decorator:
    """Return the option ``labels``, which the function gets as a mapping."""

    def labels_in(_ctx: click.Context, _option: click.Parameter, texts: Sequence[str]) -> Any:
        labels = []
        for part in ",".join(texts).split(","):
            name, equals, value = part.strip().partition("=")
            if name and not equals:
                raise BadUsage(f"The label {name!r} has no value; write {name}=VALUE.")
            if name:
                labels.append((name, value))
        messages.warn(*overridden(labels, "The label "))
        return dict(labels)

    spelling = "-l, --selector KEY=VALUE"
    return option(spelling, text, name="labels", multiple=True, callback=labels_in)


class Command(click.Command):
    """A command that prints its examples verbatim and also accepts the global options."""

    def __init__(self, *args: Any, examples: str = "", **settings: Any) -> None:
        settings.setdefault("context_settings", CONTEXT_SETTINGS)
        super().__init__(*args, **settings)
        #: Command lines, each with an optional explanation after a wide gap.
        self.examples = [line.strip() for line in examples.split("\n") if line.strip()]
        own_flags = {name for param in self.params for name in param.opts}
        for decorate in (APP, *CONNECTION):
            decorate(self)
            option = self.params.pop()
            if isinstance(option, click.Option) and own_flags.isdisjoint(option.opts):
                option.hidden = True
                self.params.append(option)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the examples, and where to find the common options."""
        if self.examples:
            with formatter.section("Examples"):
                for line in self.examples:
                    formatter.write(f"  {line}\n")
        if ctx.parent is not None:
            formatter.write_paragraph()
            formatter.write("'cyme help --all' shows the shared options, such as -a APP.\n")


class Group(Command, click.Group):
    """A command with subcommands."""


def command(
    name: str,
    description: str,
    examples: str = "",
    *,
    group: click.Group | None = None,
    cls: type[Command] = Command,
) -> Callable[[Callable[..., Any]], click.Command]:
    """Make a command, optionally in a group, from a function that takes the session first."""

    def decorate(function: Callable[..., Any]) -> click.Command:
        @functools.wraps(function)
        def called(*args: Any, **settings: Any) -> Any:
            session = session_in(click.get_current_context())
            result = function(session, *args, **settings)
            session.given.warn_of_unread()
            session.learn_branches()
            return result

        made = click.command(name, cls=cls, help=description, examples=examples)(called)
        if group is not None:
            group.add_command(made)
        return made

    return decorate
