"""Rules: does the broker work, and is it the right one?"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.base.text.words import counted, does, duration, listed
from cyme.errors import FailureKind
from cyme.models.broker import Broker
from cyme.models.inspection import StrayQueue
from cyme.watching.diagnosis.rules.case import Case, CheckResult
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import BackendFault, Facts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction, ToolLine

ON_A_NODE: Final = "Run the command on a node of the broker."

#: The failures of a broker that is short of a resource, each with a reason, a command and advice.
_SHORT_OF: Final = {
    FailureKind.NO_MEMORY: (
        "Redis is out of memory: it has reached its maxmemory and cannot evict keys",
        ToolLine.REDIS_MEMORY,
        (
            "Raise maxmemory, or delete keys that do not belong there. Results expire after "
            "result_expires."
        ),
    ),
    FailureKind.NO_DISK: (
        "Redis cannot write to its disk and refuses messages",
        ToolLine.REDIS_DISK,
        "Free space on the broker's disk.",
    ),
    FailureKind.TOO_MANY_CLIENTS: (
        "The broker refuses new connections",
        None,
        (
            "Raise maxclients (Redis) or the connection limit (RabbitMQ), or find the program that "
            "opens so many connections."
        ),
    ),
    FailureKind.ALARM: (
        "RabbitMQ is short of memory or disk and refuses messages",
        ToolLine.ALARMS,
        (
            f"{ON_A_NODE} Free memory or disk space, or purge unused queues. RabbitMQ then accepts "
            "messages again."
        ),
    ),
}

_MENDS: Final = {
    FailureKind.NO_ANSWER: "It may be paused, overloaded or cut off: check it, and its URL",
    FailureKind.WRONG_LOGIN: "Correct the password in its URL",
    FailureKind.WRONG_CREDENTIALS: "Correct the credentials or their permissions",
}

CUT_OFF_ADVICE: Final = (
    "The broker runs. Check the network, the firewall and the DNS of that branch's machine. "
    "Meanwhile, other branches run its instances if they can."
)

#: A worker with a free slot does not read a list that is this long, or untouched for this long.
UNREAD_DEPTH: Final = 100
UNREAD_S: Final = 5.0

_SAME_BROKER: Final = (
    "Give the sender and the workers the same broker URL, with its virtual host or "
    "database, and the same global_keyprefix."
)
_SAME_PRIORITIES: Final = (
    "Give the sender and the workers the same priority_steps and sep in broker_transport_options."
)


def virtual_host(facts: Facts) -> str:
    """Return the virtual host of the broker, or its database."""
    return Broker(facts.broker.partition(";")[0]).virtual_host


def _of_broker(
    facts: Facts,
    reason: str,
    seen: str,
    line: ToolLine | None,
    advice: str,
    *,
    is_full: bool = False,
) -> Finding:
    return Finding(
        cause=Cause.BROKER_FULL if is_full else Cause.BROKER_AWAY,
        broker=facts.broker,
        reason=f"{reason}.",
        evidence=(Evidence(seen),),
        command=line.at(facts.address) if line else "",
        advice=advice,
    )


def broker_trouble(facts: Facts) -> Finding | None:
    if not facts.failure:
        return None
    since = f", for {duration(facts.failure_s)} so far" if facts.failure_s else ""
    seen = f"{facts.broker} reports: {facts.failure}{since}"
    if facts.witnesses:
        return Finding(
            cause=Cause.BRANCH_CUT_OFF,
            reason=f"The branch {facts.branch} cannot reach the broker {facts.broker} "
            f"({facts.failure}), which answers {listed(facts.witnesses)}.",
            remedy=Remedy(RemedyAction.DESCRIBE_BRANCH, branch=facts.branch),
            advice=CUT_OFF_ADVICE,
        )
    if facts.failure_kind in _SHORT_OF:
        reason, line, advice = _SHORT_OF[facts.failure_kind]
        return _of_broker(facts, reason, seen, line, advice, is_full=True)
    if facts.failure_kind is FailureKind.REPLICA:
        return _of_broker(
            facts,
            f"The broker {facts.broker} is a read-only replica and refuses messages",
            seen,
            ToolLine.REDIS_ROLE,
            "Put the primary in the broker URL, or use a sentinel:// URL, which follows a "
            "failover.",
        )
    mend = _MENDS.get(facts.failure_kind, "Start it, or correct its URL")
    reason = f"The broker {facts.broker} cannot be used: {facts.failure}"
    lasts = f"it has failed for {duration(facts.failure_s)}"
    seen = lasts if since else "the last attempt has just failed"
    return _of_broker(facts, reason, seen, None, f"{mend}. Workers reconnect by themselves.")


def broker_drops(facts: Facts) -> Iterator[Finding]:
    if finding := facts.drops.finding(facts.broker, facts.address):
        yield finding


def broker_moved(facts: Facts) -> Iterator[Finding]:
    """Workers answer their branches on another server than the one that the URL leads to."""
    left = {name: server for name, server in facts.servers.items() if server != facts.server}
    if not left:
        return
    yield Finding(
        cause=Cause.BROKER_MOVED,
        broker=facts.broker,
        reason=(
            f"The broker {facts.broker} is not one server: {does(sorted(left), 'use')} another "
            "server than a new connection does."
        ),
        evidence=(
            Evidence(f"a new connection reaches {facts.server}"),
            Evidence(f"the workers answer on {listed(sorted(set(left.values())))}"),
        ),
        advice=(
            "Make the host name lead to the same server on all machines. Let the old server's "
            "queues drain, and then stop it. Branches and workers reconnect by themselves."
        ),
        instances=tuple(sorted(left)),
        is_certain=not facts.kind.has_nodes,  # the nodes of one cluster may have different names
    )


def queue_unusable(case: Case) -> CheckResult:
    """The queue's node of RabbitMQ is down, or another program uses its key in Redis."""
    name = case.queue.name
    error = case.queue.error
    if case.queue.error_kind is FailureKind.NODE_DOWN:
        return _of_broker(
            case.facts,
            f"RabbitMQ cannot reach the queue {name}: its node is down",
            error,
            ToolLine.NODES,
            f"{ON_A_NODE} Start the node that is down. Until then, tasks that are sent to the "
            "queue are lost or refused.",
        )
    if case.queue.error_kind is FailureKind.KEY_TAKEN:
        return _of_broker(
            case.facts,
            f"The key of the queue {name} in Redis is not a list: another program uses that name",
            error,
            None,
            "Rename or delete the key, and give that program its own database. Until then, no task "
            "can be sent to the queue, and its workers fail.",
        )
    return None


def sent_elsewhere(case: Case) -> CheckResult:
    """Tasks were sent to another broker, virtual host, database or key prefix."""
    queue = case.queue
    if queue.depth and queue.consumed_at and not case.workers and not queue.consumers:
        return Finding(
            cause=Cause.SENT_ELSEWHERE,
            reason=(
                f"Tasks were sent to {case.facts.broker}, but the workers of {queue.name} consume "
                f"from another broker: {listed(queue.consumed_at)}."
            ),
            evidence=case.evidence(),
            remedy=Remedy(RemedyAction.DESCRIBE_APP, app=queue.app),
            advice=_SAME_BROKER,
        )
    strays = [each for each in case.facts.strays if _is_meant_for(case, each)]
    if not strays:
        return None
    is_priority = all(each.is_priority for each in strays)
    return Finding(
        cause=Cause.SENT_ELSEWHERE,
        reason=(
            f"Tasks wait in {listed([each.location for each in strays])}, which the workers of "
            f"{queue.name} do not read."
        ),
        evidence=(
            *(
                Evidence(f"{counted(each.depth, 'message')} in {queue.name}, {each.location}")
                for each in strays
            ),
            Evidence(f"the workers consume from {case.facts.broker}"),
        ),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=queue.app),
        advice=_SAME_PRIORITIES if is_priority else _SAME_BROKER,
        is_certain=False,
    )


def _is_meant_for(case: Case, stray: StrayQueue) -> bool:
    """Return whether a queue in another namespace has this queue's tasks and no workers."""
    if stray.name != case.queue.name or not stray.location or stray.has_workers:
        return False
    if stray.is_priority and _may_be_read(case, stray):
        return False
    if stray.task:
        return stray.task in case.facts.known_tasks
    return not (_has_work(case) or case.waiting)


def _may_be_read(case: Case, stray: StrayQueue) -> bool:
    """Return whether workers may read the list of a priority. That depends on priority_steps."""
    if all(each.has_known_settings for each in case.workers) or not _has_work(case):
        return False
    is_neglected = stray.depth >= UNREAD_DEPTH or (stray.idle_s or 0.0) >= UNREAD_S
    return not (is_neglected and any(each.has_free_slot for each in case.workers))


def _has_work(case: Case) -> bool:
    return bool(case.queue.done_lately) or any(each.active for each in case.workers)


def backends_down(facts: Facts) -> Iterator[Finding]:
    return map(_backend_down, facts.backends)


def _backend_down(backend: BackendFault) -> Finding:
    mend = "Start it, or correct result_backend"
    if backend.kind is FailureKind.WRONG_LOGIN:
        mend = "Correct its password, and restart the workers"
    elif backend.kind is FailureKind.NO_MEMORY:
        mend = "Give it more memory, or shorten result_expires"
    return Finding(
        cause=Cause.RESULT_BACKEND_DOWN,
        app=backend.app,
        reason=f"The result backend of {backend.app}, {backend.url}, cannot be used: "
        f"{backend.fault}.",
        evidence=(Evidence(f"it is the result backend of {listed(backend.instances)}"),),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=backend.app),
        advice=(
            f"{mend}. Until then, tasks are slow or fail when they store their results, and chords "
            "do not finish."
        ),
        instances=backend.instances,
    )
