"""An application of awkward tasks, which write what they do into a journal.

A run copies this file into a directory of its own, beside ``settings.json``. Each task's id is its
label. A task's first argument names what it does, so that one limit covers many kinds of tasks.
"""

import gc
import json
import os
import resource
import signal
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

from celery import Celery, signals
from celery.exceptions import Ignore, Reject
from celery.worker.autoscale import Autoscaler
from celery.worker.request import Request
from kombu import Exchange, Queue

#: The queues of the worker ``main``, in the order of their priority and not of their names.
MAIN_QUEUES = ("urgent", "bulk", "later")
#: The processes that the application's own autoscaler allows.
PROCESSES_MAX = 4


def queues_of(*, quorum):
    """Return the queues by their names. No routing key is the name of its queue."""

    def queue(name, **arguments):
        arguments["x-dead-letter-exchange"] = "dead"
        return Queue(name, Exchange("tasks"), f"to.{name}", queue_arguments=arguments)

    queues = {name: queue(name) for name in ("bulk", "later", "aux", "unserved")}
    queues["urgent"] = queue("urgent", **{"x-max-priority": 9})
    if quorum:
        queues["strict"] = queue("strict", **{"x-queue-type": "quorum", "x-delivery-limit": 2})
    return queues


def configured(app, *, broker, backend, quorum):
    app.conf.update(
        broker_url=broker,
        result_backend=backend,
        broker_transport_options={"queue_order_strategy": "priority", "confirm_publish": True},
        task_queues=list(queues_of(quorum=quorum).values()),
        task_default_queue="urgent",
        worker_concurrency=1,
        worker_prefetch_multiplier=2,
        worker_autoscaler="awkward:CarefulAutoscaler",
        worker_lost_wait=1.0,
    )


app = Celery("awkward", set_as_current=__name__ == "awkward")
if __name__ == "awkward":  # in a worker; the tests import this module for its queues
    settings = json.loads(Path(__file__).with_name("settings.json").read_text())
    PLACE = Path(settings.pop("place"))
    # One quorum queue makes Celery drop global QoS, so only the worker that needs it declares it.
    configured(app, **settings, quorum=os.environ["AWKWARD_QUORUM"] == "yes")


def note(label, **facts):
    with (PLACE / "journal").open("a") as journal:
        journal.write(json.dumps({"label": label, **facts}) + "\n")


def note_run(request, *args):
    """Note that a task runs, with all that it can see of its message."""
    delivery = request.delivery_info
    eta = request.eta and datetime.fromisoformat(request.eta)
    note(
        request.id,
        args=args,
        retries=request.retries,
        has_eta=bool(eta),
        is_early=bool(eta and datetime.now(UTC) < eta),
        exchange=delivery["exchange"],
        routing_key=delivery["routing_key"],
        priority=delivery["priority"] or 0,
        redelivered=bool(delivery["redelivered"]),
        headers=request.headers or {},
        app_id=(request.properties or {}).get("app_id"),
        has_expiry=bool(request.expires),
    )


def is_first_time(request):
    mark = PLACE / f"{request.id.replace('/', '-')}.seen"
    was_seen = mark.exists()
    mark.touch()
    return not was_seen


def wait_while(gate):
    while (PLACE / gate).exists():
        time.sleep(0.02)


def act(task, action="return", value=None):
    request = task.request
    note_run(request, action, value)
    if request.hostname.startswith("main"):
        wait_while("main.gate")
    return ACTIONS[action](task, value)


def _raise(error):
    raise error


def _retry(task, times):
    if task.request.retries < times:
        raise task.retry(countdown=0.2, max_retries=2, exc=KeyError("again"))


def _requeue(task, _):
    if is_first_time(task.request):
        raise Reject(requeue=True)


def _kill_process(task, _):
    if is_first_time(task.request):
        os.kill(os.getpid(), signal.SIGKILL)


def _kill_worker(task, _):
    if is_first_time(task.request):
        os.killpg(0, signal.SIGKILL)


def _describe_process(*_):
    """Return what a task, and each program that it starts, inherits from its worker."""
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return {
        "umask": status["Umask"].strip(),
        # The signals from 32 on include those of the C library.
        "blocked and ignored": [int(status[name], 16) % 2**31 for name in ("SigBlk", "SigIgn")],
        "open files": resource.getrlimit(resource.RLIMIT_NOFILE),
        "niceness": os.nice(0),
        "collects garbage": (gc.isenabled(), gc.get_threshold()),
        "is in its directory": Path("awkward.py").exists(),
        "is celery": "celery" in sys.argv[0],
        "has gevent": "gevent.monkey" in sys.modules,
        "stdout": type(sys.stdout).__name__,
    }


ACTIONS = {
    "describe process": _describe_process,
    "return": lambda _, value: value,
    "fail": lambda *_: _raise(ValueError("awkward")),
    "ignore": lambda *_: _raise(Ignore()),
    "reject": lambda *_: _raise(Reject(requeue=False)),
    "requeue for ever": lambda *_: _raise(Reject(requeue=True)),
    "requeue": _requeue,
    "retry": _retry,
    "wait": lambda _, gate: wait_while(gate),
    "hang": lambda *_: time.sleep(3600),
    "replace": lambda task, value: task.replace(early.si("return", value)),
    "kill process": _kill_process,
    "kill worker": _kill_worker,
}


class NotingRequest(Request):
    def on_failure(self, exc_info, *args, **kwargs):
        note(f"{self.id} on_failure")
        return super().on_failure(exc_info, *args, **kwargs)

    def on_timeout(self, soft, timeout):
        note(f"{self.id} on_timeout")
        return super().on_timeout(soft, timeout)


def in_pairs(task, app, consumer, **_):
    """A strategy like that of celery-batches: it collects requests, and bypasses the pool."""
    waiting = []

    def on_message(message, body, ack, reject, callbacks, **_):
        waiting.append(Request(message, on_ack=ack, on_reject=reject, app=app, task=task))
        if len(waiting) == 1:
            consumer.qos.increment_eventually()
            return
        consumer.qos.decrement_eventually()
        while waiting:
            request = waiting.pop(0)
            note(request.id)
            request.acknowledge()

    return on_message


class CarefulAutoscaler(Autoscaler):
    @property
    def qty(self):
        return min(super().qty, PROCESSES_MAX)


def _note_signal(name, request):
    if request.id.startswith("signals/"):
        note(f"{request.id} {name}")


if __name__ == "awkward":
    for each in (signals.task_received, signals.task_revoked):
        each.connect(lambda request, signal, **_: _note_signal(signal.name, request), weak=False)


def _task(name, **options):
    return app.task(name=name, bind=True, shared=False, **options)


early = _task("early")(act)
late = _task("late", acks_late=True, Request=NotingRequest)(act)
stubborn = _task(
    "stubborn", acks_late=True, reject_on_worker_lost=True, acks_on_failure_or_timeout=False
)(act)
unlimited = _task("unlimited")(act)
paced = _task("paced", rate_limit="5/s")(act)
paired = _task("paired", Strategy="awkward:in_pairs")(act)


@_task("follow")
def follow(task, earlier):
    """The link of a chain, or the callback of a chord."""
    note_run(task.request, earlier)
    return [earlier]


@_task("mourn")
def mourn(_task, failed_id):
    note(f"{failed_id} errback")


@_task("occupy", acks_late=True)
def occupy(task):
    """Keep the one process of ``main`` busy, and take much memory on request."""
    note(task.request.id)
    ballast = b""
    while (PLACE / "main.gate").exists():
        if not ballast and (PLACE / "swell").exists():
            ballast = b"x" * 300_000_000
        time.sleep(0.02)
