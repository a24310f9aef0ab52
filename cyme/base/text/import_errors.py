"""Finds the missing module in the text of an error."""

import re

#: Django, Celery and kombu replace the error of an import with sentences of their own.
_MISSING = re.compile(
    r"No module named '([\w.]+)'|has no (celery)\b|Error loading (psycopg|MySQLdb)"
    r"|install the (\w+) library|'NoneType' object has no attribute '(Redis)'"
)


def missing_module(error: str) -> str | None:
    found = _MISSING.search(error)
    return "".join(found.groups("")) if found else None
