"""The table of settings as the options of a command."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import click

from cyme.branch.settings import TABLE, Flags, Setting, SettingsSection

CONFIG = "config"

_COMMAND = "The command"


class SectionedCommand(click.Command):
    """A command whose help groups its options by their sections."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the options, a heading above those of each section."""
        rows = {row.field: row for row in TABLE}
        by_section: dict[str, list[tuple[str, str]]] = {}
        for parameter in self.get_params(ctx):
            row = rows.get(parameter.name or "")
            line = parameter.get_help_record(ctx)
            if row is not None and isinstance(parameter, click.Argument):
                line = row.flag, row.help + _default(row)
            if line is not None:
                by_section.setdefault(row.section if row else _COMMAND, []).append(line)
        for section in (*SettingsSection, _COMMAND):
            if section in by_section:
                with formatter.section(section):
                    formatter.write_dl(by_section[section], col_max=28)

    def format_epilog(
        self,
        ctx: click.Context,  # noqa: ARG002 - click's signature
        formatter: click.HelpFormatter,
    ) -> None:
        """Write the epilog without rewrapping it, to preserve the examples."""
        if self.epilog:
            formatter.write_paragraph()
            formatter.write(self.epilog)


def options(keys: Iterable[str] | None = None) -> Callable[[Any], Any]:
    """Return a decorator that adds options to a command's function: those of some keys, or all."""
    chosen_keys = {row.key for row in TABLE} if keys is None else {*keys}

    def decorate(function: Any) -> Any:
        for row in reversed(TABLE):
            if row.key in chosen_keys:
                function = _added(row, function)
        return click.option(
            "--config",
            CONFIG,
            callback=_no_flag,
            metavar="FILE",
            help="The settings file; you can also set CYME_CONFIG.  [default: cyme.toml in the "
            "current directory, if any]",
        )(function)

    return decorate


def split(given: dict[str, Any]) -> tuple[Flags, str | None]:
    """Split click's values into the flags, by key, and the name of the settings file."""
    return {row.key: given[row.field] for row in TABLE if row.field in given}, given[CONFIG]


def _no_flag(ctx: click.Context, parameter: click.Parameter, value: Any) -> Any:
    """Refuse the next flag as a value, so that a forgotten value is noticed."""
    for text in value if isinstance(value, tuple) else (value,):
        if text and text.startswith("-") and not text[1:2].isdigit():
            raise click.BadParameter(f"a value is missing before {text!r}.", ctx, parameter)
    return value


def _added(row: Setting, function: Any) -> Any:
    if row.key == "address":
        return click.argument(
            row.field, required=False, callback=_no_flag, metavar=f"[{row.kind.metavar}]"
        )(function)
    names: Sequence[str] = [name for name in (row.short and f"-{row.short}", row.flag) if name]
    if row.is_switch:
        kind: dict[str, Any] = {"is_flag": True}
    else:
        kind = {
            "callback": _no_flag,
            "metavar": row.kind.metavar,
            "multiple": row.is_list,
        }
    return click.option(
        *names,
        row.field,
        help=row.help + _default(row),
        **kind,
    )(function)


def _default(row: Setting) -> str:
    if row.is_switch:
        return ""
    if row.default_text:
        text = row.default_text
    else:
        text = f"{row.default:g}" if isinstance(row.default, float) else str(row.default).lower()
    return f"  [default: {text}]"
