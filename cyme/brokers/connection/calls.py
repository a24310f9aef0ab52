"""Calls to a broker: each ends in bounded time, and what fails is an error of ours.

Laws:

* whatever transports raise, and silence, is the broker's absence; what else it is the call says
  itself, with an error of ``cyme.errors``;
* no message tells the password of a broker.
"""

from __future__ import annotations

import errno
import logging
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

import gevent
from gevent.lock import BoundedSemaphore

from cyme.errors import BrokerUnavailable, CymeError, DeadlineExceeded
from cyme.models.records import Broker
from cyme.urls import MASK, secrets_in

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: What the system says of a connection that the other side has ended; it depends on the moment.
_ENDED = frozenset({errno.ECONNRESET, errno.EPIPE, errno.EINVAL, errno.ENOTCONN})

#: A connection is opened in several questions and answers, so the broker has that much longer.
CONNECT_FACTOR = 2.0

#: How RabbitMQ and Redis say that a user or a password is wrong, or missing.
_LOGIN_REFUSED = re.compile(
    "Login was refused|WRONGPASS|NOAUTH|Authentication required|invalid username|invalid password"
)
_REFUSES_LOGIN = "it refuses the login"

#: How RabbitMQ says that a virtual host is missing, or that the user has no permissions in it.
_VHOST_REFUSED = re.compile(r"NOT_ALLOWED - .*vhost")

#: How a Redis that runs refuses to be written to.
_WRITE_REFUSED = re.compile("not allowed when used memory|MISCONF|read only replica")

#: redis-py puts the command that failed, with its arguments, before the server's reason.
_PIPELINE = re.compile(r"^Command # \d+ \(.*\) of pipeline caused error: ", re.DOTALL)

#: How Redis and Valkey refuse a command, a key or a channel to a user; inside a script, too.
_COMMAND_DENIED = re.compile(r"no permissions to run the '([\w|]+)' command")
_ACCESS_DENIED = re.compile(
    r"(?:no permissions to|script can't) access .*?(key|channel)", re.IGNORECASE
)
_SCRIPT_DENIED = re.compile("script can't (?:run|publish)")
_NO_SCRIPTS = re.compile("unknown command .eval", re.IGNORECASE)

#: What RabbitMQ tells of an alarm: nothing that is published arrives until it is over.
BLOCKED = "it refuses messages because it is short of memory or disk"

#: A timeout is divided into so many steps; however long one takes, it counts as one.
_STEPS = 10
_STEP_S_MIN = 0.001

#: A call that has not ended so long after its time hangs in the broker, and is cut off.
HANG_S = 0.25


class RunningTimeout(gevent.Timeout):  # type: ignore[misc] # gevent has no types
    """A timeout that hardly counts while this process stands still.

    On an overloaded machine that may be for seconds. What came meanwhile is there when it goes on,
    but a usual timeout would be raised before it is read.
    """

    def __init__(self, seconds: float) -> None:
        super().__init__()
        self.seconds = seconds
        step_s = max(seconds / _STEPS, _STEP_S_MIN)
        self.timer = gevent.get_hub().loop.timer(step_s, repeat=step_s)
        self._steps_left = _STEPS

    def _on_expiration(self, prev_greenlet: Any, ex: BaseException) -> None:
        """Take note of a step; gevent has this hook for subclasses."""
        self._steps_left -= 1
        if self._steps_left == 0:
            super()._on_expiration(prev_greenlet, ex)


class BrokerCalls:
    """Makes the calls to one broker, one after the other.

    Args:
        let_go: Lets go of the connection, as the broker is away or a call was cut off.
        timeout_s: The broker has at least so long to answer, however short a call's time is.
    """

    def __init__(self, broker: Broker, let_go: Callable[[], None], timeout_s: float = 0.0) -> None:
        self._broker = broker
        self._let_go = let_go
        self._timeout_s = timeout_s
        self._turn = BoundedSemaphore(1)

    def make(
        self,
        call: Callable[[float], T],
        timeout_s: float,
        *,
        connect: Callable[[], None] | None = None,
    ) -> T:
        """Make a call in its turn, and return what it returns.

        Args:
            call: Takes the deadline, in monotonic seconds; what it raises of ours costs nothing.
            timeout_s: How long the call may take, the wait for its turn included.
            connect: Opens the connection if it is not open. It has a time of its own, as what
                it takes says nothing of how fast workers answer.

        Raises:
            BrokerUnavailable: The broker cannot be reached, or hangs.
            DeadlineExceeded: Earlier calls took all the time.
        """
        deadline = time.monotonic() + timeout_s
        if not self._turn.acquire(timeout=timeout_s):
            raise DeadlineExceeded(
                f"Earlier calls to {self._broker.masked_url} have not been answered yet; try again."
            )
        try:
            before = time.monotonic()
            if connect is not None:
                with answering(self._broker, CONNECT_FACTOR * self._timeout_s):
                    connect()
            deadline += time.monotonic() - before
            left_s = max(deadline - time.monotonic(), self._timeout_s)
            with answering(self._broker, left_s + HANG_S):
                return call(deadline)
        except BaseException as exc:
            if isinstance(exc, BrokerUnavailable) or not isinstance(exc, CymeError):
                self._let_go()
            raise
        finally:
            self._turn.release()


@contextmanager
def answering(
    broker: Broker, timeout_s: float, let_go: Callable[[], None] = lambda: None
) -> Iterator[None]:
    """Bound the time of what is done with a broker; errors of ``cyme.errors`` pass.

    All else that is raised, and the end of the time, is ``BrokerUnavailable``.

    Args:
        timeout_s: How long it may take, in seconds in which this process runs.
        let_go: Lets go of the connection whatever fails, and if the caller is killed.
    """
    limit = RunningTimeout(max(0.0, timeout_s))
    try:
        with limit:
            yield
    except BaseException as exc:
        let_go()
        if exc is limit:
            raise unavailable(broker.url, f"it does not answer within {timeout_s:.1f} s") from None
        if isinstance(exc, CymeError) or not isinstance(exc, Exception):
            raise
        # What transports raise has no common root; here it becomes ours.
        logger.debug("broker %s failed", broker.masked_url, exc_info=True)
        raise unavailable(broker.url, exc) from exc


def unavailable(url: str, reason: object, what: str = "The broker") -> BrokerUnavailable:
    """Return the error for what is away; ``what`` it is begins a sentence."""
    told = reason_of(reason, url).rstrip(".")
    if missing_permission(reason) or _WRITE_REFUSED.search(told):
        fault = f"refuses: {told}."
    elif _VHOST_REFUSED.search(told):
        fault = f"refuses: {told}. Check the virtual host in its URL, and the user's permissions."
    elif told == BLOCKED or told.startswith(_REFUSES_LOGIN):
        fault = f"runs, but {told}."
    else:
        fault = f"cannot be reached: {told}. Check that it runs, and its URL."
    return BrokerUnavailable(f"{what} {Broker(url).masked_url} {fault}", reason=told)


def reason_of(failure: object, url: str) -> str:
    """Return why something failed in words, the password of the URL being masked.

    Args:
        failure: A sentence, or an exception.
    """
    told = _PIPELINE.sub("", str(failure)) or type(failure).__name__
    if _errno_of(failure) in _ENDED:
        told = "it closed the connection"
    elif missing := missing_permission(failure):
        told = missing
    elif _LOGIN_REFUSED.search(told):
        user = Broker(url).userid
        told = f"{_REFUSES_LOGIN}{f' of the user {user!r}' if user else ''}; check the password"
    for secret in secrets_in(url):
        told = told.replace(secret, MASK)
    return told


def missing_permission(failure: object) -> str:
    """Return which permission a user of Redis lacks, and how to grant it; else an empty text."""
    text = str(failure) if isinstance(failure, Exception) else ""
    if denied := _COMMAND_DENIED.search(text):
        command = denied[1]
        return (
            f"its user may not run {command.upper()}; grant it with ACL SETUSER <user> +{command}"
        )
    if denied := _ACCESS_DENIED.search(text):
        kind = denied[1].lower()
        pattern = "~" if kind == "key" else "&"
        return f"its user may not use a {kind}; grant it with ACL SETUSER <user> {pattern}<pattern>"
    if _SCRIPT_DENIED.search(text):
        return "its user may not run a command of a script; ACL LOG names the command"
    if _NO_SCRIPTS.search(text):
        return "the command EVAL is disabled on this server (rename-command); enable it"
    return ""


def _errno_of(failure: object) -> int | None:
    """Return the system's number of a failure; libraries wrap its error in their own."""
    while isinstance(failure, BaseException) and failure.__cause__ is not None:
        failure = failure.__cause__
    return failure.errno if isinstance(failure, OSError) else None
