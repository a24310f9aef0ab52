"""The part of a bundle that makes all branches build the same."""

from __future__ import annotations

from pathlib import Path

import msgspec

from cyme.hosting.shipping.dependencies.values import Format, Selection
from cyme.hosting.shipping.programs import BuildFailed

#: The last line of the pins if the project's tool installs the project too.
ITSELF = "\n-e .  # the project itself"

#: The format of a stored lock may have this ending, which means nothing.
_WITH_OPTIONS = " with options"


class Lock(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """It is stored as JSON; a new field needs a default."""

    file: str
    is_chosen: bool  # whether the user has named that file
    directory: str
    format: Format
    python: str  # the allowed patches of one minor version, as uv reads them
    inputs: str  # the digest of the ``Dependencies`` that it was resolved from
    has_local: bool
    pins: str = ""  # a requirements file; empty if uv reads the project's own lock
    resolved_with: str = ""  # the Python with its patch, if Cyme has resolved the pins
    wished_python: str = ""  # comes first on a machine that has it
    fallback_python: str = ""  # for a machine that can neither find nor download ``python``
    member: str = ""
    extras: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    build: str = ""
    build_directory: str = ""
    #: The packages of the extras and the groups that are not installed.
    other_extras: dict[str, list[str]] = {}
    other_groups: dict[str, list[str]] = {}

    def selection(self, python: str) -> Selection:
        return Selection(python=python, extras=self.extras, groups=self.groups, member=self.member)

    def encoded(self) -> bytes:
        return msgspec.json.encode(self)

    @classmethod
    def read(cls, path: Path) -> Lock:
        try:
            fields = msgspec.json.decode(path.read_bytes(), type=dict)
            fields["format"] = str(fields.get("format")).removesuffix(_WITH_OPTIONS)
            return msgspec.convert(fields, cls)
        except msgspec.DecodeError as exc:
            raise BuildFailed(f"{path.name} is no lock that this Cyme can read") from exc
