"""What a diagnosis learns of branches and instances without a broker."""

from unittest.mock import ANY

import pytest

from cyme.controller.results import FreshStatus
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.figures.vitals import ClusterVitals, InstanceVitals
from cyme.models.records import ReleaseState
from cyme.models.status import InstanceState, InstanceStatus
from cyme.values import replace
from cyme.watching.diagnosis.facts.cluster import LOADS_OF_START, ClusterFactFinder
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.inputs import WorkerFacts
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.vitals.use_cases import Vitals
from tests.doubles import double, recorder
from tests.watching.shop import NOW


@pytest.fixture
def vitals():
    return double(ClusterVitals, alerts=(), missing=())


@pytest.fixture
def not_joined():
    return recorder(lambda: None, return_value="")


@pytest.fixture
def finder(shop, vitals, not_joined):
    service = shop.service
    return ClusterFactFinder(
        shop.context,
        service.statuses,
        service.running_workers,
        double(Vitals, cluster=lambda: vitals),
        service.feed,
        shop.shared_tokens,
        not_joined,
        service.parts.lasting_findings,
        service.parts.clock_behind_s,
    )


def test_the_memory_of_a_worker_is_its_least_in_each_minute_with_the_same_pool(
    shop, finder, vitals
):
    def floors(used, processes=2):
        vitals.instances = {
            "w1": InstanceVitals(name="w1", proportional_bytes=used, processes=processes),
            "w2": None,
        }
        return finder.recent_memory(shop.records.instances())["w1"].floors

    assert [floors(used) for used in (50, 30, 40)] == [(50,), (30,), (30,)]
    shop.clock.advance(60)
    assert floors(60) == (30, 60)
    assert floors(None, processes=3) == (0,)


@pytest.mark.parametrize("state", BranchState)
def test_a_branch_that_has_left_is_not_called_fenced(shop, finder, state):
    for other in ("b0", "b2"):
        shop.members.change(other, state=BranchState.LEFT)
    assert finder.gather().fenced == ""
    shop.members.fenced = True
    shop.members.change("b1", state=state)
    assert finder.gather().fenced == ("" if state is BranchState.LEFT else "b1")


def test_a_failed_release_and_a_failed_join_are_shown_at_once_and_only_once(
    shop, finder, not_joined
):
    shop.findings = [observed(Cause.BRANCH_NOT_JOINED, "b1", "no answer")]
    shop.release(1)
    assert finder.gather().observed == ()
    not_joined.return_value = "no answer"
    shop.release(2, state=ReleaseState.FAILED)
    causes = [each.cause for each in finder.gather().observed]
    assert causes == [Cause.BRANCH_NOT_JOINED, Cause.RELEASE_FAILED]


def test_a_branch_reports_refused_tokens_first_and_then_what_it_observed(shop, finder):
    new, old = (observed(Cause.CLOCK_DIFFERS, "b1", "so", since=at) for at in (NOW, NOW - 9))
    shop.findings = [new, old, Finding(cause=Cause.NO_CONSUMER, reason="diagnosed")]
    assert finder.ask_branches() == ([old, new], ())
    shop.shared_tokens.refusal = lambda *, only_lasting: "for long" if only_lasting else "briefly"
    first, _, _ = finder.observed_here().findings
    assert "for long" in repr(first)


def test_the_ages_of_a_worker_follow_the_clock_of_its_branch(shop, finder):
    record = shop.records.instance("w1")
    plain = WorkerFacts(model=ANY, changed_s=0)
    for since in (0.0, NOW + 5):
        status = InstanceStatus(state=InstanceState.RUNNING, reason="", since=since)
        assert finder.worker(record, FreshStatus(status=status, as_of=NOW)) == plain
    shop.clock.advance(100)
    shop.behind_s["b1"] = 30.0
    shop.has_application(Application(load_took_s=7.0))
    assert finder.worker(record, FreshStatus(status=status, as_of=NOW, age_s=2.0)) == replace(
        plain, state_s=65, changed_s=70, heard_s=2, loading_s=LOADS_OF_START * 7
    )


@pytest.mark.parametrize(
    ("state", "restarts", "events", "expected"),
    [
        ("starting", 1, [], (1, "")),
        ("starting", 1, ["failed", "stopped"], (1, "it failed")),
        ("starting", 1, ["failed", "started", "stopped"], (0, "")),
        ("starting", 1, ["stopped"], (0, "")),
        ("starting", 0, ["failed"], (0, "")),
        ("stopped", 1, ["failed"], (0, "")),
    ],
)
def test_a_restart_follows_a_failure_unless_the_worker_answered_since(
    shop, finder, state, restarts, events, expected
):
    shop.set_state("w1", state, restarts=restarts)
    for kind in events:
        shop.journal.record(f"instance.{kind}", f"it {kind}", app="shop", instance="w1")
    assert [(each.failures, each.failure) for each in finder.gather().instances] == [expected]
