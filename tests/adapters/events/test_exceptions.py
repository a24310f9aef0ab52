"""The exception of a task has its class and its message, whatever its ``repr`` says."""

import traceback
from subprocess import CalledProcessError

import pytest
from celery.exceptions import Retry
from celery.utils.serialization import UnpickleableExceptionWrapper

from cyme.brokers.events.exceptions import READ_CHARS_MAX, exception_of
from cyme.brokers.events.raw_events import RawEvent


class ResponseError(Exception):
    def __repr__(self):
        return "server:ResponseError"


class ValidationError(Exception):
    __repr__ = Exception.__str__


class StatementError(Exception):
    def __str__(self):
        return f"{self.args[0]}\n[parameters: ('hush',)]"


class UnprintableError(Exception):
    def __str__(self):
        raise TypeError


def raised(error, *, handling=None):
    error.__context__ = handling
    with pytest.raises(type(error)):
        raise error
    return "".join(traceback.format_exception(error))


def of_failure(error, **chain):
    text = raised(error, **chain)
    return exception_of(RawEvent("task-failed", exception=repr(error), traceback=text))


def of_retry(error, *, handling):
    text = raised(Retry(exc=error, when=1), handling=handling)
    return exception_of(RawEvent("task-retried", exception=repr(error), traceback=text))


@pytest.mark.parametrize(
    ("error", "shown"),
    [
        (ResponseError("WRONGTYPE no hash"), "ResponseError('WRONGTYPE no hash')"),
        (ResponseError(), "ResponseError('server:ResponseError')"),
        (ValidationError("1 error\nvat\n  missing"), r"ValidationError('1 error\nvat\n  missing')"),
        (OSError(2, "No file", "a.csv"), """FileNotFoundError("[Errno 2] No file: 'a.csv'")"""),
        (
            CalledProcessError(3, "ls"),
            """CalledProcessError("Command 'ls' returned non-zero exit status 3.")""",
        ),
    ],
)
def test_the_traceback_gives_what_a_repr_lacks(error, shown):
    assert of_failure(error) == shown
    assert of_failure(error, handling=KeyError("earlier")) == shown
    assert of_retry(error, handling=error) == shown


@pytest.mark.parametrize(
    "error",
    [
        KeyError("vat"),
        AssertionError(),
        ValueError('it\'s "odd"\nKeyError: 1'),
        ValueError("a", 1),
        OSError(111, "Connection refused"),
        StatementError("duplicate key"),
        UnprintableError(1),
        ExceptionGroup("both", [KeyError(1), OSError()]),
    ],
)
def test_a_repr_with_the_class_and_the_message_stays(error):
    assert of_failure(error) == repr(error)


@pytest.mark.parametrize("error", [None, TimeoutError("the bank")])
@pytest.mark.parametrize("handling", [None, KeyError("vat")])
def test_a_retry_does_not_get_another_exception_than_its_own(error, handling):
    assert of_retry(error, handling=handling) == repr(error)


def test_the_wrapper_of_an_exception_that_cannot_be_pickled_is_not_shown():
    text = raised(UnpickleableExceptionWrapper("shop", "Odd", (1,), "Odd(1)"))
    assert exception_of(RawEvent("task-failed", exception="Odd(1)", traceback=text)) == "Odd(1)"


def test_a_long_message_is_cut():
    shown = of_failure(ResponseError("word " * 10_000))
    assert shown.startswith("ResponseError('word word ")
    assert len(shown) < READ_CHARS_MAX + 10


def test_a_message_that_is_a_repr_is_not_written_twice():
    text = "Traceback:\n  File\nbilliard.exceptions.TimeLimitExceeded: TimeLimitExceeded(1,)\n"
    raw = RawEvent("task-failed", exception="ExceptionWithTraceback()", traceback=text)
    assert exception_of(raw) == "TimeLimitExceeded(1,)"
