"""Tasks that wait for a retry, although earlier ones of their name did not."""

import pytest

from cyme.values import replace
from cyme.watching.diagnosis.rules import accounts
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.inputs import NameFacts
from tests.rules.diagnosis.builders import facts, scheduled, worker
from tests.rules.diagnosis.test_deviations import Broker


def why(earlier, later, after_s, succeeded=6, **more):
    """Some tasks succeed, and six more stay open; ``earlier`` and ``later`` are their receipts."""
    broker = Broker()
    for _ in range(succeeded):
        broker.add_event("succeeded", broker.add_event("received", queue="orders", **earlier))
    uuids = [broker.add_event("received", queue="orders", **later) for _ in range(6)]
    now = broker.now + after_s
    known = facts(
        worker("w1", *(scheduled(after_s + 10, each) for each in uuids)),
        depth=0,
        names=(NameFacts(name="mail", app="shop", outcomes=broker.mail),),
        put_off=accounts.put_off(broker.ledger.recents, now),
        **more,
    )
    return diagnose(replace(known, now=now))


def answer(*arguments, **more):
    return why(*arguments, **more).verdict(has_muted=False)


@pytest.mark.parametrize(
    ("needed", "retries", "after_s", "expected"),
    [
        (0, 1, 10, "All is well"),
        (0, 1, 30, "Cyme cannot tell"),
        (0, 1, 90, "Cyme cannot tell"),
        (0, 2, 90, "6 tasks of mail keep retrying"),
        (2, 2, 90, "All is well"),
        (2, 6, 90, "Cyme cannot tell"),
        (2, 30, 90, "6 tasks of mail keep retrying"),
    ],
)
def test_retries_are_compared_with_those_of_the_tasks_that_succeeded(
    needed, retries, after_s, expected
):
    assert answer({"retries": needed}, {"retries": retries}, after_s).startswith(expected)


def test_tasks_that_have_only_ever_retried_prove_no_health():
    assert answer({}, {"retries": 9}, 30, succeeded=0).startswith("Cyme cannot tell")
    assert answer({}, {"retries": 3}, 30, succeeded=0).startswith("All is well")
    assert answer({"retries": 20}, {"retries": 9}, 30, succeeded=1).startswith("All is well")


def test_deployed_code_may_begin_to_poll():
    assert answer({}, {"retries": 1}, 30, queue={"release": 4}).startswith("All is well")
