"""Causes beyond one queue's workers: subtasks, slots, refusals, strangers, backends, workflows."""

from uuid import UUID

import pytest

from cyme.models.broker import REDIS
from cyme.models.inspection import RedisInfo, StrayQueue
from cyme.models.limits import TaskLimit
from cyme.models.running_workers import Presence, RunningWorker
from cyme.models.status import InstanceState
from cyme.models.task_events import EXPIRED, Follower, TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.doubled_runs import beats_behind
from cyme.watching.diagnosis.rules.findings import Cause, alert_of
from cyme.watching.diagnosis.rules.inputs import (
    BackendFault,
    DoubledSchedule,
    DoubledTask,
    NameFacts,
    TroubledTask,
)
from cyme.watching.ledger.outcomes import NameOutcomes
from cyme.worker_protocol.additions import DISABLED
from tests.rules.diagnosis.builders import (
    NOW,
    active,
    counted,
    down,
    facts,
    looks,
    reserved,
    rising,
    scheduled,
    unrun,
    worker,
)

UNKNOWN = "NotRegistered('bill')"
REST = (Follower("t10", "ship"), Follower("t11", "thank"))
CALLBACK = (Follower("t10", "total", is_callback=True),)
FIVE = {"slots": 5}
BACKEND = BackendFault(url="redis://r/1", fault="Connection refused", app="shop", instances=("w1",))


def idle(*workers, **more):
    return facts(*(workers or (worker(),)), depth=0, **more)


def stranger(**given):
    known = {"state": Presence.RUNNING, "queues": ("orders",), "shared_queues": ("orders",)}
    return (RunningWorker(node="old@m", broker="", seen_at=NOW, pid=7, **known | given),)


def stray(**given):
    return (StrayQueue(name="orders", location="database 2", depth=3, **given),)


def of_bank(app="bank", **more):
    return worker("w2", has={"registered": ("bill",)}, app=app, **more)


SIX = [reserved(str(number)) for number in range(6)]

STUCK = {
    "long tasks delay those of another name, which the worker has taken": (
        idle(worker("w1", *(active(16.0, "report", it) for it in "ab"), *SIX, has={"slots": 2})),
        Cause.SLOTS_BUSY, "Both slots are busy with report for 16 s, and 6 more wait.",
    ),
    "a task hangs beside a free slot": (
        idle(worker("w1", active(600.0), has=FIVE), usual_s={"mail": 1.0}),
        Cause.TASK_HANGS, "mail runs much longer than usual on w1.",
    ),
    "one task after the other hangs, beside free slots": (
        idle(worker("w1", *(active(90.0, uuid=n) for n in "abc"), has=FIVE), usual_s={"mail": 1.0}),
        Cause.TASK_HANGS, "mail runs much longer than usual on w1.",
    ),
    "the stack shows that a task waits for a result": (
        facts(worker("w1", active(11.0)), awaiting={"t1"}),
        Cause.SUBTASK_DEADLOCK, "The only slot is busy with mail, waiting for the results",
    ),
    "each task that runs has sent one that has not begun": (
        idle(worker("w1", active(40.0), reserved()), parents={"t1"}),
        Cause.SUBTASK_DEADLOCK, "subtasks that have no free slot",
    ),
    "the prefetch count is below the slots": (
        facts(worker("w1", active(0.5), has=FIVE | {"prefetch": 1}), queue={"depth_before": 5}),
        Cause.SLOTS_UNUSED, "w1 uses 1 of its 5 slots, although tasks of orders wait.",
    ),
    "a worker with free slots has taken nothing for a while": (
        facts(worker("w1", active(9.0), has=FIVE, took_s=9.0), queue={"depth_before": 5}),
        Cause.SLOTS_UNUSED, "1 of its 5 slots",
    ),
    "a pool does not grow for the tasks that it has taken": (
        idle(worker("w1", active(60.0), reserved(), has=FIVE, took_s=60.0)),
        Cause.SLOTS_UNUSED, "1 of its 5 slots",
    ),
    "short tasks come faster than they go": (
        facts(worker("w1", reserved()), depth=900, queue={"is_growing": True, "per_minute": 99.0}),
        Cause.SLOTS_BUSY, (
            "busy with short tasks, and 901 more wait. Tasks arrive faster than they finish."
        ),
    ),
    "a worker without events falls behind": (
        facts(worker("w1", active(1.0), is_heard=False), queue={"is_growing": True}),
        Cause.SLOTS_BUSY, "Tasks arrive faster than they finish.",
    ),
    "a worker's process is stopped": (
        facts(worker(answers=False, took_s=60.0), queue={"depth_before": 5}),
        Cause.INSTANCE_NOT_RUNNING, "w1 does not answer, and takes no tasks from orders.",
    ),
    "more tasks come than a rate limit lets start": (
        idle(
            worker(has={"rate_limits": {"mail": "1/h"}}, seen=(reserved(),)),
            progress=counted(1, 1, 2, 2, 3),
        ),
        Cause.PREFETCH_FULL, "The rate limit of mail (1/h) slows down w1.",
    ),
    "a task rejects itself for ever": (
        idle(tasks=(TroubledTask(uuid="t9", name="mail", instance="w1", starts=40),)),
        Cause.TASK_LOOPS, "is requeued repeatedly",
    ),
    "the serializer is not accepted": (
        idle(not_run=(unrun("ContentDisallowed('pickle')"),)),
        Cause.MESSAGE_REFUSED, "w1 refuses messages of mail: it does not accept their serializer.",
    ),
    "a message is no task": (
        idle(not_run=(unrun("UnknownMessage()", ""),)),
        Cause.MESSAGE_REFUSED, "w1 refuses messages: they are not valid tasks.",
    ),
    "tasks expire": (
        idle(not_run=(unrun(EXPIRED),)), Cause.TASKS_EXPIRED, "w1 discards mail",
    ),
    "two apps share a queue": (
        idle(worker(), of_bank(), not_run=(unrun(UNKNOWN, "bill", queue=""),)),
        Cause.QUEUE_SHARED, (
            "The apps bank and shop share the queue orders: w1 of shop receives bill"
        ),
    ),
    "one worker of an app runs older code": (
        idle(worker(), of_bank(app="shop"), not_run=(unrun(UNKNOWN, "bill"),)),
        Cause.TASK_NOT_REGISTERED, "w1 does not know the task bill",
    ),
    "an id has succeeded twice": (
        idle(
            names=(NameFacts(name="mail", app="shop", queue="orders", outcomes=NameOutcomes()),),
            doubled_tasks=(DoubledTask(uuid="t9", name="mail"),),
        ),
        Cause.TASKS_DOUBLED, "1 task of mail succeeded twice",
    ),
    "a chain has failed": (
        idle(not_run=(unrun("KeyError()", followers=REST),) * 2),
        Cause.WORKFLOW_BROKEN, "mail has failed, so the rest of its chain is not sent: ship and",
    ),
    "a chord has failed": (
        idle(not_run=(unrun("KeyError()", followers=CALLBACK),)),
        Cause.WORKFLOW_BROKEN, "the callback of its chord is not sent: total.",
    ),
    "the result backend is down, which keeps the slots busy": (
        facts(worker("w1", active(60.0)), backends=(BACKEND,)),
        Cause.RESULT_BACKEND_DOWN, "redis://r/1, cannot be used: Connection refused.",
    ),
    "an unmanaged worker competes": (
        idle(unmanaged=stranger(taken=3)),
        Cause.UNMANAGED_WORKER, "old@m, a worker that Cyme does not manage, takes tasks from",
    ),
    "an unmanaged worker throws tasks away": (
        facts(unmanaged=stranger(failures={"NotRegistered": 401}), kind=REDIS),
        Cause.UNMANAGED_WORKER, "discards",
    ),
    "an unmanaged worker runs a beat": (
        idle(unmanaged=stranger(), beats={"old@m"}, has_schedules=True),
        Cause.UNMANAGED_WORKER, "sent twice",
    ),
    "a beat sends the task of a schedule too": (
        idle(doubled=(DoubledSchedule(app="shop", name="often", task="mail", period_s=5.0),)),
        Cause.BEAT_DOUBLED, "The schedule often runs twice: a beat sends mail too.",
    ),
    "two beats send the entries of the application": (
        idle(doubled=(DoubledSchedule(app="shop", task="mail", period_s=5.0, beats=2),)),
        Cause.BEAT_DOUBLED, "mail is sent 2 times every 5 s: more than one beat is running.",
    ),
    "tasks of the app wait in another database, while others are done": (
        idle(strays=stray(task="mail"), known_tasks={"mail"}, queue={"done_lately": 9}),
        Cause.SENT_ELSEWHERE, "Tasks wait in database 2",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", STUCK)
def test_the_cause_is_named_first(name):
    known, cause, reason = STUCK[name]
    first = diagnose(known).findings[0]
    assert (first.cause, reason in first.reason) == (cause, True), first
    assert first.command
    assert first.evidence


EVICTED = RedisInfo(evicted=9, policy="allkeys-lru")
SLOW = TaskLimit(task="mail", rate="1/m")

WELL = {
    "a first batch of long tasks": idle(
        worker("w1", active(64.0), active(64.0, uuid="b"), *SIX, has={"slots": 2})
    ),
    "a batch of long tasks drains evenly": facts(
        worker("w1", active(64.0)), usual_s={"mail": 65.0},
        queue={"oldest_s": 200.0, "in_rate": 0.0, "out_rate": 0.0},
    ),
    "a task has just retried itself": idle(
        worker("w1", active(0.1), scheduled(1.0, "t1")), kind=REDIS
    ),
    "the scaler wakes an app": facts(
        down(InstanceState.STOPPED), queue={"workers_max": 2, "oldest_s": 5.0}
    ),
    "the scaler adds workers": facts(
        worker("w1", active(0.1)), depth=9000, queue={"is_growing": True, "workers_max": 4}
    ),
    "a worker restarts": facts(replace(down(InstanceState.STOPPING), state_s=3.0)),
    "Redis evicts only keys that expire": idle(
        drops=looks(RedisInfo(), RedisInfo(evicted=9, policy="volatile-lru"))
    ),
    "Redis evicted keys long ago": idle(drops=looks(RedisInfo(), EVICTED, EVICTED, every_s=700.0)),
    "Redis evicted keys before the first look": idle(drops=looks(EVICTED, EVICTED)),
    "Redis restarts while nothing waits": idle(
        drops=looks(RedisInfo(), RedisInfo(empty_start_s=5), depth=0)
    ),
    "Redis has no persistence, and keeps running": idle(
        drops=looks(RedisInfo(empty_start_s=5), RedisInfo(empty_start_s=35))
    ),
    "one large input takes long beside free slots": idle(
        worker("w1", active(90.0), has=FIVE), usual_s={"mail": 0.2}
    ),
    "a batch waits for its limit": idle(limits=(rising(SLOW, counts=(500, 900, 899, 898)),)),
    "a limit's backlog shrinks": idle(limits=(rising(SLOW, counts=(10, 40, 70, 50)),)),
    "limited tasks wait for a worker": idle(limits=(rising(SLOW, ready=60),)),
    "tasks of half a minute drain": facts(
        worker("w1", active(25.0), *SIX), depth=90, usual_s={"mail": 30.0}
    ),
    "one task waits behind the first of its name": idle(worker("w1", active(20.0), reserved())),
    "a task is slow, as others of its name were": idle(
        worker("w1", active(90.0), has=FIVE), usual_s={"mail": 1.0}, longest_s={"mail": 80.0}
    ),
    "a task of very uneven run times keeps others for half a minute": idle(
        worker("w1", active(25.0), reserved()),
        worker("w2"),
        usual_s={"mail": 0.5},
        longest_s={"mail": 5.0},
    ),
    "a task of very uneven run times takes three times as long as any before": idle(
        worker("w1", active(125.0), reserved()),
        worker("w2"),
        usual_s={"mail": 0.5},
        longest_s={"mail": 41.0},
    ),
    "a worker holds a task until an ordinary one ends": idle(
        worker("w1", active(12.0), reserved()), worker("w2"), usual_s={"mail": 15.0}
    ),
    "a task that has just begun has sent another": idle(
        worker("w1", active(2.0), reserved()), parents={"t1"}
    ),
    "a slot is free between two tasks": facts(
        worker("w1", active(0.1), has=FIVE), queue={"depth_before": 5}
    ),
    "a pool is growing": idle(worker("w1", active(60.0), reserved(), has=FIVE, took_s=1.0)),
    "a worker is slow to answer for a moment": facts(worker(answers=False, took_s=1.0)),
    "a solo worker gets through its queue": facts(
        worker(answers=False, is_silent=True), queue={"per_minute": 60.0}
    ),
    "a rate limit lets the tasks through within a minute": idle(
        worker(has={"rate_limits": {"mail": "10/m", "x": "?"}}, seen=(*SIX, reserved(name="x")))
    ),
    "the only worker is starting": facts(replace(down(InstanceState.STARTING), state_s=3.0)),
    "the only worker loads a slow application": facts(
        replace(down(InstanceState.STARTING), state_s=70.0, loading_s=60.0)
    ),
    "tasks wait for their ETA": idle(worker("w1", active(60.0), scheduled(9.0))),
    "the worker knows the task by now": idle(not_run=(unrun("NotRegistered('mail')"),)),
    "the apps have their own queues by now": idle(
        worker(queues=("mails",)), of_bank(), not_run=(unrun(UNKNOWN, "bill"),)
    ),
    "the worker was restarted since it refused": idle(
        replace(worker(), state_s=5.0), not_run=(unrun("DecodeError()", at_s=60.0),)
    ),
    "one task in a hundred expires": idle(not_run=(unrun(EXPIRED, succeeded_since=99),)),
    "chains fail now and then": idle(not_run=(unrun("E()", followers=REST, is_usual=True),)),
    "somebody cancelled a chain": idle(not_run=(unrun("", followers=REST, is_revoked=True),)),
    "an unmanaged worker alone serves the queue": facts(
        unmanaged=stranger(taken=3), kind=REDIS
    ),
    "an unmanaged worker has ended": idle(unmanaged=stranger(state=Presence.GONE, taken=3)),
    "another database has its own workers": idle(strays=stray(has_workers=True)),
    "another database has another app's tasks": idle(strays=stray(task="other")),
    "another virtual host has messages, and this queue works": idle(
        strays=stray(), queue={"done_lately": 9}
    ),
}  # fmt: skip


@pytest.mark.parametrize(
    "unlisting",
    [worker(answers=False), worker(has={"registered": ()}), down(InstanceState.STARTING)],
)
@pytest.mark.parametrize(("state_s", "is_named"), [(5.0, False), (90.0, True)])
def test_a_restart_revives_no_unknown_task_of_earlier_code(unlisting, state_s, is_named):
    seen = idle(replace(unlisting, state_s=state_s), not_run=(unrun(UNKNOWN, "bill", at_s=60.0),))
    causes = {each.cause for each in diagnose(seen).findings}
    assert (Cause.TASK_NOT_REGISTERED in causes) == is_named


@pytest.mark.parametrize("name", WELL)
def test_nothing_is_found_where_all_is_well(name):
    assert diagnose(WELL[name]).findings == ()


def test_the_state_counts_the_tasks_in_the_queue_and_at_workers():
    found = diagnose(facts(worker("w1", active(1.0), *SIX), depth=2))
    assert found.state == "8 tasks of orders wait: 2 in the queue, 6 reserved by workers."


@pytest.mark.parametrize(
    ("ages_s", "version", "beats"),
    [
        ((10, 70, 130, 190), 4, 1),
        ((10, 70, 130, 190), 5, 0),
        ((10, 70, 130), 4, 0),
        ((10, 70, 100, 190), 4, 0),
        ((300, 360, 420, 480), 4, 0),
        ((10, 10, 70, 70, 130, 130, 190, 190), 4, 2),
        ((10, 35, 70, 95, 130, 155, 190, 215, 250), 4, 2),
        ((10, 35, 70, 130, 190, 250, 310, 370), 4, 0),  # somebody has sent it by hand
        (range(0, 600, 2), 4, 0),
    ],
)
def test_a_beat_shows_as_tasks_at_the_period_of_a_schedule(ages_s, version, beats):
    tasks = [
        SeenTask(str(UUID(int=age, version=version)), TaskEventKind.RECEIVED, received_at=NOW - age)
        for age in ages_s
    ]
    assert beats_behind(tasks, 60.0, NOW) == beats


def test_a_stopped_instance_for_which_nothing_waits_is_no_finding():
    found = diagnose(idle(down(InstanceState.STOPPED), instances=("w1",)))
    assert (found.stuck, found.summary) == (False, "w1 is stopped. orders is empty.")


@pytest.mark.parametrize("is_usual", [True, False])
def test_a_task_that_was_never_sent_names_the_one_that_failed_before_it(is_usual):
    failed = unrun("KeyError()", followers=REST, is_usual=is_usual)
    found = diagnose(idle(not_run=(unrun(EXPIRED, uuid="x"), failed), task="t11"))
    assert found.state.startswith("It was never sent. mail has failed")
    assert [each.command for each in found.findings] == ([] if is_usual else ["cyme continue t9"])


def countdowns(count, *others, in_s=900.0, more=(), **known):
    """A worker with a prefetch count of 4, which Celery has raised for each countdown."""
    tasks = [scheduled(in_s, str(number)) for number in range(count)]
    blocked = worker("w1", *others, *tasks, has={"prefetch": 4 + count, "slots": 2})
    queue = {"depth_before": 1, "per_minute": 5.0} | known.pop("queue", {})
    return diagnose(facts(blocked, *more, depth=1, queue=queue, **known)).findings


def test_countdowns_block_a_worker_without_global_qos():
    (found,) = countdowns(4)
    assert (found.cause, found.instances) == (Cause.PREFETCH_FULL, ("w1",))
    assert "RabbitMQ gives it at most 4 messages" in found.evidence[1].text
    assert countdowns(3, active(1.0))[0].cause is Cause.PREFETCH_FULL


def test_countdowns_are_no_finding_while_the_worker_has_room_or_will_soon():
    assert not countdowns(3)
    assert not countdowns(3, active(1.0, is_acknowledged=True))
    assert not countdowns(4, in_s=2.0)
    assert not countdowns(4, kind=REDIS)
    assert not countdowns(4, queue={"depth_before": 0})
    assert not countdowns(4, more=[worker("w2", active(1.0))])


def lacking(name, **missing):
    disabled = tuple({"limits"} & missing.keys())
    return worker(name, has={"missing_additions": missing, "disabled_additions": disabled})


def test_workers_that_lack_the_same_additions_are_one_finding():
    missing = {"cancel": "celery has no _x", "later": "it is unknown here", "limits": DISABLED}
    diagnosis = diagnose(idle(lacking("w1", **missing), lacking("w2", **missing), worker("w3")))
    (found,) = diagnosis.findings
    assert found.reason == "w1 and w2 run tasks without Cyme's addition cancel and later."
    assert [each.text for each in found.evidence[:2]] == [
        "the addition cancel is missing (celery has no _x), so a cancelled task may still run",
        "the addition later is missing (it is unknown here)",
    ]
    assert found.command == "cyme set app shop disabled_additions=cancel,later,limits"
    assert alert_of(found) is None
    assert "disabled_additions" not in diagnosis.state


def test_a_disabled_addition_is_named_and_is_no_finding():
    diagnosis = diagnose(idle(lacking("w1", limits="in other words")))
    assert not diagnosis.findings
    assert "w1 runs without the addition limits (disabled_additions)." in diagnosis.summary


def test_one_command_continues_each_broken_workflow_once():
    chords = {"a": "x", "b": "x", "c": "y"}
    failed = [
        unrun("KeyError()", uuid=uuid, followers=(Follower(callback, "total", True),))
        for uuid, callback in chords.items()
    ]
    [found] = diagnose(idle(not_run=failed)).findings
    assert found.command == "cyme continue c && cyme continue a"
    assert found.reason.endswith("It raised KeyError().")
