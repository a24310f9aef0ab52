"""Python uses the system's SQLite, which is 3.26 on Red Hat 8. Cyme needs only 3.24."""

import re
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "cyme"

#: These came with the versions from 3.25 to 3.38.
TOO_NEW = re.compile(
    r"sqlite_schema|ON CONFLICT\s+DO UPDATE|\bRETURNING\b|(DROP|RENAME) COLUMN|VACUUM INTO"
    r"|\) (OVER|FILTER) \(|NULLS (FIRST|LAST)|\bMATERIALIZED\b|\b(iif|unixepoch)\("
)


def test_no_statement_has_a_phrase_of_a_newer_sqlite():
    sources = set(PACKAGE.rglob("*.py")) - {PACKAGE / "branch/storing/server.py"}  # PostgreSQL's
    assert [path for path in sources if TOO_NEW.search(path.read_text())] == []
