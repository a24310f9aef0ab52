"""Kinds of errors, and what can explain each of them.

A *kind* is the class of an exception and the place in the application's code that raised it. The
place has no line number, because each release moves the lines.
"""

from __future__ import annotations

import re
from enum import Enum, auto
from functools import lru_cache
from hashlib import blake2b
from typing import Final

from cyme.base.runtime.timers import timer_s
from cyme.models.task_events import REFUSALS, exception_class


class Nature(Enum):
    """What an error suggests about its cause. It sets how much evidence a verdict needs."""

    DEFECT = auto()  # no input and no outage explains it
    MISMATCH = auto()  # the message does not fit the worker's code
    BUG = auto()  # the code did not expect its input
    OUTAGE = auto()  # another service may be away
    UNKNOWN = auto()


#: A burst of errors passes by itself, as when a provider restarts. It is taken to last at most this
#: long, in seconds.
BURST_S: Final = {
    Nature.DEFECT: 0.0,
    Nature.MISMATCH: timer_s(5.0),
    Nature.BUG: timer_s(5.0),
    Nature.UNKNOWN: timer_s(30.0),
    Nature.OUTAGE: timer_s(60.0),
}

#: The first pattern that matches the start of an exception's ``repr`` gives its nature.
_PATTERNS: Final = {
    Nature.DEFECT: (
        r"(Import|ModuleNotFound|Name|Syntax|Indentation)Error\(",
        r"AttributeError\(.(partially initialized )?module ",
    ),
    Nature.MISMATCH: (
        rf"({'|'.join(sorted(REFUSALS))})\b",
        r"TypeError\(.*\(\) (missing \d+ required|got an unexpected keyword|takes .* positional)",
    ),
    Nature.BUG: (r"(Assertion|Attribute|Index|Key|Type|UnboundLocal|ZeroDivision)Error\(",),
    Nature.OUTAGE: (
        r"(?i:[\w.]*(connect|time_?out|timedout|timelimit|unavailable|unreachable|network|socket))",
        r"(?i:[\w.]*(http|smtp|ssl|gateway|server|throttl|ratelimit|toomany|maxretr))",
        r"(OS|URL|API|Operational|Interface|BrokenPipe|WorkerLost)Error\b|gaierror",
    ),
}

#: The exceptions of runs whose events have none.
LOST: Final = "WorkerLostError('its worker ended while it ran')"
REJECTED: Final = "Reject()"

_LINE: Final = re.compile(r":\d+(?= in )")
_ID_BYTES: Final = 4


@lru_cache(maxsize=256)
def nature_of(exception: str) -> Nature:
    for nature, patterns in _PATTERNS.items():
        if any(re.match(each, exception) for each in patterns):
            return nature
    return Nature.UNKNOWN


@lru_cache(maxsize=4096)  # many kinds share the text
def without_line(place: str) -> str:
    """Return ``tasks.py in charge`` for ``tasks.py:42 in charge``."""
    return _LINE.sub("", place)


def kind_id(exception: str, place: str, statement: str) -> str:
    """Return the id of a kind. The statement distinguishes the errors of one function."""
    return _id_of("\n".join((exception_class(exception), without_line(place), statement)))


@lru_cache(maxsize=4096)  # many periods share the text
def _id_of(key: str) -> str:
    return blake2b(key.encode("utf-8", "replace"), digest_size=_ID_BYTES).hexdigest()
