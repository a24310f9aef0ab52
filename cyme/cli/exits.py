"""The command's exit codes and error messages."""

from __future__ import annotations

from enum import IntEnum
from typing import Self

from cyme.errors import CymeError, worded


class Exit(IntEnum):
    """An exit code and its meaning."""

    meaning: str

    def __new__(cls, code: int, meaning: str) -> Self:
        member = int.__new__(cls, code)
        member._value_ = code
        member.meaning = meaning
        return member

    OK = 0, "the command succeeded, or all is well"
    FAILED = (
        1,
        (
            "the command or the task failed; status found a problem; why found something stuck; "
            "diff found a difference; review --fail found an item"
        ),
    )
    USAGE = 2, "the command line, a file or a parameter is invalid; nothing was changed"
    NOT_FOUND = 3, "there is no such app, worker, queue, task or other object"
    NOT_ALLOWED = 4, "a token is missing or unknown, or its role does not allow this"
    CONFLICT = (
        5,
        "the request conflicts with an existing object, or the object has changed meanwhile",
    )
    UNREACHABLE = 6, "Cyme cannot be reached, or it cannot reach a service that it needs"
    TIMED_OUT = 7, "the command timed out; the change may still happen"
    PARTLY = 8, "the command succeeded only in part; the output shows which part"
    REFUSED = (
        9,
        "you declined to confirm, or there was no terminal to ask on and --yes was not given",
    )
    INTERRUPTED = 130, "Ctrl-C"
    BROKEN_PIPE = 141, "the program that read the output closed the pipe"


#: The command's words for each remedy.
_REMEDIES = {
    "list": "'cyme get {name}' lists the existing ones",
    "list-running": "'cyme get tasks --state STARTED' lists the running tasks",
    "list-task-names": "'cyme describe app {app}' lists the registered tasks",
    "create-app": "'cyme create app {app}' creates it",
    "declare-queue": "'cyme create queue {name} -a {app}' declares it",
    "create-limit": "'cyme limit {name} -a {app} --at-once N' creates it",
    "create-schedule": "'cyme create schedule {name} -a {app}' creates it",
    "force": "add --force",
    "replace-release": "give 'cyme deploy {app}' the option --replace {name}",
    "send-token": "'cyme login' stores one, or set CYME_TOKEN and CYME_URL",
    "list-tokens": (
        "'cyme context show' shows where it is from, 'cyme-branch token list' lists the known "
        "tokens"
    ),
    "create-token": (
        "'cyme-branch token create' on Cyme's machine creates one, 'cyme login' stores it"
    ),
    "name-authority": "with CYME_CA, or --ca of 'cyme context set'",
    "queue-url": "http://host/path?query",
}

#: Exit codes by class name. The names mean the same in ``cyme.errors`` and ``cyme.client.errors``,
#: and neither set of classes has to be imported here.
_EXITS = {
    **dict.fromkeys(("InvalidRequest", "TooLarge", "NotSupported"), Exit.USAGE),
    "NotFound": Exit.NOT_FOUND,
    **dict.fromkeys(("NotAuthenticated", "Forbidden"), Exit.NOT_ALLOWED),
    **dict.fromkeys(("Conflict", "PreconditionFailed"), Exit.CONFLICT),
    "Timeout": Exit.TIMED_OUT,
    **dict.fromkeys(("ConnectionFailed", "Unavailable", "Misdirected"), Exit.UNREACHABLE),
    **dict.fromkeys(("BadReply", "StartupError"), Exit.UNREACHABLE),
}


class CommandFailed(CymeError):
    """The command could not do what it was asked."""

    def __init__(self, detail: str, exit_code: Exit = Exit.FAILED) -> None:
        super().__init__(detail)
        self.exit_code = exit_code


class BadUsage(CommandFailed):
    """The command line is invalid."""

    def __init__(self, detail: str) -> None:
        super().__init__(detail, Exit.USAGE)


def error_text(error: CymeError) -> str:
    """Return an error's message, with its remedies worded for the command line."""
    return worded(error.detail, error.remedies, _REMEDIES)


def exit_of(error: CymeError) -> Exit:
    """Return the exit code for an error of the client or of a branch's own code."""
    if isinstance(error, CommandFailed):
        return error.exit_code
    names = [each.__name__ for each in type(error).__mro__]
    return next((_EXITS[name] for name in names if name in _EXITS), Exit.FAILED)
