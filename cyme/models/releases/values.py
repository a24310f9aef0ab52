"""The options of a release, and the places of its code."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.models.records import (
    DeployedCode,
    Release,
    Targets,
)

#: The first worker of a deploy is watched for at most this long by default, in seconds.
WATCH_S = 120.0

#: The checks that a deploy can leave out: that tasks go no worse than with the earlier code, that
#: all branches have the same code, that no tasks are left where no worker takes them, and that a
#: new bundle leaves no data behind.
COMPARISON = "comparison"
SAME_CODE = "same-code"
STRANDING = "stranding"
LOST_DATA = "lost-data"

_PART = re.compile(r"[1-9][0-9]{0,5}|([1-9][0-9]?|100)%")
_EVERYTHING = "100%"


class RolloutOptions(Struct, frozen=True, kw_only=True):
    """How a release is rolled out; the fields are those of ``Release``."""

    gate: str | None = None
    at_a_time: str = "1"
    watch_s: float = 0.0
    start_timeout_s: float | None = None
    waived: tuple[str, ...] = ()
    before: str = ""  # this and the next two become its ``shipment``
    commit: str = ""
    has_changes: bool = False
    is_strict: bool = False
    replaces: int | None = None  # the open release of another caller that it may end


class CodeLocation(Struct, frozen=True, kw_only=True):
    """The directories that a worker runs from, with symbolic links resolved; None if unknown."""

    workdir: str | None = None
    environment: str | None = None  # the directory of its interpreter's virtual environment


class CodeLocations(Struct, frozen=True, kw_only=True):
    """Where running workers have their code, compared with where a new worker would find it."""

    links: tuple[tuple[str, str], ...] = ()  # the new and the old target of each moved link
    has_unmoved: bool = False  # whether some worker would restart in the directory that it is in
    running: tuple[DeployedCode, ...] = ()  # where workers have their code
    linked: tuple[DeployedCode, ...] = ()  # where the links lead now


def read_part(given: int | str) -> str:
    """Return how many instances restart at a time, as a release stores it."""
    text = str(given).replace(" ", "").lower()
    if text == "all":
        return _EVERYTHING
    if not _PART.fullmatch(text):
        raise InvalidRequest.of(
            "at_a_time", "must be a number of instances, a percentage such as 25%, or all"
        )
    return text


def part_size(release: Release, instances: int) -> int:
    """Return how many of an app's instances restart at a time."""
    if not release.at_a_time.endswith("%"):
        return int(release.at_a_time)
    return max(1, math.floor(instances * int(release.at_a_time[:-1]) / 100))


def grouped(code: Mapping[str, tuple[Targets, str]]) -> tuple[DeployedCode, ...]:
    """Return the targets and digests of branches or instances, with one entry for equal ones."""
    names: dict[tuple[Targets, str], list[str]] = {}
    for name, each in sorted(code.items()):
        names.setdefault(each, []).append(name)
    return tuple(DeployedCode(tuple(some), *each) for each, some in names.items())


def by_name(code: Iterable[DeployedCode] | None) -> dict[str, tuple[Targets, str]]:
    """The inverse of ``grouped``."""
    return {name: (each.targets, each.digest) for each in code or () for name in each.names}
