"""The fields of Celery's task and worker events that Cyme uses: plain values.

Celery's "Monitoring and Management Guide" defines the events in its section "Event Reference". The
event reader leaves out arguments and results, because they may contain secrets.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit, urlunsplit

from msgspec import Struct

from cyme.lazy_dataclasses import dataclass

UUID_CHARS_MAX = 255
NAME_CHARS_MAX = 256
QUEUE_CHARS_MAX = 256
NODE_CHARS_MAX = 512
EXCEPTION_CHARS_MAX = 200
URL_CHARS_MAX = 500
TRACEBACK_CHARS_MAX = 4_000
ARGUMENTS_CHARS_MAX = 500

#: An event that claims to be further from now than this is taken to be of now, in seconds.
SKEW_S_MAX = 3600.0

#: The task that requests a queued URL, whose arguments are told without secrets.
QUEUED_URL_TASK: Final = "cyme.tasks.webhook"

#: The exception classes of messages that a worker discarded because it could not run them.
REFUSALS: Final = frozenset(
    {"NotRegistered", "ContentDisallowed", "DecodeError", "InvalidTaskError", "UnknownMessage"}
)

#: The exception of a task that its worker discarded because its ``expires`` had passed.
EXPIRED: Final = "TaskRevokedError('expired')"

_QUEUED_URL = re.compile(r"""['"]url['"]: (['"])(.*?)\1""")
_CALL = re.compile(r'^[ |]*File "([^"\n]+)", line (\d+), in (\S+)', re.MULTILINE)
_LIBRARY = re.compile(r"/(?:site|dist)-packages/|/lib(?:64)?/python3[^/]*/|^<")
_CLASS_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.]{0,100}")


class TaskEventKind(StrEnum):
    """What became of a task, as the events are named behind ``task-``."""

    SENT = "sent"
    RECEIVED = "received"
    PARKED = "parked"  # a worker has moved it to the broker, where it waits for a limit
    STARTED = "started"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    RETRIED = "retried"
    REVOKED = "revoked"
    REJECTED = "rejected"
    LOST = "lost"
    REQUEUED = "requeued"

    __hash__ = str.__hash__  # what an enumeration has by itself is slow


#: What no worker tells, but a branch concludes from the end of one; see ``lost_tasks``.
CONCLUDED: Final = frozenset({TaskEventKind.LOST, TaskEventKind.REQUEUED})

#: The state of a task after an event, in Celery's words but for ``LOST``, which it has none for.
STATES: Final[Mapping[TaskEventKind, str]] = {
    TaskEventKind.SENT: "PENDING",
    TaskEventKind.RECEIVED: "RECEIVED",
    TaskEventKind.PARKED: "PENDING",
    TaskEventKind.STARTED: "STARTED",
    TaskEventKind.SUCCEEDED: "SUCCESS",
    TaskEventKind.FAILED: "FAILURE",
    TaskEventKind.RETRIED: "RETRY",
    TaskEventKind.REVOKED: "REVOKED",
    TaskEventKind.REJECTED: "REJECTED",
    TaskEventKind.LOST: "LOST",
    TaskEventKind.REQUEUED: "PENDING",
}


class Follower(Struct, frozen=True, gc=False):
    """A task that is sent once another has succeeded: later in its chain, or a chord's callback."""

    uuid: str
    name: str
    is_callback: bool = False


class TaskEvent(Struct, frozen=True, gc=False):
    """Something that became of a task.

    There are several for each task, and a dataclass takes ten times as long to make.
    """

    kind: TaskEventKind
    uuid: str
    node: str  # Celery's node name of the worker, or of who sent the task
    at: float
    name: str = ""
    queue: str = ""
    runtime_s: float | None = None
    exception: str = ""  # what it failed with, cut short; empty where there is none
    retries: int | None = None
    url: str = ""  # of a queued URL, without its query, user and password
    app: str = ""  # the app that it was queued through, where a branch has sent it
    #: The first task of its workflow, where the event tells of another one than itself.
    root: str = ""
    #: The task that sent it, or that it follows in a chain, where the event tells it.
    parent: str = ""
    group: str = ""  # the group that it belongs to, where the event tells it
    traceback: str = ""  # where it failed, as ``frames_of`` returns it
    #: Its positional arguments as ``repr`` writes them, where its app lets them be shown.
    args: str = ""
    kwargs: str = ""  # its keyword arguments, likewise
    pid: int | None = None  # the process of the worker, where it tells
    has_eta: bool = False  # of a task that was received: whether it has an ETA or a countdown
    followers: tuple[Follower, ...] = ()  # of a failed task: those that will not be sent


@dataclass(frozen=True, slots=True)
class WorkerEvent:
    """A worker's sign of life, or its farewell."""

    node: str
    at: float
    online: bool
    active: int | None = None  # how many tasks it works on, where it tells
    period_s: float | None = None
    pid: int | None = None
    release: str = ""  # which release of the code it runs; empty where it does not tell


@dataclass(frozen=True, slots=True, kw_only=True)
class SentTask:
    """A task that a branch has sent, which workers tell nothing of until one takes it."""

    broker: str  # the key of the broker that it went to, as from ``cyme.monitoring.leader``
    uuid: str
    name: str
    app: str
    queue: str
    url: str
    at: float

    def as_event(self, node: str) -> TaskEvent:
        """Return it as the event of who sent it."""
        return TaskEvent(
            kind=TaskEventKind.SENT,
            uuid=self.uuid,
            node=node,
            at=self.at,
            name=self.name,
            queue=self.queue,
            url=self.url,
            app=self.app,
            retries=0,
        )


def moment_of(claimed: float, now: float) -> float:
    """Return when an event happened: what it claims, or now where that cannot be."""
    return claimed if abs(claimed - now) <= SKEW_S_MAX else now


def url_told(url: str) -> str:
    """Return a URL without its query, fragment, user and password; nothing if it is none."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return ""
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit((parts.scheme, host, parts.path, "", ""))[:URL_CHARS_MAX]


def url_in(kwargs: str) -> str:
    """Return the URL in the arguments of a queued URL, written by ``repr``, as ``url_told``."""
    found = _QUEUED_URL.search(kwargs)
    return url_told(found[2]) if found else ""


def frames_of(traceback: str) -> str:
    """Return the latest frames of a traceback, without the exception that it ends with.

    Tasks that fail at one place have the same frames, whatever their exceptions tell.
    """
    lines = traceback.rstrip().split("\n")
    while lines and not lines[-1].startswith(" "):
        lines.pop()
    return "\n".join(lines)[-TRACEBACK_CHARS_MAX:]


@lru_cache(maxsize=256)
def place_in(traceback: str) -> str:
    """Return the innermost call in the application's code, as ``tasks.py:42 in charge``.

    Libraries are passed over unless all calls are theirs. The directory is left out, because it
    differs between machines and releases. A traceback without calls has no place.
    """
    calls = _CALL.findall(traceback)
    own = [call for call in calls if not _LIBRARY.search(call[0])]
    for path, line, function in (own or calls)[-1:]:
        return f"{path.rpartition('/')[2]}:{line} in {function}"[:NAME_CHARS_MAX]
    return ""


def exception_class(exception: str) -> str:
    """Return the class in what ``repr`` wrote of an exception, ``Exception`` if there is none."""
    found = _CLASS_NAME.match(exception)
    return found[0] if found else "Exception"
