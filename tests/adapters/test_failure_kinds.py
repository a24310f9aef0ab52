"""The kinds of failures, from the words of servers and their libraries."""

import pytest
from redis import ResponseError

from cyme.brokers.connection.calls import BLOCKED, unavailable
from cyme.errors import FailureKind


@pytest.mark.parametrize(
    ("failure", "kind"),
    [
        (ConnectionRefusedError(111, "Connection refused"), FailureKind.NO_CONNECTION),
        ("command not allowed when used memory > 'maxmemory'", FailureKind.NO_MEMORY),
        ("MISCONF Redis is configured to save RDB snapshots", FailureKind.NO_DISK),
        ("max number of clients reached", FailureKind.TOO_MANY_CLIENTS),
        (BLOCKED, FailureKind.ALARM),
        ("You can't write against a read only replica.", FailureKind.REPLICA),
        ("WRONGPASS invalid username-password pair", FailureKind.WRONG_LOGIN),
        ("it refuses the application's user; allow sqs:ListQueues", FailureKind.WRONG_CREDENTIALS),
        ("WRONGTYPE Operation against a key", FailureKind.KEY_TAKEN),
        (ResponseError("no permissions to run the 'llen' command"), FailureKind.UNKNOWN),
    ],
)
def test_an_error_has_the_kind_of_its_failure(failure, kind):
    assert unavailable("redis://h/0", failure).kind is kind
