"""A worker's own user lacks a permission at the broker."""

from cyme.models.limit_warnings import limit_warnings
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import TroubledTask
from cyme.watching.diagnosis.rules.limits import LimitFacts
from tests.rules.diagnosis.builders import facts, worker

DENIED = "ACCESS_REFUSED - configure access to queue 'cyme.x' refused for user 'nar'"
LIMIT = LimitFacts(
    "shop", TaskLimit(task="mail", at_once=1), LimitUsage(task="mail"), frozenset({"orders"})
)


def holding(limit):
    return facts(
        worker(has={"broker_faults": {"limits": DENIED}}),
        depth=0,
        queue={"consumers": 2},
        limits=(limit,),
        unreceived=(TroubledTask(uuid="t9", name="mail", queue="orders"),),
    )


def without_rules(fault, **more):
    has = {"missing_additions": {"rules": "it raised", **more}, "broker_faults": {"rules": fault}}
    (found,) = diagnose(facts(worker(has=has), depth=0)).findings
    return found


def test_a_worker_that_may_not_count_limited_tasks_is_named_and_no_stranger_is_blamed():
    (found,) = diagnose(holding(LIMIT)).findings
    assert (found.cause, found.instances) == (Cause.LIMIT_NOT_PERMITTED, ("w1",))
    assert DENIED in found.evidence[0].text


def test_a_refusal_that_the_branch_meets_too_is_one_finding():
    (found,) = diagnose(holding(replace(LIMIT, refusal="It is refused."))).findings
    assert found.reason.endswith("It is refused.")


def test_the_advice_for_refused_rules_is_to_grant_the_permission():
    found = without_rules(DENIED)
    assert (found.advice[:5], found.command) == ("Grant", "")
    assert "Upgrade" not in found.advice
    assert DENIED in found.evidence[-1].text


def test_another_fault_of_the_broker_needs_no_upgrade_either():
    assert without_rules("").advice.startswith("Check the broker")


def test_only_what_celery_lacks_is_offered_to_be_disabled():
    found = without_rules(DENIED, stacks="celery has no _x")
    assert found.command.endswith("disabled_additions=stacks")
    assert all(each in found.advice for each in ("Grant", "Upgrade"))


def test_the_warning_of_a_limit_names_the_permission():
    workers = {
        "a": RunningWorker(node="a", broker_faults={"limits": DENIED, "rules": DENIED}),
        "b": RunningWorker(node="b", broker_faults={"rules": DENIED}),
        "c": RunningWorker(node="c"),
    }
    held, unread, plain = limit_warnings("shop", workers)
    assert held == f"a cannot start limited tasks, for lack of a permission: {DENIED}."
    assert unread.startswith("b cannot read new or changed limits")
    assert plain.startswith("c ignores the limit")
    assert limit_warnings("shop", {"c": workers["c"]}) == [plain]
