"""What the awkward application does in a run.

A scenario is a generator. It yields the moment at which it wants to go on, so all scenarios share
the workers and their restarts. It waits for what a plain worker does, and asserts nothing.
"""

from datetime import UTC, datetime
from enum import Enum, auto

from celery import chain, chord, group

from tests.parity.awkward import PROCESSES_MAX
from tests.parity.runs import BOTH_WORKERS, POOL, RESERVED


class Moment(Enum):
    #: ``main`` is busy. The side uses its feature while the tasks that are sent now wait.
    BUSY = auto()
    FREE = auto()
    #: The same again, with empty queues and a worker that stays.
    BUSY_AGAIN = auto()
    FREE_AGAIN = auto()
    #: The same again, for one task that kills ``main``.
    DOOMED = auto()
    RECOVERED = auto()
    #: All workers have stopped, and ``main`` has started again.
    RESTARTED = auto()


SCENARIOS = []


def scenario(function):
    SCENARIOS.append(function)
    return function


def play(run, side):
    """Play all scenarios on the workers of a side, and return the record."""
    waiting = {each(run): None for each in SCENARIOS}

    def reach(moment):
        for each, wanted in waiting.items():
            if wanted is moment:
                waiting[each] = next(each, "ended")

    reach(None)
    with side.busy(RESERVED):
        reach(Moment.BUSY)
        side.interfere()
    side.await_earlier_workers()
    reach(Moment.FREE)
    side.drain()
    with side.busy():
        reach(Moment.BUSY_AGAIN)
    reach(Moment.FREE_AGAIN)
    side.drain()
    with side.busy():
        reach(Moment.DOOMED)
    side.recover()
    reach(Moment.RECOVERED)
    side.drain()
    side.restart()
    reach(Moment.RESTARTED)
    side.drain()
    assert set(waiting.values()) == {"ended"}
    return run.record(side.kill)


def _expired():
    """Return options with which the worker, and not RabbitMQ, finds that a task has expired."""
    return {"headers": {"expires": datetime(2020, 1, 1, tzinfo=UTC).isoformat()}}


@scenario
def outcomes(run):
    yield Moment.BUSY
    labels = [
        run.send(f"outcomes/{task} {action}", task, action, 7, headers={"tenant": "acme"})
        for task in ("early", "late")
        for action in ("return", "fail", "replace")
    ]
    run.send("outcomes/ignore", "late", "ignore")
    labels.append(run.send("outcomes/unknown", "nobody knows"))
    labels.append(run.send("outcomes/compressed", "early", "return", "é", compression="gzip"))
    labels.append(run.send("outcomes/properties", "late", app_id="web", shadow="other name"))
    labels.append(run.send("outcomes/process", "early", "describe process"))
    labels.append(run.send_in_first_protocol("outcomes/first protocol", "late"))
    run.send("outcomes/unserved", "early", queue="unserved")
    for _ in range(2):
        run.send("outcomes/sent twice", "early")
    yield Moment.FREE
    run.ends(*labels)
    run.runs("outcomes/ignore")
    run.runs("outcomes/sent twice", times=2)


@scenario
def first_in_first_out(run):
    yield Moment.BUSY
    labels = [run.send(f"fifo/{number}", "early", queue="bulk") for number in range(6)]
    yield Moment.FREE
    run.ends(*labels)
    run.note_order("fifo")


@scenario
def retries(run):
    yield Moment.BUSY
    labels = [
        run.send(f"retries/{task} {times}", task, "retry", times, priority=3, queue="bulk")
        for task in ("early", "late")
        for times in (2, 9)
    ]
    yield Moment.FREE
    run.ends(*labels)


@scenario
def countdowns(run):
    yield Moment.BUSY
    labels = [run.send(f"countdowns/{task}", task, countdown=1) for task in ("early", "late")]
    yield Moment.FREE
    run.ends(*labels)
    run.ends(run.send("countdowns/not due yet", "early", countdown=1))


@scenario
def distant_countdown(run):
    """The worker keeps this task through all its restarts."""
    run.send("distant/kept", "late", countdown=3600, queue="later")
    yield Moment.RESTARTED


@scenario
def rate_limit(run):
    yield Moment.BUSY
    labels = [run.send(f"rate/{number}", "paced", queue="bulk") for number in range(3)]
    yield Moment.FREE
    run.ends(*labels)
    run.note_order("rate")


@scenario
def expiry(run):
    run.ends(run.send("expiry/id used again", "early", **_expired()))
    yield Moment.BUSY
    run.send("expiry/at the worker", "early", **_expired())
    run.send("expiry/in time", "early", expires=3600)
    run.send("expiry/in the queue", "early", expires=0.1)
    run.outlives(0.5)
    yield Moment.FREE
    run.ends("expiry/at the worker", "expiry/in time")
    yield Moment.RECOVERED
    run.ends(run.send("expiry/recent id used again", "early", **_expired()))
    yield Moment.RESTARTED
    run.runs(*[run.send(f"expiry/{name} used again", "early") for name in ("id", "recent id")])


@scenario
def revokes(run):
    run.revoke("revokes/before it is sent")
    run.revoke("revokes/before a restart")
    if POOL != "threads":
        run.runs(run.send("revokes/running", "late", "hang"))
        run.until("it is active", lambda: run.held("revokes/running") == "active")
        run.revoke("revokes/running", terminate=True)
        run.drain()
    yield Moment.BUSY
    run.revoke(run.send("revokes/waiting", "early"))
    run.revoke(run.send("revokes/with a countdown", "late", countdown=1))
    # Celery's revoke takes ids of tasks, so the id of a group revokes nothing.
    members = [run.signature(f"revokes/member {number}", "early") for number in range(2)]
    run.revoke(group(members, app=run.app).apply_async().id)
    yield Moment.FREE
    run.send("revokes/before it is sent", "early")
    run.ends(run.send("revokes/witness", "late", countdown=1), *(each.id for each in members))
    yield Moment.RESTARTED
    run.send("revokes/before a restart", "early")


@scenario
def revokes_by_stamp(run):
    yield Moment.BUSY_AGAIN
    for tenant in ("gone", "paying"):
        stamps = {"stamped_headers": ["tenant"], "tenant": tenant}
        run.send(f"stamps/{tenant}", "late", **stamps)
    run.app.control.revoke_by_stamped_headers({"tenant": "gone"}, reply=True, **BOTH_WORKERS)
    yield Moment.FREE_AGAIN
    run.ends("stamps/gone", "stamps/paying")


@scenario
def worker_signals(run):
    yield Moment.BUSY_AGAIN
    labels = [run.send("signals/runs", "early"), run.send("signals/expired", "early", **_expired())]
    run.revoke(run.send("signals/revoked", "early"))
    yield Moment.FREE_AGAIN
    run.ends(*labels)


@scenario
def rejects(run):
    yield Moment.BUSY
    once = [run.send(f"rejects/dead {number}", "late", "reject") for number in range(3)]
    once.append(run.send("rejects/from bulk", "late", "reject", queue="bulk"))
    once.append(run.send("rejects/too late", "early", "reject"))
    once.append(run.send("rejects/failure", "stubborn", "fail"))
    run.send("rejects/requeued", "late", "requeue")
    yield Moment.FREE
    run.runs(*once)
    run.ends("rejects/requeued")


@scenario
def time_limits(run):
    yield Moment.BUSY_AGAIN
    soft = run.send("time limits/soft", "late", "hang", queue="aux", soft_time_limit=2)
    hard = run.send("time limits/hard", "late", "hang", queue="aux", time_limit=2)
    yield Moment.FREE_AGAIN
    run.ends(soft, hard)


@scenario
def lost_processes(run):
    if POOL != "prefork":
        return
    yield Moment.BUSY
    tasks = ("early", "late", "stubborn")
    labels = [run.send(f"lost process/{task}", task, "kill process") for task in tasks]
    yield Moment.FREE
    run.ends(*labels)


@scenario
def lost_worker(run):
    yield Moment.DOOMED
    run.send("lost worker/late", "late", "kill worker", queue="bulk", priority=run.priority(0))
    yield Moment.RECOVERED
    if run.is_amqp or run.is_managed:  # else Redis keeps it until its visibility timeout
        run.ends("lost worker/late")


@scenario
def workflows(run):
    def step(name, *args, task="early"):
        return run.signature(f"workflows/{name}", task, *args)

    def follower(name):
        return step(name, task="follow")

    yield Moment.BUSY
    chain(step("1", "return", 1), follower("2"), follower("3"), app=run.app).apply_async()
    broken = chain(step("broken", "fail"), follower("never"), app=run.app)
    broken.apply_async(link_error=run.app.signature("mourn", task_id="workflows/errback"))
    header = [step("a", "return", "a"), step("b", "retry", 1, task="late")]
    chord(header, follower("callback"), app=run.app).apply_async()
    header = [step("c", "return", "c"), step("d", "fail", task="late")]
    chord(header, follower("no callback"), app=run.app).apply_async()
    yield Moment.FREE
    run.ends(*(f"workflows/{name}" for name in ("3", "broken", "callback", "no callback")))
    run.runs("workflows/broken errback")


@scenario
def own_strategy(run):
    yield Moment.BUSY
    labels = [run.send(f"strategy/{number}", "paired", queue="aux") for number in range(4)]
    run.runs(*labels)
    run.note_order("strategy")


@scenario
def priorities(run):
    yield Moment.BUSY_AGAIN
    labels = [
        run.send(f"priorities/{urgency} {name}", "early", priority=run.priority(urgency))
        for name in "ab"
        for urgency in (0, 6, 3)
    ]
    yield Moment.FREE_AGAIN
    run.ends(*labels)
    run.note_order("priorities")


@scenario
def order_of_queues(run):
    yield Moment.BUSY_AGAIN
    labels = [
        run.send(f"queues/{queue} {number}", "stubborn", queue=queue)
        for queue in ("bulk", "urgent")
        for number in range(3)
    ]
    yield Moment.FREE_AGAIN
    run.ends(*labels)
    if not run.is_amqp:  # RabbitMQ serves queues in no fixed order
        run.note_order("queues")


@scenario
def delivery_limit(run):
    if run.is_amqp:
        yield Moment.BUSY_AGAIN
        run.send("delivery limit/poison", "late", "requeue for ever", queue="strict")
        yield Moment.FREE_AGAIN
        run.runs("delivery limit/poison", times=3)
        run.drain(["strict"])


@scenario
def own_autoscaler(run):
    yield Moment.FREE_AGAIN
    with run.gate("aux.gate") as gate:
        labels = [
            run.pace("unlimited", "wait", gate, queue="aux") for _ in range(PROCESSES_MAX + 1)
        ]
        run.until("the pool grows", lambda: sum(map(run.times, labels)) >= PROCESSES_MAX)
        run.until("all are received", lambda: run.held(labels[-1]))
        (aux,) = (its for node, its in run.inspect().stats().items() if node.startswith("aux"))
        run.note("autoscaler: processes", aux["autoscaler"]["current"])
    run.ends(*labels)
