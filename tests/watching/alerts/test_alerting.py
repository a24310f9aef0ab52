"""Alert targets: shared by all branches, kept over restarts, tested, and never shown."""

import stat

import pytest

from cyme.errors import Conflict, Forbidden, NotFound
from cyme.watching.alerts.rules.targets import TARGETS_MAX, AlertTarget
from cyme.watching.alerts.targets import AlertTargets
from cyme.watching.deliveries import outbox
from tests.alert_targets import alert_target
from tests.waiting import eventually

SECRET = "/hooks/a-secret-path"
ALERT = dict.fromkeys(
    ("id", "kind", "state", "subject", "app", "reason", "since", "branch", "cluster"), "x"
)


@pytest.fixture
def chat():
    with alert_target() as target:
        yield target


def origins(house):
    return {each.name: each.origin for each in house.service.alerting.targets()}


def test_a_change_reaches_all_branches_also_one_that_was_cut_off(three):
    three["b1"].admin.alerting.put("ops", "http://old.test/x", "auto")
    three["b1"].admin.alerting.put("gone", "http://gone.test/x", "auto")
    three.cut.add("b3")
    three["b2"].admin.alerting.put("ops", "http://new.test/x", "auto")
    three["b2"].admin.alerting.delete("gone")
    assert origins(three["b3"]) == {"ops": "http://old.test", "gone": "http://gone.test"}
    three.cut.clear()
    for branch in ("b3", "b2", "b1"):
        three[branch].alert_targets.share()
    assert [origins(house) for house in three] == [{"ops": "http://new.test"}] * 3
    for house in three:
        house.alert_targets.share()
    three.asked.clear()
    for house in three:
        house.alert_targets.share()
    assert three.asked == [], "branches that agree send nothing"


def test_targets_are_kept_in_a_private_file_and_a_damaged_one_is_survived(house, tmp_path):
    path = tmp_path / "targets.json"

    def started(*early):
        targets = AlertTargets(
            path, urls=["http://fixed.test"], peers=house.peers, cluster="c", clock=house.clock,
        )  # fmt: skip
        if early:
            targets.merge(early)
        targets.start()
        names = [each.name for each in targets.statuses()]
        return targets, names

    first, _ = started()
    first.put("ops", "http://chat.test/x", "auto")
    with pytest.raises(Conflict, match="--alert-url"):
        first.delete("alert-url-1")
    second, names = started(AlertTarget(name="early", url="http://early.test"))
    assert (names, stat.S_IMODE(path.stat().st_mode)) == (["early", "ops", "alert-url-1"], 0o600)
    path.write_text("[{")
    third, names = started()
    assert names == ["alert-url-1"]
    for each in (first, second, third):
        each.stop(0.1)


def test_a_test_shows_the_answer_without_the_url(three, chat):
    house = three["b1"]
    house.admin.alerting.put("ops", chat.url + SECRET, "auto")
    chat.answers.append((404, {}))
    chat.body = f"Cannot POST {SECRET}".encode()
    answer = house.operator.alerting.test("ops")
    assert (answer.ok, answer.status, answer.text) == (False, 404, "Cannot POST /hooks/********")
    assert "This is a test by" in chat.sent[0].json["text"]
    assert "secret" not in repr([house.journal.recent(9), house.service.alerting.targets()])


def test_a_dropped_alert_is_a_failure_until_a_test_succeeds_on_any_branch(three, chat):
    three["b1"].admin.alerting.put("ops", chat.url, "auto")
    chat.answers.append((410, {}))
    targets = three["b2"].alert_targets
    targets.send(ALERT)
    ((name, reason),) = eventually(lambda: list(targets.failures()))
    assert (name, reason.endswith("was dropped: it answers 410")) == ("ops", True)
    assert three["b1"].operator.alerting.test("ops").ok
    assert list(targets.failures()) == []


def test_waiting_alerts_go_to_the_new_url(three, chat, monkeypatch):
    monkeypatch.setattr(outbox, "PAUSE_S_FIRST", 60.0)
    house = three["b1"]
    house.admin.alerting.put("ops", f"{chat.url}/old", "auto")
    chat.answers.append((503, {}))
    house.alert_targets.send(ALERT)
    eventually(lambda: list(house.alert_targets.failures()))
    house.admin.alerting.put("ops", f"{chat.url}/new", "auto")
    eventually(lambda: [each.path for each in chat.sent] == ["/old", "/new"])
    assert list(house.alert_targets.failures()) == []


def test_bad_changes_are_refused(three):
    house = three["b1"]
    with pytest.raises(Forbidden):
        house.operator.alerting.put("ops", "http://chat.test", "auto")
    with pytest.raises(NotFound):
        house.admin.alerting.delete("ops")
    for number in range(TARGETS_MAX):
        house.admin.alerting.put(f"t{number}", "http://chat.test", "auto")
    with pytest.raises(Conflict, match="at most"):
        house.admin.alerting.put("more", "http://chat.test", "auto")
