"""The values of the options that commands share, and a warning for those without an effect.

Every command accepts options such as ``-a``, and scripts pass them everywhere, so none is refused.
An option that a command has never read cannot have had an effect. So ``Given`` records each read,
and a command must read an option only where it uses the value.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from cyme.cli import messages

#: The default timeout of ``--wait`` for instances, in seconds.
DEFAULT_WAIT_TIMEOUT_S = 120

_HINTS = {
    "--format": " -o json prints JSON.",
    "--instance-dir": " It belongs to --local.",
}


@dataclass(slots=True)
class Given:
    """The values of the shared options. Global options may precede or follow a command's name."""

    app: str | None = None
    url: str | None = None
    context: str | None = None
    state_dir: str | None = None
    timeout_s: float | None = None
    nowait: bool = False
    format: str | None = None
    local: bool = False
    instance_dir: str | None = None
    broker: str | None = None
    loglevel: str | None = None
    logfile: str | None = None
    output: str | None = None
    no_headers: bool = False
    yes: bool = False
    at_a_time: int | None = None
    stop_timeout_s: float | None = None
    for_s: float | None = None
    wait: bool = False
    wait_timeout_s: float = DEFAULT_WAIT_TIMEOUT_S
    #: The flag of each field that the user has set, and that no code has read yet.
    unread: dict[str, str] = field(default_factory=dict)

    if not TYPE_CHECKING:  # the type checker would accept any attribute

        def __getattribute__(self, name: str) -> object:
            object.__getattribute__(self, "unread").pop(name, None)
            return object.__getattribute__(self, name)

    def warn_of_unread(self, *fields: str) -> None:
        """Warn once of each unread option among some fields, or among all."""
        if self.wait:  # there may have been nothing to wait for
            self.unread.pop("wait_timeout_s", None)
        for name in fields or list(self.unread):
            if flag := self.unread.pop(name, None):
                _warn(flag)


def given_in(ctx: click.Context) -> Given:
    """Return the options parsed so far. All click contexts of a command line share them."""
    options: Given = ctx.meta.setdefault("cyme.cli.given", Given())
    return options


def is_typed(ctx: click.Context, parameter: click.Parameter) -> bool:
    """Return whether the value of a parameter is from the command line."""
    return ctx.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE


def warn_of_ignored(*names: str) -> None:
    """Warn of those parameters of the command's function that the user has given in vain."""
    ctx = click.get_current_context()
    for each in ctx.command.params:
        if each.name in names and is_typed(ctx, each):
            _warn(max(each.opts, key=len))


def _warn(flag: str) -> None:
    messages.warn(f"{flag} has no effect here.{_HINTS.get(flag, '')}")
