"""The fields of Celery's task and worker events that Cyme uses: plain values.

Celery's "Monitoring and Management Guide" defines the events in its section "Event Reference". The
event reader leaves out arguments and results unless their app shows them, because they may contain
secrets.
"""

from __future__ import annotations

import re
from enum import StrEnum
from functools import lru_cache
from itertools import filterfalse
from typing import Final
from urllib.parse import urlsplit, urlunsplit

from msgspec import Struct, structs

from cyme.base.text.arguments import Masked, Unmasked
from cyme.base.text.values import values_under
from cyme.models.names import worker_id_of
from cyme.worker_protocol.sessions.returns import REBOOTED, SILENT

UUID_CHARS_MAX = 255
NAME_CHARS_MAX = 256
QUEUE_CHARS_MAX = 256
NODE_CHARS_MAX = 512
URL_CHARS_MAX = 500
TRACEBACK_CHARS_MAX = 4_000

#: The locations of this many tracebacks are remembered.
_TRACEBACKS_KEPT = 2_048
PLAN_CHARS_MAX = 8_000

#: An event whose timestamp is more than this many seconds from now gets the current time instead.
SKEW_S_MAX = 3600.0

#: The task that requests a queued URL. Its arguments are reported without secrets.
QUEUED_URL_TASK: Final = "cyme.tasks.webhook"

#: The exception classes of messages that a worker discarded because it could not run them.
REFUSALS: Final = frozenset(
    {"NotRegistered", "ContentDisallowed", "DecodeError", "InvalidTaskError", "UnknownMessage"}
)

#: The exception of a task that its worker discarded because its ``expires`` had passed.
EXPIRED: Final = "TaskRevokedError('expired')"

_CALL = re.compile(
    r'^[ |]*File "([^"\n]+)", line (\d+), in (\S+)(?:\n[ |]{4,}(?!File ")([^ |\n].*))?',
    re.MULTILINE,
)
_LIBRARY = re.compile(r"/(?:site|dist)-packages/|/lib(?:64)?/python3[^/]*/|^<")
_INSTALLED: Final = re.compile(r".*/(?:site|dist)-packages/([^/]+)")
_NO_APPLICATIONS: Final = frozenset({"", "celery", "billiard", "kombu"})
_PASSING_ON: Final = re.compile(r"\*\w+, \*\*\w+\)")
#: The characters that a cut traceback has for the application's call.
_ROOM: Final = 500

#: The exception of a retry that has none. That is how a task waits for something.
WAITS: Final = "None"

_NEXT_TRACEBACK: Final = "\nTraceback (most recent call last):"
_CHAINED: Final = re.compile(
    r"\n\n(?:During handling of the above exception|The above exception was the direct cause).*\n\n"
)
_DEATH: Final = re.compile(r"Worker exited prematurely: (signal \d+(?: \(\w+\))?|exitcode -?\d+)")
_CLASS_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.]{0,100}")
_RAISED_CLASS: Final = re.compile(r"^[\w.<>]{1,200}(?=: |$)", re.MULTILINE)


class TaskEventKind(StrEnum):
    """The kinds of task events, named as in Celery without the prefix ``task-``."""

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
    UNKNOWN = "unknown"  # it has ended, and no event has said how

    __hash__ = str.__hash__  # the default hash of an enumeration is slow


#: For code that runs at each event. Python 3.11 finds a member of an enumeration slowly.
SENT: Final = TaskEventKind.SENT
RECEIVED: Final = TaskEventKind.RECEIVED
STARTED: Final = TaskEventKind.STARTED
SUCCEEDED: Final = TaskEventKind.SUCCEEDED
FAILED: Final = TaskEventKind.FAILED
RETRIED: Final = TaskEventKind.RETRIED
LOST: Final = TaskEventKind.LOST
UNKNOWN: Final = TaskEventKind.UNKNOWN

#: Events that the task's worker does not send. A branch infers them (``cyme.watching.settling``).
#: Another worker may report ``requeued``, with the reason of the return.
CONCLUDED: Final = frozenset({LOST, TaskEventKind.REQUEUED, UNKNOWN})

#: An earlier try of a task: when it was received, started and ended, and its state then.
Try = tuple[float, float, float, str]


class Follower(Struct, frozen=True, gc=False):
    """A task that is sent once another has succeeded: later in its chain, or a chord's callback."""

    uuid: str
    name: str
    is_callback: bool = False


class Usage(Struct, frozen=True, gc=False):
    """What one run of a task has used. None is a figure that its pool cannot attribute to it."""

    cpu_s: float | None = None
    peak_bytes: int | None = None  # above the size of its process at its start
    kept_bytes: int | None = None  # how much larger that process was afterwards; may be negative


class Statement(Struct, frozen=True, gc=False):
    """What a worker with Cyme states about itself with its events. A plain one states nothing."""

    identity: str = ""  # differs for each run of its process
    app: str = ""
    group: str = ""
    release: str = ""
    queues: tuple[str, ...] = ()  # those that it had at its start, and that outlive it


NO_STATEMENT: Final = Statement()


class TaskEvent(Struct, frozen=True, gc=False):
    """An event of a task."""

    kind: TaskEventKind
    uuid: str
    node: str  # Celery's node name of the worker, or of the task's sender
    at: float
    name: str = ""
    queue: str = ""
    runtime_s: float | None = None
    exception: str = ""  # the exception, truncated; empty if there is none
    retries: int | None = None
    url: str = ""  # of a queued URL, without its query, user and password
    app: str = ""  # the app that it was queued through, if a branch sent it
    #: The first task of its workflow, if the event names another task as the root.
    root: str = ""
    #: The task that sent it, or that it follows in a chain, if the event reports that.
    parent: str = ""
    group: str = ""  # the group that it belongs to, if the event reports that
    traceback: str = ""  # where it failed, as ``frames_of`` returns it
    #: Its positional arguments as ``repr`` writes them, if its app allows showing them.
    args: str = ""
    kwargs: str = ""  # its keyword arguments, likewise
    pid: int | None = None  # the worker's process, if the event reports it
    has_eta: bool = False  # of a task that was received: whether it has an ETA or a countdown
    followers: tuple[Follower, ...] = ()  # of a failed task: those that will not be sent
    plan: str = ""  # its place in its workflow, as ``cyme.worker_protocol.workflows`` describes
    outer_group: str = ""  # the outermost group that waits for it
    #: A hash of its arguments if it has a parent; else 0. It is valid in this process only.
    call: int = 0
    returned: str = ""  # why it has returned from a dead worker, as ``why_returned`` gives it
    deaths: int = 0  # how many workers had died while they ran it, by that return
    usage: Usage | None = None  # of a run that has ended, if its worker measures it
    eta: float | None = None  # that ETA in seconds since 1970 UTC, if it names its time zone
    clock: int = 0  # the logical clock of its worker, which orders all events of that worker
    result: str = ""  # what it returned, like ``args``
    is_expected: bool = False  # of a failure: whether its task has the exception in ``throws``
    kept_alone_bytes: int | None = None  # as in ``Usage``, if no other task shared its process
    release: str = ""  # the release that its worker had last reported, which the ledger adds
    after: float | None = None  # of a conclusion: the event before it, by its worker's clock
    #: Its texts as they have arrived. The fields above get them from the gate for secrets.
    unmasked: Unmasked | None = None
    statement: Statement = NO_STATEMENT
    is_repeated: bool = False  # of a receipt: whether a worker has received and parked it before
    shadow: str = ""  # the name that its sender has given this call, if ``name`` is the real one
    is_broadcast: bool = False  # of a receipt: whether each worker of its queue gets a copy

    @property
    def worker_id(self) -> str:
        return worker_id_of(self.node, self.statement.identity or self.pid)

    def with_texts(self, texts: Masked) -> TaskEvent:
        return structs.replace(
            self,
            args=texts.args,
            kwargs=texts.kwargs,
            result=texts.result,
            exception=texts.exception,
            traceback=texts.traceback,
            unmasked=None,
        )


class OwnState(Struct, frozen=True, gc=False):
    """A state that a task has reported itself.

    Attributes:
        event_type: The type that it gave to ``send_event``; empty for ``update_state``.
        unmasked: Its fields or its ``meta``, in the place of a result.
    """

    uuid: str
    state: str
    event_type: str
    unmasked: Unmasked


class WorkerEvent(Struct, frozen=True):
    """A worker's heartbeat, its notice that it goes online or offline, or one of Cyme's notices."""

    node: str
    at: float
    online: bool
    active: int | None = None  # how many tasks it is running, if it reports that
    period_s: float | None = None
    pid: int | None = None
    release: str = ""  # the release of the code that it runs; empty if it does not report one
    load: tuple[float, ...] = ()  # the load averages of its machine
    is_start: bool = False  # whether it has just connected, after its start or an outage
    celery: str = ""  # the version of its Celery; empty if it does not report one
    sends_to: str = ""  # a queue that its tasks send to; such a notice reports nothing else
    ignored: str = ""  # the id of a task that has raised ``Ignore``; likewise
    started: int | None = None  # how many tasks its process has started, if it reports that
    clock: int = 0  # as that of a task event
    #: How many more seconds it reports arguments in their full depth; None if it cannot.
    deep_s: float | None = None
    statement: Statement = NO_STATEMENT
    own_state: OwnState | None = None  # a notice that reports nothing else
    tombstones: tuple[tuple[str, float], ...] = ()  # of cancelled ids that it has freed; likewise
    moved_s: float = 0.0  # of a heartbeat: what ``moment_of`` has added to its time

    @property
    def worker_id(self) -> str:
        return worker_id_of(self.node, self.statement.identity or self.pid)


class SentTask(Struct, frozen=True, kw_only=True):
    """A task that a branch has sent. Workers report nothing about it until one receives it."""

    broker: str  # the key of its broker, from ``cyme.controller.leaders.leader``
    uuid: str
    name: str
    app: str
    queue: str
    url: str
    at: float

    def as_event(self, node: str) -> TaskEvent:
        """Return the ``sent`` event for this task, with ``node`` as its sender."""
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
    """Return an event's timestamp, or ``now`` if the timestamp is implausible."""
    return claimed if abs(claimed - now) <= SKEW_S_MAX else now


def is_random_id(uuid: str) -> bool:
    """Return whether an id is a UUID of version 4, as Celery makes one for each call."""
    return uuid[14:15] == "4"


def why_returned(node: str, reason: str) -> str:
    """Return a clause with the proof of a worker's death."""
    if reason == SILENT:
        return f"the worker {node} was out of reach for a minute"
    if reason == REBOOTED:
        return f"the machine of the worker {node} restarted"
    return f"the worker {node} ended"


def shown_url(url: str) -> str:
    """Return a URL without its query, fragment, user and password; empty if it is invalid."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return ""
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit((parts.scheme, host, parts.path, "", ""))[:URL_CHARS_MAX]


def url_in(kwargs: str) -> str:
    """Return the URL in the ``repr`` of a queued URL's arguments, cleaned by ``shown_url``."""
    return shown_url(next(values_under("url", kwargs), ""))


def frames_of(traceback: str) -> str:
    """Return the latest frames of a traceback, without the exception that it ends with.

    Tasks that fail at the same location have the same frames, regardless of the exception's
    message.
    """
    lines = traceback.rstrip().split("\n")
    while lines and not lines[-1].startswith(" "):
        lines.pop()
    frames = "\n".join(lines)
    if len(frames) <= TRACEBACK_CHARS_MAX:
        return frames
    # The rest of a line may have a secret without its key.
    latest = frames[-TRACEBACK_CHARS_MAX:].partition("\n")[2]
    own = _own_calls(frames, "")
    # A deep library must not push the application's own call out.
    for call in [each for each in own if each.start() < len(frames) - len(latest) + _ROOM][-1:]:
        if len(call[0]) < _ROOM:
            rest = frames[max(call.end(), len(frames) - TRACEBACK_CHARS_MAX + _ROOM) :]
            return call[0] + "\n" + rest.partition("\n")[2]
    return latest


def location_in(traceback: str, task: str = "") -> str:
    """Return the innermost call in the application's code, as ``tasks.py:42 in charge``.

    Calls in libraries are skipped unless there are no others. The directory is left out, because it
    differs between machines and releases. A traceback without calls has no location.

    Args:
        task: The name of the task, which helps to find an application that pip has installed.
    """
    return call_in(traceback, task)[0]


def call_in(traceback: str, task: str = "") -> tuple[str, str]:
    """Return the location of a traceback, and the first line of the statement there."""
    return _call_in(traceback, task if _needs_name(traceback) else "")


@lru_cache(maxsize=_TRACEBACKS_KEPT)
def _needs_name(traceback: str) -> bool:
    """Return whether the application may be installed, so that its calls look like a library's."""
    return all(_passes_on(it) for it in _CALL.finditer(traceback) if not _LIBRARY.search(it[1]))


@lru_cache(maxsize=_TRACEBACKS_KEPT)
def _call_in(traceback: str, task: str) -> tuple[str, str]:
    for call in (_own_calls(traceback, task) or list(_CALL.finditer(traceback)))[-1:]:
        path, line, function, statement = call.groups("")
        return f"{path.rpartition('/')[2]}:{line} in {function}"[:NAME_CHARS_MAX], statement
    return "", ""


def _own_calls(traceback: str, task: str) -> list[re.Match[str]]:
    calls = list(_CALL.finditer(traceback))
    own = [each for each in calls if not _LIBRARY.search(each[1])]
    if all(map(_passes_on, own)) and (package := _package_of_task(traceback, task)):
        return [each for each in calls if each in own or _package_of(each) == package]
    return own


def _package_of_task(traceback: str, task: str) -> str:
    """Return the installed package that has the task's function; empty if there is none.

    That function has the task's name. Otherwise it is the first call after Celery and decorators.
    """
    # Only the last exception of a chain has passed through all calls.
    calls = [call for part in reversed(chain_in(traceback)) for call in _CALL.finditer(part)]
    installed = [each for each in calls if _package_of(each) not in _NO_APPLICATIONS]
    named = (each for each in installed if each[3] == task.rpartition(".")[2])
    first = next(named, None) or next(filterfalse(_passes_on, installed), None)
    return _package_of(first) if first else ""


def _package_of(call: re.Match[str]) -> str:
    installed = _INSTALLED.match(call[1])
    return installed[1] if installed else ""


def _passes_on(call: re.Match[str]) -> bool:
    """Return whether a call is that of a decorator, as ``function(*args, **kwargs)`` is."""
    return _PASSING_ON.search(call[4] or "") is not None


def chain_in(traceback: str) -> list[str]:
    """Return the part of a traceback for each exception of its chain, the first cause first."""
    return _CHAINED.split(traceback)


def cause_in(traceback: str) -> str:
    """Return the frames of the error behind a retry, without those of the handler that retries."""
    return traceback.rpartition(_NEXT_TRACEBACK)[0] or traceback


def handled_class_in(traceback: str) -> str:
    """Return the class of the error behind a retry with its module; empty if there is none."""
    for cause in chain_in(traceback)[-2:-1]:
        if match := _RAISED_CLASS.search(cause):
            return match[0]
    return ""


def death_in(exception: str) -> str:
    """Return how a pool's process has ended, as ``signal 9 (SIGKILL)``; empty for other errors."""
    match = _DEATH.search(exception)
    return match[1] if match else ""


def unregistered_name(exception: str) -> str:
    """Return the task in ``NotRegistered('shop.mail')``; empty for any other exception."""
    before, _, name = exception.partition("NotRegistered(")
    return "" if before else name.strip("')\"")


def exception_class(exception: str) -> str:
    """Return the class name in an exception's ``repr``, or ``Exception`` if there is none."""
    match = _CLASS_NAME.match(exception)
    return match[0] if match else "Exception"
