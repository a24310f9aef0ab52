"""For every cause, the diagnosis, its parts, the alerts and the mutes show the same finding."""

import pytest

from cyme.values import replace
from cyme.watching.alerts.rules.firing import AlertBook, Unseen
from cyme.watching.diagnosis.rules.cluster import ClusterFacts, with_cluster
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding, subjects_of
from cyme.watching.diagnosis.rules.observations import WORDS, observed
from cyme.watching.diagnosis.rules.scope import Scope
from cyme.watching.mutes.rules import Mute, marked, mutes_of

OF_APP = {"app": "shop", "queue": "orders", "instance": "w1", "schedule": "often"}
SUBJECTS = OF_APP | {"branch": "b2", "broker": "mq", "target": "chat"}
QUEUE = Scope(apps={"shop"}, queues={"orders"}, owners={"w1": "b2"}, brokers={"mq"})
SCOPES = {
    "shop": replace(QUEUE, is_app=True),
    "orders": QUEUE,
    "w1": QUEUE,
    "often": replace(QUEUE, schedule="often"),
    "blog": Scope(apps={"blog"}, is_app=True, queues={"orders"}, owners={"w9": "b9"}),
}


def own(cause, **subjects):
    about = WORDS[cause].about
    return observed(cause, (SUBJECTS | subjects)[about], "so", "shop" if about in OF_APP else "", 5)


def views_of(cause):
    """Return the subjects whose questions must show a branch's own finding."""
    special = {"target": set(), "schedule": {"shop", "often"}}
    return special.get(WORDS[cause].about, set(OF_APP.values()))


def diagnosed(cause):
    return Finding(
        cause=cause, app="shop", queue="orders", instances=("w1",), reason="So.", since=5
    )


def lasted(finding):
    book = AlertBook("test", "b1")
    for now in (0.0, 100.0):
        book.see([finding], lambda _: Unseen.OVER, now=now, wall=now)
    return book


def test_each_cause_that_a_branch_observes_has_its_words():
    assert set(WORDS) == {cause for cause in Cause if cause.observed}


@pytest.mark.parametrize(
    "finding",
    [*map(own, WORDS), *(diagnosed(each) for each in Cause if each.raises)],
    ids=lambda each: each.cause,
)
def test_an_alert_lasts_and_is_muted_with_its_finding(finding):
    book = lasted(finding)
    book.see([], lambda _: Unseen.UNKNOWN, now=9000.0, wall=9000.0)
    [alert] = book.firing()
    assert (alert.holds, book.findings([alert])) == (True, [finding])
    mutes = [Mute(cause=finding.cause, subject=subjects_of(finding)[0])]
    assert mutes_of(finding, mutes)
    assert marked([alert], [finding], mutes)[0].is_muted


@pytest.mark.parametrize("cause", WORDS)
def test_a_question_shows_the_findings_that_its_subject_depends_on(cause):
    whole = with_cluster(Diagnosis(), ClusterFacts(now=9.0, observed=(own(cause), own(cause))))
    assert len(whole.findings) == 1
    shown = {name for name, scope in SCOPES.items() if scope.part_of(whole, Diagnosis()).stuck}
    assert shown == views_of(cause)


@pytest.mark.parametrize("cause", Cause)
def test_a_finding_of_the_broker_stays_when_it_explains_another(cause):
    asked = Diagnosis(findings=(diagnosed(cause),))
    whole = with_cluster(asked, ClusterFacts(now=9.0, observed=(own(Cause.QUEUE_DEEP),)))
    assert [each.cause for each in Scope(apps=()).part_of(whole, asked).findings] == [cause]
