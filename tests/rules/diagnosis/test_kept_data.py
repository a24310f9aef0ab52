"""Policies of a broker that drop the lines of limits, or the copies of failed tasks."""

import pytest

from cyme.models.broker import REDIS, BrokerPolicy, PolicyLoss
from cyme.models.inspection import RedisInfo
from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.drops import Drops
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import NameFacts
from cyme.watching.ledger.outcomes import NameOutcomes
from tests.rules.diagnosis.builders import NOW, facts, worker


def diagnosis(**known):
    return diagnose(replace(facts(worker(), depth=0), **known))


def after(policy, *, is_of_lines=True, **more):
    loss = PolicyLoss(policy=BrokerPolicy(policy), is_of_lines=is_of_lines, **more)
    return diagnosis(policy_losses=(loss,))


@pytest.mark.parametrize(
    ("policy", "value", "end"),
    [
        ("expires", None, "so tasks that wait for a limit may be lost."),
        ("message-ttl", None, "drops tasks that wait for a limit."),
        ("message-ttl", 36.2, "after at most 36 s."),
        ("max-length", 10, "beyond 10 in a queue."),
        ("max-length-bytes", 4000, "beyond about 4000 bytes in a queue."),
    ],
)
def test_the_finding_names_the_policy(policy, value, end):
    [finding] = after(policy, value=value).findings
    assert finding.reason.startswith(f"RabbitMQ's policy {policy} ")
    assert finding.reason.endswith(end)
    assert (finding.cause, finding.is_certain) == (Cause.BROKER_DROPS, policy == "max-length")
    assert "list_policies" in finding.command


def test_lost_copies_are_no_lost_tasks():
    [finding] = after("message-ttl", is_of_lines=False).findings
    assert finding.cause is Cause.FAILURES_NOT_KEPT
    assert "copies of failed tasks" in finding.reason
    assert "send" not in finding.advice


def test_an_old_loss_becomes_a_note_and_then_ends():
    noted = after("expires", age_s=700).verdict(has_muted=False)
    assert noted.startswith("Nothing is stuck, but RabbitMQ's policy expires")
    assert after("expires", age_s=4000).verdict(has_muted=False).startswith("All is well")


@pytest.mark.parametrize(
    ("policy", "evicted_s", "failed_s", "is_named"),
    [
        ("volatile-lru", 5, 5, True),
        ("volatile-lru", 700, 5, False),
        ("volatile-lru", 5, 700, False),
        ("allkeys-lru", 5, 5, False),
    ],
)
def test_redis_evicts_copies_only_while_it_is_full_and_tasks_fail(
    policy, evicted_s, failed_s, is_named
):
    drops = Drops(info=RedisInfo(policy=policy, evicted=3), at=1000, evicted_at=1000 - evicted_s)
    names = (NameFacts(name="pay", outcomes=NameOutcomes(failed_at=NOW - failed_s)),)
    findings = diagnosis(kind=REDIS, drops=drops, names=names).findings
    reasons = [each.reason for each in findings if each.cause is Cause.FAILURES_NOT_KEPT]
    named = "Redis is full, and its policy volatile-lru evicts the copies of failed tasks."
    assert reasons == [named] * is_named
