"""How the answers of the brokers' leaders become the answer to a question."""

from uuid import uuid4

import pytest

from cyme.errors import BrokerUnavailable, NotFound, OwnerUnreachable
from cyme.models.application import Application
from cyme.models.limits import LimitUsage
from cyme.models.records import Broker
from cyme.models.workers import EarlierWorker, FinishingTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis import led_brokers, use_cases
from cyme.watching.diagnosis.led_brokers import DIAGNOSIS_TIMEOUT_S, LedBrokers
from cyme.watching.diagnosis.loop import IDLE_PERIOD_S, DiagnosisMonitor
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.schedules.rules.timetable import key_of
from cyme.watching.schedules.runs import PastRun
from tests.doubles import double, recorder, spy, stub
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.shop import NOW, RABBIT, row


@pytest.fixture
def diagnoses(shop):
    return shop.service.diagnoses


@pytest.fixture
def leader(shop, diagnoses):
    """Stands in for the branch that diagnoses a broker."""
    leader = recorder(diagnoses.diagnosis_here, return_value=Diagnosis())
    ask = shop.context.leaders.ask

    def route(broker, call, *args, **given):
        is_diagnosis = call == diagnoses.diagnosis_here
        return leader(*args, **given) if is_diagnosis else ask(broker, call, *args, **given)

    shop.set_leaders(ask=route)
    return leader


def finding(app="shop", queue="mail", **more):
    return Finding(cause=Cause.NO_CONSUMER, app=app, queue=queue, reason=f"{queue} waits.", **more)


@pytest.mark.parametrize(
    ("subject", "app", "queues", "task"),
    [
        ("", None, None, ""),
        ("", "shop", ("dq.w1", "mail", "orders"), ""),
        ("t1", None, ("mail",), "t1"),
        ("pay", None, ("mail",), ""),
        ("write", None, ("orders",), ""),
        ("never-sent", None, None, ""),
        ("routed", None, ("dq.w1", "mail", "orders"), ""),
        ("nightly", "shop", ("mail",), ""),
        ("nightly", "blog", ("posts",), ""),
    ],
)
def test_the_leader_is_asked_about_the_queues_of_the_subject(
    shop, diagnoses, leader, subject, app, queues, task
):
    shop.admin.apps.put("blog", {})
    nightly = [schedule("nightly", queue="mail"), schedule("nightly", "blog", queue="posts")]
    shop.records.apply([*nightly, schedule("routed", message=None)])
    shop.has_application(Application(tasks=("never-sent",)))
    shop.hear("t1", "received", queue="mail")
    shop.hear("t2", "received", name="write")
    diagnoses.why(subject, app)
    leader.assert_called_once_with(
        key=shop.question().key,
        queues=queues,
        instances=(),
        task=task,
        timeout_s=pytest.approx(DIAGNOSIS_TIMEOUT_S, abs=0.05),
    )


def test_a_distant_broker_gets_more_time_for_everything(shop, diagnoses, leader):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    shop.service.parts.limit_reader.usage.return_value = []
    facts, limits = diagnoses._broker_facts, shop.service.limits
    facts.allowance_s = lambda _questions: 20.0
    spy(facts, "gather")
    spy(limits, "usages")
    diagnoses.why()
    assert limits.usages.call_args.args[-1] == DIAGNOSIS_TIMEOUT_S + 20
    shop.service.led_brokers.diagnose_all(is_thorough=True)
    for call in (leader, facts.gather):
        assert call.call_args.kwargs["timeout_s"] == DIAGNOSIS_TIMEOUT_S + 20


def test_each_broker_without_an_answer_is_a_gap(shop, diagnoses, leader):
    shop.put("w2", broker=RABBIT)
    leader.side_effect = [Diagnosis(), OwnerUnreachable("Away.")]
    found = diagnoses.why()
    assert (found.unknown, found.is_whole) == ((f"the state of {RABBIT.masked_url}: Away.",), False)


def test_workers_that_cannot_be_seen_are_a_gap(shop, diagnoses):
    shop.service.running_workers.blind_spots = lambda *_: ["other workers"]
    found = diagnoses.why()
    assert (found.unknown, found.is_whole) == (("other workers",), False)


def test_the_embedded_broker_of_another_machine_is_named_without_its_port(shop, diagnoses, leader):
    shop.put("w2", broker=RABBIT)
    shop.put("w3", broker=Broker("redis://localhost:7001/0"))
    shop.context.embedded.reaches = lambda *_: False
    diagnoses.why()
    assert [it.kwargs["key"] == "embedded" for it in leader.call_args_list] == [True, False, False]


def test_a_leader_diagnoses_only_the_broker_that_it_is_asked_about(shop, diagnoses):
    for app, broker in (("bank", RABBIT), ("wiki", Broker("redis://127.0.0.1:7000/5"))):
        shop.admin.apps.put(app, {"broker": broker})
        shop.declare("mail", app=app)
    shop.queue_monitor.depths = {"mail": 3}
    keys = {each.key: each.apps for each in shop.subjects.questions(None)} | {"embedded": {"shop"}}
    for key, apps in keys.items():
        assert {it.app for it in diagnoses.diagnosis_here(key, None, timeout_s=60).findings} == apps


@pytest.mark.parametrize(("count", "more"), [(1, 0), (2, 0), (3, 1), (5, 3)])
def test_a_long_list_of_findings_is_cut_and_says_so(diagnoses, leader, monkeypatch, count, more):
    monkeypatch.setattr(use_cases, "FINDINGS_MAX", 2)
    findings = tuple(finding(queue=f"q{number}") for number in range(count))
    leader.return_value = Diagnosis(findings=findings)
    found = diagnoses.why()
    assert found.findings == findings[:2]
    assert found.unknown == (f"{more} more findings: ask about a queue or an app",) * bool(more)


def test_an_app_and_a_queue_get_only_their_own_findings(diagnoses, leader):
    own = finding(queue="outbox")
    leader.return_value = whole = Diagnosis(findings=(finding("blog"), own, finding("wiki", "x")))
    assert diagnoses.of_app("shop").findings == diagnoses.within("shop", whole).findings == (own,)
    assert diagnoses.why("outbox").findings == (own,)
    with pytest.raises(NotFound):
        diagnoses.why("other")


def test_an_app_without_queues_still_has_its_findings(shop, diagnoses):
    shop.admin.apps.put("blog", {})
    shop.findings = [observed(Cause.APP_NOT_LOADING, app, "so", app) for app in ("blog", "shop")]
    assert [each.app for each in diagnoses.why("blog").findings] == ["blog"]


def test_each_enabled_schedule_gets_its_gravest_finding(shop, diagnoses):
    failing, late = (
        observed(it, "a", "so", "shop") for it in (Cause.SCHEDULE_FAILING, Cause.SCHEDULE_LATE)
    )
    unsent = observed(Cause.SCHEDULE_NOT_SENT, "blog", "so", "blog")
    shop.findings = [late, failing, unsent]
    own, of_blog = schedule("a"), schedule("c", "blog")
    schedules = [own, schedule("b"), of_blog, schedule("d", "blog", is_enabled=False)]
    assert diagnoses.of_schedules(schedules) == {key_of(own): late, key_of(of_blog): unsent}


@pytest.mark.parametrize(
    ("state", "start"),
    [("SUCCESS", "Its last run is done: "), ("STARTED", "Its last run was due 9 s")],
)
def test_a_schedule_says_whether_its_last_run_is_done(shop, diagnoses, state, start):
    shop.records.apply([schedule()])
    run = PastRun(uuid="t1", due=NOW - 9, task=TaskSnapshot(uuid="t1", state=state))
    shop.service.schedule_runs.last = lambda _, count: {("shop", "s"): [run] * count}
    assert diagnoses.why("s").state.startswith(start)


def test_a_task_that_has_ended_keeps_only_the_findings_that_name_it(shop, diagnoses, leader):
    own = finding(queue="orders", tasks=("t1",))
    leader.return_value = Diagnosis(findings=(finding(), own))
    shop.hear("t1", "received started failed", exception="KeyError(1)")
    found = diagnoses.why("t1")
    assert found.findings == (own,)
    assert found.state.endswith("KeyError(1).")


@pytest.mark.parametrize(("state", "is_kept"), [("It was never sent.", True), ("", False)])
def test_a_finding_about_another_task_stays_if_the_leader_has_chosen_it(
    diagnoses, leader, state, is_kept
):
    broken = Finding(cause=Cause.WORKFLOW_BROKEN, reason="So.", name="pay", tasks=("earlier",))
    leader.return_value = Diagnosis(findings=(broken,), state=state)
    assert diagnoses.why(str(uuid4())).stuck is is_kept


@pytest.mark.parametrize(
    ("kinds", "node", "held", "is_there"),
    [
        ("received started", "w1@b1", ["t1"], True),
        ("received started", "w1@b1", ["t0", "t2"], False),
        ("received started", "x@h", ["t1"], False),
        ("received", "w1@b1", ["t1"], False),
    ],
)
def test_a_task_may_still_run_on_a_replaced_worker(shop, diagnoses, kinds, node, held, is_there):
    tasks = tuple(FinishingTask(uuid=each, name="pay") for each in held)
    earlier = EarlierWorker(instance="w1", app="shop", branch="b1", pid=5, since=NOW, tasks=tasks)
    stub(shop.service.earlier_workers, "list", return_value=[earlier])
    shop.hear("t1", kinds, node)
    assert ("an earlier worker of w1, process 5" in diagnoses.why("t1").state) is is_there


def test_limits_add_their_findings_or_leave_the_answer_incomplete(shop, diagnoses, leader):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    usage = shop.service.parts.limit_reader.usage
    usage.return_value = [LimitUsage(task="pay", waiting={"outbox": 4})]
    leader.return_value = Diagnosis(findings=(Finding(cause=Cause.TASKS_FAILING, reason="So."),))
    found = diagnoses.why(str(uuid4()))
    assert [each.cause for each in found.findings] == [Cause.NO_CONSUMER, Cause.TASKS_FAILING]
    assert found.is_whole
    shop.clock.advance(60)
    usage.side_effect = BrokerUnavailable("Away.")
    assert not diagnoses.why().is_whole


def test_a_diagnosis_with_gaps_counts_as_a_check_only_after_a_while(shop, monkeypatch):
    monkeypatch.setattr(led_brokers, "diagnose", lambda _facts: Diagnosis(is_whole=False))
    checks = []
    for passed_s in (0, LATELY_S - 1, 1, 1):
        shop.clock.advance(passed_s)
        shop.service.led_brokers.diagnose_all(is_thorough=False)
        checks.append(shop.service.led_brokers.has_checked("shop"))
    assert checks == [False, False, True, True]


def test_a_branch_that_no_longer_leads_a_broker_forgets_its_findings(shop):
    shop.queue_monitor.depths = {"mail": 3}
    for _ in range(2):
        shop.service.led_brokers.diagnose_all(is_thorough=True)
        shop.clock.advance(30)
    assert [each.since for each in shop.service.led_brokers.open_findings()] == [NOW]
    shop.set_leaders(is_here=lambda _broker: False)
    shop.service.led_brokers.diagnose_all(is_thorough=True)
    assert shop.service.led_brokers.open_findings() == []
    assert shop.service.led_brokers.has_checked("shop")


@pytest.mark.parametrize("work", ["waits", "runs"])
def test_a_busy_cluster_is_diagnosed_each_time_but_seldom_thoroughly(shop, work):
    if work == "waits":
        shop.queue_monitor.queue_vitals = (row("orders", 1),)
    else:
        shop.hear("t1", "received started")
    led = double(LedBrokers, open_findings=list)
    monitor = DiagnosisMonitor(
        led, shop.queue_monitor, shop.service.telemetry.collecting, shop.clock
    )
    for passed_s in (0, IDLE_PERIOD_S - 1, 1):
        shop.clock.advance(passed_s)
        monitor.look()
    calls = led.diagnose_all.call_args_list
    assert [each.kwargs["is_thorough"] for each in calls] == [True, False, True]


def test_a_queue_and_its_schedule_show_only_the_troubles_of_their_own_workers(shop, diagnoses):
    shop.put("w2", queues=("mail",))
    shop.supervisor.runs("w2")
    shop.records.apply([schedule(queue="orders")])
    shop.findings = [observed(Cause.MEMORY_GROWING, name, "so", "shop") for name in ("w1", "w2")]
    for subject in ("orders", "s"):
        assert [each.instances for each in diagnoses.why(subject).findings] == [("w1",)]


def test_an_undeclared_queue_is_listed_beside_other_findings_and_is_news_once(shop, diagnoses):
    shop.queue_monitor.depths = {"mail": 3, "outbox": 2}
    watch = stub(shop.queue_monitor, "watch_also")
    expire = stub(shop.service.vitals, "expire")
    for subject in ("outbox", "mail"):
        diagnoses.why(subject)
    assert list(watch.call_args.args[0].values()) == [{"outbox": ("shop",)}]
    assert expire.call_count == 1
