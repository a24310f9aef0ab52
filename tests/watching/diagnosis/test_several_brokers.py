"""A question reaches only the brokers, queues and findings of its subject."""

from types import SimpleNamespace
from uuid import NAMESPACE_URL, uuid5

import pytest

from cyme.models.application import Application
from cyme.models.records import Broker
from cyme.values import replace
from cyme.watching.diagnosis.periodic_tasks import PeriodicTasks, period_of
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.performance.ranking import TaskName
from tests.controller.house import BROKER
from tests.doubles import spy, stub
from tests.watching.diagnosis.test_fact_sources import relayed
from tests.watching.diagnosis.test_periodic_tasks import EVEN, tasks
from tests.watching.shop import RABBIT


@pytest.fixture
def led(shop):
    return shop.service.areas.diagnosis.led_brokers


@pytest.fixture
def gathered(shop):
    """Return a function that lists the questions whose facts were gathered."""
    gather = spy(shop.service.diagnoses._broker_facts, "gather")
    return lambda: [each.args[0] for each in gather.call_args_list]


@pytest.fixture
def payroll(shop):
    """Another app, with a queue of the same name on another broker."""
    shop.admin.apps.put("payroll", {"broker": RABBIT})
    shop.declare("orders", app="payroll")


@pytest.mark.parametrize("app", ["shop", "deleted"])
def test_the_queues_of_a_relayed_app_are_not_asked_for_another_app(shop, app):
    stub(shop.subjects, "questions", return_value=[shop.question(broker=relayed("blog"))])
    assert shop.subjects.wherever(None, app) == []


def test_a_broker_that_has_a_queue_of_an_app_is_asked_for_it(shop):
    elsewhere = shop.question(broker=RABBIT)
    stub(shop.subjects, "questions", return_value=[elsewhere])
    assert shop.subjects.wherever(None, "shop") == [elsewhere]


def test_a_part_of_a_name_is_not_the_name_of_a_task(shop):
    shop.hear("t1", "received", name="pay")
    shop.hear("t2", "received", name="payroll")
    assert [each.uuid for each in shop.subjects.tasks("pay")] == ["t1"]


def test_a_schedule_is_found_in_any_app(shop):
    shop.declare("orders", app="blog")
    for app in ("blog", "shop"):
        shop.admin.schedules.put(
            app, f"of-{app}", {"task": "t", "queue": "orders", "every_s": 60.0}
        )
    assert [shop.subjects.schedule(it).app for it in ("of-blog", "of-shop")] == ["blog", "shop"]


def test_only_the_default_broker_can_be_an_embedded_one(shop, monkeypatch):
    monkeypatch.setattr(type(shop.context.embedded), "reaches", lambda *_: False)
    other = shop.question(broker=RABBIT)
    assert shop.subjects.key_for_leader([shop.question()]) == "embedded"
    assert shop.subjects.key_for_leader([other]) == other.scope


def consumed_at(shop):
    return shop.subjects.questions(frozenset({"mail"}))[0].consumed_at["mail"]


def test_a_worker_of_another_queue_is_not_named_as_a_consumer_elsewhere(shop):
    shop.put("w2", queues=("orders",), broker=RABBIT)
    assert consumed_at(shop) == ()


def test_a_worker_that_reaches_the_same_queues_under_another_name_is_not_elsewhere(shop):
    shop.put("w2", queues=("mail",), broker=Broker("redis://127.0.0.2:7000/0"))
    shop.subjects._namespace_of = lambda _key: "one server"
    assert consumed_at(shop) == ()


def test_an_app_is_checked_without_the_queues_of_a_relayed_one(shop, led):
    stub(led._subjects, "places", return_value=[shop.question(broker=relayed("blog"))])
    shop.set_leaders(is_here=lambda _broker: True)
    assert (led.has_checked("shop"), led.has_checked("blog")) == (True, False)


def test_a_broker_without_a_queue_in_question_is_not_asked(shop, led):
    led.diagnose([replace(shop.question(), queues=frozenset())], "", 60.0)
    assert shop.inspections.asked == []


def test_the_diagnosis_of_a_task_opens_no_finding(shop, led):
    shop.queue_monitor.depths = {"mail": 3}
    assert led.diagnose([shop.question()], "t1", 60.0).stuck
    assert led.open_findings() == []


def test_a_stand_in_for_the_leader_keeps_no_findings(shop, led):
    shop.queue_monitor.depths = {"mail": 3}
    shop.set_leaders(is_here=lambda _broker: False)
    assert led.diagnose([shop.question()], "", 60.0).stuck
    assert led.open_findings() == []


def test_a_queue_that_only_a_finding_names_is_listed_for_the_app_of_the_finding(
    shop, led, monkeypatch
):
    shop.declare("posts", app="blog")
    stray = Finding(cause=Cause.NO_CONSUMER, app="shop", queue="typo", reason="")
    monkeypatch.setattr(
        "cyme.watching.diagnosis.led_brokers.diagnose", lambda _facts: Diagnosis(findings=(stray,))
    )
    watch_also = stub(shop.queue_monitor, "watch_also")
    led.diagnose([shop.question()], "", 60.0)
    assert list(watch_also.call_args.args[0].values()) == [{"typo": ("shop",)}]


@pytest.mark.usefixtures("payroll")
def test_the_diagnosis_of_an_app_asks_only_its_broker(shop, gathered):
    shop.service.diagnoses.of_app("shop")
    assert [each.broker for each in gathered()] == [BROKER]


@pytest.mark.usefixtures("payroll")
def test_an_app_chooses_among_queues_of_one_name(shop, gathered):
    shop.service.diagnoses.why("orders", "payroll")
    assert [each.broker for each in gathered()] == [RABBIT]


def test_an_instance_with_another_finding_stays_a_blind_spot(shop):
    shop.service.running_workers.blind_spots = lambda explained, *_: {"w1"} - explained
    shop.set_state("w1", "backoff")
    assert "w1" in shop.service.diagnoses.why().unknown


def test_a_finding_is_listed_once_although_two_looks_describe_it_differently(shop, led):
    def diagnose(asked, *_):
        reason = "As a whole." if asked[0].queues is None else "As a part."
        return Diagnosis(
            findings=(Finding(cause=Cause.NO_CONSUMER, app="shop", queue="mail", reason=reason),)
        )

    shop.declare("posts", app="blog")
    led.diagnose = diagnose
    assert [each.reason for each in shop.service.diagnoses.why("shop").findings] == ["As a part."]


def test_a_broker_is_asked_about_once(shop, led):
    diagnose = spy(led, "diagnose")
    shop.service.diagnoses.why("orders")
    assert len(diagnose.call_args.args[0]) == 1


def test_tasks_that_a_schedule_of_cyme_has_taken_over_have_no_period():
    run = tasks(420, uuid=str(uuid5(NAMESPACE_URL, "run")))
    assert period_of([*run, *tasks(*reversed(EVEN))]) is None


class Pages:
    """Answers searches for the tasks of some names, which came at given moments."""

    def __init__(self, moments):
        every = (it for name, own in moments.items() for it in tasks(*own, name=name))
        self.tasks = sorted(every, key=lambda each: -each.at)
        self.searches = 0

    def page(self, wanted, timeout_s):
        self.searches += 1
        rest = list(enumerate(self.tasks))[wanted.cursor or 0 :]
        matches = [(at, each) for at, each in rest if each.name in wanted.names]
        page = matches[: wanted.limit]
        cursor = page[-1][0] + 1 if matches[wanted.limit :] else None
        return SimpleNamespace(tasks=[each for _, each in page], cursor=cursor)


def having_run(names):
    return SimpleNamespace(rarest_first=lambda _hours: [TaskName("shop", each) for each in names])


def test_a_few_searches_find_rare_periodic_tasks_behind_a_busy_one(shop):
    moments = {f"job{n:02}": EVEN for n in range(50)} | {"busy": range(1000, 9000)}
    reports = Pages(moments)
    found = PeriodicTasks(shop.context, reports, having_run(moments)).all(timeout_s=5.0)
    assert [(each.name, each.every_s) for each in found] == [(f"job{n:02}", 60) for n in range(50)]
    assert {each.last.received_at for each in found} == {EVEN[-1]}
    assert reports.searches == 3


def test_tasks_without_a_name_are_not_looked_at_for_a_period(shop):
    reports = Pages(dict.fromkeys(("", "sync", "mail", "sweep", "weekly"), EVEN))
    found = PeriodicTasks(shop.context, reports, having_run(("", "sync"))).all(timeout_s=5.0)
    assert [each.name for each in found] == ["sync"]


@pytest.mark.parametrize(
    ("is_whole", "names"), [(True, ["sweep", "weekly"]), (False, ["mail", "sweep", "weekly"])]
)
def test_steady_traffic_is_not_periodic_beside_a_whole_beat_schedule(shop, is_whole, names):
    application = Application(
        beat_periods_s=(("sweep", 60.0),),
        single_beat_tasks=("sweep", "weekly"),
        is_beat_schedule_whole=is_whole,
    )
    shop.has_application(application)
    reports = Pages(dict.fromkeys(("", "sync", "mail", "sweep", "weekly"), EVEN))
    found = PeriodicTasks(shop.context, reports, having_run(("mail", "weekly"))).all(timeout_s=5.0)
    assert [each.name for each in found] == names
