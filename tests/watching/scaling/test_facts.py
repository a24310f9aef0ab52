"""What the scaler learns of the groups, workers and queues of an app."""

import pytest

from cyme.errors import BrokerUnavailable
from cyme.models.application import Application, Declaration
from cyme.models.groups import GROUP, Group
from cyme.models.limits import LimitUsage
from cyme.models.names import group_name
from cyme.models.policies import policy_name
from cyme.models.records import ReleaseState
from cyme.models.running_workers import Presence
from cyme.models.scaling import CONCURRENCY_USUAL_MAX, Bounds, GroupBounds, WorkerLoad
from cyme.values import replace
from cyme.watching.accounts.evidence import Count
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.record import Account
from cyme.watching.scaling.facts import (
    FAILING_AFTER_S,
    FOUND_WITHIN_S,
    OUTCOMES_S,
    RESTARTS_MAX,
    SCHEDULED_S,
    SURVEY_PERIOD_S,
    WAKE_AHEAD_S,
    ScalingFacts,
)
from cyme.watching.scaling.question import Question
from cyme.watching.scaling.rules.inputs import GroupLoad, Outcome, Phase, Worker
from tests.doubles import double, spy, stub
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.shop import NOW, RABBIT, stranger

SCALED = Question(Bounds(max=5))
ADVISED = replace(SCALED, is_advice=True)
ORDERS, MAIL, BOTH = ("orders",), ("mail",), ("mail", "orders")


@pytest.fixture
def facts(shop):
    it = shop.service
    return ScalingFacts(
        shop.context, it.limits, it.statuses, it.account_reports, it.running_workers
    )


@pytest.fixture
def look(shop, facts):
    def groups(question=SCALED, with_outcomes=()):
        app = shop.records.app("shop")
        found = facts.groups(app, question, shop.load, with_outcomes=with_outcomes)
        return {each.queues: each for each in found}

    return groups


@pytest.fixture
def w1(look):
    return lambda question=SCALED: look(question)[ORDERS].workers[0]


def test_a_worker_shows_its_mark_and_its_direct_queue(shop, w1):
    plain = Worker(name="w1", slots_max=CONCURRENCY_USUAL_MAX, is_up=True)
    shop.load.queues["dq.w1"] = 2
    assert w1() == plain
    assert w1(ADVISED) == replace(plain, slots_max=1, is_added=True)
    shop.mark("w1", concurrency=3, until=NOW + 10)
    shop.clock.advance(9)
    marked = replace(plain, is_raised=True, direct_depth=2)
    assert w1() == marked
    shop.mark("w1", is_retiring=True)
    for retiring_s in (1, 2):
        shop.clock.advance(1)
        assert w1() == replace(marked, has_expired=True, is_retiring=True, retiring_s=retiring_s)


@pytest.mark.parametrize(
    ("state", "took_s", "restarts", "phase"),
    [
        ("backoff", 0, 0, Phase.FAILING),
        ("stopped", 0, 0, Phase.STARTING),
        ("unresponsive", 0, 0, Phase.RUNNING),
        ("starting", 1, 0, Phase.STARTING),
        ("starting", FAILING_AFTER_S, RESTARTS_MAX - 1, Phase.STARTING),
        ("starting", FAILING_AFTER_S + 1, 0, Phase.FAILING),
        ("starting", 0, RESTARTS_MAX, Phase.FAILING),
        ("starting", 0, RESTARTS_MAX + 1, Phase.FAILING),
    ],
)
@pytest.mark.parametrize("earlier", [0, 7])
def test_a_long_or_repeated_start_is_a_failure(shop, w1, earlier, state, took_s, restarts, phase):
    shop.set_state("w1", "running" if earlier else "unresponsive", restarts=7)
    w1()
    shop.set_state("w1", state, restarts=earlier + restarts)
    shop.clock.advance(took_s)
    assert w1().phase is phase


@pytest.mark.parametrize(
    ("load", "pinned", "phase"),
    [
        (WorkerLoad(), True, Phase.RUNNING),
        (None, True, Phase.FAILING),
        (None, False, Phase.STARTING),
    ],
)
def test_a_worker_of_an_unknown_state_is_judged_by_its_answer(shop, w1, load, pinned, phase):
    shop.admin.instances.put("shop", "w1", {}, pinned=pinned)
    shop.set_state("w1", "unknown")
    shop.load.workers["w1"] = load
    assert w1().phase is phase


@pytest.mark.parametrize(
    ("state", "first", "is_released"),
    [
        ("first", "w1", True),
        ("first", "w2", False),
        ("running", "w2", False),
        ("reverting", "", True),
        ("done", "w1", False),
    ],
)
def test_an_open_release_decides_about_the_workers_that_it_restarts(
    shop, w1, state, first, is_released
):
    shop.release(state=ReleaseState(state), first=first)
    assert w1().is_released is is_released


@pytest.mark.parametrize(("pool", "is_kept"), [("prefork", True), ("solo", False)])
def test_one_missed_answer_shows_nothing_unless_a_busy_pool_is_silent(shop, w1, pool, is_kept):
    shop.put(pool=pool)
    load = shop.load.workers["w1"] = WorkerLoad(active=1, scheduled=0)
    w1()
    shop.load.workers.clear()
    assert [w1().load, w1().load] == [load if is_kept else None, None]


@pytest.mark.parametrize(("calm_s", "period_s"), [(30.0, 10.0), (3600.0, SCHEDULED_S)])
def test_eta_tasks_are_counted_seldom_but_several_times_before_a_worker_goes(
    shop, w1, calm_s, period_s
):
    counts = []
    for scheduled, passed_s in enumerate((0, period_s - 1, 1), start=1):
        shop.clock.advance(passed_s)
        shop.load.workers["w1"] = WorkerLoad(scheduled=scheduled)
        counts.append(w1(Question(Bounds(max=5, calm_s=calm_s))).load.scheduled)
    assert counts == [1, 1, 3]


def test_the_narrowest_group_has_the_backlog_and_the_tasks_that_a_limit_admits(shop, look):
    shop.put("w2", queues=BOTH)
    shop.declare("spare")
    shop.operator.queues.pause("shop", "spare")
    shop.load.queues = {"orders": 7, "mail": 2}
    stub(
        shop.service.limits,
        "usage",
        return_value=[LimitUsage(task="pay", waiting={"orders": 9}, ready=3)],
    )
    assert {name: (it.depth, it.stays_awake) for name, it in look().items()} == {
        ORDERS: (10, True),
        BOTH: (2, False),
    }


def test_a_queue_that_the_broker_does_not_report_is_not_taken_for_empty(shop, look):
    stub(shop.load, "depths", return_value={"dq.w1": 0})
    with pytest.raises(BrokerUnavailable, match="'orders'"):
        look()


def test_only_a_queue_without_a_group_gets_one_when_it_is_asked_about(look):
    for queues in (MAIL, BOTH):
        assert list(look(replace(ADVISED, queues=frozenset(queues)))) == [ORDERS, MAIL]


@pytest.mark.parametrize(
    ("state", "queues", "is_releasing", "groups"),
    [
        ("running", ORDERS, False, [(), BOTH]),
        ("running", ORDERS, True, [()]),
        ("starting", ORDERS, False, [()]),
        ("starting", (), False, [(), BOTH]),
    ],
)
def test_no_group_begins_while_a_worker_elsewhere_may_still_join_it(
    shop, look, state, queues, is_releasing, groups
):
    shop.put(broker=RABBIT, queues=queues)
    shop.set_state("w1", state)
    shop.release(state=ReleaseState.FIRST if is_releasing else ReleaseState.DONE)
    assert list(look()) == groups


def test_an_app_without_instances_scales_its_usual_queues(shop, look):
    shop.admin.instances.delete("w1")
    question = replace(SCALED, policies={MAIL: GroupBounds(max=1)})
    assert list(look(question)) == [ORDERS, MAIL]
    shop.admin.apps.put("shop", {"celery_app": "shop"})
    assert list(look(question)) == [MAIL]
    shop.has_application(Application(consumed=("mail", "celery"), concurrency=2))
    assert {name: it.new_slots for name, it in look(question).items()} == {
        ("celery", "mail"): 2,
        MAIL: 2,
    }


def test_an_empty_group_with_a_policy_copies_a_wider_worker_and_no_stand_in(shop, facts):
    app = shop.records.app("shop")
    stand_in = replace(shop.records.instance("w1"), name="a-trial", queues=("dq.a-trial",))
    shop.records.apply([stand_in])
    wider = shop.put("w2", queues=BOTH)
    assert list(facts.members(app)) == [ORDERS, BOTH]
    assert facts.model(app, MAIL) is None
    shop.operator.scaling.put_group("shop", MAIL, {"max": 2})
    assert facts.model(app, MAIL) == wider


def test_a_pool_is_raised_only_above_its_own_limit(shop, facts):
    app, instance = shop.records.app("shop"), shop.put(max_concurrency=3)
    limits = [facts.raised(app, instance, Bounds(max=1, max_concurrency=n)) for n in (2, 3, 4)]
    assert limits == [None, None, 4]


def unmanaged(name, queues=ORDERS, **more):
    return stranger(f"{name}@h", **{"apps": ("shop",), "shared_queues": queues} | more)


def test_advice_counts_the_workers_of_another_program(shop, look):
    shop.service.running_workers.unsupervised = lambda: [
        unmanaged("busy", state=Presence.SILENT),
        unmanaged("surveyed", slots=2),
        unmanaged("missing"),
        unmanaged("asked", slots=2),
        unmanaged("gone", state=Presence.GONE),
        unmanaged("foreign", apps=("blog",)),
        unmanaged("mailer", MAIL, state=Presence.SILENT, slots=3),
    ]
    shop.load.workers = dict.fromkeys(("surveyed", "gone", "foreign"), WorkerLoad())
    shop.load.workers["asked"] = WorkerLoad(slots=8)
    shop.load.queues["mail"] = 9
    groups = look(ADVISED)
    slots = {each.name: each.slots_max for each in groups[ORDERS].workers}
    assert slots == {"w1": 1, "busy@h": 1, "surveyed@h": 2, "asked@h": 8, "missing@h": 1}
    assert groups[ORDERS].new_slots == 8
    mailer = Worker(name="mailer@h", slots_min=3, slots_max=3, is_added=True)
    assert groups[MAIL] == GroupLoad(queues=MAIL, workers=(mailer,), depth=9, new_slots=3)
    for question in (SCALED, replace(ADVISED, policies={ORDERS: GroupBounds(max=2)})):
        assert len(look(question)[ORDERS].workers) == 1


def watched(name, queues, group="", **more):
    group = group_name(queues, group)
    usual = {"app": "shop", "group": group, "lasting_queues": queues, "state": Presence.SILENT}
    return unmanaged(name, queues, **usual | more)


def remember(shop, queues, name="", **more):
    group = Group(name=group_name(queues, name), queues=queues, **more)
    record = shop.records.app("shop")
    policy = shop.context.writes.policy_with(record, policy_name(GROUP, group.name), group)
    shop.records.commit([policy], 5.0)


@pytest.fixture
def depths(shop, facts):
    """Returns the backlog and the new slots of each group of an app without instances."""
    shop.admin.instances.delete("w1")
    shop.load.queues["mail"] = 9

    def by_name(*workers, **asked):
        shop.service.running_workers.unsupervised = lambda: workers
        shop.clock.advance(SURVEY_PERIOD_S)
        question = replace(ADVISED, **asked)
        found = facts.groups(shop.records.app("shop"), question, shop.load, with_outcomes=())
        return {each.name: (each.depth, each.new_slots) for each in found}

    return by_name


def test_a_group_that_is_scaled_to_zero_keeps_its_queues_and_its_slots(shop, depths):
    remember(shop, MAIL, slots=8)
    assert depths(watched("a", ORDERS, slots=2)) == {"orders": (0, 2), "mail": (9, 8)}


def test_a_group_stays_awake_while_an_unknown_worker_may_have_its_backlog(shop, look):
    def awake():
        return [queues for queues, group in look(ADVISED).items() if group.stays_awake]

    remember(shop, MAIL, slots=8)
    remember(shop, ("reports",), slots=8)
    shop.load.queues |= {"mail": 9, "orders": 9}
    look(ADVISED)
    shop.load.queues |= {"mail": 0, "orders": 0}
    shop.clock.advance(FOUND_WITHIN_S - 1)
    assert awake() == [MAIL]
    shop.clock.advance(1)
    assert awake() == []


def test_a_queue_that_is_asked_for_has_its_own_group_until_a_worker_shows_another(depths):
    assert depths(queues=frozenset(ORDERS)) == {"orders": (0, 1), "mail": (9, 1)}


def test_named_groups_divide_a_queue_without_the_workers_of_another_app(shop, depths):
    workers = [watched("a", BOTH, "big", slots=4), watched("b", MAIL, app="blog")]
    remember(shop, BOTH, "spot", slots=2)
    assert depths(*workers) == {"big": (9, 4), "spot": (0, 2)}
    assert depths(*workers, groups=frozenset({"spot"})) == {"big": (5, 4), "spot": (4, 2)}


def test_a_group_that_a_rollout_has_left_behind_takes_no_backlog(shop, depths):
    remember(shop, MAIL, release="v1", slots=1)
    remember(shop, BOTH, release="v2", slots=1)
    assert depths(watched("a", BOTH)) == {"mail+orders": (9, 1)}
    assert depths(watched("a", BOTH), groups=frozenset(MAIL))["mail"] == (9, 1)


@pytest.mark.parametrize("others", [[], ["stays"]])
def test_a_worker_that_was_just_replaced_does_not_shrink_its_group(shop, look, others):
    for name in ("old", "new"):
        workers = [watched(each, MAIL, state=Presence.RUNNING) for each in (*others, name)]
        shop.service.running_workers.unsupervised = lambda workers=workers: workers
        shop.load.workers = dict.fromkeys((*others, name), WorkerLoad(slots=2))
        assert {it.name for it in look(ADVISED)[MAIL].workers} == {it.node for it in workers}


@pytest.mark.parametrize(("depth", "active"), [(0, 1), (5, 50)])
def test_a_worker_without_an_answer_stays_and_is_full_only_with_a_backlog(
    shop, look, depth, active
):
    worker = watched("slow", MAIL, state=Presence.RUNNING, slots=50)
    shop.service.running_workers.unsupervised = lambda: [worker]
    shop.load.queues["mail"] = depth
    group = look(ADVISED)[MAIL]
    assert ([each.active for each in group.workers], group.new_slots) == ([active], 50)


def test_a_worker_that_misses_the_next_survey_stays_while_it_answers(shop, look):
    surveys = [[unmanaged("a"), unmanaged("b", state=Presence.SILENT)], [unmanaged("c")]]
    stub(shop.service.running_workers, "unsupervised", side_effect=surveys)
    shop.load.workers = {"a": WorkerLoad(), "c": WorkerLoad()}
    for passed_s, last in ((0, "b@h"), (SURVEY_PERIOD_S - 1, "b@h"), (1, "c@h")):
        shop.clock.advance(passed_s)
        assert [each.name for each in look(ADVISED)[ORDERS].workers] == ["w1", "a@h", last]


@pytest.mark.parametrize(
    ("changes", "awake"),
    [
        ({"queue": "mail"}, [MAIL]),
        ({"queue": "mail", "every_s": WAKE_AHEAD_S}, [MAIL]),
        ({"queue": "mail", "every_s": WAKE_AHEAD_S + 1}, []),
        ({"queue": "mail", "is_enabled": False}, []),
        ({"message": None}, [ORDERS, MAIL]),
    ],
)
def test_a_run_that_is_due_soon_keeps_its_possible_queues_awake(shop, look, changes, awake):
    shop.put("w2", queues=MAIL)
    shop.records.apply([schedule(name, **changes) for name in "ab"])
    assert [name for name, group in look().items() if group.stays_awake] == awake


def test_a_broadcast_queue_stays_awake(shop, look):
    route = {"exchange": "all", "exchange_type": "fanout", "routing_key": ""}
    queue = Declaration(name="orders", options='{"queue_auto_delete": true}', **route)
    shop.has_application(Application(queues=(queue,)))
    assert look()[ORDERS].stays_awake
    stub(shop.service.limits, "usage", side_effect=BrokerUnavailable("Away."))
    assert look()[ORDERS].stays_awake


def test_a_group_is_judged_by_the_recent_runs_that_may_be_its_own(shop, look):
    def record(queue, *ages_s):
        periods = [double(Period, first_at=NOW - each, runs=10, succeeded=3) for each in ages_s]
        return Account(app="shop", name="pay", queues={queue}, periods=periods)

    records = [record("orders", OUTCOMES_S + 1, OUTCOMES_S), record("mail", 9), record("", 5)]
    stub(shop.service.account_reports, "of_app", return_value=records)
    assert look()[ORDERS].outcomes == ()
    assert look(with_outcomes=["orders"])[ORDERS].outcomes == tuple(
        Outcome(shop.clock.monotonic() - age_s, Count(7, 10)) for age_s in (OUTCOMES_S, 5)
    )


def test_only_the_drained_group_of_another_program_stays_awake(shop, look):
    question = replace(ADVISED, policies={MAIL: GroupBounds(max=2)})
    remember(shop, ("reports",), slots=8)
    shop.load.queues |= {"mail": 9, "reports": 9}
    look(question)
    shop.load.queues["mail"] = 0
    assert not any(each.stays_awake for each in look(question).values())


def test_a_remembered_group_that_has_a_policy_gets_the_slots_of_cymes_workers(shop, look):
    remember(shop, MAIL, slots=50)
    question = replace(ADVISED, policies={MAIL: GroupBounds(max=2)})
    assert look(question)[MAIL].new_slots == CONCURRENCY_USUAL_MAX


def test_a_stored_group_that_cannot_be_read_is_left_out(shop, look):
    remember(shop, MAIL)
    (record,) = shop.records.policies_of("shop", GROUP)
    unreadable = replace(record, content='{"name": 7}', stamp=shop.records.next_stamp())
    shop.records.apply([unreadable])
    assert list(look(ADVISED)) == [ORDERS]


def test_a_worker_that_starts_is_not_asked_for_its_load(shop, w1):
    shop.set_state("w1", "starting")
    shop.load.workers["w1"] = WorkerLoad()
    assert w1().load is None


def test_only_workers_that_share_a_node_name_are_asked_one_by_one(shop, look):
    twins = [unmanaged("twin", id=name, state=Presence.SILENT) for name in "ab"]
    workers = shop.service.running_workers
    workers.unsupervised = lambda: [*twins, unmanaged("single", state=Presence.SILENT)]
    one_by_one = stub(workers, "loads", return_value={})
    by_node = spy(shop.load, "loads")
    look(ADVISED)
    assert one_by_one.call_args.args[1] == twins
    assert by_node.call_args.args == (["w1@b1", "single@h"],)


def test_a_worker_whose_name_another_app_uses_now_does_not_go_for_that_alone(shop, look):
    elsewhere = unmanaged("a", id="other", apps=("blog",))
    surveys = [[unmanaged("a")], [elsewhere]]
    stub(shop.service.running_workers, "unsupervised", side_effect=surveys)
    shop.load.workers = {"a": WorkerLoad()}
    look(ADVISED)
    shop.clock.advance(SURVEY_PERIOD_S)
    assert [each.name for each in look(ADVISED)[ORDERS].workers] == ["w1", "a@h"]


def test_an_ordinary_queue_of_the_application_does_not_stay_awake(shop, look):
    queue = Declaration(name="orders", exchange="orders", exchange_type="direct", routing_key="")
    shop.has_application(Application(queues=(queue,)))
    assert not look()[ORDERS].stays_awake


def test_a_period_without_runs_is_no_outcome(shop, look):
    record = Account(app="shop", name="pay", queues={"orders"}, periods=[Period(0, NOW, NOW)])
    stub(shop.service.account_reports, "of_app", return_value=[record])
    assert look(with_outcomes=["orders"])[ORDERS].outcomes == ()
