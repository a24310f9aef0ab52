"""The type of a row in the table of settings."""

from __future__ import annotations

from dataclasses import field
from enum import StrEnum
from typing import Any

from msgspec import Struct

from cyme.branch.settings import kinds
from cyme.branch.settings.kinds import SettingKind

ENV_PREFIX = "CYME_"


class SettingsSection(StrEnum):
    """The groups of the help, in its order."""

    BRANCH = "The branch"
    CLUSTER = "The cluster"
    BROKER = "Broker and results"
    HTTP = "HTTP and access"
    WORKERS = "Workers and their supervisor"
    ALERTS = "Alerts"
    LOGGING = "Logging"
    PROCESS = "The process"


class Setting(Struct, frozen=True):
    """One row of the table."""

    field: str
    key: str  # in a settings file; the long flag without its dashes
    section: SettingsSection
    kind: SettingKind[Any]  # if the default is a tuple, the kind of each element
    default: object
    help: str
    short: str = ""  # a one-letter flag
    default_text: str = ""  # describes the default in the help, if its value is unclear

    @property
    def env(self) -> str:
        return ENV_PREFIX + self.key.replace("-", "_").upper()

    @property
    def flag(self) -> str:
        """The long flag; the address is an argument and has none."""
        return "[ADDR]:PORT" if self.key == "address" else f"--{self.key}"

    @property
    def is_switch(self) -> bool:
        return self.kind is kinds.switch

    @property
    def is_list(self) -> bool:
        return isinstance(self.default, tuple)


def setting(kind: SettingKind[Any], text: str, *, default: object = ..., **more: object) -> Any:
    """Return a dataclass field that defines a row; ``more`` sets other attributes of ``Setting``.

    The default is False for a switch and None for other kinds, unless one is given. A value that
    may contain a password is left out of ``repr``.
    """
    if default is ...:
        default = False if kind is kinds.switch else None
    row = {"kind": kind, "help": text, **more}
    return field(default=default, repr=not kind.is_secret, metadata=row)
