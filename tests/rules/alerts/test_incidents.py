"""The keys of alerts, their incidents at a pager, and their entries at a broker."""

import pytest

from cyme.models.alerts import Alert
from cyme.models.catalogue import NamedAlert
from cyme.values import replace
from cyme.watching.alerts.rules import incidents, stored
from cyme.watching.alerts.rules.firing import AlertBook, Unseen
from cyme.watching.alerts.rules.incidents import Incidents, stable_key
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.observations import observed

ALERT = Alert(
    id="1", kind=Cause.QUEUE_DEEP, subject="q", app=None, reason="so", since=1.0, stable_key="k"
)
OPEN = stored.entry_of(ALERT, 100.0, is_open=True)


def test_a_key_follows_from_the_broker_and_the_problem():
    changes = ({}, {"subject": "r"}, {"app": "shop"}, {"kind": NamedAlert.QUEUE_STUCK})
    keys = {stable_key(replace(ALERT.key, **it), [place]) for it in changes for place in "ab"}
    assert len(keys) == 8
    # A change of this value would leave the incidents of an upgrade open.
    assert stable_key(ALERT.key, ["a"]) == "69a647a978e0d56a2d081c610e16cc94"


def test_a_failed_branch_keeps_its_shared_id_as_its_key():
    book = AlertBook("default", "b1", stable_key_of=lambda _key: "k")
    findings = [observed(it, "b2", "so") for it in (Cause.BRANCH_FAILED, Cause.DISK_NEARLY_FULL)]
    (_, failed), (_, full) = book.see(findings, lambda _key: Unseen.OVER, now=0.0, wall=0.0)
    assert (failed.dedup_key, full.dedup_key) == (failed.id, "k")
    book.see(findings[:1], lambda _key: Unseen.OVER, now=1.0, wall=1.0)
    assert (book.is_met(failed.key), book.is_met(full.key)) == (True, False)


def test_a_resolution_waits_for_the_last_alert_with_its_key(monkeypatch):
    monkeypatch.setattr(incidents, "ALERTS_MAX", 1)
    pager = Incidents()
    pager.end(ALERT)
    pager.end(replace(ALERT, stable_key="beyond the bound"))
    assert pager.due([], {"k"}) == []
    assert pager.due([], set()) == [("resolved", ALERT)]
    pager.end(ALERT)
    assert pager.due([ALERT], set()) == pager.due([], set()) == []


@pytest.mark.parametrize("holds", [True, False])
def test_a_problem_that_lasts_is_triggered_again_after_the_end_of_another_alert(holds):
    pager = Incidents()
    own = [replace(ALERT, holds=holds)]
    assert pager.due(own, {"k", "other"}) == []
    assert pager.due(own, set()) == [("firing", ALERT)] * holds


def test_a_closed_entry_stays_closed_and_goes_first(monkeypatch):
    closed = stored.entry_of(ALERT, 50.0, is_open=False)
    for parts in ([{"1": OPEN}, {"1": closed}], [{"1": closed}, {"1": OPEN}]):
        assert stored.merged_alerts(parts) == {"1": closed}
    monkeypatch.setattr(stored, "STORED_ALERTS_MAX", 1)
    assert stored.merged_alerts([{"1": closed | {"at": 10**6}, "2": OPEN}]) == {"2": OPEN}


@pytest.mark.parametrize("entry", [5, {}, OPEN | {"at": "now"}, OPEN | {"key": None}])
def test_a_damaged_entry_is_left_out(entry):
    assert stored.merged_alerts([{"1": entry}]) == {}


def test_an_entry_is_an_orphan_when_nobody_has_its_key_open():
    late = 101.0 + stored.ORPHANED_AFTER_S
    assert stored.alerts_document("shop") == "cyme.rules.alerts.shop"
    assert stored.open_keys({"1": OPEN}, (), 110.0) == {"k"}
    assert stored.open_keys({"1": OPEN}, ["1"], 110.0) == set()
    assert stored.orphans({"1": OPEN}, [], 110.0) == []
    assert stored.orphans({"1": OPEN}, [], late) == [ALERT]
    assert stored.orphans({"1": OPEN}, [replace(ALERT, id="2")], late) == []
    assert stored.orphans({"1": OPEN | {"kind": "of a later version"}}, [], late) == []
