import pytest

from cyme.models.alerts import Alert, AlertKey
from cyme.models.catalogue import ALERT_KINDS, NamedAlert
from cyme.values import asdict, replace
from cyme.watching.alerts.rules import firing as rules
from cyme.watching.alerts.rules.firing import FLAP_FACTOR_MAX, FLAP_S, AlertBook, Unseen
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from tests.rules.diagnosis.from_alerts import findings_behind

WALL = 1_700_000_000.0
DEEP = AlertKey(Cause.QUEUE_DEEP, "tasks", "shop")
DISABLED = AlertKey(NamedAlert.INSTANCE_DISABLED, "w1", "shop")
FAILED = AlertKey(Cause.BRANCH_FAILED, "b2")


def findings_of(keys, since):
    return findings_behind(
        Alert(id="", reason=f"{key.subject}!", since=since, **asdict(key)) for key in keys
    )


class Looking:
    """A book, and somebody who looks every second."""

    def __init__(self):
        self.book = AlertBook("default", "b1")
        self.now = 0.0
        self.unseen = {}

    def see(self, *keys, since=None):
        self.now += 1.0
        return self.book.see(
            findings_of(keys, since),
            lambda key: self.unseen.get(key, Unseen.OVER),
            now=self.now,
            wall=WALL + self.now,
        )

    def until_reported(self, *keys, within_s=5_000):
        """Look until something is told; return its state, the alert and how long that took."""
        for seconds in range(within_s):
            notices = self.see(*keys)
            if notices:
                ((state, alert),) = notices
                return state, alert, seconds
        raise AssertionError("nothing is told")

    def none_for(self, seconds, *keys):
        for _ in range(seconds):
            assert self.see(*keys) == []


@pytest.fixture
def looking():
    return Looking()


def test_a_finding_that_has_not_fired_yet_is_not_open(looking):
    looking.none_for(1, DEEP)
    assert not looking.book.is_open(DEEP)


def test_trouble_is_reported_once_and_once_when_it_is_over(looking):
    ((began, alert),) = looking.see(DISABLED, since=WALL - 5)
    assert began == "firing"
    assert (alert.kind, alert.subject, alert.app) == ("instance-disabled", "w1", "shop")
    assert (alert.reason, alert.since) == ("w1!", WALL - 5)
    assert looking.book.firing() == (alert,)
    assert [looking.book.is_open(key) for key in (DISABLED, FAILED)] == [True, False]
    looking.none_for(20, DISABLED)
    assert looking.until_reported() == ("resolved", alert, ALERT_KINDS[DISABLED.kind].over_after_s)
    assert looking.book.firing() == ()
    looking.none_for(100)


def test_what_applies_for_a_moment_is_not_reported(looking):
    fires_after_s = ALERT_KINDS[Cause.QUEUE_DEEP].fires_after_s
    for _ in range(5):
        looking.none_for(int(fires_after_s), DEEP)
        looking.none_for(1)
    _, alert, seconds = looking.until_reported(DEEP)
    assert seconds == fires_after_s
    assert alert.since == WALL + looking.now - fires_after_s


def test_what_is_away_or_not_known_for_a_moment_is_not_over(looking):
    looking.see(DISABLED)
    for _ in range(5):
        looking.none_for(9)
        looking.none_for(1, DISABLED)
    looking.unseen[DISABLED] = Unseen.UNKNOWN
    looking.none_for(100)
    assert len(looking.book.firing()) == 1


def test_trouble_that_comes_back_has_an_id_of_its_own_and_is_slower_to_be_over(looking):
    over_after_s = ALERT_KINDS[DISABLED.kind].over_after_s
    ids, waits = set(), []
    for _ in range(7):
        _, began, _ = looking.until_reported(DISABLED)
        _, ended, seconds = looking.until_reported()
        assert ended == began
        ids.add(began.id)
        waits.append(seconds / over_after_s)
    assert len(ids) == 7
    assert waits == [1, 2, 4, 8, FLAP_FACTOR_MAX, FLAP_FACTOR_MAX, FLAP_FACTOR_MAX]
    looking.none_for(int(FLAP_S))
    looking.until_reported(DISABLED)
    assert looking.until_reported()[2] == over_after_s


def test_what_others_report_is_over_here_but_for_what_has_the_same_id_there(looking):
    ((_, began), _) = looking.see(DISABLED, FAILED)
    looking.unseen = {DISABLED: Unseen.ELSEWHERE, FAILED: Unseen.ELSEWHERE}
    assert looking.see() == [("resolved", began)]
    assert looking.book.firing() == ()
    looking.unseen.clear()
    looking.none_for(100)


def test_what_was_reported_before_a_restart_is_reported_by_the_same_id_or_is_over_after_a_while(
    looking,
):
    reported = [alert for _, alert in looking.see(DISABLED, FAILED)]
    looking.book = AlertBook("default", "b1")
    looking.book.resume(reported, looking.now)
    assert [(each.id, each.holds) for each in looking.book.firing()] == [
        (reported[1].id, False),
        (reported[0].id, False),
    ]
    assert looking.see(DISABLED) == [("firing", reported[0])]
    assert [looking.book.is_resumed(key) for key in (DISABLED, FAILED)] == [False, True]
    state, ended, seconds = looking.until_reported(DISABLED)
    assert (state, ended) == ("resolved", reported[1])
    assert seconds > 30, "it takes a while to be seen again"
    assert [state for state, _ in looking.see(DISABLED, FAILED)] == ["firing"]
    looking.none_for(5, DISABLED, FAILED)


def test_what_another_branch_ended_is_over_and_reported_anew_by_another_id_if_it_still_applies(
    looking,
):
    (_, began), (_, shared) = looking.see(DISABLED, FAILED, since=WALL)
    assert looking.book.end({began.id, shared.id}) == [("resolved", began)]
    ((state, again),) = looking.see(DISABLED, FAILED, since=WALL)
    assert (state, again.subject) == ("firing", "w1")
    assert again.id != began.id


def id_of(key=DISABLED, wall=WALL, *, occurrence=None, cluster="default", branch="b1"):
    """Return the id of what a branch tells that sees only this."""
    book = AlertBook(cluster, branch, lambda _branch: occurrence)
    ((_, alert),) = book.see(findings_of([key], 1.0), lambda _: Unseen.OVER, now=0.0, wall=wall)
    return alert.id


def test_the_id_is_the_same_for_the_same_trouble_and_no_other():
    assert id_of() == id_of()
    others = [
        *(id_of(), id_of(wall=WALL + 1), id_of(cluster="other"), id_of(branch="b2"), id_of(FAILED)),
        *(id_of(replace(DISABLED, subject="w2")), id_of(replace(DISABLED, app=None))),
    ]
    assert len(set(others)) == len(others)


def test_what_every_branch_sees_alike_has_one_id_whoever_reports_it():
    first = id_of(FAILED, occurrence="3.0")
    assert id_of(FAILED, WALL + 1, occurrence="3.0", branch="b3") == first
    others = {first, id_of(FAILED, occurrence="3.1"), id_of(FAILED, occurrence="4.0")}
    others.add(id_of(FAILED, occurrence="3.0", cluster="other"))
    assert len(others) == 4


def test_the_gravest_trouble_stands_first_and_then_the_newest(looking):
    other = replace(DISABLED, subject="w2")
    looking.see(DISABLED, since=WALL - 5)
    looking.see(DISABLED, other, since=WALL - 1)
    looking.see(DISABLED, other, FAILED, since=WALL - 9)
    assert [alert.subject for alert in looking.book.firing()] == ["b2", "w2", "w1"]


def test_only_so_much_trouble_is_reported(looking, monkeypatch):
    monkeypatch.setattr(rules, "ALERTS_MAX", 2)
    keys = [replace(DISABLED, subject=f"w{n}") for n in range(3)]
    assert len(looking.see(*keys)) == 2
    looking.none_for(3, *keys)


def test_a_finding_that_no_late_diagnosis_has_confirmed_fires_no_alert():
    book = AlertBook("default", "b1")
    nobody = Finding(cause=Cause.NO_CONSUMER, queue="mail", reason="No worker consumes.")

    def states(now, diagnosed_at):
        notices = book.see([nobody], Unseen, now=now, wall=WALL, diagnosed_at=diagnosed_at)
        return [state for state, _ in notices]

    assert states(now=0.0, diagnosed_at=0.0) == []
    assert states(now=35.0, diagnosed_at=6.0) == []
    assert states(now=40.0, diagnosed_at=36.0) == ["firing"]
