"""What trouble is told, and by which branch."""

import pytest

from cyme.brokers.interfaces import BrokerView
from cyme.controller.leaders.leader import leader_of
from cyme.errors import StorageUnavailable
from cyme.models.branches import BranchState
from cyme.models.catalogue import NamedAlert
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import BranchId, Broker, ReleaseState, Stamp
from cyme.models.status import InstanceState
from cyme.watching.alerts import loop as monitor
from cyme.watching.alerts.facts import Thresholds
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.observations import observed
from tests.controller.house import BROKER
from tests.rules.releases.samples import deploy
from tests.waiting import eventually
from tests.watching.alerts.lookout import Lookout

URL = "redis://:********@127.0.0.1:7000/0"
LATE = observed(Cause.SCHEDULE_LATE, "nightly", "it was not sent", "shop", 5.0)
BUSY = Finding(cause=Cause.SLOTS_BUSY, app="shop", queue="tasks", reason="Busy.")


@pytest.fixture
def lookout():
    lookout = Lookout()
    yield lookout
    lookout.house.stop()


def row(depth, consumers=1, name="tasks"):
    return QueueVitals(app="shop", name=name, broker=URL, depth=depth, consumers=consumers)


#: How trouble begins and ends, and what is told of it: its kind, subject and reason.
TROUBLE = {
    "an instance is given up": (
        lambda it: it.status(InstanceState.DISABLED, "it failed 8 times: no module named shop"),
        lambda it: it.status(InstanceState.RUNNING),
        ("instance-disabled", "w1", "it failed 8 times: no module named shop"),
    ),
    "an instance does not answer": (
        lambda it: it.status(InstanceState.UNRESPONSIVE, "it is silent"),
        lambda it: it.house.admin.instances.delete("w1", "shop"),
        ("instance-unresponsive", "w1", "it is silent"),
    ),
    "a schedule is late": (
        lambda it: it.findings.append(LATE),
        lambda it: it.findings.clear(),
        ("schedule-late", "nightly", "it was not sent"),
    ),
    "the memory of a worker grows": (
        lambda it: setattr(it, "growth", "it grew by 1G"),
        lambda it: setattr(it, "growth", ""),
        ("memory-growing", "w1", "it grew by 1G"),
    ),
    "its clock is off": (
        lambda it: it.findings.append(
            observed(Cause.CLOCK_DIFFERS, "b1", "the clock of b1 is 3.0 s behind")
        ),
        lambda it: it.findings.clear(),
        ("clock-differs", "b1", "the clock of b1 is 3.0 s behind"),
    ),
    "the database cannot be written": (
        lambda it: setattr(it.house.store, "failure", StorageUnavailable("It is read-only.")),
        lambda it: setattr(it.house.store, "failure", None),
        ("database-lost", "b1", "It is read-only."),
    ),
    "a broker is away": (
        lambda it: it.lose_broker(),
        lambda it: it.lose_broker(up=True),
        ("broker-lost", URL, "refused"),
    ),
    "a broker that is away is not used any more": (
        lambda it: it.lose_broker(reason=""),
        lambda it: it.views.clear(),
        ("broker-lost", URL, "it does not answer"),
    ),
}


@pytest.mark.parametrize("name", TROUBLE)
def test_trouble_is_reported_with_its_reason_until_it_is_over(lookout, name):
    begin, end, expected = TROUBLE[name]
    assert lookout.wait() == []
    begin(lookout)
    lookout.wait()
    (alert,) = lookout.watch.firing()
    assert (alert.kind, alert.subject, alert.reason) == expected
    of_app = alert.kind.startswith(("instance", "queue", "schedule", "memory"))
    assert alert.app == ("shop" if of_app else None)
    event = lookout.house.last_event()
    assert (event.kind, event.app) == ("alert.firing", alert.app)
    assert event.instance == (alert.subject if alert.kind.startswith("instance") else None)
    expected = {"alert": alert.kind, "subject": alert.subject, "id": alert.id}
    assert event.data == {**expected, "key": alert.dedup_key, "since": event.data["since"]}
    assert "hush" not in repr(lookout.house.journal.recent(9))
    end(lookout)
    assert lookout.wait(300) == []
    assert lookout.house.last_event().kind == "alert.resolved"


def test_an_instance_that_fails_again_and_again_is_one_trouble_with_being_given_up(lookout):
    lookout.status(InstanceState.STARTING)
    lookout.house.supervisor.troubles["w1"] = "ImportError: no module named shop"
    assert lookout.wait(5) == [NamedAlert.INSTANCE_DISABLED]
    (alert,) = lookout.watch.firing()
    assert alert.reason == "ImportError: no module named shop"
    lookout.status(InstanceState.DISABLED, "it was given up")
    lookout.wait(20)
    assert [each.id for each in lookout.watch.firing()] == [alert.id]


def test_who_does_not_report_something_any_more_ends_what_it_reported(lookout):
    """The owner tells of an instance, and who watches a broker of all that is there."""
    lookout.put_schedule()
    lookout.status(InstanceState.DISABLED)
    lookout.lose_broker()
    lookout.has_queues(row(101), row(101, name="that only the application declares"))
    lookout.findings = [LATE]
    assert len(lookout.wait()) == 5
    lookout.rows, lookout.findings = [], []
    lookout.house.give_away("w1")  # whose branch now watches the broker
    lookout.house.declare("others")  # a change that is told, as that one would be
    assert lookout.wait(5) == []
    assert lookout.house.kinds().count("alert.resolved") == 5


def test_what_is_not_known_for_a_while_is_no_less_a_trouble(lookout):
    lookout.put_schedule()
    lookout.lose_broker()
    lookout.has_queues(row(101))
    lookout.findings = [LATE]
    notices = lookout.wait()
    assert notices == [NamedAlert.BROKER_LOST, Cause.QUEUE_DEEP, Cause.SCHEDULE_LATE]
    lookout.lose_broker(up=None)
    lookout.findings, lookout.is_schedule_known = [], False
    for rows in ((row(None),), ()):
        lookout.has_queues(*rows)
        assert lookout.wait(300) == notices


def test_exactly_one_living_branch_reports_one_that_failed_and_all_by_the_same_id():
    lookout = Lookout(4)
    members = lookout.house.members
    members.change("b4", state=BranchState.FAILED, heard_s=12.3, boot=4, incarnation=2)
    notices = []
    living = {"b1", "b2", "b3"}
    while living:
        for here in living:
            lookout.house.records.branch_id = lookout.house.peers.here = BranchId(here)
            lookout.watch = lookout.of(Thresholds())
            lookout.wait(5)
            notices += [(here, alert) for alert in lookout.watch.firing()]
        reporter, _ = notices[-1]
        living.remove(reporter)
        members.change(reporter, state=BranchState.LEFT)
    lookout.house.stop()
    alerts = [alert for _, alert in notices]
    assert [(each.kind, each.subject) for each in alerts] == [("branch-failed", "b4")] * 3
    assert len({alert.id for alert in alerts}) == 1
    assert alerts[0].reason == "branch b4 has been silent for 12 s"


def test_who_does_not_report_a_failed_branch_any_more_reports_nothing(lookout):
    members = lookout.house.members
    members.change("b2", state=BranchState.FAILED)
    assert lookout.wait(5) == [Cause.BRANCH_FAILED]
    for number in range(3, 40):  # of so many one is nearer
        members.change(f"b{number}")
    assert leader_of("branch b2", members.view().branches) != "b1"
    assert lookout.wait() == []
    assert lookout.house.last_event().kind == "alert.firing"


def test_a_branch_behind_a_partition_is_not_reported_as_failed(lookout):
    lookout.house.members.change("b2", state=BranchState.FAILED)
    lookout.findings = [observed(Cause.PARTITION, "b2", "it leaves signs")]
    assert lookout.wait() == [Cause.PARTITION]
    lookout.findings = []
    assert lookout.wait() == [Cause.BRANCH_FAILED]


@pytest.mark.parametrize("failed", ["b2", "b3", "b4"])
def test_who_reported_that_a_branch_has_failed_reports_that_it_is_back(failed):
    lookout = Lookout(4)
    members = lookout.house.members
    for branch in {"b2", "b3", "b4"} - {failed}:
        members.change(branch, state=BranchState.LEFT)
    members.change(failed, state=BranchState.FAILED)
    assert lookout.wait(5) == [Cause.BRANCH_FAILED]
    members.change(failed, state=BranchState.ALIVE)
    assert lookout.wait() == []
    assert lookout.house.last_event().kind == "alert.resolved"
    lookout.house.stop()


def test_a_deep_queue_is_reported_until_it_is_well_below(lookout):
    lookout.rows = [row(100), row(900, name="big"), row(10**6, name="any")]
    assert lookout.wait() == []
    lookout.rows[0] = row(101)
    assert lookout.wait(30) == []
    assert lookout.wait(5) == [Cause.QUEUE_DEEP]
    (alert,) = lookout.watch.firing()
    assert (alert.subject, alert.app) == ("tasks", "shop")
    assert alert.reason == "101 messages wait, more than the threshold of 100"
    lookout.rows[0] = row(81)
    assert lookout.wait(300) == [Cause.QUEUE_DEEP]
    (alert,) = lookout.watch.firing()
    assert (
        alert.reason == "81 messages wait; the queue exceeded 100, and the alert is resolved at 80"
    )
    lookout.rows[0] = row(80)
    assert lookout.wait(300) == []


@pytest.mark.parametrize("gone", ["queue", "app"])
def test_a_queue_that_is_gone_or_whose_app_is_gone_is_no_trouble(lookout, gone):
    lookout.has_queues(row(101))
    assert lookout.wait()
    lookout.has_queues()
    if gone == "queue":
        lookout.house.admin.queues.delete("shop", "tasks")
    else:
        lookout.house.admin.instances.delete("w1", "shop")
        lookout.house.admin.apps.delete("shop", force=True)
    assert lookout.wait(300) == []
    assert lookout.house.last_event().kind == "alert.resolved"


def test_an_application_that_does_not_load_raises_an_alert(lookout):
    lookout.findings = [observed(Cause.APP_NOT_LOADING, "shop", "ImportError: stripe")]
    assert lookout.wait(5.0) == [Cause.APP_NOT_LOADING]
    assert lookout.watch.firing()[0].reason.endswith("ImportError: stripe")


def test_a_finding_that_lasts_raises_an_alert_until_a_diagnosis_lacks_it(lookout):
    lookout.findings = [BUSY]
    assert (lookout.wait(30.0), lookout.wait(15.0)) == ([], [NamedAlert.QUEUE_STUCK])
    lookout.findings = []
    lookout.wait(5.0)
    assert [each.holds for each in lookout.watch.firing()] == [False]
    assert lookout.wait() == []


def test_a_beat_beside_another_one_is_reported(lookout):
    lookout.put("w1", arguments="-B")
    assert lookout.wait() == []
    lookout.put("w2", arguments="-E --beat")
    assert lookout.wait(5) == [Cause.BEAT_DOUBLED] * 2
    assert {alert.subject for alert in lookout.watch.firing()} == {"w1", "w2"}
    lookout.put("w2", is_enabled=False)
    assert lookout.wait() == []


def test_a_login_that_is_refused_is_not_hidden_by_one_that_is_not(lookout):
    refused = BrokerView(up=False, since=0.0, reason="it refuses the login")
    wrong = Broker(BROKER.url.replace("hush", "wrong"))
    assert wrong != BROKER
    lookout.views = [(wrong, refused), (BROKER, BrokerView(up=True, since=0.0))]
    assert lookout.wait(20) == [NamedAlert.BROKER_LOST]


def test_targets_learn_what_happened_where(lookout, monkeypatch, caplog):
    monkeypatch.setattr(monitor, "ALERT_CHECK_PERIOD_S", 0.01)
    looks = iter([True])

    def rows():
        if next(looks, False):
            raise ValueError("a bug")
        lookout.house.clock.advance(5.0)
        return lookout.rows

    monkeypatch.setattr(lookout, "read_rows", rows)
    lookout.watch = lookout.of(Thresholds())
    lookout.watch.start()
    lookout.status(InstanceState.DISABLED, "it failed")
    eventually(lambda: lookout.target.received)
    lookout.status(InstanceState.RUNNING)
    eventually(lambda: len(lookout.target.received) == 2)
    lookout.watch.stop(1.0)
    lookout.watch.stop(1.0)
    began, ended = lookout.target.received
    assert began.pop("at") != ended.pop("at")
    assert began.pop("text").startswith("[FIRING] instance-disabled: w1 (app shop)")
    assert ended.pop("text").startswith("[RESOLVED] ")
    assert (began.pop("state"), ended.pop("state")) == ("firing", "resolved")
    assert began == ended
    assert len(str(began.pop("id"))) == len(began.pop("key")) == 32
    assert began == {
        "kind": "instance-disabled",
        "subject": "w1",
        "app": "shop",
        "reason": "it failed",
        "since": "1970-01-01T00:16:40Z",
        "branch": "b1",
        "cluster": "test",
        "url": "https://ops.example/cyme/admin/instances/w1",
    }
    assert "checking for alerts failed" in caplog.text


def test_the_reason_is_that_of_the_last_look(lookout):
    for depth in (20_001, 20_057):
        lookout.has_queues(row(depth, consumers=0))
        lookout.wait(80)
    (alert,) = lookout.watch.firing()
    assert alert.reason == "20057 messages wait, more than the threshold of 100"


@pytest.mark.parametrize("persists", [True, False])
def test_what_was_reported_before_a_restart_goes_on_under_its_id_until_it_is_over(
    lookout, persists
):
    lookout.status(InstanceState.DISABLED)
    assert lookout.wait() == [NamedAlert.INSTANCE_DISABLED]
    (fired,) = lookout.watch.firing()
    lookout.watch = lookout.of(Thresholds(100))
    lookout.watch.resume()
    if not persists:
        lookout.status(InstanceState.RUNNING)
    lookout.wait(10)
    (resumed,) = lookout.watch.firing()
    assert (resumed.id, resumed.since) == (fired.id, pytest.approx(fired.since))
    lookout.status(InstanceState.RUNNING)
    assert lookout.wait(60) == []
    events = [each for each in lookout.house.journal.recent(99) if "alert" in each.data]
    assert events[-1].kind == "alert.resolved"
    assert {each.data["id"] for each in events} == {fired.id}


def reverted(lookout, writer="b1", count=1, **fields):
    house = lookout.house
    release = deploy(
        app=house.records.app("shop"),
        stamp=Stamp(count, 0, writer),
        updated_at=house.clock.wall(),
        reason="release 43 failed 9 of 20 shop.charge",
        **{"state": ReleaseState.REVERTED, **fields},
    )
    house.records.apply([release])


def test_a_release_that_went_back_is_an_alert_for_a_while(lookout):
    reverted(lookout)
    assert lookout.wait(5) == [Cause.RELEASE_FAILED]
    (alert,) = lookout.watch.firing()
    assert (alert.app, alert.reason) == ("shop", "release 43 failed 9 of 20 shop.charge")
    assert lookout.wait(1000) == []


def test_the_alert_waits_for_the_end_of_a_rollback_but_not_for_ever(lookout):
    reverted(lookout, state=ReleaseState.REVERTING)
    assert lookout.wait(20) == []
    assert lookout.wait(20) == [Cause.RELEASE_FAILED]


def test_broken_code_that_was_overwritten_is_an_alert_until_the_next_release(lookout):
    reverted(lookout, state=ReleaseState.FAILED, is_in_place=True, tried=("w1",))
    assert lookout.wait(1000) == [Cause.RELEASE_FAILED]
    reverted(lookout, number=44, state=ReleaseState.DONE)
    assert lookout.wait(60) == []


@pytest.mark.parametrize("how", [{"taken_back_by": "ann"}, {"writer": "b2"}])
def test_a_release_that_a_caller_or_another_branch_took_back_is_no_alert_here(lookout, how):
    reverted(lookout, **how)
    assert lookout.wait(5) == []


@pytest.mark.parametrize("is_partition", [True, False])
def test_the_alert_of_a_failed_branch_waits_for_the_signs_of_a_partition(is_partition):
    lookout = Lookout()
    lookout.house.members.change("b2", state=BranchState.FAILED, since=lookout.house.clock.wall())
    assert lookout.wait(10) == []
    if is_partition:
        lookout.findings = [observed(Cause.PARTITION, "b2", "so")]
    kinds = {kind for _ in range(6) for kind in lookout.wait(5)}
    assert kinds == {"partition" if is_partition else "branch-failed"}


def test_an_alert_from_before_a_restart_ends_only_after_its_app_was_checked(lookout):
    lookout.findings = [BUSY]
    lookout.wait()
    lookout.findings, lookout.has_checked = [], False
    lookout.watch = lookout.of(Thresholds())
    lookout.watch.resume()
    assert lookout.wait(600) == [NamedAlert.QUEUE_STUCK]
    lookout.has_checked = True
    assert lookout.wait() == []


def test_a_lost_broker_ends_neither_an_alert_nor_its_finding(lookout):
    causes = (Cause.SCALING_LIMITED, Cause.SCHEDULE_NOT_SENT)
    lookout.findings = [observed(cause, "shop", "so", "shop") for cause in causes]
    lookout.status(InstanceState.UNRESPONSIVE)
    kinds, findings = lookout.wait(), lookout.watch.lasting_findings()
    assert len(kinds) == len(findings) == 3
    lookout.lose_broker()
    lookout.findings = []
    lookout.status(InstanceState.UNKNOWN)
    assert lookout.wait(600) == [NamedAlert.BROKER_LOST, *kinds]
    assert lookout.watch.lasting_findings()[1:] == findings
    lookout.lose_broker(up=True)
    lookout.status(InstanceState.RUNNING)
    lookout.wait(5)
    assert (lookout.watch.lasting_findings(), lookout.wait()) == ([], [])


def test_an_alert_of_a_watch_names_its_app():
    lookout = Lookout(branches=1, watched_app="shop")
    lookout.targets.start()
    lookout.lose_broker()
    lookout.wait(30)
    lookout.targets.stop(1.0)
    (alert,) = lookout.target.received
    assert (alert["kind"], alert["app"]) == ("broker-lost", "shop")
