"""Which alerts reach the targets, the other branches and the broker, and which do not."""

import json

import pytest

from cyme.errors import Conflict, Forbidden, Unavailable
from cyme.models.alerts import Alert
from cyme.models.branches import BranchState
from cyme.values import replace
from cyme.watching.alerts.copies import AWAY_S
from cyme.watching.alerts.formats import body_of
from cyme.watching.alerts.rules import stored
from cyme.watching.alerts.rules import targets as target_rules
from cyme.watching.alerts.rules.firing import AlertBook, Unseen
from cyme.watching.alerts.rules.incidents import Incidents
from cyme.watching.alerts.rules.links import link_to
from cyme.watching.alerts.rules.targets import AlertTarget
from cyme.watching.alerts.stored import StoredAlerts
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.mutes.rules import Mute, marked
from tests.controller.house import BROKER
from tests.doubles import spy
from tests.support import FakeClock
from tests.watching.alerts.lookout import Lookout, Pager
from tests.watching.alerts.test_alerting import ALERT
from tests.watching.alerts.test_incidents import BROKEN, run, states
from tests.watching.test_mirroring import Store


@pytest.fixture
def new_lookout():
    made = []

    def new(*arguments, **options):
        made.append(Lookout(*arguments, **options))
        return made[-1]

    yield new
    for each in made:
        each.targets.stop(1.0)
        each.house.stop()


def alert(**fields):
    usual = {"id": "a1", "kind": Cause.APP_NOT_LOADING, "subject": "shop", "app": "shop"}
    return Alert(reason="so", since=1.0, **usual | fields)


def test_a_copy_is_sent_until_the_other_branch_has_stored_it(new_lookout):
    lookout, calls = new_lookout(), []

    def answer(branch, *_):
        calls.append(branch)
        if len(calls) == 1:
            raise Unavailable("It is away.")
        return ()

    lookout.house.members.answer = answer
    for _ in range(3):
        lookout.watch.copies.give([alert()])
    assert calls == ["b2", "b2"]


def test_a_muted_alert_of_another_branch_keeps_no_incident_open(new_lookout):
    copies = new_lookout().watch.copies
    copies.keep_alerts_here(
        "b2", (alert(stable_key="sent"), alert(stable_key="not", is_muted=True))
    )
    assert copies.open_keys() == {"sent"}


def test_the_end_of_a_muted_alert_of_a_lost_branch_is_not_sent(new_lookout):
    lookout = new_lookout()
    lookout.page(Pager())
    lookout.watch.copies.keep_alerts_here("b2", (alert(), alert(id="muted", is_muted=True)))
    lookout.house.members.change("b2", state=BranchState.LEFT, heard_s=AWAY_S)
    run(5, lookout)
    assert states(lookout) == [("resolved", "a1")]


def muted(lookout):
    """Fire an alert under a mute, and return the mute."""
    lookout.page(Pager())
    lookout.findings = BROKEN
    mute = lookout.house.mutes.put(
        Mute(cause="app-not-loading", until=lookout.house.clock.wall() + 900)
    )
    run(10, lookout)
    return mute


def test_an_alert_whose_finding_ends_with_its_mute_is_never_sent(new_lookout):
    lookout = new_lookout(1)
    lookout.house.mutes.end(muted(lookout).id)
    lookout.findings = []
    run(30, lookout)
    assert states(lookout) == []


def test_a_muted_alert_is_not_stored_at_the_broker(new_lookout):
    watch = new_lookout(1, watched_app="shop")
    muted(watch)
    assert not watch.store.exists(stored.alerts_document("shop"))


def test_a_branch_that_is_no_watch_resolves_no_loss_that_it_has_not_reported(new_lookout):
    lookout, pager = new_lookout(1), Pager()
    lookout.page(pager)
    send = spy(pager, "send")
    lookout.lose_broker(up=True)
    run(60, lookout)
    send.assert_not_called()


def test_the_alerts_of_two_apps_have_two_incidents_whatever_brokers_are_known(new_lookout):
    lookout, pager = new_lookout(1), Pager()
    lookout.page(pager)
    lookout.lose_broker(up=True)
    lookout.findings = [observed(Cause.BEAT_DOUBLED, each, "so", "shop") for each in ("w8", "w9")]
    run(10, lookout)
    assert len(pager.incidents) == 2


def test_a_beat_beside_the_schedules_of_its_app_is_an_alert(new_lookout):
    lookout = new_lookout(1)
    lookout.house.admin.apps.put("shop", {"arguments": "-B"})
    lookout.put_schedule()
    assert lookout.wait(5) == [Cause.BEAT_DOUBLED]
    assert "also has schedules" in lookout.watch.firing()[0].reason


def test_an_instance_whose_app_is_not_known_yet_raises_no_alert(new_lookout):
    lookout = new_lookout(1)
    lookout.house.records.app = lambda _name: None
    assert lookout.wait(5) == []


def test_a_long_reason_ends_at_its_first_word_that_is_cut():
    text = json.loads(body_of(ALERT | {"reason": f"{'x' * 5000} rest"}, "text"))["text"]
    assert text.splitlines()[1].endswith("x \N{HORIZONTAL ELLIPSIS}")


def see(book, findings, now):
    return book.see(findings, lambda _key: Unseen.OVER, now=now, wall=now)


def test_an_alert_that_is_resolved_already_is_not_resolved_again_by_another_branch():
    book = AlertBook("cluster", "b1")
    [(_, fired)] = see(book, BROKEN, 0)
    see(book, [], 1)
    assert see(book, [], 60)
    assert book.end({fired.id}) == []


def test_a_finding_that_may_pass_fires_no_alert_and_keeps_an_open_one():
    book, passing = AlertBook("cluster", "b1"), [replace(BROKEN[0], may_pass=True)]
    assert see(book, passing, 0) == []
    assert see(book, BROKEN, 1)
    assert see(book, passing, 2) == see(book, passing, 99) == []


def test_an_incident_is_resolved_once():
    incidents = Incidents()
    incidents.end(alert())
    assert [len(incidents.due([], set())) for _ in range(2)] == [1, 0]


def test_an_alert_without_an_app_links_to_the_overview():
    assert link_to(alert(kind=Cause.QUEUE_DEEP, app=None), [], "/admin/") == "/admin/"


def test_a_target_that_was_created_again_is_not_dropped_with_its_tombstone(monkeypatch):
    monkeypatch.setattr(target_rules, "TOMBSTONES_MAX", 1)
    again = AlertTarget(name="a", url="http://127.0.0.1/", changed_at=2)
    deleted = AlertTarget(name="b", changed_at=3)
    assert target_rules.merged([AlertTarget(name="a", changed_at=1), again, deleted]) == (
        again,
        deleted,
    )


def test_the_name_of_a_fixed_target_is_refused(new_lookout):
    with pytest.raises(Conflict, match="belong to --alert-url"):
        new_lookout(1).targets.put("alert-url-7", "http://127.0.0.1/", "auto")


def test_a_new_target_leaves_the_deliveries_of_the_others_as_they_are(new_lookout):
    lookout = new_lookout(1)
    lookout.page(Pager())
    lookout.findings = BROKEN
    run(10, lookout)
    lookout.targets.put("ops", "http://127.0.0.1/", "auto")
    assert {it.name: it.delivered for it in lookout.targets.statuses()} == {
        "alert-url-1": 1,
        "pager": 1,
        "ops": 0,
    }


def test_the_reply_to_a_new_target_describes_that_target(new_lookout):
    house = new_lookout(1).house
    for name in ("a", "b"):
        status, _ = house.admin.alerting.put(name, "http://127.0.0.1/", "auto")
        assert status.name == name


def stored_alerts(app, store):
    return StoredAlerts(app, lambda: BROKER, store.open, FakeClock())


def test_a_branch_that_is_no_watch_is_not_woken_to_store_its_alerts():
    alerts = stored_alerts(None, Store())
    wake = spy(alerts, "wake")
    alerts.keep([alert()], has_targets=True)
    wake.assert_not_called()


def test_the_rounds_at_the_broker_slow_down_after_the_last_alert_and_need_a_target():
    alerts = stored_alerts("shop", Store())
    assert alerts._pause_s() is None
    for own in ([alert()], []):
        alerts.keep(own, has_targets=True)
        alerts.merge()
    assert alerts._pause_s() > stored.RENEW_ALERTS_PERIOD_S


def test_the_mute_of_another_problem_leaves_an_alert_as_it_is():
    mutes = [Mute(cause="queue-deep")]
    assert marked([alert()], [], mutes) == (alert(),)


def test_a_mute_from_a_clock_that_is_ahead_does_not_date_the_others(house):
    now = house.clock.wall()
    house.mutes.merge_mutes_here((Mute(cause="queue-deep", until=now + 900, changed_at=now + 500),))
    assert house.mutes.put(Mute(cause="partition", until=now + 900)).changed_at == now


def test_a_viewer_may_not_mute(house):
    with pytest.raises(Forbidden, match="mute findings"):
        house.viewer.mutes.put("queue-deep", "", app="", until=house.clock.wall() + 60, note="")
    assert house.mutes.lasting() == []


def test_a_branch_that_joins_gets_the_open_alerts(new_lookout):
    lookout, calls = new_lookout(), []
    lookout.house.members.answer = lambda branch, *_: calls.append(branch) or ()
    lookout.watch.copies.give([alert()])
    lookout.house.members.change("b3")
    lookout.watch.copies.give([alert()])
    assert calls == ["b2", "b3"]


def test_an_alert_that_has_not_fired_is_not_resolved_when_another_branch_takes_it_over():
    book = AlertBook("cluster", "b1")
    assert see(book, [observed(Cause.BROKER_AWAY, BROKER.masked_url, "so")], 0) == []
    assert book.see([], lambda _key: Unseen.ELSEWHERE, now=1, wall=1) == []
