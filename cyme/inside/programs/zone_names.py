"""Finds the IANA name of a time zone object, so that every machine reads it alike.

It runs in the interpreters of applications: it imports the standard library alone, and works on
Python 3.8.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime, tzinfo
from pathlib import Path

_LOCAL = Path("/etc/localtime")
_DATABASE = Path("/usr/share/zoneinfo")

_NAME = re.compile(r"[A-Za-z]+(/[A-Za-z0-9_+-]+)+|[A-Za-z_-]+|[A-Z]ST\d[A-Z]DT")


def name_of_zone(zone: tzinfo) -> str:
    """Return a zone's name; its text where it has none, which a branch then refuses."""
    for attribute in ("key", "zone", "_filename"):  # of zoneinfo, pytz and dateutil
        name = _in_database(str(getattr(zone, attribute, None) or ""))
        if name:
            return name
    # Up to 5.5 Celery has the first for the machine's zone, with enable_utc=False.
    is_local = type(zone).__name__ in ("LocalTimezone", "tzlocal") or "local" in str(zone)
    if is_local:
        for name in map(_in_database, _local_names()):
            if name:
                return name
    return _fixed(zone) or str(zone)


def _in_database(name_or_path: str) -> str:
    name = re.sub(r"^.*zoneinfo[^/]*/(posix/)?", "", name_or_path.strip().lstrip(":"))
    return name if _NAME.fullmatch(name) and name not in ("local", "localtime") else ""


def _local_names() -> Iterator[str]:
    """Yield what may name the zone of this process, in the order in which the C library asks."""
    named = os.environ.get("TZ", "").lstrip(":")
    if named and not named.startswith("/"):
        yield named
        return
    file = Path(named or _LOCAL)
    yield os.path.realpath(file)
    with suppress(OSError):  # containers often have a copy of the zone's file, or mount one
        content = file.read_bytes()
        for each in sorted(_DATABASE.glob("[A-Z]*/**/*")):
            if each.is_file() and each.read_bytes() == content:
                yield str(each)


def _fixed(zone: tzinfo) -> str:
    """Return the name of a zone that is whole hours from UTC all year; empty for any other."""
    year = datetime.now(zone).year
    offsets = {datetime(year, month, 1, tzinfo=zone).utcoffset() for month in (1, 7)}
    offset = offsets.pop()
    if offsets or offset is None:
        return ""
    hours, rest = divmod(int(offset.total_seconds()), 3600)
    if rest:
        return ""
    return f"Etc/GMT{-hours:+d}" if hours else "UTC"  # these names have the opposite sign
