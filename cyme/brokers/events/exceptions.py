"""Reads the exception of a task from its event.

An event has the ``repr`` of the exception. That may lack its class, as ``server:ResponseError`` of
redis-py does, or a part of its message, such as the file of a ``FileNotFoundError``. The traceback
ends with both. A ``repr`` that has both stays as it is.
"""

from __future__ import annotations

import re
from typing import Final

from cyme.base.text.arguments import EXCEPTION_CHARS_MAX
from cyme.base.text.values import cut
from cyme.brokers.events.raw_events import RawEvent
from cyme.models.task_events import EXPIRED, WAITS, chain_in

#: The gate reads more of an exception than it keeps, so that it sees a secret whole.
READ_CHARS_MAX: Final = 3 * EXCEPTION_CHARS_MAX

#: The exception that Celery reports for a failure that its main process detects.
_CARRIER: Final = "ExceptionWithTraceback()"

#: Celery raises these in the place of the task's own exception.
_WRAPPERS: Final = frozenset({"ExceptionWithTraceback", "UnpickleableExceptionWrapper", "Retry"})

#: Without the prefork pool, Celery reports a retry's exception inside ``Retry``, before its time.
_RETRY: Final = re.compile(
    r"Retry\(Retry\(\.\.\.\), (.*), (?:None|[-\d.]+|datetime\.datetime\(.*)\)"
)

#: The line after the frames of a traceback, and the rest of the message.
_RAISED: Final = re.compile(r"^(?:[\w<>]+\.)*(\w+)(?:: (?s:(.*))|$)", re.MULTILINE)
_CALLED: Final = re.compile(r"[\w.]+\(")
_WORD: Final = re.compile(r"\w+")

#: Python adds these to a message, and they say nothing about the error.
_FILLERS: Final = re.compile(r"^\[Errno |^<exception str\(\) failed>$")


def exception_of(raw: RawEvent) -> str:
    """Return a task's exception in the form of a ``repr``, with its class and its message."""
    if raw.expired:
        return EXPIRED
    reported = raw.exception or ""
    if retry := _RETRY.fullmatch(reported[: 2 * EXCEPTION_CHARS_MAX]):
        reported = retry[1]
    if reported and raw.traceback:
        reported = _completed(reported, raw.traceback, is_retry=raw.type == "task-retried")
    return cut(reported, READ_CHARS_MAX)


def _completed(reported: str, traceback: str, *, is_retry: bool) -> str:
    if reported == _CARRIER:  # the task's process was killed
        name, _, message = traceback.rstrip().rpartition("\n")[2].partition(": ")
        return _written(name.rpartition(".")[2], message)
    *causes, last = chain_in(traceback)
    # The traceback of a retry ends with ``Retry``, after the exception that the task was handling.
    raised = _RAISED.search(causes[-1] if is_retry and causes else last)
    if raised is None or raised[1] in _WRAPPERS:
        return reported
    name = raised[1]
    message = (raised[2] or "").rstrip()
    if reported.partition("(")[0].rpartition(".")[2] == name:
        return reported if _has_message(reported, message) else _written(name, message)
    # A task may retry with another exception than the one that it handles, or with none.
    is_other = is_retry and (reported == WAITS or _CALLED.match(reported))
    return reported if is_other else _written(name, message or reported)


def _has_message(reported: str, message: str) -> bool:
    """Compare words, because a ``repr`` has other quotes. Further lines may be notes or SQL."""
    line = _FILLERS.sub("", message[:READ_CHARS_MAX].lstrip().partition("\n")[0])
    return all(word in reported for word in _WORD.findall(line))


def _written(name: str, message: str) -> str:
    if message.startswith(f"{name}("):  # as the time limits of Celery write theirs
        return message
    return f"{name}({message[:READ_CHARS_MAX]!r})"
