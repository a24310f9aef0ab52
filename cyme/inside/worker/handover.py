"""Lets a successor start at once, while a stopping worker finishes its running tasks.

Celery leaves three things as they are until the last task has ended, which may take hours:

* the tasks that the worker took from the broker and did not begin: nobody else gets them;
* the record of revoked tasks (``--statedb``): its file may be locked, and what was revoked last is
  not in it;
* the pid file, beside which no other worker starts.

All three are given up here, so that another worker of the same name can start. The pid file goes
last: once it is gone, the branch may start the successor.

From then on ``cyme.inside.worker.finishing`` reports on the tasks that are left.

A consumer that hangs, for example in a call of the result backend, never gets that far. Its branch
marks such a worker as silent, and a thread then gives up the three things in the consumer's place.

A cold stop kills the tasks that still run. Celery takes a killed greenlet for a success and
acknowledges its message. Here the message stays unacknowledged, as in a prefork pool.
"""

from __future__ import annotations

import atexit
import logging
import os
import threading
from contextlib import suppress
from functools import partial
from queue import Empty
from typing import Any

from celery.worker.request import Request

from cyme.inside.other_user import branch_file, has_branch
from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker.deliveries import queue_of
from cyme.inside.worker.finishing import FinishingReport
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent
from cyme.inside.worker.life.sleeping import sleep
from cyme.inside.worker.passing_on import is_passed_on, pass_on_waiting, waiting_requests
from cyme.inside.worker.rabbitmq import give_back
from cyme.worker_protocol.other_user import SILENT_FILE

logger = logging.getLogger(__name__)

#: How often the thread looks for the branch's mark, in seconds.
MARK_PERIOD_S = 1.0
#: A marked worker has this long to begin its stop by itself, in seconds.
REACTION_S = 3.0


def install(hooks: Hooks) -> None:
    if hooks.do_tasks_share_process and not hooks.is_solo:
        hooks.before_start(_QueuedTasks())
    if hooks.pool_class.is_green:
        hooks.wrap(Request, "cancel", partial(_cancel, hooks.life))
        hooks.wrap(Request, "acknowledge", _acknowledge_unless_killed)
        hooks.on_event(["task-succeeded"], _has_succeeded)
    hooks.on(LifecycleEvent.STOPPING, give_back_waiting)
    hooks.on(LifecycleEvent.DRAINING, partial(release_files, hooks.life))
    # Celery does not list the work of an own Strategy, so the report would deny that there is any.
    can_report = not hooks.is_solo and not any(map(has_own_strategy, hooks.app.tasks.values()))
    if has_branch() and can_report:
        hooks.on(LifecycleEvent.STARTED, partial(_start_stand_in, hooks.life))
        hooks.on(LifecycleEvent.SILENT, partial(release_files, hooks.life))
        hooks.on(LifecycleEvent.SILENT, give_back_to_rabbitmq)


def _start_stand_in(life: Life, worker: Any) -> None:
    threading.Thread(
        target=stand_in, args=(life, worker), name="cyme-handover", daemon=True
    ).start()


def stand_in(life: Life, worker: Any) -> None:
    """Wait until the branch finds the worker silent, and announce that unless the worker reacts.

    A file brings the news, because Python runs no handler of a signal while C code waits.
    """
    mark = str(branch_file(SILENT_FILE.format(pid=os.getpid())))
    while not os.access(mark, os.F_OK):
        sleep(MARK_PERIOD_S)
    sleep(REACTION_S)
    if not (life.is_stopping or life.is_forked):  # a greenlet outlives a fork
        life.announce(LifecycleEvent.SILENT, worker)


def give_back_to_rabbitmq(worker: Any) -> None:
    """Give back the tasks of a silent worker that have not begun, over its idle connection."""
    consumer = worker.consumer
    tasks = getattr(consumer, "task_consumer", None)
    if tasks is None or consumer.connection.transport.driver_type != "amqp":
        return
    waiting = [each.message for each in pass_on_waiting(worker.pool)]
    messages = [(each, queue_of(consumer, each)) for each in waiting]
    # RabbitMQ has delivered more than the consumer has read. Those arrive before the confirmation.
    tasks.on_message = lambda each: messages.append((each, queue_of(consumer, each)))
    tasks.cancel()
    give_back(worker.app, messages)


class _QueuedTasks(Gate):
    """A task may wait inside a pool of threads or greenlets. It either begins or is given back."""

    def admit(self, request: Any) -> bool:
        # One call decides, because another thread may take the task back at any moment.
        return bool(vars(request).setdefault("cyme_may_begin", not is_passed_on(request)))


def _cancel(life: Life, cancel: Any, request: Any, *args: Any, **kwargs: Any) -> Any:
    request.cyme_is_killed = life.is_asked_to_stop  # a lost connection cancels tasks too
    return cancel(request, *args, **kwargs)


def _acknowledge_unless_killed(acknowledge: Any, request: Any) -> None:
    if not getattr(request, "cyme_is_killed", False):
        acknowledge(request)


def _has_succeeded(request: Any, fields: dict[str, Any]) -> bool:
    """Return False for the event of a killed greenlet, which has no runtime."""
    is_killed = getattr(request, "cyme_is_killed", False)
    return not is_killed or fields.get("runtime") is not None


def give_back_waiting(worker: Any) -> None:
    """Give back the tasks that the worker has not begun."""
    if getattr(worker.consumer, "task_consumer", None) is None:
        return  # it has not reached its broker, so it has no tasks
    _keep_sent_jobs(worker.pool)
    try:
        waiting = waiting_requests()
        for request in waiting:  # before the first call of the broker, during which greenlets run
            request.cyme_may_begin = False
        published = _subscriptions(worker.consumer.task_consumer.channel)
        messages = []
        for message in (each.message for each in waiting):
            if message.delivery_info.get("exchange") in published:
                message.ack()  # given back, it would stay in lists that no worker reads
            else:
                messages.append((message, queue_of(worker.consumer, message)))
        # Otherwise the broker would deliver them to this worker again.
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


def release_files(life: Life, worker: Any) -> None:
    """Release the state file and the pid file, so that another worker can start."""
    try:
        if has_branch() and worker.pidlock and worker.pidlock.read_pid() != os.getpid():
            _take_pid_file(worker)  # the branch has started a successor without waiting
        if life.is_cold or hasattr(worker, "cyme_has_let_go"):
            return  # the worker is about to end, or has been silent
        worker.cyme_has_let_go = True
        FinishingReport().start()
        persistence = getattr(worker, "_persistence", None)
        if persistence is not None:
            persistence.save()
            atexit.unregister(persistence.save)
        if worker.pidlock and has_branch():  # any other supervisor waits for that file
            _take_pid_file(worker).release()
    except Exception:  # another worker starts when this one has ended
        logger.exception("No other worker can start beside this one")


def _take_pid_file(worker: Any) -> Any:
    """Take the pid file from Celery, which would remove it at the end."""
    lock = worker.pidlock
    worker.pidlock = None
    atexit.unregister(lock.release)
    return lock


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
    """Finish a Redis channel's pending read, which would otherwise take the next message."""
    if getattr(channel, "_in_poll", None):
        with suppress(Empty):
            channel._brpop_read()  # noqa: SLF001 - as the channel does when it is closed
