"""The codes are those of Amazon's API reference for SQS, and of its common errors."""

import pytest
from botocore.exceptions import ClientError, NoCredentialsError
from kombu.exceptions import OperationalError

from cyme.brokers.connection.calls import is_login_refused
from cyme.inside import sqs_errors


def error(code, message="no"):
    return ClientError({"Error": {"Code": code, "Message": message}}, "GetQueueAttributes")


@pytest.mark.parametrize(
    ("raised", "is_missing", "is_refused"),
    [
        (error("AWS.SimpleQueueService.NonExistentQueue"), True, False),
        (error("QueueDoesNotExist"), True, False),
        (error("AccessDenied"), False, True),
        (error("AWS.SimpleQueueService.PurgeQueueInProgress"), False, True),
        (error("ServiceUnavailable", "in the queue AccessDenied"), False, False),
        (OSError("no route"), False, False),
    ],
)
def test_an_error_is_classified_by_its_code(raised, is_missing, is_refused):
    assert sqs_errors.is_missing(raised) is is_missing
    assert sqs_errors.is_refused(raised) is is_refused


@pytest.mark.parametrize("cause", [error("ExpiredToken"), NoCredentialsError()])
def test_bad_credentials_are_explained_behind_the_error_of_kombu(cause):
    wrapped = OperationalError(str(cause))
    assert sqs_errors.explained(wrapped) == ""
    wrapped.__cause__ = cause
    assert "correct the AWS credentials" in sqs_errors.explained(wrapped)
    assert is_login_refused(sqs_errors.explained(wrapped))
