"""Describes an error for the log. The ``repr`` of redis-py's errors can lack the server's words."""

from __future__ import annotations

import re

#: A URL's login, and the arguments of a command, which may be a password or a task's message.
_SECRETS = re.compile(
    r"(?<=://)[^/\s]*@"
    r"|, with args beginning with.*"
    r"|Command # \d+ \(.*\) of pipeline caused error: ",
    re.DOTALL,
)


def error_text(exc: BaseException) -> str:
    words = _SECRETS.sub("", str(exc))
    return f"{type(exc).__name__}: {words}" if words else type(exc).__name__
