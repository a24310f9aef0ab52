"""Finds the options that a command line repeats. Click keeps only their last value, in silence.

That value still wins, because a script may override its own defaults in this way.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from copy import copy

import click


def repetitions(command: click.Command, arguments: Sequence[str]) -> list[str]:
    """Return a warning for each option that loses a value."""
    given = _given(command, list(arguments))
    return overridden((max(option.opts, key=len), it) for option, values in given for it in values)


def values_of(flag: str, command: click.Command, arguments: Sequence[str]) -> set[object]:
    """Return the different values that an option has in a command line."""
    given = _given(command, list(arguments))
    return {it for option, values in given if flag in option.opts for it in values}


def overridden(pairs: Iterable[tuple[str, object]], prefix: str = "") -> list[str]:
    """Return a warning for each name that has different values, such as that of a label."""
    first: dict[str, object] = {}
    names = dict.fromkeys(name for name, value in pairs if first.setdefault(name, value) != value)
    return [
        f"{prefix}{name} is given more than once, and only its last value counts." for name in names
    ]


def _given(command: click.Command, words: list[str]) -> Iterator[tuple[click.Option, list[object]]]:
    """Yield all values of the single-valued options of a command and of its subcommand."""
    ctx = click.Context(command, resilient_parsing=True, **command.context_settings)
    options = [copy(each) for each in command.params if isinstance(each, click.Option)]
    single = [each for each in options if not (each.multiple or each.is_flag or each.count)]
    for each in single:
        each.multiple = True
    values, rest, _ = click.Command(None, params=[*options]).make_parser(ctx).parse_args(words)
    yield from ((each, values.get(each.name or "", [])) for each in single)
    if isinstance(command, click.Group) and rest:
        try:
            _, inner, rest = command.resolve_command(ctx, rest)
        except click.UsageError:  # the real parse reports it, with the usage
            return
        if inner is not None:
            yield from _given(inner, rest)
