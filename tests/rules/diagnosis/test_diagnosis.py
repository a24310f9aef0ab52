"""Why a queue is stuck: what is known, and the cause that is named first."""

import pytest

from cyme.errors import FailureKind
from cyme.models.broker import REDIS, SQS
from cyme.models.inspection import Holding, RedisInfo, StrayQueue
from cyme.models.limits import TaskLimit
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Basis, Cause, Diagnosis, together
from cyme.watching.diagnosis.rules.inputs import (
    QueueFacts,
    QueueProgress,
    SlotUse,
)
from tests.rules.diagnosis.builders import (
    HOUR_S,
    active,
    counted,
    down,
    facts,
    looks,
    reserved,
    rising,
    scheduled,
    troubled,
    unrun,
    worker,
)

STUCK = {
    "the broker cannot be reached": (
        facts(failure="Connection refused", failure_s=60.0),
        Cause.BROKER_AWAY, "amqp://mq// cannot be used: Connection refused.", "",
    ),
    "Redis is out of memory": (
        facts(failure="OOM", failure_kind=FailureKind.NO_MEMORY),
        Cause.BROKER_FULL, "out of memory", "redis-cli -h mq info memory",
    ),
    "Redis cannot write to its disk": (
        facts(failure="MISCONF", failure_kind=FailureKind.NO_DISK),
        Cause.BROKER_FULL, "disk", "redis-cli -h mq info persistence",
    ),
    "Redis has too many clients": (
        facts(failure="max number of clients reached", failure_kind=FailureKind.TOO_MANY_CLIENTS),
        Cause.BROKER_FULL, "refuses new connections", "",
    ),
    "RabbitMQ blocks who publishes": (
        facts(failure="it is blocked", failure_kind=FailureKind.ALARM),
        Cause.BROKER_FULL, "RabbitMQ is short of memory", "rabbitmq-diagnostics alarms",
    ),
    "nobody consumes": (
        facts(worker(queues=("mails",))),
        Cause.NO_CONSUMER, "No worker consumes from orders.", "cyme create consumer w1 orders",
    ),
    "nobody consumes from a queue that no app declares, where there is one app": (
        replace(
            facts(worker("w1", active(9.0), queues=("mails",)), worker("w2", queues=("mails",))),
            queues=(QueueFacts(name="letters", depth=5, consumers=0),),
        ),
        Cause.NO_CONSUMER, "No worker consumes from letters.",
        "cyme create queue letters -a shop && cyme create consumer w2 letters",
    ),
    "somebody paused the queue": (
        facts(worker(has={"queues": ("dq.w1",)}), queue={"is_paused": True, "consumers": 0}),
        Cause.QUEUE_PAUSED, "orders is paused.", "cyme resume orders -a shop",
    ),
    "somebody consumes from a name with a slip": (
        facts(worker(queues=("order",))),
        Cause.NO_CONSUMER, "w1 consumes from order.", "cyme create consumer w1 orders",
    ),
    "a worker runs without the consumer that it is to have": (
        facts(worker(has={"queues": ("mails",)}), queue={"consumers": 0}),
        Cause.NO_CONSUMER, "w1 is running, but does not consume from orders", "cyme restart w1",
    ),
    "the only slot is busy": (
        facts(worker("w1", active(720.0), reserved(name="report")), usual_s={"mail": 500.0}),
        Cause.SLOTS_BUSY, "The only slot is busy with mail for 12 min, and 6 more wait.",
        "cyme scale shop 4 --like w1",
    ),
    "all slots are busy, of workers that are silent while they work too": (
        facts(
            worker("w1", active(75.0)), worker("w2", active(90.0, "report"), answers=False),
            queue={"in_rate": 0.1},
        ),
        Cause.SLOTS_BUSY, "Both slots are busy with report and mail for 75 s, and 5 more",
        "cyme scale shop 4 --like w1",
    ),
    "it would be done in a minute, and its oldest message waits for longer": (
        facts(
            worker("w1", active(40.0)),
            queue={"per_minute": 9.0, "oldest_s": 600.0, "in_rate": 0.1, "out_rate": 0.1},
            usual_s={"mail": 35.0},
        ),
        Cause.SLOTS_BUSY, "busy with mail", "cyme scale shop 4 --like w1",
    ),
    "a task hangs": (
        facts(worker("w1", active(720.0)), usual_s={"mail": 2.0}),
        Cause.TASK_HANGS, "mail runs much longer than usual", "cyme cancel t1 --terminate",
    ),
    "a task hangs in a pool that cannot end it": (
        facts(worker("w1", active(720.0), pool="threads"), usual_s={"mail": 2.0}),
        Cause.TASK_HANGS, "mail runs much longer than usual", "cyme restart w1 --stop-timeout 0",
    ),
    "two tasks hang": (
        facts(
            worker("w1", active(720.0)), worker("w2", active(90.0, uuid="t2")),
            usual_s={"mail": 2.0}, receiving={"t2"},
        ),
        Cause.TASK_HANGS, "usual on w1 and w2.", "cyme cancel t1 t2 --terminate",
    ),
    "a long task delays others, and may just have a large input": (
        facts(worker("w1", active(90.0)), usual_s={"mail": 0.2}),
        Cause.TASK_HANGS, "mail runs much longer than usual", "cyme stack t1",
    ),
    "a task has just begun to hang": (
        facts(worker("w1", active(20.0)), usual_s={"mail": 2.0}),
        Cause.SLOTS_BUSY, "busy with mail", "cyme stack t1",
    ),
    "the first task of a name waits for the network": (
        facts(worker("w1", active(70.0)), receiving={"t1"}),
        Cause.SLOTS_BUSY, "busy with mail", "cyme stack t1",
    ),
    "a restart waits for a task": (
        facts(down(InstanceState.STOPPING, seen=(active(90.0),)), queue={"release": 3}),
        Cause.INSTANCE_NOT_RUNNING, "w1 waits for mail to end before it restarts",
        "cyme scale shop 4 --like w1",
    ),
    "the scaler does not wake an app": (
        facts(down(InstanceState.STOPPED), queue={"workers_max": 2, "oldest_s": 70.0}),
        Cause.INSTANCE_NOT_RUNNING, "w1 is stopped", "cyme start w1",
    ),
    "the scaler has reached the maximum of a group": (
        facts(
            worker("w1", active(0.1)), depth=9000,
            queue={"is_growing": True, "workers_max": 1, "group": "a,orders"},
        ),
        Cause.SLOTS_BUSY, "arrive faster", "cyme scale shop --max 2 --queues a,orders",
    ),
    "the scaler has reached a temporary maximum": (
        facts(
            worker("w1", active(0.1)), depth=9000,
            queue={"is_growing": True, "workers_max": 1, "has_temporary_bounds": True},
        ),
        Cause.SLOTS_BUSY, "arrive faster", "cyme describe app shop",
    ),
    "Redis restarts without its data": (
        facts(worker(), depth=0, drops=looks(RedisInfo(), RedisInfo(empty_start_s=5))),
        Cause.BROKER_DROPS, "restarted without its data",
        "redis-cli -h mq config set appendonly yes",
    ),
    "Redis restarts right after a look": (
        facts(
            worker(), depth=0,
            drops=looks(RedisInfo(server="a"), RedisInfo(server="b", empty_start_s=30)),
        ),
        Cause.BROKER_DROPS, "restarted without its data",
        "redis-cli -h mq config set appendonly yes",
    ),
    "Redis is full at the first look": (
        facts(drops=looks(RedisInfo(evicted=9, policy="allkeys-lfu", used_part=1.0))),
        Cause.BROKER_DROPS, "allkeys-lfu", "redis-cli -h mq config set maxmemory-policy",
    ),
    "a pool is idle between quick tasks": (
        facts(
            worker("w1", active(0.01), reserved()), depth=400, usual_s={"mail": 0.02},
            queue={"is_growing": True, "per_minute": 40.0},
            progress={"orders": QueueProgress(use=SlotUse(within_s=60.0, runs=40, busy_s=0.8))},
        ),
        Cause.SLOTS_UNUSED, "its pool is idle between them", "cyme logs w1",
    ),
    "quick tasks come faster than a worker takes them": (
        facts(
            worker("w1", reserved()), depth=40_000, usual_s={"mail": 0.001},
            queue={"is_growing": True, "per_minute": 9000.0},
            progress={"orders": QueueProgress(use=SlotUse(within_s=60.0, runs=9000, busy_s=9.0))},
        ),
        Cause.SLOTS_BUSY, "busy with short tasks", "cyme scale shop 4",
    ),
    "Redis evicts queues": (
        facts(
            worker(), depth=0, kind=REDIS,
            drops=looks(RedisInfo(), RedisInfo(evicted=9, policy="allkeys-lru")),
        ),
        Cause.BROKER_DROPS, "allkeys-lru",
        "redis-cli -h mq config set maxmemory-policy volatile-lru",
    ),
    **{
        f"the limit of {limit} is too low": (
            facts(worker(), depth=0, limits=(rising(limit, in_use),)),
            Cause.LIMIT_TOO_LOW, "fewer tasks start than arrive", f"cyme limit mail -a shop {more}",
        )
        for limit, in_use, more in (
            (TaskLimit(task="mail", rate="1/m", at_once=5), 0, "--rate 146/m"),
            (TaskLimit(task="mail", rate="9/s", at_once=5), 5, "--at-once 10"),
            (TaskLimit(task="mail", at_once=5, per="tenant", total=8), 8, "--total 16"),
        )
    },
    "more tasks come than go": (
        facts(
            worker("w1", active(0.1)), depth=9000,
            queue={"in_rate": 50.0, "out_rate": 20.0, "per_minute": 1200.0, "is_growing": True},
        ),
        Cause.SLOTS_BUSY, "Tasks arrive faster than they finish", "cyme scale shop 4 --like w1",
    ),
    "a solo worker is silent while it works": (
        facts(worker(answers=False, is_silent=True, reason="it runs a task")),
        Cause.SLOTS_BUSY, "w1 is busy, and does not answer meanwhile.", "cyme stack w1",
    ),
    "a task of a worker stops its other greenlets, and others do the rest": (
        facts(
            worker("w1", active(61.0), answers=False, is_silent=True, slots=20), worker("w2"),
            depth=0,
        ),
        Cause.TASK_HANGS, "w1 hangs: one of its tasks blocks all the others.",
        "cyme restart w1 --stop-timeout 0",
    ),
    "messages wait for a worker whose greenlets are held up, by what no event told of": (
        facts(worker(answers=False, is_silent=True, slots=20)),
        Cause.TASK_HANGS, "w1 hangs", "cyme restart w1 --stop-timeout 0",
    ),
    "greenlets have been held up for long, by a task that no event told of": (
        facts(worker(answers=False, is_silent=True, slots=20, state=InstanceState.UNRESPONSIVE)),
        Cause.TASK_HANGS, "w1 hangs", "cyme restart w1 --stop-timeout 0",
    ),
    "one worker holds what others could do": (
        facts(worker("w1", active(60.0), reserved("a"), reserved("b")), worker("w2"), depth=0),
        Cause.TASKS_HELD, "w1 has reserved 2 tasks that w2 could run.", "cyme restart w1",
    ),
    "a worker takes nothing": (
        facts(worker("w1", took_s=60.0), queue={"consumers": 0}),
        Cause.CONSUMER_STALLED, "w1 takes nothing from orders", "cyme restart w1",
    ),
    "a worker takes nothing, though its tasks have rate limits": (
        facts(worker("w1", has={"rate_limits": {"mail": "1/m"}}), kind=REDIS),
        Cause.CONSUMER_STALLED, "w1 takes nothing from orders", "cyme restart w1",
    ),
    "a worker takes nothing, though its one countdown leaves room": (
        facts(worker("w1", scheduled(900.0), took_s=60.0, has={"prefetch": 5})),
        Cause.CONSUMER_STALLED, "w1 takes nothing from orders", "cyme restart w1",
    ),
    "no worker knows the task": (
        facts(worker(), depth=0, not_run=(unrun("NotRegistered('mial')", "mial"),)),
        Cause.TASK_NOT_REGISTERED, "not know the task mial, and does not run it; it knows mail.",
        "cyme restart -a shop --all",
    ),
    "RabbitMQ ended a delivery, as the log tells": (
        facts(worker("w1", active(60.0), timeouts=2)),
        Cause.CONSUMER_TIMEOUT, "redelivers tasks that w1", "rabbitmqctl",
    ),
    "a task outlasts RabbitMQ's consumer_timeout": (
        facts(worker("w1", active(HOUR_S)), depth=0),
        Cause.CONSUMER_TIMEOUT, "redelivers tasks that w1", "rabbitmqctl",
    ),
    "a task outlasts the visibility_timeout of Redis": (
        facts(worker("w1", active(2 * HOUR_S)), depth=0, kind=REDIS),
        Cause.VISIBILITY_TIMEOUT, "visibility_timeout is 60 min", "cyme describe app shop",
    ),
    "a countdown outlasts it": (
        facts(
            worker("w1", scheduled(60.0), has={"visibility_timeout_s": 5.0}),
            depth=0, kind=REDIS,
        ),
        Cause.VISIBILITY_TIMEOUT, "visibility_timeout is 5 s", "cyme describe app shop",
    ),
    "two workers have the same task": (
        facts(
            worker("w1", active(60.0)), worker("w2", active(5.0)), depth=0, kind=REDIS,
            tasks=(troubled(uuid="t1", deliveries=2),),
        ),
        Cause.VISIBILITY_TIMEOUT, "delivers mail again while w1 still has it",
        "cyme describe app shop",
    ),
    "ETA tasks fill a worker": (
        facts(worker("w1", *(scheduled(HOUR_S, str(number)) for number in range(4)))),
        Cause.PREFETCH_FULL, "w1 is full of tasks that wait for their ETA",
        "cyme scale shop 4 --like w1",
    ),
    "a rate limit fills a worker": (
        facts(
            worker("w1", has={"rate_limits": {"mail": "1/m"}}, seen=(reserved(),), took_s=60.0),
            progress=counted(2, 4, 6),
        ),
        Cause.PREFETCH_FULL, "The rate limit of mail (1/m) slows down w1.",
        "cyme scale shop 4 --like w1",
    ),
    "a rate limit may fill a worker whose events do not come": (
        facts(worker("w1", has={"rate_limits": {"mail": "1/m"}}, is_heard=False)),
        Cause.PREFETCH_FULL, "The rate limit of mail", "cyme scale shop 4 --like w1",
    ),
    "a task crashes each worker that runs it": (
        facts(down(InstanceState.BACKOFF, failures=2), tasks=(troubled(deliveries=3, starts=3),)),
        Cause.TASK_ENDS_WORKERS, "The task mail crashes each worker", "cyme cancel t9",
    ),
    "a worker was killed, and Redis keeps its tasks": (
        facts(
            worker(), depth=0, kind=REDIS, stranded=(troubled(queue="orders", at_s=720.0),)
        ),
        Cause.TASKS_STRANDED, (
            "w1 ended with 1 task of orders unacknowledged; Redis delivers them again"
        ),
        "cyme logs w1",
    ),
    "a task ends the processes of a pool": (
        facts(worker(losses=3), depth=0, tasks=(troubled(deliveries=4, starts=4),)),
        Cause.TASK_ENDS_WORKERS, "The task mail crashes each worker", "cyme cancel t9",
    ),
    "tasks went to the broker of the app, and its workers have another": (
        facts(queue={"consumed_at": ("w1 on redis://other",)}),
        Cause.SENT_ELSEWHERE, "w1 on redis://other", "cyme describe app shop",
    ),
    "tasks wait in another database": (
        facts(
            worker(), depth=0, strays=(StrayQueue(name="orders", location="database 3", depth=2),)
        ),
        Cause.SENT_ELSEWHERE, "Tasks wait in database 3", "cyme describe app shop",
    ),
    **{
        f"its only instance is {state}": (
            facts(down(state, is_enabled=state is not InstanceState.STOPPING)),
            Cause.INSTANCE_NOT_RUNNING, "No worker of orders runs: w1", command,
        )
        for state, command in {
            InstanceState.STOPPED: "cyme start w1",
            InstanceState.DISABLED: "cyme start w1",
            InstanceState.BACKOFF: "cyme logs w1",
            InstanceState.STARTING: "cyme logs w1",
            InstanceState.PENDING: "cyme describe instance w1",
            InstanceState.STOPPING: "cyme start w1",
            InstanceState.UNRESPONSIVE: "cyme restart w1",
        }.items()
    },
    "its only instance cannot be asked": (
        facts(down(InstanceState.UNKNOWN)), Cause.INSTANCE_NOT_RUNNING,
        "No worker of orders is known to run: w1 cannot be reached.", "cyme describe instance w1",
    ),
    "its only instance has just moved": (
        facts(down(InstanceState.UNKNOWN, is_reported=False)), Cause.INSTANCE_NOT_RUNNING,
        "w1 has not been reported by its branch yet.", "cyme describe instance w1",
    ),
    "the branch of its only instance has failed": (
        facts(down(InstanceState.UNKNOWN, lost_branch="b1")),
        Cause.INSTANCE_NOT_RUNNING,
        "No worker of orders is known to run: w1 is on the branch b1, which has failed.",
        "cyme describe branch b1",
    ),
    "one of its workers was given up, and others do the rest": (
        facts(down(InstanceState.DISABLED), worker("w2"), depth=0),
        Cause.INSTANCE_NOT_RUNNING, "w1 is disabled after repeated failures.", "cyme start w1",
    ),
    "the gravest state of several is told": (
        facts(down(InstanceState.STOPPED), down(InstanceState.DISABLED, "w2")),
        Cause.INSTANCE_NOT_RUNNING, "w2 is disabled after repeated failures", "cyme start w2",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", STUCK)
def test_the_cause_is_named_first(name):
    known, cause, reason, command = STUCK[name]
    found = diagnose(known).findings
    assert found, "nothing was found"
    assert found[0].cause is cause, found
    assert reason in found[0].reason
    assert found[0].command.startswith(command)
    assert found[0].evidence


WELL = {
    "it is empty": facts(worker(), depth=0),
    "somebody stopped one of its workers": facts(
        down(InstanceState.STOPPED), worker("w2"), depth=0
    ),
    "a worker of greenlets is silent for a moment": facts(
        worker("w1", active(61.0), answers=False, slots=20), worker("w2"), depth=0
    ),
    "it is paused, and nothing waits": facts(worker(), depth=0, queue={"is_paused": True}),
    "it is shorter than its workers do in a minute": facts(
        worker("w1", active(12.0), reserved()), queue={"done_lately": 2, "per_minute": 8.0},
        usual_s={"mail": 12.0},
    ),
    "it drains": facts(
        worker("w1", active(12.0)), depth=900,
        queue={"done_lately": 60, "in_rate": 0.5, "out_rate": 1.0},
        usual_s={"mail": 1.0}, longest_s={"mail": 11.0},
    ),
    "it was longer a moment ago": facts(
        worker("w1", took_s=60.0), queue={"depth_before": 9}
    ),
    "somebody asked for its worker, which does other things": facts(
        worker(), depth=None, queue={"error": "it does not exist on the broker yet"}
    ),
    "a burst has just come": facts(
        worker("w1", active(0.1)), depth=900, queue={"done_lately": 3, "in_rate": 90.0}
    ),
    "a slot came free a moment ago": facts(worker("w1", active(2.0))),
    "a message has just come to an idle worker": facts(worker("w1", took_s=0.1)),
    "it was empty a moment ago": facts(worker("w1"), queue={"depth_before": 0}),
    "its worker is just told to consume from it": facts(
        worker(has={"queues": ("mails",)}, changed_s=2.0), queue={"consumers": 0}
    ),
    "workers that Cyme does not manage consume from it": facts(queue={"consumers": 2}),
    "others do, while ours is stopped": facts(
        down(InstanceState.STOPPED), queue={"consumers": 1}
    ),
    "no events come, and it is done within a minute": facts(
        worker("w1", active(2.0), is_heard=False), queue={"out_rate": 0.5, "in_rate": 0.5}
    ),
    "a worker holds tasks for a moment": facts(
        worker("w1", active(1.0), reserved()), worker("w2"), depth=0
    ),
    "a task that was acknowledged runs for hours": facts(
        worker("w1", active(2 * HOUR_S, is_acknowledged=True)), depth=0, kind=REDIS
    ),
    "tasks of another queue came back": facts(
        worker(), depth=0, tasks=(troubled(deliveries=9, starts=9, queue="mails"),)
    ),
    "a task came back whenever its worker was restarted": facts(
        worker(), tasks=(troubled(deliveries=4, starts=4),), depth=0
    ),
    "a task that waited at a killed worker runs at another one": facts(
        worker("w1", active(60.0), answers=False), worker("w2", active(9.0)),
        depth=0, kind=REDIS, tasks=(troubled(uuid="t1", deliveries=2),),
    ),
    "a task came back once": facts(worker(failures=1), tasks=(troubled(deliveries=2),), depth=0),
    "a task was not known an hour ago": facts(
        worker(), not_run=(unrun("NotRegistered('x')", "x", at_s=HOUR_S),), depth=0
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", WELL)
def test_a_queue_that_is_not_stuck_has_no_cause(name):
    assert diagnose(WELL[name]).findings == ()


def test_what_is_concluded_is_no_fact_and_comes_after_what_was_seen():
    found = diagnose(facts(kind=REDIS))
    assert not found.findings[0].is_certain
    assert "No managed worker consumes" in found.findings[0].reason
    assert "unmanaged workers consume from orders" in found.unknown[0]
    seen = diagnose(facts(down(InstanceState.STOPPED)))
    assert [each.is_certain for each in together([found, seen]).findings] == [True, False]


@pytest.mark.parametrize(
    ("depth", "state"),
    [
        (
            806,
            (
                "806 messages in orders, 195 tasks done in the last minute: the backlog will take "
                "4 min."
            ),
        ),
        (0, "orders is empty, 195 tasks done in the last minute."),
    ],
)
def test_a_queue_that_drains_is_reported_with_how_long_that_takes(depth, state):
    queue = QueueFacts(name="orders", depth=depth, done_lately=195, out_rate=3.0, in_rate=1.0)
    assert diagnose(replace(facts(worker("w1")), queues=(queue,))).state == state


def test_it_lists_what_was_ruled_out_how_things_are_and_what_is_not_known():
    diagnosed = diagnose(
        replace(
            facts(worker("w1"), worker("w2"), depth=0),
            queues=(
                QueueFacts(name="orders", depth=3, done_lately=12, consumers=2),
                QueueFacts(name="mails", error="it does not exist on the broker yet"),
                *(QueueFacts(name=f"q{number}", error="there are too many") for number in range(9)),
            ),
            gaps=("the state of w3",),
        )
    )
    assert "w1 and w2 run" in diagnosed.ruled_out
    assert "the broker answers and accepts messages" in diagnosed.ruled_out
    assert diagnosed.state == "3 messages in orders, 12 tasks done in the last minute."
    assert "the state of w3" in diagnosed.unknown
    assert diagnosed.unknown[-2:] == (
        "how many messages wait in mails: it does not exist on the broker yet",
        "how many messages wait in q0, q1, q2, q3, q4 and 4 more: there are too many",
    )


def test_the_evidence_of_an_instance_is_as_old_as_what_was_heard_of_it():
    found = diagnose(facts(down(InstanceState.DISABLED, heard_s=7.0))).findings[0]
    assert found.evidence[0].age_s == 7.0
    assert "so it is" in found.evidence[0].text


ONE_TASK = {
    "runs": (worker("w1", active(5.0)), "w1 has been running mail for 5 s, usually 3 s.", None),
    "hangs": (worker("w1", active(500.0)), "", Cause.TASK_HANGS),
    "waits for one of its slots": (
        worker("w1", active(500.0, uuid="other"), reserved("t1")),
        "w1 has reserved it, and runs other tasks first.",
        Cause.TASK_HANGS,
    ),
    "waits for its ETA": (
        worker("w1", scheduled(600.0, "t1")),
        "w1 has reserved it, and its ETA is in 10 min.",
        None,
    ),
    "waits in its queue": (
        down(InstanceState.STOPPED),
        "",
        Cause.INSTANCE_NOT_RUNNING,
    ),
}


@pytest.mark.parametrize("name", ONE_TASK)
def test_a_task_is_stuck_by_its_queue_only_as_long_as_it_waits(name):
    holder, state, cause = ONE_TASK[name]
    found = diagnose(replace(facts(holder, usual_s={"mail": 3.0}), task="t1"))
    assert state in found.state
    assert (found.findings[0].cause if found.findings else None) is cause


def test_the_answer_is_one_sentence():
    stuck = diagnose(facts(down(InstanceState.STOPPED)))
    assert (stuck.stuck, stuck.summary) == (True, stuck.findings[0].reason)
    well = diagnose(facts(worker(), depth=0))
    assert (well.stuck, well.summary) == (False, "orders is empty.")
    assert Diagnosis(basis=Basis(queues=1)).summary == "Nothing is stuck."
    assert "stuck" not in Diagnosis().summary + Diagnosis(notes=("a",)).verdict(has_muted=False)
    assert Diagnosis(depth=2, reserved=6).summary.endswith("2 in queues, 6 reserved by workers.")
    assert "cannot tell" in together([well, Diagnosis(is_whole=False)]).summary


def test_nothing_is_reported_twice():
    part = diagnose(facts(down(InstanceState.STOPPED)))
    assert together([part, part]).findings == part.findings
    assert together([]) == Diagnosis()


def test_a_worker_that_hangs_is_reported_once_for_all_its_queues():
    hangs = worker(answers=False, is_silent=True, slots=20, queues=("mails", "orders"))
    known = facts(hangs)
    also = replace(known.queues[0], name="mails", depth=0)
    hangs = replace(hangs, state=InstanceState.UNRESPONSIVE)
    (found,) = diagnose(replace(known, queues=(also, *known.queues), workers=(hangs,))).findings
    assert (found.queue, found.cause) == ("orders", Cause.TASK_HANGS)


def test_promises_no_takeover_of_a_pinned_instance():
    (finding,) = diagnose(facts(down(InstanceState.UNKNOWN, lost_branch="b1"))).findings
    assert "unless they are pinned" in finding.advice


def test_sqs_applies_the_visibility_timeout_of_a_queue_also_to_a_task_that_waits():
    task = reserved(uuid="t1", queue="orders", visibility_timeout_s=30.0)
    workers = worker("w1", task), worker("w2", task)
    known = facts(*workers, depth=0, kind=SQS, tasks=(troubled(uuid="t1", deliveries=2),))
    (found,) = (e for e in diagnose(known).findings if e.cause is Cause.VISIBILITY_TIMEOUT)
    assert found.reason.endswith("its visibility_timeout is 30 s.")
    assert "waits for a free slot" in str(found.evidence)
    assert "VisibilityTimeout of the queue orders" in found.advice


def test_a_countdown_beyond_the_limit_of_sqs_cannot_be_mended_by_a_setting():
    task = scheduled(13 * HOUR_S, queue="orders", visibility_timeout_s=12 * HOUR_S)
    keeper = worker("w1", task, has={"hides_messages_s": 12 * HOUR_S})
    (found,) = diagnose(facts(keeper, depth=0, kind=SQS)).findings
    assert found.advice.startswith("Amazon SQS hides no message for longer.")


def test_hidden_messages_that_no_worker_reports_are_named():
    known = facts(worker("w1", active(1)), depth=0, kind=SQS, queue={"hidden": 3})
    diagnosis = diagnose(known)
    assert diagnosis.state == "0 messages in orders, and 3 more that the broker hides."
    assert diagnosis.unknown[0].startswith("when 2 hidden messages of orders will return")


def test_a_broker_that_refuses_the_user_of_an_application_need_not_be_started():
    known = facts(
        kind=SQS,
        failure="it refuses the application's user; allow sqs:ListQueues",
        failure_kind=FailureKind.WRONG_CREDENTIALS,
    )
    assert diagnose(known).findings[0].advice.startswith("Correct the credentials")


def test_a_missed_deadline_is_no_reason_to_start_a_broker():
    silent = diagnose(facts(failure="it does not answer", failure_kind=FailureKind.NO_ANSWER))
    assert silent.findings[0].advice.startswith("It may be paused")
    slow = diagnose(facts(failure="it does not answer", failure_kind=FailureKind.SLOW))
    assert (slow.findings, slow.is_whole) == ((), False)
    assert "it runs, but is slow" in slow.unknown[0]


def test_a_slow_broker_was_reached_and_a_silent_one_was_not():
    unreached = {kind for kind in FailureKind if kind.is_unreached}
    assert unreached == {FailureKind.NO_CONNECTION, FailureKind.NO_ANSWER}


def test_a_worker_without_a_list_of_its_waiting_tasks_is_checked_but_not_called_stalled():
    partial = worker("w1", took_s=60.0, has={"missing": frozenset({Holding.SCHEDULED})})
    found = diagnose(facts(partial, queue={"consumers": 0}))
    assert Cause.CONSUMER_STALLED not in {each.cause for each in found.findings}
    idle = diagnose(facts(partial, depth=0))
    assert (idle.findings, idle.unknown, idle.basis.workers) == ((), (), 1)
    assert idle.notes[0].startswith("only events show some waiting tasks of w1")


def test_events_stand_for_the_list_that_an_answer_lacks():
    running = active(60.0)
    seen = (replace(running, holding=Holding.RESERVED), reserved("a"), scheduled(900.0))
    partial = worker("w1", running, seen=seen, has={"missing": frozenset({Holding.RESERVED})})
    assert partial.tasks == (running, seen[1])
    assert (partial.reserved, partial.reserved_by_queue) == (1, {"orders": 1})
    found = diagnose(facts(partial, worker("w2"), depth=0))
    assert found.findings[0].cause is Cause.TASKS_HELD
