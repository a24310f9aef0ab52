"""Mutes reach all branches, survive restarts, and keep alerts from being sent."""

import pytest

from cyme.errors import Conflict, Forbidden, InvalidRequest, NotFound
from cyme.models.status import InstanceState
from cyme.watching.alerts.copies import AlertCopies
from cyme.watching.alerts.facts import Thresholds
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.mutes import shared
from cyme.watching.mutes.rules import MUTE_S_MAX, Mute
from cyme.watching.mutes.shared import SharedMutes
from tests.waiting import eventually
from tests.watching.alerts.lookout import Lookout
from tests.watching.alerts.test_monitor import reverted


def mute(house, cause="instance-not-running", subject="w1", *, for_s=600.0, app="", note=""):
    until = house.clock.wall() + for_s
    return house.operator.mutes.put(cause, subject, app=app, until=until, note=note)


def subjects(house):
    return [each.subject for each in house.mutes.lasting()]


def test_a_branch_that_was_away_gets_the_changes_and_brings_back_no_ended_mute(three):
    three["b1"].clock.advance(100)  # its clock is ahead
    made = mute(three["b1"])
    three.cut.add("b3")
    three["b2"].operator.mutes.end(made.id)
    mute(three["b2"], subject="w2")
    assert [subjects(house) for house in three] == [["w2"], ["w2"], ["w1"]]
    three.cut.clear()
    three["b3"].mutes.share()
    assert [subjects(house) for house in three] == [["w2"]] * 3


def test_a_new_branch_fetches_the_mutes_and_keeps_them_over_a_restart(three, tmp_path):
    three.cut.add("b3")
    mute(three["b1"])
    house = three["b3"]
    SharedMutes(
        tmp_path / "mutes.json", records=house.records, peers=house.peers, clock=house.clock
    ).share()
    restarted = SharedMutes(
        tmp_path / "mutes.json", records=house.records, peers=house.peers, clock=house.clock
    )
    assert [each.subject for each in restarted.lasting()] == ["w1"]


def test_a_mute_is_recorded_without_passwords(three):
    house = three["b1"]
    url = "redis://:hush@127.0.0.1:1/0"
    made = mute(house, "broker-away", url, note=f"moving\n{url}")
    assert made.subject == "redis://:********@127.0.0.1:1/0"
    (event,) = house.journal.recent(1)
    assert (event.kind, "hush" in repr([event, made])) == ("cluster.muted", False)
    assert f"muted for 10m (moving {made.subject}) by" in event.reason


def test_what_is_refused(three, monkeypatch):
    house = three["b1"]
    with pytest.raises(InvalidRequest, match="Did you mean queue-paused"):
        mute(house, "queue-pause")
    for for_s in (0, MUTE_S_MAX + 1):
        with pytest.raises(InvalidRequest, match="next 30d"):
            mute(house, for_s=for_s)
    with pytest.raises(NotFound, match="nope"):
        mute(house, app="nope")
    with pytest.raises(NotFound):
        house.operator.mutes.end("0")
    with pytest.raises(Forbidden):
        house.viewer.mutes.end("0")
    monkeypatch.setattr(shared, "MUTES_MAX", 1)
    mute(house)
    mute(house, note="a change needs no room")
    with pytest.raises(Conflict, match="at most 1"):
        mute(house, subject="w2")


@pytest.fixture
def lookout():
    lookout = Lookout()
    lookout.targets.start()
    yield lookout
    lookout.targets.stop(0.1)
    lookout.house.stop()


def sent(lookout):
    """Return the states of the alerts that the target has, once nothing waits for it."""
    eventually(lambda: not lookout.targets.statuses()[0].waiting)
    return [each["state"] for each in lookout.target.received]


def test_a_muted_alert_is_listed_and_neither_it_nor_its_end_is_sent(lookout):
    mute(lookout.house)
    lookout.status(InstanceState.DISABLED)
    lookout.wait()
    assert [each.is_muted for each in lookout.watch.firing()] == [True]
    lookout.status(InstanceState.RUNNING)
    assert (lookout.wait(), sent(lookout)) == ([], [])


def test_the_mute_of_a_failed_release_does_not_cover_the_next(lookout):
    reverted(lookout, number=43)
    mute(lookout.house, "release-failed", "shop")
    lookout.wait(5)
    assert sent(lookout) == []
    reverted(lookout, "b1", number=44, count=2)
    lookout.wait(5)
    assert (sent(lookout), subjects(lookout.house)) == (["firing"], [])


def test_an_alert_that_outlasts_its_mute_is_sent_once(lookout):
    mute(lookout.house, for_s=150)
    lookout.status(InstanceState.DISABLED)
    lookout.wait()
    assert sent(lookout) == []
    lookout.wait()
    assert sent(lookout) == ["firing"]


def test_a_target_that_got_an_alert_gets_its_end_in_spite_of_a_mute(lookout):
    lookout.status(InstanceState.DISABLED)
    lookout.wait()
    mute(lookout.house)
    lookout.status(InstanceState.RUNNING)
    lookout.wait()
    assert sent(lookout) == ["firing", "resolved"]


@pytest.mark.parametrize(("is_early", "states"), [(True, []), (False, ["firing", "resolved"])])
def test_a_restart_remembers_whether_an_alert_was_sent(lookout, is_early, states):
    if is_early:
        mute(lookout.house)
    lookout.status(InstanceState.DISABLED)
    lookout.wait()
    mute(lookout.house)
    lookout.targets.stop(1.0)
    lookout.watch = lookout.of(Thresholds())
    lookout.targets.start()
    lookout.watch.resume()
    lookout.wait()
    lookout.status(InstanceState.RUNNING)
    assert (lookout.wait(), sent(lookout)) == ([], states)


def test_the_mute_of_a_finding_keeps_its_alert_of_another_name_back(lookout):
    hangs = Finding(cause=Cause.TASK_HANGS, app="shop", queue="tasks", name="mail", reason="x")
    lookout.findings = [hangs]
    mute(lookout.house, "task-hangs", "mail")
    assert (lookout.wait(), sent(lookout)) == (["queue-stuck"], [])


def test_a_branch_fetches_the_mutes_before_it_sends_its_first_alert(lookout):
    now = lookout.house.clock.wall()
    theirs = (Mute(cause="instance-disabled", until=now + 600, changed_at=now),)
    lookout.house.members.answer = lambda _, call, __: theirs if "mutes" in call else ()
    lookout.status(InstanceState.DISABLED)
    assert (lookout.wait(), sent(lookout)) == (["instance-disabled"], [])


@pytest.mark.parametrize(("for_s", "states"), [(600, []), (50, ["firing", "resolved"])])
def test_the_end_of_a_lost_branchs_alert_is_sent_only_if_the_alert_was(
    lookout, monkeypatch, for_s, states
):
    copies = {}
    lookout.house.members.answer = lambda _, __, given: copies.update(given) or ()
    mute(lookout.house, for_s=for_s)
    lookout.status(InstanceState.DISABLED)
    lookout.wait()
    lookout.targets.stop(1.0)
    lookout.status(InstanceState.RUNNING)
    lookout.watch = lookout.of(Thresholds())  # it plays the branch that has the copies
    lookout.targets.start()
    monkeypatch.setattr(AlertCopies, "left_behind", lambda _: copies["alerts"])
    lookout.watch.poll()
    assert sent(lookout) == states


def test_a_restart_sends_an_alert_again_once_its_mute_has_ended(lookout):
    lookout.status(InstanceState.DISABLED)
    lookout.wait()
    mute(lookout.house, for_s=50)
    lookout.targets.stop(1.0)
    lookout.watch = lookout.of(Thresholds())
    lookout.targets.start()
    lookout.watch.resume()
    lookout.wait()
    assert sent(lookout) == ["firing", "firing"], "the first may not have been delivered"
