"""A queued URL and its outcome: plain values."""

from __future__ import annotations

from dataclasses import field
from datetime import datetime
from enum import StrEnum
from typing import Final

from cyme.lazy_dataclasses import dataclass

#: The header of a queued URL's message that tells when it was sent, seconds since 1970 UTC, so
#: that a queue can be asked for how long its oldest message has waited.
SENT_AT_HEADER: Final = "cyme_sent_at"


@dataclass(frozen=True, slots=True, kw_only=True)
class WebhookRequest:
    """An HTTP request that a worker is to make."""

    method: str  # the verb, upper case
    url: str  # scheme, host, path and query exactly as they go on the wire
    body: bytes = b""
    content_type: str | None = None
    timeout_s: float = 60.0  # how long the worker may take for it, in seconds
    retries: int = 0  # how often the worker tries again after a failure to connect or a 5xx answer


@dataclass(frozen=True, slots=True, kw_only=True)
class SendOptions:
    """When and how urgently a task is to run."""

    countdown_s: float | None = None  # wait this many seconds before it may run
    eta: datetime | None = None  # not before this moment (aware, UTC)
    expires_s: float | None = None  # not later than so many seconds from now
    expires_at: datetime | None = None  # not later than this moment (aware, UTC)
    priority: int | None = None  # 0 to 9; what it means is the broker's matter


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRequest:
    """A task of somebody's application that is to be sent."""

    id: str
    name: str
    #: Its positional arguments and those by name, a list of both in JSON.
    arguments: str = field(default="[[], {}]", repr=False)
    #: The queue that it is to go to; None for where the application sends it.
    queue: str | None = None
    eta: float | None = None  # when it may run, seconds since 1970 UTC; None for at once
    expires: float | None = None  # when it is not to run any more, the same
    #: What it means is the broker's matter; None for what the application says.
    priority: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingTask:
    """A task that waits in a queue; moments are seconds since 1970 UTC."""

    uuid: str  # its id; empty for a message that is none of Celery's, or too large to be read
    name: str = ""
    sent_at: float | None = None  # when it was sent, if its message tells
    eta: float | None = None  # when it may run; None for at once
    expires: float | None = None
    retries: int = 0  # how often it was tried before
    #: Its positional arguments, as its sender wrote them down for logs.
    args: str | None = field(default=None, repr=False)
    kwargs: str | None = field(default=None, repr=False)  # those by name, likewise


class TaskState(StrEnum):
    """The states of a task, as Celery names them but for ``LOST``.

    An id that nobody knows is ``PENDING``.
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

    @property
    def is_final(self) -> bool:
        """Whether a task in this state never changes again, as far as is known."""
        return self not in _UNDER_WAY


_UNDER_WAY: Final = frozenset(
    {TaskState.PENDING, TaskState.RECEIVED, TaskState.STARTED, TaskState.RETRY}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskOutcome:
    """What is known of a task."""

    state: TaskState
    #: Its return value (JSON types); for a failure a map with ``exc_type`` and ``exc_message``.
    result: object = None
    traceback: str | None = None
    #: Why there is no result although the task is over, in words; empty where there is one.
    note: str = ""


PENDING = TaskOutcome(state=TaskState.PENDING)
