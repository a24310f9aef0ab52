"""Every error that Cyme raises, in one tree, with one class for each cause.

The message of an error explains to a person what to do. Its fields show a program what happened.
``cyme.api.http.problems`` converts these classes into HTTP answers, ``cyme.client.errors`` converts
the answers back into them, and ``cyme.branch.command_line`` converts them into exit codes.

No message contains a secret: a URL is masked before it enters an error.
"""

from __future__ import annotations

import errno
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType
from typing import Any, Self

_NO_ROOM = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})

#: Part of the error for a request that did nothing, because its application takes long to load.
STILL_LOADING = "it is still being loaded; try again"


#: The words of each remedy for users of the HTTP API and of the Python client.
_REMEDIES = {
    "list": "GET /{name}/ lists the existing ones",
    "list-running": "GET /cluster/tasks/running/ lists the running tasks",
    "list-task-names": "GET /{app}/tasks/ lists the registered tasks",
    "create-app": "PUT /{app}/ creates it",
    "declare-queue": "PUT /{app}/queues/{name}/ declares it",
    "create-schedule": "PUT /{app}/schedules/{name}/ creates it",
    "create-limit": "PUT /{app}/limits/{name}/ creates it",
    "force": "give force=true",
    "send-token": "send 'Authorization: Bearer TOKEN', or the token as the password of Basic",
    "list-tokens": "'cyme-branch token list' lists the known tokens",
    "create-token": "cyme-branch token create",
    "name-authority": "with ca=",
    "queue-url": "in {name}http://host/path?query",
}


@dataclass(frozen=True, slots=True)
class Remedy:
    """A step that resolves an error.

    The message of the error contains ``text``. The command and the page replace that by their own
    words for the ``action``.
    """

    action: str
    app: str = ""
    name: str = ""
    text: str = ""

    def __post_init__(self) -> None:
        if not self.text:
            words = _REMEDIES.get(self.action, "")
            object.__setattr__(self, "text", words.format(app=self.app, name=self.name))

    def __str__(self) -> str:
        return self.text


#: The request did nothing, so a client may send it again even if it is not idempotent.
REPEAT = Remedy("repeat", text="try again")
#: The same for a request that needs an application whose load goes on in the background.
AWAIT_LOAD = Remedy("await-load", text="try again")


def worded(message: str, remedies: Iterable[Remedy], words: Mapping[str, str]) -> str:
    """Reword the remedies in a message. ``words`` maps each action to a template."""
    for each in remedies:
        if each.text and each.action in words:
            message = message.replace(
                each.text, words[each.action].format(app=each.app, name=each.name)
            )
    return message


class CymeError(Exception):
    """The base class of all errors that Cyme expects and can explain."""

    remedies: tuple[Remedy, ...] = ()

    def __init__(self, detail: str) -> None:
        super().__init__(detail)
        self.detail = detail

    def __str__(self) -> str:  # a KeyError would quote it
        return self.detail

    def suggesting(self, *remedies: Remedy) -> Self:
        """Attach the remedies that the message names, and return the error."""
        if remedies:
            self.remedies = remedies
        return self

    def suggests(self, remedy: Remedy) -> bool:
        return any(each.action == remedy.action for each in self.remedies)


# --- errors that a branch answers with, and that the client raises again --------------------------


class ClientError(CymeError):
    """A request to a branch failed.

    Attributes:
        detail: What happened, and what to do about it.
        status: The HTTP status of the answer; None if there was no answer.
        type: The URN of the kind of error; empty if the branch named none.
        title: The kind of error in words.
        request: The request, such as ``GET /foo/``; empty if none was made.
        url: The branch that was asked, without secrets.
        problem: All members of the problem document (RFC 9457).
    """

    # An error that a branch raises, or sends to another branch, has only these defaults.
    status: int | None = None
    request = ""
    url = ""
    problem: Mapping[str, Any] = MappingProxyType({})

    def __init__(
        self,
        detail: str,
        *,
        status: int | None = None,
        problem: Mapping[str, Any] | None = None,
        request: str = "",
        url: str = "",
    ) -> None:
        super().__init__(detail)
        attributes = {"status": status, "request": request, "url": url, "problem": problem}
        vars(self).update({name: value for name, value in attributes.items() if value})

    @property
    def type(self) -> str:
        return str(self.problem.get("type", ""))

    @property
    def title(self) -> str:
        return str(self.problem.get("title", ""))


@dataclass(frozen=True, slots=True)
class Fault:
    """One parameter that cannot be accepted."""

    parameter: str  # its name as the caller spells it
    detail: str  # what is wrong with it, and what would be right


class InvalidRequest(ClientError, ValueError):
    """Parameters cannot be accepted; nothing was changed.

    Attributes:
        faults: Each parameter that was not accepted, and why.
    """

    def __init__(self, detail: str, faults: Sequence[Fault] = (), **fields: Any) -> None:
        super().__init__(detail, **fields)
        self.faults = tuple(faults)

    @classmethod
    def of(cls, parameter: str, detail: str) -> InvalidRequest:
        """Build the error for a single bad parameter."""
        return cls(f"{parameter}: {detail}", [Fault(parameter, detail)])


class NotFound(ClientError, KeyError):
    """The named object does not exist."""

    kind = ""  # the object's kind and name, which a branch passes on to other branches
    name = ""

    @classmethod
    def of(cls, kind: str, name: str, hint: str | Remedy = "", end: str = ".") -> NotFound:
        """Build the error; ``end`` closes the sentence of a remedy."""
        remedies = (hint,) if isinstance(hint, Remedy) else ()
        words = f"{hint}{end}" if remedies else hint
        error = cls(f"There is no {kind} named {name!r}. {words}".rstrip()).suggesting(*remedies)
        error.kind = kind
        error.name = name
        return error


class Conflict(ClientError):
    """The request conflicts with the current state."""


class CannotContinue(Conflict):
    """A workflow cannot continue, and waiting does not change that."""


class PreconditionFailed(ClientError):
    """The record has changed since it was read, or exists where it must not."""


class TooLarge(ClientError):
    """The request, or its result, exceeds a limit."""


class NotSupported(ClientError):
    """The branch cannot do this. Its version may differ from the caller's."""


class NotAuthenticated(ClientError):
    """The caller sent no token, or an unknown one."""


class Forbidden(ClientError):
    """The caller is authenticated but may not do this."""


class Misdirected(ClientError):
    """The request names a host that the branch does not serve."""


class BrokerRefused(ClientError):
    """A message broker, or another branch, refused an operation and will refuse it again."""


class Unavailable(ClientError):
    """A service that the request needs is temporarily unavailable.

    Attributes:
        retry_after_s: When to try again, in seconds; None if the branch gave no time.
    """

    def __init__(self, detail: str, retry_after_s: float | None = 5.0, **fields: Any) -> None:
        super().__init__(detail, **fields)
        self.retry_after_s = retry_after_s


# --- failures of the services behind a branch --------------------------------------------------


class FailureKind(StrEnum):
    """Why a broker, one of its queues or a result backend cannot be used."""

    UNKNOWN = "unknown"
    NO_CONNECTION = "no-connection"
    NO_ANSWER = "no-answer"  # a broker has missed a deadline, and nothing shows whether it runs
    SLOW = "slow"  # a broker has missed a deadline while its events arrive
    WRONG_LOGIN = "wrong-login"
    NO_PASSWORD = "no-password"  # noqa: S105 - the server asks for one, and the URL has none
    WRONG_CREDENTIALS = "wrong-credentials"  # those of a cloud, or their permissions
    NO_MEMORY = "no-memory"
    NO_DISK = "no-disk"
    TOO_MANY_CLIENTS = "too-many-clients"
    ALARM = "alarm"
    REPLICA = "replica"
    NODE_DOWN = "node-down"
    KEY_TAKEN = "key-taken"  # another program keeps something else under a queue's name

    @property
    def is_unreached(self) -> bool:
        """Whether nothing has come from the server."""
        return self in {FailureKind.NO_CONNECTION, FailureKind.NO_ANSWER}


class BrokerUnavailable(Unavailable):
    """A message broker does not answer.

    Attributes:
        reason: A short form of the cause; empty if only the message has it.
        kind: The cause, for decisions. Neither it nor the reason is sent to other branches.
    """

    reason = ""
    kind = FailureKind.UNKNOWN

    def __init__(
        self,
        detail: str,
        retry_after_s: float = 5.0,
        *,
        reason: str = "",
        kind: FailureKind = FailureKind.UNKNOWN,
    ) -> None:
        super().__init__(detail, retry_after_s)
        if reason:
            self.reason = reason
            self.kind = kind


def still_loading(what: str) -> BrokerUnavailable:
    """Return the error of a request that did nothing, because an application is loading."""
    error = BrokerUnavailable(f"{what}: {STILL_LOADING}.", 1.0, reason=STILL_LOADING)
    return error.suggesting(REPEAT, AWAIT_LOAD)


class OwnerUnreachable(Unavailable):
    """The branch that owns the record cannot be reached."""


class NotOwner(Unavailable):
    """Another branch owns the record now, so the caller must ask that branch.

    Attributes:
        owner: The id of that branch.
        epoch: The epoch of its ownership.
    """

    def __init__(self, owner: str, epoch: int) -> None:
        super().__init__(f"It now belongs to branch {owner!r}. Try again.", retry_after_s=1.0)
        self.owner = owner
        self.epoch = epoch


class StorageUnavailable(Unavailable):
    """The database refuses to write; what was stored before is intact."""

    @classmethod
    def of(cls, error: OSError, detail: str) -> StorageUnavailable:
        """Return the error for a file that could not be written.

        Args:
            error: The operating system's error.
            detail: What was not written, and what to do.
        """
        return StorageFull(detail) if error.errno in _NO_ROOM else cls(detail)


class StorageFull(StorageUnavailable):
    """The disk or the database is full; what was stored before is intact."""


class Overloaded(Unavailable):
    """A bounded queue is full."""


class DeadlineExceeded(CymeError):
    """The answer did not come within the caller's deadline."""


class WorkerStartFailed(CymeError):
    """A worker process could not be started."""


class UnusableBroker(WorkerStartFailed):
    """No worker could get the tasks of an application from its broker."""


class ProtocolError(CymeError):
    """A peer sent bytes that violate the protocol; they were counted and dropped."""


# --- programs ----------------------------------------------------------------------------------


class StartupError(CymeError):
    """A program cannot start with the given settings.

    Attributes:
        exit_code: The program's exit code.
    """

    exit_code = 1


class SettingsError(StartupError):
    """A flag, an environment variable or a key of the settings file cannot be accepted."""

    exit_code = 2


class DirectoryUnusable(StartupError):
    """The branch's directory cannot be created, read or written."""

    exit_code = 3


class DirectoryLocked(StartupError):
    """Another branch runs on the same directory or database."""

    exit_code = 4


class AddressUnavailable(StartupError):
    """An address, of HTTP or of the cluster, cannot be bound."""

    exit_code = 5


class SchemaTooNew(StartupError):
    """The database was written by a newer Cyme."""

    exit_code = 6


class DatabaseUnusable(StartupError):
    """The database cannot be opened or is damaged."""

    exit_code = 7


class EmbeddedBrokerFailed(StartupError):
    """The embedded broker could not be started."""

    exit_code = 8


class DuplicateBranch(StartupError):
    """Another branch with this id is alive in the cluster."""

    exit_code = 9
