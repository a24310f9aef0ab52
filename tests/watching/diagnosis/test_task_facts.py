"""What a diagnosis learns of the names of tasks, their senders, limits and progress."""

from uuid import NAMESPACE_DNS, uuid4, uuid5

import pytest

from cyme.errors import BrokerRefused, BrokerUnavailable
from cyme.models.application import Application
from cyme.models.inspection import HeldTask, Holding
from cyme.models.limits import LimitUsage
from cyme.models.records import ReleaseState, Revision
from cyme.models.running_workers import Presence
from cyme.models.task_events import Follower, TaskEventKind
from cyme.models.tasks import WaitingTask
from cyme.values import replace
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.work import Work
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.facts import outcomes as outcome_facts
from cyme.watching.diagnosis.facts import progress as progress_facts
from cyme.watching.diagnosis.facts.limits import LimitFactFinder
from cyme.watching.diagnosis.facts.outcomes import RUNS_S, OutcomeFactFinder
from cyme.watching.diagnosis.facts.progress import ProgressFactFinder
from cyme.watching.diagnosis.rules.doubled_runs import BEATS_MAX
from cyme.watching.diagnosis.rules.inputs import (
    DoubledSchedule,
    Facts,
    QueueFacts,
    RunsOnWorker,
    WorkerFacts,
)
from cyme.watching.diagnosis.rules.limits import Rise
from cyme.watching.ledger.baselines import DAY_S
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.performance.runs import Series
from cyme.watching.schedules.rules.timetable import last_due, run_id
from tests.controller.house import BROKER
from tests.doubles import stub
from tests.rules.diagnosis.builders import supervised
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.shop import IDLE, NOW, RABBIT, stranger


@pytest.fixture
def outcomes(shop):
    it = shop.service
    return OutcomeFactFinder(
        shop.context,
        it.application_runs,
        it.limits,
        it.telemetry,
        it.account_reports,
    )


@pytest.fixture
def names(shop, outcomes):
    def gather(*queues):
        tasks = list(shop.ledger.recents)
        found = outcomes.names(shop.question(*queues), shop.ledger.outcomes, ["shop"], tasks)
        return {each.name: each for each in found}

    return gather


def test_a_name_concerns_its_queue_or_else_the_queues_of_its_worker(shop, names):
    shop.hear("t1", "received", name="send", queue="mail")
    shop.hear("t2", "received", queue="")
    assert (list(names("mail")), list(names("orders"))) == (["send"], ["pay"])


def test_run_times_are_those_of_the_workers_that_ran_a_name_lately(shop, names):
    for node, then_s in (("older@h", 1), ("old@h", RUNS_S - 1), ("x@h", 1), ("w1@b1", 0)):
        shop.hear(node, "received started succeeded", node, runtime_s=2.0)
        shop.clock.advance(then_s)
    now, alike = shop.clock.wall(), {"queue": "orders", "runs_s": (2.0,)}
    assert names()["pay"].runs == (
        RunsOnWorker(worker="x@h", at=now - 1, **alike),
        RunsOnWorker(worker="w1", app="shop", at=now, **alike),
    )


def test_the_workers_of_errors_are_named_by_their_instances(shop, names):
    shop.hear("t1", "received started failed", exception="KeyError(1)")
    assert (names()["pay"].app, names()["pay"].workers) == ("shop", {"w1@b1": "w1"})


def test_tasks_that_send_themselves_are_counted_and_those_that_repeat_too(shop, names):
    for number in range(10):
        shop.hear(f"t{number}", "received", parent=f"t{number - 1}", call=7)
    assert (names()["pay"].self_sent, names()["pay"].repeated) == (9, 5)


def test_the_latest_receipts_show_which_names_fill_a_queue(shop, names, monkeypatch):
    monkeypatch.setattr(outcome_facts, "HEAD_MAX", 2)
    for name in "abc":
        shop.hear(name, "received", name=name)
        shop.clock.advance(1)
    shop.hear("unreceived", "sent", name="a")
    assert {name: each.received for name, each in names().items()} == {"a": 0, "b": 1, "c": 1}


@pytest.mark.parametrize(
    ("changes", "is_same_spec", "is_suspect"),
    [
        ({}, False, True),
        ({}, True, False),
        ({"state": ReleaseState.FIRST}, False, False),
        ({"undoes": 1}, False, False),
        ({"label": "v2"}, True, False),
        ({"label": "v2", "tried": ("pod",)}, True, True),
    ],
)
def test_only_a_release_that_can_be_undone_is_a_suspect(
    shop, names, changes, is_same_spec, is_suspect
):
    same = {"before": Revision(spec=shop.records.app("shop").spec)} if is_same_spec else {}
    shop.release(2, **changes, **same)
    shop.hear("t1", "received")
    deployed = names()["pay"].deployed
    assert (deployed and deployed.release) == (2 if is_suspect else None)


def test_a_refused_task_concerns_its_queue_and_shows_no_secret_of_its_worker(shop, outcomes):
    for node in ("w1@b1", "x@h"):
        shop.hear(node, "failed", node, exception="DecodeError('swordfish-4711')")
    shop.context.find.secrets_of_worker = lambda it: {"w1": ["swordfish-4711"]}[it.name]
    found = outcomes.not_run(shop.question("orders"), shop.ledger.outcomes)
    assert {it.instance: "swordfish" in it.exception for it in found} == {"w1": False, "x": True}
    assert outcomes.not_run(shop.question("mail"), shop.ledger.outcomes) == ()


def test_new_baselines_get_the_day_before_them_once(shop, outcomes):
    accounts = shop.service.telemetry.accounts
    for app in ("shop", "blog", ""):
        for age_s, run_s in ((2 * DAY_S, 9.0), (60, 0.5), (-60, 9.0)):
            work = Work()
            work.count_success(run_s, None)
            accounts.add_work(Origin(Series(app, f"of-{app}", 0), ""), work, NOW - age_s)
    outcomes.extend(shop.ledger.outcomes, ["shop"])  # no task has arrived yet
    shop.hear("t1", "received")
    for _ in range(2):
        outcomes.extend(shop.ledger.outcomes, ["shop"])
    usual = shop.ledger.outcomes.by_name["of-shop"].run_s.usual
    assert (usual.count, usual.typical) == (1, pytest.approx(0.5))
    assert set(shop.ledger.outcomes.by_name) == {"pay", "of-shop", "of-"}


def test_a_paused_schedule_ends_the_period_of_the_beat_entry_that_it_took_over(shop, outcomes):
    shop.has_application(Application(beat_periods_s=(("tick", 60.0), ("tock", 60.0))))
    shop.records.apply([schedule(is_enabled=False), replace(schedule("own"), task="sweep")])
    assert outcomes.periodic(["shop"]) == {"tock", "sweep"}


def ticks(new_id=lambda _at: uuid4(), worker="w1@b1", moments=None):
    moments = moments or [NOW - 60 * each for each in range(4)]
    about = {"name": "tick", "queue": "orders", "worker": worker}
    return [
        SeenTask(
            str(new_id(at)),
            TaskEventKind.RECEIVED,
            received_at=at,
            worker_id=about["worker"],
            **about,
        )
        for at in moments
    ]


def foreign_id(at):
    return uuid5(NAMESPACE_DNS, str(at))


def test_runs_with_the_ids_of_another_schedule_come_from_another_cluster(shop, outcomes):
    own = schedule(every_s=60.0, since=NOW - 600)
    once = schedule("once", every_s=None, at="2099-01-01 00:00")
    others = [replace(schedule(f"o{n}"), task=task) for n, task in enumerate("az" * BEATS_MAX)]
    shop.records.apply([once, own, schedule("paused", every_s=60.0, is_enabled=False), *others])
    shop.put("w2", app="blog")
    shop.put("w3", app="wiki")

    def doubled(tasks):
        return list(outcomes.doubled(shop.question(), ["shop"], tasks))

    by_beat = DoubledSchedule(app="shop", name="s", task="tick", period_s=60.0)
    assert doubled(ticks()) == [by_beat]
    assert doubled(ticks(foreign_id)) == [replace(by_beat, is_by_cluster=True)]
    assert doubled(ticks(foreign_id, "w2@b1")) == doubled(ticks(foreign_id, "w3@b1")) == []
    runs = ticks(lambda at: run_id(own, at), moments=last_due(own, NOW, 8))
    assert doubled(runs + ticks(moments=[NOW])) == []


@pytest.mark.parametrize(("count", "is_found"), [(BEATS_MAX, True), (BEATS_MAX + 1, False)])
def test_many_schedules_of_one_task_prove_no_second_sender(shop, outcomes, count, is_found):
    shop.records.apply([schedule(f"s{number}", every_s=60.0) for number in range(count)])
    assert any(outcomes.doubled(shop.question(), ["shop"], ticks(foreign_id))) is is_found


def test_two_apps_with_the_same_code_have_a_beat_each(shop, outcomes):
    shop.put("w2", app="blog")
    shop.has_application(Application(beat_periods_s=(("tick", 60.0),), single_beat_tasks=("tick",)))
    for tasks in ([], ticks() + ticks(worker="w2@b1")):
        assert list(outcomes.doubled(shop.question(), ["shop", "blog"], tasks)) == []


@pytest.fixture
def usage(shop):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    usage = shop.service.parts.limit_reader.usage
    usage.return_value = [
        LimitUsage(task="pay", waiting={"mail": 4, "x": 1}),
    ]
    return usage


@pytest.fixture
def limits(shop, usage):
    it = shop.service
    return LimitFactFinder(shop.context, it.limits, it.statuses, it.telemetry, it.running_workers)


def limits_of(limits, subject="", among=None, *, is_id=False):
    return limits.gather(subject, among, is_id=is_id, timeout_s=60.0)[0]


def test_a_limit_concerns_its_app_and_whatever_may_wait_for_it(shop, limits):
    shop.put("w2", app="blog")
    shop.put("w3", app="wiki")
    shop.records.apply([replace(schedule("pays"), task="pay"), schedule("ticks")])
    shop.hear("open", "received")
    shop.hear("over", "received succeeded")
    for subject in ("", "shop", "pay", "w1", "pays", "shop/pays", "open"):
        assert limits_of(limits, subject), subject
    for subject in ("blog", "w2", "w3", "ticks", "over", "orders", "unseen"):
        assert not limits_of(limits, subject), subject
    assert limits_of(limits, "unseen", is_id=True)
    assert not limits_of(limits, "over", is_id=True)
    assert not limits_of(limits, among=["blog"])
    assert [each.usage.waiting for each in limits_of(limits, "mail", ["shop"])] == [{"mail": 4}]


def test_a_deleted_limit_still_has_its_waiting_tasks_but_is_refused_nothing(shop, limits, usage):
    shop.admin.limits.delete("shop", "pay")
    assert [each.limit.is_removed for each in limits_of(limits)] == [True]
    shop.clock.advance(60)
    usage.side_effect = BrokerRefused("NOPERM")
    assert limits_of(limits) == []


@pytest.mark.parametrize("is_known_here", [True, False])
def test_an_attached_worker_may_serve_the_queue_behind_a_limit(shop, limits, usage, is_known_here):
    usage.return_value = [LimitUsage(task="pay", waiting={"mail": 4, "x": 1, "orders": 1})]
    shop.operator.queues.pause("shop", "mail")
    attached = [stranger("x@h", is_watched=True, state=Presence.SILENT)]
    workers = shop.service.running_workers
    stub(workers, "unsupervised_on", return_value=attached * is_known_here)
    stub(workers, "unsupervised", return_value=attached)
    [facts] = limits_of(limits)
    assert (facts.consumed, facts.paused) == ({"orders", "dq.w1", "x"}, {"mail"})
    assert workers.unsupervised.called is not is_known_here


def test_a_limit_shows_how_its_line_grows_and_what_ended_in_the_last_minute(shop, limits, usage):
    ledger = TaskLedger()
    limits.with_trends(["shop"], ledger, 60.0)
    shop.clock.advance(60)
    usage.return_value = [LimitUsage(task="pay", waiting={"mail": 9})]
    ends = (None, NOW - 1, NOW, NOW + 1, NOW + 60, NOW + 60)
    for number, at in enumerate(ends):
        ledger.recents.adopt(
            SeenTask(str(number), TaskEventKind.SUCCEEDED, name="pay", ended_at=at)
        )
    [facts] = limits.with_trends(["shop"], ledger, 60.0)
    assert (facts.rise, facts.done_lately) == (Rise(NOW, 5, NOW + 60, 9), 3)


@pytest.fixture
def progress(shop):
    finder = ProgressFactFinder(shop.context, shop.service.telemetry, shop.queue_monitor)

    def add(*workers, asked=None, **depths):
        queues = tuple(QueueFacts(name=name, depth=depth) for name, depth in depths.items())
        facts = Facts(now=shop.clock.wall(), kind=BROKER.kind, queues=queues, workers=workers)
        return finder.added(asked or shop.question(), facts)

    return add


def test_a_backlog_outlasts_an_unknown_depth_and_ends_with_an_empty_queue(shop, progress):
    begins = []
    for depth in (3, None, 4, 0, 2):
        begins.append(progress(orders=depth).progress["orders"].backlog.since)
        shop.clock.advance(10)
    assert begins == [NOW, NOW, NOW, None, NOW + 40]


THROTTLED = WorkerFacts(
    model=supervised(app=""),
    queues=frozenset({"orders"}),
    answer=replace(IDLE, rate_limits={"pay": "1/m"}),
    seen=(HeldTask(uuid="t1", name="pay", holding=Holding.RESERVED),),
)


@pytest.mark.parametrize(
    ("worker", "depth", "broker", "reply", "expected"),
    [
        (
            THROTTLED,
            2,
            BROKER,
            [WaitingTask(uuid="t1", name="send"), WaitingTask(uuid="t1", name="")],
            {"send"},
        ),
        (THROTTLED, 2, BROKER, [WaitingTask(uuid="t1", name="")], None),
        (THROTTLED, 2, BROKER, BrokerUnavailable("Away."), None),
        (THROTTLED, 0, BROKER, [WaitingTask(uuid="t1", name="send")], None),
        (THROTTLED, 2, RABBIT, [WaitingTask(uuid="t1", name="send")], None),
        (replace(THROTTLED, answer=IDLE), 2, BROKER, [WaitingTask(uuid="t1", name="send")], None),
    ],
)
def test_the_names_behind_a_rate_limit_are_read_where_that_is_possible(
    shop, progress, worker, depth, broker, reply, expected
):
    stub(shop.queue_monitor, "waiting", side_effect=[reply])
    facts = progress(worker, asked=shop.question(broker=broker), orders=depth)
    assert facts.progress["orders"].next_names == expected


def test_only_the_question_about_everything_examines_the_steps_of_workflows(
    shop, progress, monkeypatch
):
    examined = []
    monkeypatch.setattr(progress_facts, "due_steps", lambda steps, _: examined.extend(steps) or ())
    shop.hear("alone", "received")
    for link in ("root", "parent", "group"):
        shop.hear(f"with-{link}", "received", **{link: "other"})
    progress()  # without a plan, no step can be due
    shop.hear("with-plan", "received", plan="[]")
    progress(asked=shop.question("orders"))
    assert examined == []
    progress()
    assert len(examined) == 4


def test_a_slow_look_into_one_queue_leaves_only_the_next_ones_unread(shop, progress):
    def waiting(*_, timeout_s, **__):
        shop.clock.advance(timeout_s + 1)
        return [WaitingTask(uuid="t1", name="send")]

    shop.queue_monitor.waiting = waiting
    both = ("orders", "mail")
    worker = replace(
        THROTTLED, queues=frozenset(both), answer=replace(THROTTLED.answer, queues=both)
    )
    facts = progress(worker, orders=2, mail=2)
    assert [facts.progress[each].next_names for each in both] == [{"send"}, None]


def test_a_broken_workflow_is_judged_by_the_errors_of_its_app(shop, outcomes, monkeypatch):
    monkeypatch.setattr(outcome_facts, "fails_now_and_then", lambda record: record.app == "shop")
    shop.hear("t1", "received failed", exception="KeyError(1)", followers=(Follower("t2", "ship"),))
    assert [it.is_usual for it in outcomes.not_run(shop.question(), shop.ledger.outcomes)] == [True]


def test_the_tasks_of_another_app_are_no_progress_of_a_relayed_one(shop, progress):
    shop.put("w2", app="blog")
    for node in ("w1@b1", "w2@b1"):
        shop.hear(node, "received started succeeded", node)
    relayed = replace(BROKER, options=replace(BROKER.options, app="shop"))
    assert progress(asked=shop.question(broker=relayed), orders=0).ended == 1


@pytest.mark.parametrize(("cancelled", "count"), [((), 1), (("t1",), 0), (("g1",), 0)])
def test_the_cancels_of_an_operator_are_no_revoked_tasks(shop, outcomes, names, cancelled, count):
    shop.hear("t1", "received revoked", group="g1")
    known = Facts(now=NOW, kind=BROKER.kind, names=tuple(names().values()))
    facts = outcomes.with_work(known, cancelled)
    assert len(facts.names[0].revoked) == count
    assert [each.name for each in facts.records["shop"]] == ["pay"]


@pytest.mark.parametrize(
    ("changes", "are_open"),
    [({}, [False]), ({"state": ReleaseState.FIRST}, [True]), ({"label": "v2"}, [])],
)
def test_a_rollout_lasts_until_its_release_ends(shop, outcomes, names, changes, are_open):
    shop.release(2, **changes)
    shop.hear("t1", "received")
    known = Facts(now=NOW, kind=BROKER.kind, names=tuple(names().values()))
    rollouts = outcomes.with_work(known, ()).rollouts["shop"]
    assert [each.ended_at > NOW + 3600 for each in rollouts] == are_open
