"""Reads the text of a Dockerfile, for the Python and the packages of production."""

from __future__ import annotations

import re
from typing import Final

_ARGUMENT: Final = re.compile(r"""(?im)^ARG +(\w+)=["']?([^\s"']{1,200})""")
_REFERENCE: Final = re.compile(r"\$\{?(\w+)(?::-([^}\n]*))?\}?")
_OF_OTHERS: Final = re.compile(r"(?i)nginx|proxy|frontend|postgres|flower")


def expanded(text: str, *, unknown: str = "") -> str:
    """Replace each variable with its default, or else with ``unknown``."""
    arguments = dict(_ARGUMENT.findall(text))
    return _REFERENCE.sub(lambda it: arguments.get(it[1]) or it[2] or unknown, text)


def is_of_another_service(path: str) -> bool:
    return _OF_OTHERS.search(path) is not None
