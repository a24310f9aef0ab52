"""Python uses the system's SQLite, which is 3.34 on Debian 11 and 3.27 on Debian 10."""

import re
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "cyme"

#: ``sqlite_schema`` came with 3.33, and the others with 3.35.
TOO_NEW = re.compile(r"sqlite_schema|ON CONFLICT\s+DO UPDATE|\bRETURNING\b|DROP COLUMN")


def test_no_statement_has_a_phrase_of_a_newer_sqlite():
    assert [path for path in PACKAGE.rglob("*.py") if TOO_NEW.search(path.read_text())] == []
