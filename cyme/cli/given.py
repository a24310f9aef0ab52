"""The values of the options that commands share, and a warning for those without an effect.

Every command accepts options such as ``-a``, and scripts pass them everywhere, so none is refused.
An option that a command has never read cannot have had an effect. So ``Given`` records each read,
and a command must read an option only where it uses the value.
"""

from __future__ import annotations

from typing import Any, Generic, TypeVar

import click
from click.core import ParameterSource

from cyme.cli import messages

#: The default timeout of ``--wait`` for instances, in seconds.
DEFAULT_WAIT_TIMEOUT_S = 120

_HINTS = {
    "--format": " -o json prints JSON.",
    "--instance-dir": " It belongs to --local.",
}


T = TypeVar("T")


class _Option(Generic[T]):
    """A property of ``Given`` that returns the value of an option, and records the read."""

    def __init__(self, default: T) -> None:
        self._default = default

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, given: Given, owner: type) -> T:
        given.unread.pop(self._name, None)
        value: T = given.values.get(self._name, self._default)
        return value


class Given:
    """The values of the shared options. Global options may precede or follow a command's name."""

    app: _Option[str | None] = _Option(None)
    url: _Option[str | None] = _Option(None)
    context: _Option[str | None] = _Option(None)
    state_dir: _Option[str | None] = _Option(None)
    timeout_s: _Option[float | None] = _Option(None)
    nowait: _Option[bool] = _Option(default=False)
    format: _Option[str | None] = _Option(None)
    local: _Option[bool] = _Option(default=False)
    instance_dir: _Option[str | None] = _Option(None)
    broker: _Option[str | None] = _Option(None)
    loglevel: _Option[str | None] = _Option(None)
    logfile: _Option[str | None] = _Option(None)
    output: _Option[str | None] = _Option(None)
    no_headers: _Option[bool] = _Option(default=False)
    yes: _Option[bool] = _Option(default=False)
    at_a_time: _Option[int | None] = _Option(None)
    stop_timeout_s: _Option[float | None] = _Option(None)
    for_s: _Option[float | None] = _Option(None)
    wait: _Option[bool] = _Option(default=False)
    wait_timeout_s: _Option[float] = _Option(DEFAULT_WAIT_TIMEOUT_S)

    def __init__(self, **values: Any) -> None:
        self.values = values
        #: The flag of each field that the user has set, and that no code has read yet.
        self.unread: dict[str, str] = {}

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
