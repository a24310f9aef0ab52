"""The task that requests queued URLs. A worker of a branch gets its additions with this import.

Laws of this package:

* only the standard library, Celery and Kombu are imported, and nothing of Cyme but its version,
  ``cyme.inside.worker`` and ``cyme.worker_protocol``, so that it runs in the user's own
  environment, on Python 3.8 or newer;
* importing it into the user's application only registers the task;
* a request is sent as it was queued, byte for byte;
* the address that was checked is the one that is connected to: a name is looked up once for each
  request, and a redirect is a new request;
* every wait ends at one deadline, however slowly the target sends;
* a user and a password in a URL reach the target only: no message and no result names them;
* a query, which may contain a token, is in no message and in no log.
"""

from __future__ import annotations

import base64
import binascii
import random
import time
from typing import Any

from celery import Celery, shared_task
from celery.signals import worker_init

from cyme.inside.worker.additions import on_worker_init
from cyme.tasks.failures import WebhookError, WebhookFailed, WebhookForbidden, WebhookInvalid
from cyme.tasks.reach import Reach
from cyme.tasks.requests import OutgoingRequest, follow
from cyme.tasks.results import WebhookTask
from cyme.tasks.urls import Url

__all__ = [
    "app",
    "webhook",
    "WebhookError",
    "WebhookFailed",
    "WebhookForbidden",
    "WebhookInvalid",
]

RETRY_S_FIRST = 1.0
RETRY_S_MAX = 60.0
#: Logs and events show this much of a result: its status, but not the URL that follows.
LOGGED_CHARS = len("{'status_code': 200")
#: Statuses from this one on are server errors.
SERVER_ERROR = 500

app = Celery("cyme", set_as_current=False)
app.conf.update(
    accept_content=["json"],
    task_serializer="json",
    result_serializer="json",
    result_expires=24 * 3600,
    result_persistent=True,
    broker_connection_retry_on_startup=True,
    broker_connection_max_retries=None,
)

worker_init.connect(on_worker_init)


@shared_task(  # type: ignore[untyped-decorator]
    bind=True,
    base=WebhookTask,
    name="cyme.tasks.webhook",
    ignore_result=False,
    resultrepr_maxsize=LOGGED_CHARS,
)
def webhook(
    self: Any,
    *,
    method: str,
    url: str,
    body: str = "",
    content_type: str | None = None,
    timeout_s: float = 60.0,
    retries: int = 0,
) -> dict[str, object]:
    """Request a URL and return the response, whatever its status is.

    Args:
        method: Any verb.
        url: Its path and query go on the wire as they are.
        body: The body's bytes in base64.
        timeout_s: How long all of it may take, redirects included, in seconds.
        retries: How often to try again, with backoff, when the target cannot be reached or answers
            with 5xx; the last 5xx is the result.

    Returns:
        ``status_code``, ``url`` (where redirects led to), ``headers``, ``content``; with
        ``encoding: base64`` if that is not text, and ``truncated: true`` if there was more.

    Raises:
        WebhookFailed: There was no answer.
        WebhookForbidden: The target, or one that it redirects to, may not be reached.
        WebhookInvalid: The arguments cannot be turned into a request.
    """
    failure = None
    try:
        request = OutgoingRequest(
            method=method,
            url=Url.read(url),
            body=base64.b64decode(body, validate=True),
            content_type=content_type,
        )
        response = follow(request, Reach.of_environment(), time.monotonic() + timeout_s)
        if int(str(response["status_code"])) < SERVER_ERROR or self.request.retries >= retries:
            return response
        failure = WebhookFailed(f"{request.url.logged} answered {response['status_code']}")
    except WebhookFailed as exc:
        failure = exc
    except (binascii.Error, UnicodeError) as exc:
        raise WebhookInvalid(f"The request cannot be made: {exc}") from exc
    # A URL may contain a password or a token, so set the logged arguments explicitly.
    raise self.retry(
        exc=failure,
        countdown=retry_delay_s(self.request.retries),
        max_retries=retries,
        argsrepr="()",
        kwargsrepr=repr({"method": method, "url": request.url.logged}),
    )


def retry_delay_s(retries: int) -> float:
    """Return the delay before the next attempt, after ``retries`` earlier retries."""
    longest = min(RETRY_S_MAX, RETRY_S_FIRST * 2 ** min(retries, 16))
    return random.uniform(longest / 2, longest)  # noqa: S311 - spreads load, keeps no secret
