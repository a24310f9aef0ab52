"""Makes a new worker know the revokes of its application, and no more than a plain worker does.

* A starting worker asks its neighbours for their revoked ids (*mingle*). Celery ends the worker if
  one of them answers in a format that the application does not accept, as another application on
  the same broker may.
* Celery counts the id of an expired task as revoked. A plain worker forgets that at its end. Under
  Cyme, the state file (``--statedb``) would pass it on to the next worker. So workers also name
  the expired ids to each other, and leave them out of that file.
* Celery lets every worker answer every start, so a deploy to 200 workers takes 40,000 answers.
  Under Cyme, a worker that has the same ids as the starting one does not answer.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import Any

from celery import bootsteps, signals
from celery.utils.collections import LimitedSet
from celery.worker import state
from celery.worker.consumer import Mingle

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.commands import ANSWER_IN

logger = logging.getLogger(__name__)

#: The neighbours have this long to answer, in seconds, as under Celery.
NEIGHBOUR_REPLY_TIMEOUT_S = 1.0

#: In the command ``hello`` and its answer. Workers without Cyme ignore it.
EXPIRED = "cyme_expired"


def install(hooks: Hooks) -> None:
    expired_ids = LimitedSet(maxlen=state.revoked.maxlen, expires=state.revoked.expires)

    def on_revoked(request: Any, expired: bool = False, **_: object) -> None:
        if expired:
            expired_ids.add(request.id)

    hooks.wrap(Mingle, "send_hello", partial(_send_hello, expired_ids))
    hooks.wrap_command("hello", partial(_answer_hello, expired_ids))
    hooks.extend_control(_Neighbour)
    hooks.connect(signals.task_revoked, on_revoked)
    hooks.add_step("worker", ForgetExpiredTasks, ids=expired_ids)


def _send_hello(expired_ids: Any, _original: Any, _step: Any, consumer: Any) -> dict[str, Any]:
    """Return the answers of the neighbours by their names, as far as they can be read."""
    control = consumer.app.control
    arguments = {
        "from_node": consumer.hostname,
        "revoked": state.revoked.as_dict(),
        EXPIRED: list(expired_ids),
        ANSWER_IN: control.mailbox.serializer or "json",
    }
    answers: dict[str, Any] = {}
    try:
        control.broadcast(
            "hello",
            arguments,
            connection=consumer.connection,
            reply=True,
            timeout=NEIGHBOUR_REPLY_TIMEOUT_S,
            callback=answers.update,
        )
    except consumer.connection_errors:
        raise
    except Exception as exc:  # noqa: BLE001 - the worker starts with what it has learnt
        logger.warning("This worker may not know all tasks that were revoked: %s", error_text(exc))
    answers.pop(consumer.hostname, None)
    for each in answers.values():
        expired_ids.update(each.get(EXPIRED) if isinstance(each, dict) else None)
    return answers


def _answer_hello(expired_ids: Any, hello: Any, panel: Any, **arguments: Any) -> Any:
    theirs = arguments.pop(EXPIRED, None)
    answer = hello(panel, **arguments)
    if answer is None:  # the worker has received its own command
        return None
    answer[EXPIRED] = list(expired_ids)
    expired_ids.update(theirs)
    return answer


class _Neighbour:
    """A mixin for ``kombu.pidbox.Node``, which would send even an empty answer."""

    def dispatch(self, method: str, arguments: Any = None, *args: Any, **kwargs: Any) -> Any:
        is_of_cyme = method == "hello" and EXPIRED in (arguments or ())
        if is_of_cyme and set(arguments["revoked"]) == set(state.revoked):
            return None
        return super().dispatch(method, arguments, *args, **kwargs)  # type: ignore[misc]


class ForgetExpiredTasks(bootsteps.StartStopStep):  # type: ignore[misc]
    """Celery closes all steps before it writes the state file."""

    ids: Any

    def close(self, _worker: Any) -> None:
        for uuid in list(self.ids):
            state.revoked.discard(uuid)
