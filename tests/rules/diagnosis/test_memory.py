"""A fast leak is a finding long before the supervisor reports it."""

import pytest

from cyme.models.alerts import AlertKey
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, by_alert
from cyme.watching.diagnosis.rules.inputs import NameFacts, RecentMemory, RunsOnWorker
from cyme.watching.ledger.outcomes import NameOutcomes
from tests.rules.diagnosis.builders import active, facts, worker
from tests.rules.diagnosis.test_verdict import alert, causes, verdict

LEAK = (100, 250, 400, 550, 700)


def findings(megabytes, *tasks, done_lately=60, keeper="", **more):
    memory = {"w1": RecentMemory(tuple(each * 1024**2 for each in megabytes), keeper)}
    busy = worker("w1", *tasks, done_lately=done_lately)
    return diagnose(facts(busy, depth=0, memory=memory, **more)).findings


def test_a_leak_names_the_task_that_keeps_the_memory():
    [found] = findings(LEAK, active(1.0), keeper="the task export has kept 590M")
    assert found.reason.endswith("an hour; the task export has kept 590M.")


def test_a_fast_leak_is_one_finding_with_its_alert():
    [found] = findings(LEAK, active(1.0))
    assert found.reason == "w1 may leak memory: it grows by 8.79G an hour."
    assert found.command == "cyme restart w1"
    assert list(by_alert([found])) == [AlertKey(Cause.MEMORY_GROWING, "w1", "shop")]
    both = verdict(found, alerts=(alert(Cause.MEMORY_GROWING),))
    assert causes(both) == [Cause.MEMORY_GROWING]


@pytest.mark.parametrize(
    "megabytes", [LEAK[1:], (100, 140, 180, 220, 260), (100, 101, 900, 901, 902)]
)
def test_a_short_rise_a_slow_one_and_a_step_are_no_finding(megabytes):
    assert not findings(megabytes)


def test_a_long_task_may_gather_data():
    assert not findings(LEAK, active(250.0))
    assert not findings(LEAK, done_lately=0)


def test_the_memory_of_a_long_task_that_has_just_ended_is_no_leak():
    runs = (RunsOnWorker(worker="w1", runs_s=(420.0,)),)
    assert not findings(LEAK, names=(NameFacts(name="report", outcomes=NameOutcomes(), runs=runs),))
