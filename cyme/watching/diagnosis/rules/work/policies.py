"""Rule: does a policy of the broker drop waiting messages?

A policy can limit the length of a queue or the age of its messages. A client sees neither the
policy nor its effect, so only the events of the senders show such a loss.
"""

from __future__ import annotations

from collections.abc import Iterator

from cyme.base.text.words import listed
from cyme.watching.diagnosis.rules.brokers import ON_A_NODE, virtual_host
from cyme.watching.diagnosis.rules.case import LASTING_S, OLD_S, Case, cases_of
from cyme.watching.diagnosis.rules.drops import LOST_MIN
from cyme.watching.diagnosis.rules.findings import TASKS_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, TroubledTask
from cyme.watching.diagnosis.rules.remedies import ToolLine
from cyme.watching.diagnosis.rules.rule import Fallback, Note, in_queue, unless_named


def dropped_by_policy(facts: Facts) -> Iterator[Fallback | Note]:
    if not facts.kind.has_queue_arguments:
        return
    unseen = []
    for case in cases_of(facts):
        if len(tasks := _vanished(case)) >= LOST_MIN:
            yield unless_named(_of_vanished(case, tasks), case.queue.name)
        elif case.progress.peak >= LOST_MIN and not case.progress.is_announced:
            unseen.append(case.queue.name)
    if unseen:
        yield Note(
            f"Cyme cannot see whether a policy of {facts.kind.name} drops messages that wait in "
            f"{listed(unseen)} (the senders need task_send_sent_event)",
            is_unknown=True,
        )


def _vanished(case: Case) -> list[TroubledTask]:
    """Return the tasks that were sent lately, and are neither in the queue nor at a worker."""
    facts = case.facts
    workers = case.consuming
    is_heard = all(each.is_heard and each.answer for each in workers)
    if not is_heard or case.queue.depth != 0 or case.queue.consumers != len(workers):
        return []
    within_s = min(OLD_S, facts.age(facts.dropped_at), *(each.state_s for each in workers))
    limited = {each.limit.task for each in facts.limits}
    return [it for it in case.progress.unreported if it.at_s < within_s and it.name not in limited]


def _of_vanished(case: Case, tasks: list[TroubledTask]) -> Finding | Note:
    seen = f"{len(tasks)} tasks were sent to {case.queue.name} and have reached no worker"
    # A purge removes the messages that have waited, and does so once.
    if len(tasks) <= 2 * case.progress.peak or tasks[-1].at_s - tasks[0].at_s < LASTING_S:
        return Note(seen)
    finding = Finding(
        cause=Cause.BROKER_DROPS,
        reason=f"{case.facts.kind.name} drops messages: {seen}.",
        evidence=(Evidence(f"{case.queue.name} is empty"),),
        command=listing_policies(case.facts),
        advice=f"{ON_A_NODE} Raise the max-length or message-ttl of the queue's policy, and send "
        "the tasks again.",
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        is_certain=False,
    )
    return in_queue(case, finding)


def listing_policies(facts: Facts) -> str:
    """Return the command that lists the policies of the broker's virtual host."""
    return ToolLine.POLICIES.at(host=virtual_host(facts))
