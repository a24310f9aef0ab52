"""Classifies the errors of Amazon SQS, which reach Cyme from boto3 and from Kombu."""

from __future__ import annotations

#: Amazon's codes without the prefix of its older protocol, and the names of Kombu's classes.
_MISSING = frozenset({"NonExistentQueue", "QueueDoesNotExist", "DoesNotExistQueueException"})
_DENIED = frozenset({"AccessDenied", "AccessDeniedException", "AccessDeniedQueueException"})
_REFUSED = _DENIED | {
    "InvalidAttributeName", "InvalidAttributeValue", "InvalidMessageContents",
    "InvalidParameterValue", "PurgeQueueInProgress", "QueueDeletedRecently",
    "UndefinedQueueException",
}  # fmt: skip
#: SQS asks for fewer requests, or has too many hidden messages in the queue.
_THROTTLED = ("RequestThrottled", "KmsThrottled", "Throttling", "OverLimit")
_BAD_KEYS = frozenset({
    "ExpiredToken", "ExpiredTokenException", "InvalidClientTokenId", "NoCredentialsError",
    "SignatureDoesNotMatch", "UnrecognizedClientException",
})  # fmt: skip


def is_missing(error: Exception) -> bool:
    """Return whether the queue does not exist."""
    return _code(error) in _MISSING


def is_refused(error: Exception) -> bool:
    """Return whether SQS or Kombu refuses one queue or message, while the broker works."""
    return _code(error) in _REFUSED


def is_denied(error: Exception) -> bool:
    """Return whether the application's user lacks the right for a request."""
    return _code(error) in _DENIED


def is_throttled(answer: object) -> bool:
    """Return whether an error, or the body of a failed request, asks to try again later."""
    return any(code in str(answer) for code in _THROTTLED)


def explained(error: Exception) -> str:
    """Return in words why SQS refuses the application's user; empty for any other error."""
    cause: BaseException | None = error
    while cause is not None:  # Kombu wraps the errors of a connect
        code = _code(cause)
        action = getattr(cause, "operation_name", None)
        if code in _BAD_KEYS:
            return f"it refuses the application's user ({code}); correct the AWS credentials"
        if code in _DENIED and action:
            other_way = ""
            if action == "ListQueues":
                other_way = ", or name the queues in predefined_queues"
            return f"it refuses the application's user; allow sqs:{action}{other_way}"
        cause = cause.__cause__
    return ""


def _code(error: BaseException) -> str:
    response = getattr(error, "response", None)
    code = response.get("Error", {}).get("Code") if isinstance(response, dict) else None
    return str(code or type(error).__name__).rpartition(".")[2]
