"""Why something is stuck: any branch is asked, and who listens to the broker finds out."""

from unittest.mock import create_autospec
from uuid import uuid4

import pytest

from cyme.errors import DeadlineExceeded, FailureKind, NotFound
from cyme.models.application import Application, Declaration
from cyme.models.catalogue import NamedAlert
from cyme.models.inspection import Failure, HeldTask, Holding, StrayQueue, WorkerAnswer
from cyme.models.records import Broker
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from cyme.watching.diagnosis.facts import queues
from cyme.watching.diagnosis.facts.broker import BrokerFactFinder
from cyme.watching.diagnosis.loop import IDLE_PERIOD_S, DiagnosisMonitor
from cyme.watching.diagnosis.rules.findings import Cause, alert_of
from tests.controller.house import BROKER, RESULTS
from tests.controller.town import put
from tests.doubles import recorder
from tests.watching.schedules.test_broker_schedules import schedule

TASK = str(uuid4())


@pytest.fixture
def town(three, monkeypatch):
    """Three branches; the worker w1 of the second consumes from the queue orders."""
    monkeypatch.setattr(queues, "BETWEEN_READINGS_S", 0.01)
    three["b1"].declare("orders", "lonely")
    three.gossip()
    put(three, "w1", queues=("orders",))
    three.gossip()
    for house in three:
        status = InstanceStatus(state=InstanceState.RUNNING, reason="it answers", pids=(7, 8))
        house.supervisor.statuses["w1"] = status
        house.members.statuses["w1"] = (status, 0.5)
        house.queue_monitor.depths = {"lonely": 3}
    return three


def runs(town, *tasks):
    """Have w1 say what it holds."""
    answer = WorkerAnswer(queues=("orders", "dq.w1"), tasks=tasks, slots=1)
    for house in town:
        house.inspections.answers["w1@b2"] = answer


def stop(town):
    for house in town:
        status = InstanceStatus(state=InstanceState.STOPPED, reason="it is not enabled")
        house.supervisor.statuses["w1"] = status
        house.members.statuses["w1"] = (status, 0.5)


def cause(found):
    return found.findings[0].cause if found.findings else None


def test_any_branch_has_one_call_made_for_each_broker(town):
    runs(town)
    causes = {cause(house.service.diagnoses.why("lonely")) for house in town}
    assert causes == {Cause.NO_CONSUMER}
    asked = {branch for branch, call in town.asked if call == "diagnosis_here"}
    assert len(asked) == 1


def test_a_paused_queue_is_not_reported_as_one_without_a_consumer(town):
    runs(town)
    town["b1"].operator.queues.pause("shop", "lonely")
    town.gossip()
    assert cause(town["b3"].service.diagnoses.why("lonely")) is Cause.QUEUE_PAUSED


def test_all_is_looked_at_where_nothing_is_named(town):
    runs(town)
    for house in town:
        house.queue_monitor.queue_vitals = tuple(
            house.queue_monitor.ask(house.service.find.broker_of(house.records.app("shop")),
                               "shop", queue, timeout_s=1.0)
            for queue in ("orders", "lonely")
        )  # fmt: skip
    found = town["b1"].service.diagnoses.why()
    assert [each.queue for each in found.findings] == ["lonely"]


@pytest.mark.parametrize("state", [InstanceState.BACKOFF, InstanceState.PENDING])
def test_where_nothing_is_named_an_instance_that_is_down_is_reported_though_nothing_waits_for_it(
    town, state
):
    for house in town:
        status = InstanceStatus(state=state, reason="KeyError: 'KEY'", since=1.0)
        house.supervisor.statuses["w1"] = status
        house.members.statuses["w1"] = (status, 0.5)
        house.queue_monitor.depths = {}
    (found,) = town["b1"].service.diagnoses.why().findings
    assert (found.cause, found.instances) == (Cause.INSTANCE_NOT_RUNNING, ("w1",))


def test_only_the_workers_of_the_queue_are_asked(town):
    runs(town)
    town["b1"].service.diagnoses.why("orders")
    town["b1"].service.diagnoses.why("lonely")
    asked = [each for house in town for each in house.inspections.asked]
    assert asked == [("w1@b2",), ()]


def test_an_instance_and_an_app_are_as_stuck_as_their_queues(town):
    runs(town)
    diagnoses = town["b3"].service.diagnoses
    assert cause(diagnoses.why("w1")) is None
    assert cause(diagnoses.why("shop")) is Cause.NO_CONSUMER
    stop(town)
    assert cause(diagnoses.why("w1")) is Cause.INSTANCE_NOT_RUNNING
    town["b2"].operator.instances.put("shop", "w1", {"is_enabled": False})
    town.gossip()
    assert diagnoses.why("w1").summary.startswith("w1 is stopped.")
    assert not diagnoses.why("w1").stuck


def test_a_task_is_found_at_its_worker_though_no_event_reported_it(town):
    runs(town, HeldTask(uuid=TASK, name="mail", holding=Holding.ACTIVE, began_at=0.0))
    diagnoses = town["b1"].service.diagnoses
    assert "w1 has been running mail" in diagnoses.why(TASK).state
    assert "w1 has been running mail" not in diagnoses.why("mail").state


def test_a_task_that_nobody_has_may_wait_in_any_stuck_queue(town):
    runs(town)
    found = town["b1"].service.diagnoses.why(str(uuid4()))
    assert "Cyme has no record of it" in found.state


def test_what_nobody_knows_is_reported_to_be_unknown(town):
    runs(town)
    with pytest.raises(NotFound, match="ordres"):
        town["b1"].service.diagnoses.why("ordres")


def test_a_schedule_is_as_stuck_as_its_queue(town):
    runs(town)
    house = town["b1"]
    late = {"task": "mail", "queue": "lonely", "every_s": 5.0}
    house.operator.schedules.put("shop", "often", late)
    diagnoses = house.service.diagnoses
    assert cause(diagnoses.why("often")) is Cause.NO_CONSUMER
    house.operator.schedules.put("shop", "calm", {**late, "queue": "orders"})
    assert diagnoses.why("calm").summary.startswith("The schedule 'calm' has not run yet.")
    house.clock.advance(7.0)
    assert diagnoses.why("shop/calm").summary.startswith("Its last run was due 2 s ago.")
    house.operator.schedules.put("shop", "calm", {"is_enabled": False})
    assert diagnoses.why("calm").summary == "The schedule 'calm' is paused."


def test_a_queue_that_only_the_broker_knows_is_found(town):
    runs(town)
    for house in town:
        house.queue_monitor.depths["undeclared"] = 2
    assert cause(town["b1"].service.diagnoses.why("undeclared")) is Cause.NO_CONSUMER


@pytest.mark.parametrize("failing", ["cut", "slow"])
def test_where_the_leader_is_away_the_branch_that_is_asked_finds_out_itself(town, failing):
    runs(town)
    asker = next(name for name in town.houses if not _leads(town, name))
    getattr(town, failing).update({"b1", "b2", "b3"} - {asker})
    for subject in ("lonely", ""):
        found = town[asker].service.diagnoses.why(subject)
        assert cause(found) is Cause.NO_CONSUMER
        assert "which reads the task events, cannot be reached)" in found.unknown[0]


def test_a_branch_that_stands_in_for_the_leader_knows_that_it_has_missed_events(town):
    asker = town[next(name for name in town.houses if not _leads(town, name))]
    diagnoses = asker.service.diagnoses
    facts = diagnoses._broker_facts.gather(diagnoses._subjects.places()[0], timeout_s=5)
    assert facts.missed_at == asker.clock.wall()


def test_a_broker_that_is_away_is_the_cause(town):
    for house in town:
        house.inspections.failure = Failure("Connection refused")
    found = town["b1"].service.diagnoses.why("orders")
    assert cause(found) is Cause.BROKER_AWAY
    assert "hush" not in repr(found)


def test_tasks_that_went_elsewhere_are_looked_for_only_where_a_queue_is_empty(town):
    runs(town)
    for house in town:
        house.inspections.stray_queues = [
            StrayQueue(name=name, location="database 3", depth=5) for name in ("orders", "lonely")
        ]
    diagnoses = town["b1"].service.diagnoses
    assert cause(diagnoses.why("orders")) is Cause.SENT_ELSEWHERE
    assert cause(diagnoses.why("lonely")) is Cause.NO_CONSUMER


def test_a_queue_that_one_question_found_is_checked_by_the_question_about_everything(town):
    runs(town)
    for house in town:
        house.queue_monitor.depths = {"undeclared": 2}
        house.inspections.stray_queues = [StrayQueue(name="undeclared", depth=2)]
    diagnoses = town["b1"].service.diagnoses
    assert not diagnoses.why().stuck, "it may be another program's"
    assert diagnoses.why("undeclared").stuck
    assert [each.queue for each in diagnoses.why().findings] == ["undeclared"]


def test_a_queue_that_a_worker_sends_to_is_tried_and_concerns_the_app_of_that_worker(town):
    town["b1"].admin.apps.put("blog", {})
    town["b1"].admin.instances.put("blog", "w2", {})
    town.gossip()
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    leader.service.telemetry.collecting.judge()
    outbox = StrayQueue(name="outbox", depth=2, task="mail")
    leader.find_application.answer_with(lambda *_: Application(tasks=("mail",)))
    leader.inspections.strays = lambda _, it, **__: [outbox] * ("outbox" in it.guesses)

    def stuck(app):
        return "outbox" in {each.queue for each in leader.service.diagnoses.of_app(app).findings}

    assert not stuck("shop")
    leader.listeners.deliver(BROKER, WorkerEvent("w1@b2", 0.0, online=True, sends_to="outbox"))
    assert (stuck("shop"), stuck("blog")) == (True, False)


def test_the_branch_of_a_worker_checks_its_result_backend(town):
    runs(town)
    town["b2"].inspections.backend_faults[RESULTS] = Failure("Connection refused")
    for house in town:
        found = house.service.diagnoses.why("orders")
        assert cause(found) is Cause.RESULT_BACKEND_DOWN
        assert "hush" not in repr(found)


@pytest.mark.parametrize(
    ("settings", "found"), [((), Cause.RESULT_BACKEND_DOWN), (("redis_password",), None)]
)
def test_a_result_backend_may_have_its_password_in_the_settings(town, settings, found):
    runs(town)
    town["b2"].inspections.backend_faults[RESULTS] = Failure("no password", FailureKind.NO_PASSWORD)
    for house in town:
        house.find_application.answer_with(lambda *_: Application(said=settings))
    assert cause(town["b1"].service.diagnoses.why("orders")) is found


def test_a_queue_is_full_at_the_limit_that_it_is_declared_with(town):
    runs(town, HeldTask(uuid=TASK, name="mail", began_at=town["b1"].clock.wall()))
    limited = Declaration(
        name="orders",
        exchange="orders",
        exchange_type="direct",
        routing_key="orders",
        options='{"queue_arguments": {"x-max-length": 20, "x-overflow": "reject-publish"}}',
    )
    town["b1"].admin.apps.put("shop", {"broker": Broker("amqp://mq//")})
    town.gossip()
    for house in town:
        house.find_application.answer_with(lambda *_: Application(queues=(limited,)))
        house.queue_monitor.depths = {"orders": 20}
    assert "orders is full: RabbitMQ rejects" in town["b1"].service.diagnoses.why("orders").summary


def test_failures_are_a_finding_at_every_branch_and_show_no_password(town):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    leader.service.telemetry.collecting.judge()
    about = {"name": "mail", "exception": "OSError('postgres://shop:hush@db')"}
    now = leader.clock.wall()
    failures = [TaskEvent(TaskEventKind.FAILED, f"t{n}", "w1@b2", now, **about) for n in range(4)]
    leader.listeners.deliver(BROKER, *failures)
    for house in town:
        found = house.service.diagnoses.why("mail")
        assert found.summary == "mail fails every time: OSError('postgres://shop:********@db')."
        assert "hush" not in repr(found)


@pytest.mark.parametrize("is_own", [True, False])
def test_runs_under_ids_that_a_hook_chose_are_not_taken_for_those_of_a_beat(town, is_own):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    leader.service.telemetry.collecting.judge()
    leader.records.apply([schedule(every_s=60.0)])
    for number in range(4):
        uuid, now = str(uuid4()), leader.clock.wall()
        if is_own:
            leader.service.application_runs.note_run_here(f"run-{number}", uuid)
        for kind in (TaskEventKind.RECEIVED, TaskEventKind.SUCCEEDED):
            leader.listeners.deliver(BROKER, TaskEvent(kind, uuid, "w1@b2", now, name="tick"))
        leader.clock.advance(60.0)
    causes = {each.cause for each in leader.service.diagnoses.why().findings}
    assert (Cause.BEAT_DOUBLED in causes) is not is_own


@pytest.mark.parametrize("single", [("tick",), ()])
def test_two_runs_in_each_period_are_a_second_beat_unless_two_entries_send_them(town, single):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    leader.service.telemetry.collecting.judge()
    application = Application(beat_periods_s=(("tick", 60.0),), single_beat_tasks=single)
    leader.find_application.answer_with(lambda *_: application)
    for pause_s in (20.0, 40.0) * 4:
        leader.clock.advance(pause_s)
        uuid, now = str(uuid4()), leader.clock.wall()
        for kind in (TaskEventKind.RECEIVED, TaskEventKind.SUCCEEDED):
            leader.listeners.deliver(BROKER, TaskEvent(kind, uuid, "w1@b2", now, name="tick"))
    causes = {each.cause for each in leader.service.diagnoses.why().findings}
    assert (Cause.BEAT_DOUBLED in causes) is bool(single)


def watch_of(service):
    parts, collecting = service.parts, service.telemetry.collecting
    return DiagnosisMonitor(service.led_brokers, service.queue_monitor, collecting, parts.clock)


def alerting(house):
    return list(filter(alert_of, house.service.led_brokers.open_findings()))


def test_a_broker_that_is_away_since_the_start_is_not_checked(town):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    watch = watch_of(leader.service)
    for failure in (Failure("Connection refused"), None):
        leader.inspections.failure = failure
        watch.look()
        assert leader.service.led_brokers.has_checked("shop") is (failure is None)


def test_the_leader_diagnoses_at_intervals_and_seldom_while_it_is_idle(town):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    watch = watch_of(leader.service)
    assert not leader.service.led_brokers.has_checked("shop")
    watch.look()
    assert [(key.kind, key.subject) for key in map(alert_of, alerting(leader))] == [
        (NamedAlert.QUEUE_UNCONSUMED, "lonely")
    ]
    assert leader.service.led_brokers.has_checked("shop")
    leader.queue_monitor.depths = {}
    for _ in range(3):
        watch.look()
    assert (alerting(leader), len(leader.inspections.asked)) == ([], 2)
    leader.clock.advance(IDLE_PERIOD_S)
    watch.look()
    assert len(leader.inspections.asked) == 3


def test_a_broker_that_is_away_resolves_none_of_its_alerts(town):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    watch = watch_of(leader.service)
    watch.look()
    (before,) = alerting(leader)
    leader.queue_monitor.depths = {}
    leader.inspections.failure = Failure("Connection refused")
    watch.look()
    assert alerting(leader) == [before]
    assert not leader.service.diagnoses.why("orders").is_whole
    causes = [each.cause for each in leader.service.diagnoses.why().findings]
    assert causes == [Cause.BROKER_AWAY, Cause.NO_CONSUMER]
    leader.inspections.failure = None
    watch.look()
    assert alerting(leader) == []


def test_a_question_opens_and_closes_the_finding_behind_an_alert(town):
    runs(town)
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    leader.queue_monitor.depths, other = {}, next(house for house in town if house is not leader)
    watch = watch_of(leader.service)
    watch.look()
    leader.queue_monitor.depths = {"lonely": 3}
    (opened,) = other.service.diagnoses.why().findings
    leader.clock.advance(20.0)
    assert [each.since for each in other.service.diagnoses.why("lonely").findings] == [opened.since]
    assert [each.since for each in alerting(leader)] == [opened.since]
    leader.queue_monitor.depths = {}
    assert not other.service.diagnoses.why("lonely").stuck
    assert alerting(leader) == []


def test_facts_that_come_too_late_close_no_finding(town, monkeypatch):
    runs(town)
    diagnoses = town["b1"].service.diagnoses
    assert diagnoses.why("lonely").is_whole
    monkeypatch.setattr(
        BrokerFactFinder,
        "gather",
        create_autospec(BrokerFactFinder.gather, side_effect=DeadlineExceeded("Late.")),
    )
    found = diagnoses.why("lonely")
    assert (cause(found), found.is_whole) == (Cause.NO_CONSUMER, False)
    assert not diagnoses.why("orders").stuck


def test_an_app_chooses_among_queues_of_one_name(town):
    runs(town)
    house = town["b1"]
    house.admin.apps.put("bank", {"broker": Broker("redis://127.0.0.1:7000/5")})
    house.declare("lonely", app="bank")
    town.gossip()
    why = house.service.diagnoses.why
    assert sorted(each.app for each in why("lonely").findings) == ["bank", "shop"]
    assert [each.app for each in why("lonely", "bank").findings] == ["bank"]


def _leads(town, name):
    """Tell whether a branch listens to the broker of the app."""
    service = town[name].service
    broker = service.find.broker_of(town[name].records.app("shop"))
    return service.telemetry.collecting.choice.leader(broker) == name


def test_an_instance_that_has_just_moved_is_not_called_unreachable(town):
    del town["b1"].members.statuses["w1"]
    for house in town:
        house.queue_monitor.depths = {}
    (found,) = town["b1"].service.diagnoses.why().findings
    assert found.reason == "w1 has not been reported by its branch yet."


@pytest.mark.parametrize(("server", "is_moved"), [("old", True), ("new", False), ("", False)])
def test_the_owner_of_a_silent_worker_is_asked_for_its_server(town, server, is_moved):
    town["b2"].controls.server = server
    for house in town:
        house.inspections.server = "new"
    causes = {each.cause for each in town["b1"].service.diagnoses.why().findings}
    assert (Cause.BROKER_MOVED in causes) is is_moved


def test_an_undeclared_queue_of_no_app_is_listed_under_one_app_of_its_broker(town, monkeypatch):
    town["b1"].declare("other", app="another")
    town.gossip()
    town["b1"].admin.instances.put("another", "w2", {"queues": ("other",)})
    town.gossip()
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    monkeypatch.setattr(
        leader.queue_monitor, "watch_also", watch_also := recorder(leader.queue_monitor.watch_also)
    )
    leader.queue_monitor.depths["undeclared"] = 2
    (found,) = leader.service.diagnoses.why("undeclared").findings
    assert found.app == ""
    assert list(watch_also.call_args.args[0].values()) == [{"undeclared": ("another",)}]


def test_a_queue_that_only_a_finding_names_is_listed_at_once_and_only_once(town, monkeypatch):
    town["b1"].declare("other", app="another")
    town.gossip()
    (leader,) = (house for house in town if _leads(town, house.records.branch_id))
    runs(town)
    monkeypatch.setattr(
        leader.queue_monitor, "watch_also", watch_also := recorder(leader.queue_monitor.watch_also)
    )
    leader.queue_monitor.depths["undeclared"] = 2
    before = leader.service.vitals.cluster()
    leader.service.diagnoses.why()
    assert leader.service.vitals.cluster() is before  # its findings name declared queues
    leader.service.diagnoses.why("undeclared")
    (named,) = watch_also.call_args.args[0].values()
    assert {name: len(apps) for name, apps in named.items()} == {"undeclared": 1}
    assert leader.service.vitals.cluster() is not before


def test_an_instance_that_starts_again_has_the_reason_of_its_failure(town):
    for house in town:
        status = InstanceStatus(
            state=InstanceState.STARTING, reason="", restarts=4, since=house.clock.wall()
        )
        house.supervisor.statuses["w1"] = status
        house.members.statuses["w1"] = (status, 0.5)
    town["b2"].journal.record("instance.failed", "signal 9 ended it", app="shop", instance="w1")
    reasons = [each.reason for each in town["b1"].service.diagnoses.why().findings]
    assert "w1 is starting again after it has failed: signal 9 ended it." in reasons
