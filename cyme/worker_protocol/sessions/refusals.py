"""Tells a refusal of Redis that lasts from one that passes, such as ``BUSY`` or ``OOM``."""

from __future__ import annotations

import re

#: redis-py removes the code ``NOPERM``, and each version of Redis has its own words in a script.
_LASTING = re.compile(
    "NOPERM|no permissions|ACL failure|user executing the script|unknown command|WRONGTYPE",
    re.IGNORECASE,
)


def is_lasting(reply: object) -> bool:
    """Return whether a reply is an error that the same command would meet again."""
    return isinstance(reply, Exception) and _LASTING.search(str(reply)) is not None
