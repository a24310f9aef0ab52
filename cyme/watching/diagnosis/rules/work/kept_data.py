"""Rule: does a policy of the broker drop what Cyme keeps there?

``drops`` has the policies of Redis that evict any key, and so also the waiting tasks.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.models.broker import BrokerPolicy, PolicyLoss
from cyme.watching.diagnosis.rules.brokers import ON_A_NODE
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts
from cyme.watching.diagnosis.rules.rule import Note
from cyme.watching.diagnosis.rules.work.policies import listing_policies

#: When its finding has ended, a loss stays a note until it is this many seconds old.
NOTED_S: Final = 3600.0

_FULL: Final = "a queue of them is about as full as a trial queue could get"
_SIGNS: Final = {
    BrokerPolicy.EXPIRES: "a queue that Cyme had left beside them is gone",
    BrokerPolicy.MESSAGE_TTL: "a message that Cyme had left beside them is gone",
    BrokerPolicy.MAX_LENGTH: _FULL,
    BrokerPolicy.MAX_LENGTH_BYTES: _FULL,
}


def lost_to_policy(facts: Facts) -> Iterator[Finding | Note]:
    for loss in facts.policy_losses:
        if loss.age_s < LATELY_S:
            yield _of_loss(facts, loss)
        elif loss.age_s < NOTED_S:
            yield Note(_effect(facts, loss), may_be_loss=True)


def evicted_copies(facts: Facts) -> Iterator[Finding]:
    drops = facts.drops
    evicted_s = drops.at - drops.evicted_at
    if not (evicted_s < LATELY_S and drops.info.policy.startswith("volatile")):
        return
    if any(facts.now - each.outcomes.failed_at < LATELY_S for each in facts.names):
        yield Finding(
            cause=Cause.FAILURES_NOT_KEPT,
            broker=facts.broker,
            reason=f"{facts.kind.name} is full, and its policy {drops.info.policy} evicts the "
            "copies of failed tasks.",
            evidence=(Evidence(f"it evicted {counted(drops.info.evicted, 'key')}", evicted_s),),
            advice="Give it more memory, or give the cache a server of its own.",
            is_certain=False,
        )


def _of_loss(facts: Facts, loss: PolicyLoss) -> Finding:
    after = ", and send the missing tasks again" if loss.is_of_lines else ""
    return Finding(
        cause=Cause.BROKER_DROPS if loss.is_of_lines else Cause.FAILURES_NOT_KEPT,
        broker=facts.broker,
        reason=f"{_effect(facts, loss)}.",
        evidence=(Evidence(_SIGNS[loss.policy], loss.age_s),),
        command=listing_policies(facts),
        advice=f"{ON_A_NODE} Exempt the queues cyme.* from that policy{after}.",
        is_certain=loss.policy is BrokerPolicy.MAX_LENGTH,
    )


def _effect(facts: Facts, loss: PolicyLoss) -> str:
    what = "tasks that wait for a limit" if loss.is_of_lines else "copies of failed tasks"
    if loss.policy is BrokerPolicy.EXPIRES:
        effect = f"deleted unused queues while Cyme did not run, so {what} may be lost"
    elif loss.value is None:
        effect = f"drops {what}"
    elif loss.policy is BrokerPolicy.MESSAGE_TTL:
        effect = f"drops {what} after at most {duration(loss.value)}"
    elif loss.policy is BrokerPolicy.MAX_LENGTH:
        effect = f"drops {what} beyond {loss.value:.0f} in a queue"
    else:
        effect = f"drops {what} beyond about {loss.value:.0f} bytes in a queue"
    return f"{facts.kind.name}'s policy {loss.policy} {effect}"
