"""Builds the facts of a diagnosis: the queue ``orders`` of the app ``shop``, and its workers."""

from cyme.models.broker import RABBITMQ
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.limits import LimitUsage
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.diagnosis.rules.backlog import Backlog
from cyme.watching.diagnosis.rules.drops import Drops
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
    QueueFacts,
    QueueProgress,
    TroubledTask,
    UnrunTask,
    WorkerFacts,
)
from cyme.watching.diagnosis.rules.limits import LimitFacts, Rise
from cyme.worker_protocol.additions import ADDITIONS

NOW = 1_000_000.0
HOUR_S = 3600.0


def active(for_s, name="mail", uuid="t1", **facts):
    return HeldTask(uuid=uuid, name=name, began_at=NOW - for_s, **facts)


def reserved(uuid="t2", name="mail", **facts):
    return HeldTask(uuid=uuid, name=name, holding=Holding.RESERVED, **facts)


def scheduled(in_s, uuid="t3", name="mail", **facts):
    return HeldTask(uuid=uuid, name=name, holding=Holding.SCHEDULED, eta=NOW + in_s, **facts)


def supervised(name="w1", app="shop", **fields):
    """The worker of an instance, with all additions."""
    additions = tuple(ADDITIONS)
    return RunningWorker(node=f"{name}@b1", instance=name, app=app, additions=additions, **fields)


def watched(known, additions=()):
    """The same facts about a worker that no branch has started."""
    model = replace(known.model, node=known.instance, instance=None, additions=tuple(additions))
    model = replace(model, announced_app=model.app if additions else "")
    return replace(known, model=model, has_known_settings=False)


def worker(
    name="w1",
    *tasks,
    queues=("orders",),
    answers=True,
    has=None,
    app="shop",
    slots=1,
    pool="",
    **facts,
):
    """A worker that runs and answers, with its tasks."""
    answer = WorkerAnswer(
        queues=queues,
        tasks=tasks,
        reserved=sum(each.holding is Holding.RESERVED for each in tasks),
        scheduled=sum(each.holding is Holding.SCHEDULED for each in tasks),
        slots=1,
        prefetch=4,
        registered=("mail", "report"),
    )
    return WorkerFacts(
        model=supervised(name, app, slots=slots, pool=pool),
        queues=frozenset(queues),
        state_s=HOUR_S,
        **{
            "answer": replace(answer, **(has or {})) if answers else None,
            "seen": () if answers else tasks,
        }
        | facts,
    )


def down(state, name="w1", **facts):
    return worker(name, answers=False, state=state, reason="so it is", **facts)


def facts(*workers, depth=5, kind=RABBITMQ, tasks=(), usual_s=None, queue=None, **more):
    consumers = sum("orders" in each.queues and each.runs for each in workers)
    fields = {"consumers": consumers if kind.counts_consumers else None, **(queue or {})}
    return Facts(
        now=NOW,
        broker="amqp://mq//",
        kind=kind,
        queues=(QueueFacts(name="orders", app="shop", depth=depth, **fields),),
        workers=workers,
        tasks=tasks,
        usual_s=usual_s or {},
        sizes={"shop": 3},
        **{"address": ("-h", "mq")} | more,
    )


def troubled(**facts):
    return TroubledTask(**{"uuid": "t9", "name": "mail", "instance": "w1", **facts})


def unrun(exception, name="mail", **facts):
    fields = {"uuid": "t9", "instance": "w1", "queue": "orders"} | facts
    return UnrunTask(name=name, exception=exception, **fields)


def looks(*infos, depth=50, every_s=30.0):
    drops = Drops()
    for number, info in enumerate(infos):
        drops = drops.after(info, depth, every_s * number)
    return drops


def counted(*counts, every_s=30.0, **more):
    """The progress of the queue, whose waiting tasks were counted until now."""
    backlog = Backlog()
    for number, count in enumerate(counts, start=1):
        backlog = backlog.after(NOW - every_s * (len(counts) - number), count)
    return {"orders": QueueProgress(backlog=backlog, **more)}


def rising(limit, in_use=0, counts=(10, 40, 70), **usage):
    """A limit whose waiting tasks were counted every 25 s until now."""
    rise = Rise()
    for number, count in enumerate(counts):
        rise = rise.after(NOW - 25.0 * (len(counts) - 1 - number), count)
    usage = LimitUsage(task="mail", in_use=in_use, waiting={"orders": counts[-1]}, **usage)
    return LimitFacts("shop", limit, usage, frozenset({"orders"}), rise=rise, done_lately=1)
