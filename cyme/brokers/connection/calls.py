"""Broker calls that end in bounded time and raise only errors of ``cyme.errors``.

Laws:

* any exception of a transport, and any timeout, means that the broker is unavailable; a call
  reports other failures itself, with an error of ``cyme.errors``;
* a timeout grows with the broker's round trip, and a broker whose events arrive is at worst slow;
* no error message contains a broker's password.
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
import redis
from gevent.lock import BoundedSemaphore

from cyme.base.text.urls import MASK, secrets_in
from cyme.brokers.connection.latency import latency_of
from cyme.errors import BrokerUnavailable, CymeError, DeadlineExceeded, FailureKind
from cyme.models.records import Broker

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: The errors for a connection that the peer has closed. Which one occurs depends on timing.
_ENDED = frozenset({errno.ECONNRESET, errno.EPIPE, errno.EINVAL, errno.ENOTCONN})

#: Connecting takes several round trips, so its timeout is longer by this factor.
CONNECT_FACTOR = 2.0

#: The messages for a wrong or missing user or password.
_LOGIN_REFUSED = re.compile(
    "Login was refused"  # RabbitMQ
    "|WRONGPASS|NOAUTH|Authentication required|invalid username|invalid password"  # Redis
    "|(password|PAM|SASL) authentication failed|no password supplied"  # PostgreSQL, PgBouncer
    "|(1045|1698).{,12}Access denied"  # MySQL
    "|AuthenticationFailed|bad auth|requires authentication"  # MongoDB
)
#: The same for SQS, in the words of ``inside.sqs_errors``, which already name the remedy.
_KEYS_REFUSED = "correct the AWS credentials"
_REFUSES_LOGIN = "it refuses the login"

#: RabbitMQ's message when a virtual host is missing or the user has no permissions in it.
_VHOST_REFUSED = re.compile(r"NOT_ALLOWED - .*vhost")

#: The kinds of failures in which a running Redis refuses writes.
_WRITE_REFUSED = frozenset({FailureKind.NO_MEMORY, FailureKind.NO_DISK, FailureKind.REPLICA})

#: redis-py puts the command that failed, with its arguments, before the server's reason.
_PIPELINE = re.compile(r"^Command # \d+ \(.*\) of pipeline caused error: ", re.DOTALL)

#: How Redis and Valkey refuse a command, a key or a channel to a user; inside a script, too.
_COMMAND_DENIED = re.compile(r"no permissions to run the '([\w|]+)' command")
_ACCESS_DENIED = re.compile(
    r"(?:no permissions to|script can't) access .*?(key|channel)", re.IGNORECASE
)
_SCRIPT_DENIED = re.compile("script can't (?:run|publish)")
_NO_SCRIPTS = re.compile("unknown command .eval", re.IGNORECASE)

#: The reason given during a RabbitMQ alarm. No published message arrives until the alarm ends.
BLOCKED = "it refuses messages because it is short of memory or disk"

#: Servers and their libraries report the kind of a failure only in words.
_KINDS = {
    FailureKind.NO_MEMORY: re.compile("not allowed when used memory"),
    FailureKind.NO_DISK: re.compile("MISCONF"),
    FailureKind.TOO_MANY_CLIENTS: re.compile(
        "max number of clients|connection limit|connection_max"
    ),
    FailureKind.ALARM: re.compile(BLOCKED),
    FailureKind.REPLICA: re.compile("read only replica"),
    FailureKind.WRONG_LOGIN: re.compile(f"{_LOGIN_REFUSED.pattern}|^{_REFUSES_LOGIN}"),
    FailureKind.WRONG_CREDENTIALS: re.compile("refuses the application's user"),
    FailureKind.KEY_TAKEN: re.compile("WRONGTYPE"),
}

#: A timeout is divided into this many steps. A step counts as one, however long it takes.
_STEPS = 10
_STEP_S_MIN = 0.001

#: A call that overruns its timeout by this long is assumed to hang in the broker, and is aborted.
HANG_S = 0.25


class RunningTimeout(gevent.Timeout):  # type: ignore[misc] # gevent has no types
    """A timeout that counts little of the time for which this process is stalled.

    An overloaded machine can stall a process for seconds. An answer may arrive meanwhile, but an
    ordinary timeout would fire before the process reads it.
    """

    def __init__(self, seconds: float) -> None:
        super().__init__()
        self.seconds = seconds
        step_s = max(seconds / _STEPS, _STEP_S_MIN)
        self.timer = gevent.get_hub().loop.timer(step_s, repeat=step_s)
        self._steps_left = _STEPS

    def _on_expiration(self, prev_greenlet: Any, ex: BaseException) -> None:
        """Count one step. gevent provides this hook for subclasses."""
        self._steps_left -= 1
        if self._steps_left == 0:
            super()._on_expiration(prev_greenlet, ex)


class BrokerCalls:
    """Makes the calls to one broker, one after the other.

    Args:
        let_go: Drops the connection when the broker is unavailable or a call was aborted.
        timeout_s: The minimum time that the broker gets to answer, even if a call has less.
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
        """Wait for earlier calls, make this call, and return its result.

        Args:
            call: Takes the deadline, in monotonic seconds. A ``CymeError`` other than
                ``BrokerUnavailable`` keeps the connection open.
            timeout_s: How long the call may take, the wait for its turn included.
            connect: Opens the connection if it is closed. It has its own timeout, because the time
                to connect does not show how fast workers answer.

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
    """Bound the time of a block that uses a broker. Errors of ``cyme.errors`` pass through.

    Any other exception, and the timeout, become ``BrokerUnavailable``.

    Args:
        timeout_s: The time limit for a broker nearby, in seconds. See ``RunningTimeout`` for a
            stalled process.
        let_go: Drops the connection on any failure, and when the caller is killed.
    """
    timeout_s = max(0.0, timeout_s) + latency_of(broker).allowance_s
    limit = RunningTimeout(timeout_s)
    try:
        with limit:
            yield
    except BaseException as exc:
        let_go()
        if exc is limit:
            raise _timed_out(broker, f"it does not answer within {timeout_s:.1f} s") from None
        if isinstance(exc, CymeError) or not isinstance(exc, Exception):
            raise
        # The exceptions of transports have no common base class, so convert them all here.
        logger.debug("broker %s failed", broker.masked_url, exc_info=True)
        is_timeout = isinstance(_root_of(exc), TimeoutError | redis.TimeoutError)
        if is_timeout and kind_of(exc).is_unreached:
            raise _timed_out(broker, reason_of(exc, broker.url).rstrip(".")) from exc
        raise unavailable(broker.url, exc) from exc


def _timed_out(broker: Broker, reason: str) -> BrokerUnavailable:
    if latency_of(broker).delivers_events:
        detail = f"The broker {broker.masked_url} runs, but is slow: {reason}. Try again."
        return BrokerUnavailable(detail, reason=reason, kind=FailureKind.SLOW)
    detail = unavailable(broker.url, reason).detail
    return BrokerUnavailable(detail, reason=reason, kind=FailureKind.NO_ANSWER)


def unavailable(url: str, reason: object, what: str = "The broker") -> BrokerUnavailable:
    """Return the error for an unavailable service. ``what`` names it and starts the sentence."""
    text = reason_of(reason, url).rstrip(".")
    kind = kind_of(reason)
    if missing_permission(reason) or kind in _WRITE_REFUSED:
        fault = f"refuses: {text}."
    elif _VHOST_REFUSED.search(text):
        fault = f"refuses: {text}. Check the virtual host in its URL, and the user's permissions."
    elif kind in {FailureKind.ALARM, FailureKind.WRONG_LOGIN}:
        fault = f"runs, but {text}."
    else:
        fault = f"cannot be reached: {text}. Check that it runs, and its URL."
    return BrokerUnavailable(f"{what} {Broker(url).masked_url} {fault}", reason=text, kind=kind)


def kind_of(failure: object) -> FailureKind:
    """Return the kind of a failure, which is an exception or a server's message."""
    text = _PIPELINE.sub("", str(failure))
    if kind := next((kind for kind, words in _KINDS.items() if words.search(text)), None):
        return kind
    has_answered = missing_permission(failure) or _VHOST_REFUSED.search(text)
    return FailureKind.UNKNOWN if has_answered else FailureKind.NO_CONNECTION


def reason_of(failure: object, url: str) -> str:
    """Describe a failure in words, with the URL's password masked.

    Args:
        failure: A sentence, or an exception.
    """
    text = _PIPELINE.sub("", str(failure)) or type(failure).__name__
    if isinstance(root := _root_of(failure), OSError) and root.errno in _ENDED:
        text = "it closed the connection"
    elif missing := missing_permission(failure):
        text = missing
    elif _LOGIN_REFUSED.search(text):
        user = Broker(url).userid
        text = f"{_REFUSES_LOGIN}{f' of the user {user!r}' if user else ''}; check the password"
    for secret in secrets_in(url):
        text = text.replace(secret, MASK)
    return text


def is_login_refused(failure: Exception | str) -> bool:
    """Return whether a broker has refused the user or the password."""
    return _LOGIN_REFUSED.search(str(failure)) is not None or _KEYS_REFUSED in str(failure)


def missing_permission(failure: object) -> str:
    """Return which permission a Redis user lacks and how to grant it, or an empty string."""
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


def _root_of(failure: object) -> object:
    """Return a failure's root cause. Libraries wrap an ``OSError`` in their own."""
    while isinstance(failure, BaseException) and failure.__cause__ is not None:
        failure = failure.__cause__
    return failure
