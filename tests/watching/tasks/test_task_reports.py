import pytest

from cyme.errors import NotFound
from cyme.models.records import Broker
from cyme.models.task_events import SentTask
from cyme.models.tasks import SendOptions, WebhookRequest
from cyme.watching.collecting import monitor as tasks
from cyme.watching.listing.filters import TaskFilter, WorkerLocation
from tests.controller.house import BROKER
from tests.controller.town import Town
from tests.waiting import eventually
from tests.watching.collecting.collecting import collector, judged, leave, task_event


@pytest.fixture
def town():
    town = Town(3)
    town["b1"].declare("q")
    town["b1"].put("w1")
    with judged(town):
        yield town


def recent(house, **wanted):
    filter_ = TaskFilter(**wanted)  # type: ignore[arg-type]  # as each case has it
    return [each.uuid for each in house.service.task_reports.recent(filter_)]


def test_any_branch_reports_how_tasks_go(town):
    listening, _ = collector(town)
    listening.listeners.deliver(
        BROKER,
        task_event("succeeded", "u1"),
        task_event("failed", "u2", exception="E()"),
        task_event("retried", "u3"),
    )
    for house in town.houses.values():
        totals = house.service.vitals.cluster().tasks
        assert (totals.succeeded, totals.failed, totals.retried) == (1, 1, 1)


def test_any_branch_shows_the_tasks_that_were_seen_lately(town):
    listening, other = collector(town)
    for number in range(5):
        listening.listeners.deliver(
            BROKER,
            task_event("received", f"u{number}", number, name="add", queue="q"),
            task_event("succeeded", f"u{number}", number + 0.5, runtime_s=0.5),
        )
    assert recent(other) == ["u4", "u3", "u2", "u1", "u0"]
    assert recent(other, limit=2) == ["u4", "u3"]
    assert recent(other, apps=("shop",), instances=("w1",), text="ADD") == recent(listening)
    assert recent(other, apps=("mail",)) == []
    snapshot = other.service.task_reports.find("u3")
    assert (snapshot.app, snapshot.instance, snapshot.state) == ("shop", "w1", "SUCCESS")
    assert (snapshot.queue, snapshot.runtime_s, snapshot.name) == ("q", 0.5, "add")


def test_a_task_that_nobody_saw_is_not_found(town):
    with pytest.raises(NotFound, match="only for a limited time"):
        town["b1"].service.task_reports.find("nothing")


def test_what_the_collector_before_knew_is_reported_with_what_the_next_one_knows(town):
    first, _ = collector(town)
    first.listeners.deliver(BROKER, task_event("received", name="add"), task_event("failed", "u0"))
    leave(town, first)
    second, _ = collector(town)
    assert second is not first
    second.listeners.deliver(BROKER, task_event("failed", after_s=2))
    for house in town.houses.values():
        assert recent(house) == ["u1", "u0"]
        assert house.service.vitals.cluster().tasks.failed == 2
        reports = house.service.task_reports
        for task in (reports.find("u1"), reports.recent(TaskFilter())[0]):
            assert (task.state, task.name) == ("FAILURE", "add")


def test_a_branch_that_cannot_be_asked_is_left_out(town):
    listening, other = collector(town)
    listening.listeners.deliver(BROKER, task_event("succeeded"))
    town.cut.add(str(listening.records.branch_id))
    assert recent(other) == []
    assert other.service.vitals.cluster().tasks.succeeded == 0


# --- what is sent --------------------------------------------------------------------------------

REQUEST = WebhookRequest(method="GET", url="http://me:hush@host/path?token=hush")


def send(house):
    return house.operator.tasks.send_url("shop", "q", REQUEST, SendOptions())


def test_a_queued_url_is_seen_before_a_worker_takes_it(town):
    for house in town.houses.values():
        house.service.telemetry.start()
    for house in town.houses.values():
        uuid = send(house)
        eventually(lambda uuid=uuid: uuid in recent(town["b1"]))  # type: ignore[misc]
        snapshot = town["b2"].service.task_reports.find(uuid)
        assert (snapshot.state, snapshot.app, snapshot.queue) == ("PENDING", "shop", "q")
        assert snapshot.url == "http://host/path"
        assert "hush" not in repr(snapshot)
    listening, _ = collector(town)
    (ledger,) = listening.service.telemetry.collecting.ledgers().values()
    assert {each.worker for each in ledger.metrics.counts()} == {"cyme@b1", "cyme@b2", "cyme@b3"}
    where = listening.service.telemetry.locate("cyme@b2")
    assert (where.branch, where.instance) == ("b2", None)


def test_an_instance_named_cyme_is_not_taken_for_a_sending_branch(town):
    town["b1"].admin.instances.put("shop", "cyme", {}, branch=town.owner("w1"))
    town["b1"].admin.apps.put("shop", {"env": (("API_TOKEN", "hushhush"),)})
    town.gossip()
    listening, _ = collector(town)
    listening.listeners.deliver(
        BROKER, task_event("failed", node="cyme@b1", exception="E('hushhush')")
    )
    failed = listening.service.task_reports.find("u1")
    assert (failed.app, failed.instance) == ("shop", "cyme")
    assert "hushhush" not in failed.exception
    sent = listening.service.task_reports.find(send(listening))
    assert (sent.app, sent.instance) == ("shop", None)
    telemetry = listening.service.telemetry
    (ledger,) = telemetry.collecting.ledgers().values()
    (sender,) = {each.worker for each in ledger.metrics.counts()} - {"cyme@b1"}
    assert telemetry.locate(sender) == WorkerLocation(branch=listening.records.branch_id)


def test_many_are_reported_at_once_and_a_collector_that_is_away_costs_only_that(town, monkeypatch):
    monkeypatch.setattr(tasks, "BATCH_MAX", 10)
    listening, other = collector(town)
    other.service.telemetry.start()
    town.cut.add(str(listening.records.branch_id))
    lost = [send(other) for _ in range(3)]
    eventually(lambda: len(town.asked) > 0 and not other.service.telemetry._sent._waiting)
    town.cut.clear()
    town.asked.clear()
    sent = [send(other) for _ in range(25)]
    eventually(lambda: set(recent(other)) >= set(sent))
    assert not set(lost) & set(recent(other))
    calls = [call for _, call in town.asked if call == "note_sent_here"]
    assert 3 <= len(calls) < 25


def test_what_is_sent_where_nobody_collects_is_reported_to_nobody(town):
    sent = SentTask(broker="x", uuid="u", name="n", app="a", queue="q", url="", at=0.0)
    town["b1"].peers.perform("note_sent_here", {"sent": (sent,), "by": "b2"}, timeout_s=1.0)
    for house in town.houses.values():
        house.members.change(house.records.branch_id, state="leaving")
    for branch in town.houses:
        town.change(branch, state="leaving")
    send(town["b1"])
    assert recent(town["b1"]) == []
    assert town["b1"].service.telemetry.collecting.choice.leader(Broker("redis://r/0")) is None
