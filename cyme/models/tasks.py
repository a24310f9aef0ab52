"""A queued URL and its outcome: plain values."""

from __future__ import annotations

from datetime import datetime
from enum import StrEnum
from typing import Final

from msgspec import Struct

from cyme.base.text.arguments import Unmasked
from cyme.values import repr_without

#: The header with the time at which a queued URL's message was sent, in seconds since 1970 UTC. It
#: lets Cyme measure how long the oldest message of a queue has waited.
SENT_AT_HEADER: Final = "cyme_sent_at"


class WebhookRequest(Struct, frozen=True, kw_only=True):
    """An HTTP request for a worker to make."""

    method: str  # the verb, upper case
    url: str  # scheme, host, path and query exactly as they go on the wire
    body: bytes = b""
    content_type: str | None = None
    timeout_s: float = 60.0  # how long the worker may take for it, in seconds
    retries: int = 0  # how often the worker tries again after a failure to connect or a 5xx answer


class SendOptions(Struct, frozen=True, kw_only=True):
    """When a task should run, and with which priority."""

    countdown_s: float | None = None  # wait this many seconds before it may run
    eta: datetime | None = None  # not before this moment (aware, UTC)
    expires_s: float | None = None  # not later than this many seconds from now
    expires_at: datetime | None = None  # not later than this moment (aware, UTC)
    priority: int | None = None  # 0 to 9; the meaning depends on the broker


class TaskRequest(Struct, frozen=True, kw_only=True):
    """A request to send a task of the user's application."""

    id: str
    name: str
    #: A JSON list of the positional arguments and the keyword arguments.
    arguments: str = "[[], {}]"
    #: The destination queue. None lets the application route the task.
    queue: str | None = None
    eta: float | None = None  # when it may run, seconds since 1970 UTC; None for at once
    expires: float | None = None  # when it expires, seconds since 1970 UTC
    #: The meaning depends on the broker. None uses the application's value.
    priority: int | None = None
    is_unchecked: bool = False  # whether it is sent although the application lacks the task

    __repr__ = repr_without("arguments")


class WaitingTask(Struct, frozen=True, kw_only=True):
    """A task that waits in a queue; moments are seconds since 1970 UTC."""

    uuid: str  # its id; empty if the message is not Celery's or is too large to read
    name: str = ""
    sent_at: float | None = None  # when it was sent, if its message has that time
    eta: float | None = None  # when it may run; None for at once
    expires: float | None = None
    retries: int = 0  # how often it was tried before
    #: Its positional arguments, as its sender formatted them for logs, with their secrets masked.
    args: str | None = None
    kwargs: str | None = None  # its keyword arguments, likewise
    unmasked: Unmasked | None = None  # both, until they have passed the gate

    __repr__ = repr_without("args", "kwargs")


class TaskState(StrEnum):
    """The states of a task. The names are Celery's, except ``LOST`` and ``UNKNOWN``.

    An unknown id is ``PENDING``.
    """

    PENDING = "PENDING"
    RECEIVED = "RECEIVED"
    STARTED = "STARTED"
    RETRY = "RETRY"
    SUCCESS = "SUCCESS"
    FAILURE = "FAILURE"
    REVOKED = "REVOKED"
    REJECTED = "REJECTED"
    LOST = "LOST"
    UNKNOWN = "UNKNOWN"  # it has ended, and no event has said how

    @property
    def is_final(self) -> bool:
        """Whether a task in this state never changes again, as far as is known."""
        return self not in _UNDER_WAY


_UNDER_WAY: Final = frozenset(
    {TaskState.PENDING, TaskState.RECEIVED, TaskState.STARTED, TaskState.RETRY}
)


class TaskOutcome(Struct, frozen=True, kw_only=True):
    """The known state and result of a task."""

    state: TaskState
    #: Its return value (JSON types); for a failure a map with ``exc_type`` and ``exc_message``.
    result: object = None
    traceback: str | None = None
    #: Why the task has no result although it has ended; empty if it has one.
    note: str = ""
    custom_state: str = ""  # the one that the task has stored itself, such as ``PROGRESS``


PENDING = TaskOutcome(state=TaskState.PENDING)


class KeptChord(Struct, frozen=True, kw_only=True):
    """A chord that waits for a failed task.

    Attributes:
        callback: The ids under which Celery may have stored the failure of its callback.
        is_group: Whether the callback is a group.
        members: The ids of its members, if the message is that of the task that polls it.
        succeeded: The members that have succeeded, as events report.
        is_polled: Whether a task still polls it, as events report.
    """

    group: str
    callback: tuple[str, ...] = ()
    is_group: bool = False
    members: tuple[str, ...] = ()
    succeeded: tuple[str, ...] = ()
    is_polled: bool = False


class ChordRefusal(Struct, frozen=True, kw_only=True):
    """Why the callback of a chord could not run, and whether that may change by itself."""

    group: str
    why: str
    may_pass: bool


class CallShape(Struct, frozen=True, kw_only=True):
    """A kept message that a branch can correct, without its values."""

    count: int  # of its positional arguments
    names: tuple[str, ...]  # of its keyword arguments
    is_in_workflow: bool  # whether other tasks know it by its id


class KeptDetails(Struct, frozen=True, kw_only=True):
    """Details from the kept message of a failed task. A field is empty if the message lacks it."""

    name: str = ""
    queue: str = ""  # empty if an exchange routed the task
    group: str = ""
    worker: str = ""
    is_in_chord: bool = False  # whether a chord waited for it, and has failed with it
    chords: tuple[KeptChord, ...] = ()  # those that wait for it, the innermost first
    later: tuple[str, ...] = ()  # the ids of the tasks that follow it, if it is in a chord
    app: str = ""  # the one that its attached worker announced
    #: Its arguments as its sender wrote them, or whole if that was asked for.
    unmasked: Unmasked | None = None
    why_not_whole: str = ""  # a sentence if the whole arguments were asked for in vain
    instance_app: str = ""  # the app of its worker, if a branch has started that
    other_queues: tuple[str, ...] = ()  # further queues where it failed, if one copy stands for all
    shadow: str = ""
    is_expected: bool = False  # whether its task has the exception in ``throws``
    shape: CallShape | None = None  # if the whole arguments were asked for, and can be corrected
