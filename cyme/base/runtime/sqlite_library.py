"""What Cyme needs of the SQLite library that its Python was built with."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from typing import Final

#: The first version that can update a row in an insert. No statement may need a later one.
LEAST_VERSION: Final = (3, 24)

#: No statement may have more parameters. It is the limit of the versions before 3.32.
PARAMETERS_MAX: Final = 999


def lack(*, needs_json: bool = False) -> str:
    """Return a clause that says what the library lacks; empty if it lacks nothing."""
    present = f"this Python has SQLite {sqlite3.sqlite_version}"
    if sqlite3.sqlite_version_info < LEAST_VERSION:
        return f"{present}, and Cyme needs {'.'.join(map(str, LEAST_VERSION))} or newer"
    if needs_json and not _has_json():
        return f"{present} without the extension JSON1"
    return ""


def _has_json() -> bool:
    with closing(sqlite3.connect(":memory:")) as db:
        try:
            db.execute("SELECT * FROM json_each('[]')")
        except sqlite3.OperationalError:
            return False
    return True
