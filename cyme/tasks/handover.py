"""Has a worker that stops make room at once, while the tasks that it runs go on to their end.

Celery leaves three things as they are until the last task has ended, which may take hours:

* the tasks that the worker took from the broker and did not begin: nobody else gets them;
* the record of revoked tasks (``--statedb``): its file may be locked, and what was revoked last is
  not in it;
* the pid file, beside which no other worker starts.

All three are given up here, so that another worker of the same name can start. The pid file goes
last: where it is gone and the worker lives, there is room.

From then on ``cyme.tasks.finishing`` reports on the tasks that are left.
"""

from __future__ import annotations

import atexit
import logging
from collections.abc import Iterator
from contextlib import suppress
from queue import Empty
from typing import Any

from celery import bootsteps
from celery.worker import state

from cyme.tasks.deliveries import queue_of
from cyme.tasks.finishing import FinishingReport
from cyme.tasks.rabbitmq import give_back

logger = logging.getLogger(__name__)


def make_room(app: Any) -> None:
    app.steps["worker"].add(Handover)


class Handover(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the worker that stops after its consumer did, and before its pool waits."""

    requires = ("celery.worker.components:Pool",)

    def close(self, worker: Any) -> None:
        """Give back the tasks that the worker has not begun; called first as it stops."""
        if getattr(worker.consumer, "task_consumer", None) is None:
            return  # it has not reached its broker, so it has no tasks
        _keep_sent_jobs(worker.pool)
        try:
            waiting = list(_waiting())
            published = _subscriptions(worker.consumer.task_consumer.channel)
            messages = []
            for message in (each.message for each in waiting):
                if message.delivery_info.get("exchange") in published:
                    message.ack()  # given back, it would stay in lists that no worker reads
                else:
                    messages.append((message, queue_of(worker.consumer, message)))
            # Else the broker would give them to this very worker again.
            worker.consumer.task_consumer.cancel()
            _end_poll(worker.consumer.task_consumer.channel)
            for request in waiting:
                request.acknowledged = True
            # The request's own reject waits for an event loop that does not run any more.
            give_back(worker.app, messages)
        except Exception:  # they are given back as the connection closes, at the latest
            logger.exception(
                "The reserved tasks of this worker could not be returned to their queues yet"
            )

    def stop(self, worker: Any) -> None:
        """Give up what keeps another worker from starting."""
        report = FinishingReport(worker)
        try:
            report.start()
            persistence = getattr(worker, "_persistence", None)
            if persistence is not None:
                persistence.save()
                atexit.unregister(persistence.save)
            if worker.pidlock:
                lock, worker.pidlock = worker.pidlock, None
                atexit.unregister(lock.release)
                lock.release()
        except Exception:  # another worker starts when this one has ended
            logger.exception("No other worker can start beside this one")
        report.send_events_at_once()


def _keep_sent_jobs(pool: Any) -> None:
    """Keep track of the tasks that a prefork process has been sent and has not yet confirmed.

    Celery forgets them as it stops. The process would run such a task, nothing would acknowledge
    it, and the next worker would run it again.
    """
    jobs = getattr(getattr(pool, "_pool", None), "_cache", {})
    for job in tuple(jobs.values()):
        if getattr(job, "_write_to", None) is not None:
            job.discard = lambda: None


def _subscriptions(channel: Any) -> set[str]:
    """Return the fanout exchanges whose messages Redis publishes to this worker alone."""
    return set(getattr(channel, "_fanout_to_queue", ()))


def _end_poll(channel: Any) -> None:
    """End what a channel of Redis waits for: the next message would come to it, and stay there."""
    if getattr(channel, "_in_poll", None):
        with suppress(Empty):
            channel._brpop_read()  # noqa: SLF001 - as the channel does when it is closed


def _waiting() -> Iterator[Any]:
    """Find the tasks that the pool has not seen: they wait for room in it, or for their time."""
    for request in tuple(state.reserved_requests):
        if request not in state.active_requests and request._apply_result is None:  # noqa: SLF001 - nothing else tells
            yield request
    for request in tuple(getattr(state, "scheduled_requests", ())):
        if request not in state.reserved_requests:
            yield request
