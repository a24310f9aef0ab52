"""Who may send which task."""

from __future__ import annotations

from cyme.errors import Forbidden
from cyme.models.access import Caller
from cyme.models.task_events import QUEUED_URL_TASK
from cyme.worker_protocol.built_in_tasks import CELERY_TASKS

#: These run or send the tasks that their arguments name.
_FORWARDING = CELERY_TASKS - {"celery.accumulate", "celery.backend_cleanup"}


def can_queue_url(task: str) -> bool:
    return task == QUEUED_URL_TASK or task in _FORWARDING


def check_may_send(caller: Caller, task: str) -> None:
    """Raise ``Forbidden`` if a user without a token asks for the task of queued URLs.

    A GET can queue a URL, and a browser adds a user's login to the GET of any page.
    """
    if caller.is_user and can_queue_url(task):
        raise Forbidden(f"To queue a URL you need a token; {caller.name!r} has none.")
