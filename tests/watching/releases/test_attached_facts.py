"""Which attached workers and which of their tasks count for a release."""

from math import inf

import pytest

from cyme.brokers.monitors import Brokers
from cyme.errors import BrokerUnavailable, DeadlineExceeded
from cyme.models.records import ReleaseState
from cyme.models.releases.groups import GroupRelease
from cyme.models.running_workers import Announcement, Life, Presence, WorkerProfile
from cyme.models.task_events import Statement
from cyme.values import replace
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.record import Accounts, Ending
from cyme.watching.accounts.worker_counts import Interval
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.performance.runs import Series
from cyme.watching.releases import running
from cyme.watching.releases.attached import facts as module
from cyme.watching.releases.attached.facts import AttachedFacts
from cyme.watching.releases.rules.attached_trial import START_MARGIN_S
from cyme.watching.releases.rules.errors import RECONNECT_S
from cyme.watching.releases.rules.task_comparison import Comparison
from cyme.watching.releases.rules.task_sides import EARLIER_S
from cyme.watching.workers.roster import WorkerPast
from tests.doubles import double, recorder
from tests.rules.releases.sides import took
from tests.rules.releases.test_attached import pod
from tests.watching.shop import NOW

BEGAN = NOW - 100
TRIAL = GroupRelease(group="a", label="v2", number=2, began_at=BEGAN)
PROFILE = WorkerProfile(announcement=Announcement("shop", "v2"))
OLD = pod("v1", BEGAN - 2 * EARLIER_S, node="old@h", group="a")
NEW = pod("v2", BEGAN, node="new@h", group="a")


class History(list):
    """The tasks that a branch has recorded, the latest first."""

    def add(self, name, at, state="STARTED", worker="new@h", **more):
        self.append(
            TaskSnapshot(uuid=str(len(self)), name=name, at=at, state=state, worker=worker, **more)
        )

    def recent(self, wanted, *, timeout_s):
        return [
            each
            for each in self
            if wanted.since <= each.at < (inf if wanted.until is None else wanted.until)
            if each.state in wanted.states and each.name in (wanted.names or [each.name])
            if each.worker in (wanted.workers or [each.worker])
            if each.queue in (wanted.queues or [each.queue])
        ][: wanted.limit]


@pytest.fixture
def history():
    return History()


@pytest.fixture
def brokers():
    return double(Brokers, **{"back_s.return_value": None, "outages_s.return_value": ()})


@pytest.fixture
def facts(shop, history, brokers):
    it = shop.service
    return AttachedFacts(
        shop.context,
        it.running_workers,
        it.account_reports,
        history,
        it.missing_periods,
        brokers,
        it.telemetry,
    )


@pytest.fixture
def release(shop):
    shop.release(1, label="v1")
    return shop.release(2, label="v2", state=ReleaseState.FIRST, created_at=BEGAN)


@pytest.fixture
def compare(monkeypatch):
    monkeypatch.setattr(
        module, "compare", compare := recorder(module.compare, return_value=Comparison())
    )
    return compare


@pytest.fixture(params=[1, 2], ids=["own search", "shared search"])
def compared(request, facts, release, compare):
    """Returns the names of the tasks that run with the new code, and with the old code."""

    def names(*workers):
        trials = [TRIAL, replace(TRIAL, group="b", began_at=0.0)][: request.param]
        accounts = facts.accounts("shop", [TRIAL])
        running = facts.all_running("shop", trials)
        facts.compared(TRIAL, release, workers or (OLD, NEW), accounts, running)
        (work,) = compare.call_args.args
        return [sorted(run.name for run in runs) for runs in (work.running, work.beside)]

    return names


def heard(ago_s, **more):
    usual = {"heartbeat_at": NOW, "period_s": inf, "release": "v2"}
    return WorkerRecord(id="w@h", node="w@h", seen_at=NOW, began_at=NOW - ago_s, **usual | more)


JOB = Statement("a1", "shop", "reports", "v2", ("reports",))


@pytest.mark.parametrize(
    ("past", "expected"),
    [
        ({}, {"release": "v2", "started_at": NOW - 30, "runs": True}),
        ({"answers": False}, {"is_quiet": True, "seen_at": NOW - 30}),
        ({"answers": False, "heard": heard(30)}, {"is_quiet": False}),
        ({"answers": False, "profile": replace(PROFILE, pool="solo")}, {"is_solo": True}),
        ({"heard": heard(30, release="v3")}, {"release": "v3"}),
        ({"heard": heard(30, left_at=NOW)}, {"runs": False, "seen_at": NOW}),
        (
            {"heard": heard(30), "processes": (Life(1, 2), Life(3, 4), Life(5, NOW))},
            {"started_at": 5},
        ),
        ({"heard": heard(30), "processes": (Life(5, NOW - 30),)}, {"started_at": 5}),
        ({"heard": heard(30), "processes": (Life(5, NOW - 31),)}, {"started_at": NOW - 30}),
        ({"profile": None, "heard": heard(30)}, {"has_answered": False, "group": ""}),
        ({"profile": None, "heard": heard(30, release="")}, None),
        ({"profile": None, "heard": heard(module.FIRST_ANSWER_S)}, None),
        ({"profile": None, "heard": heard(1)}, None),
        (
            {"profile": None, "heard": heard(1, statement=JOB)},
            {"group": "reports", "lasting_queues": ("reports",)},
        ),
        (
            {"profile": None, "heard": heard(0), "misses": 1, "missed_at": NOW},
            {"is_lost": True, "deaths": (Life(NOW, NOW),)},
        ),
    ],
)
def test_answers_and_events_together_describe_a_worker(shop, facts, past, expected):
    usual = WorkerPast("w@h", "w@h", profile=PROFILE, asked_at=NOW - 30, answers=True)
    shop.watch(usual._replace(**past))
    workers = facts.workers(["shop"])["shop"]
    found = [{name: getattr(each, name) for name in expected or ()} for each in workers]
    assert found == ([] if expected is None else [expected])


@pytest.mark.parametrize(
    ("up", "polled_s", "listened_s", "expected"),
    [
        (False, 9, 9, 0),
        (None, None, inf, inf),
        (True, 9, 20, 9),
        (True, 9, 4, 4),
        (True, None, -inf, 0),
    ],
)
def test_the_broker_is_back_since_polls_and_events_both_work(
    shop, facts, brokers, up, polled_s, listened_s, expected
):
    brokers.view_of.return_value.up, brokers.back_s.return_value = up, polled_s
    shop.ledger.back_at = NOW - listened_s
    assert facts.broker_back_s() == expected


@pytest.fixture
def pay(shop):
    """The account of a task that was quick with the earlier code."""
    accounts = shop.service.telemetry.accounts
    accounts.add_work(Origin(Series("shop", "pay", 1), "a"), took(0.2, 9).work, BEGAN - 60)
    return accounts.of("shop", "pay")


def test_each_running_task_counts_for_the_code_that_runs_it(history, compared, pay):
    history.add("pay", NOW - 30)
    history.add("other-group", NOW, worker="b@h")
    history.add("same-node-name", NOW, release="v1")
    history.add("old", NOW, worker="old@h", release="v1")
    history.add("rejected", NOW, worker="bad@h")
    history.add("forgotten", BEGAN - 2 * EARLIER_S, worker="old@h")
    others = replace(NEW, node="b@h", group="b"), replace(OLD, node="bad@h", release="v0")
    assert compared(OLD, NEW, *others) == [["pay"], ["old"]]


def test_a_busy_group_does_not_hide_the_tasks_of_another(history, compared, pay):
    for _ in range(module.RUNNING_MAX):
        history.add("other-group", NOW, worker="b@h")
    history.add("pay", NOW)
    assert compared() == [["pay"], []]


def test_the_old_workers_matter_only_beside_a_slow_task(history, compared, pay):
    history.add("pay", NOW)
    history.add("old", NOW, worker="old@h")
    assert compared() == [["pay"], []]


def test_among_several_apps_a_worker_counts_only_once_it_has_answered(shop, facts):
    shop.watch(WorkerPast("w@h", "w@h", heard=heard(30)))
    shop.service.running_workers.app_of = lambda _worker: "shop"
    assert facts.workers(["shop", "blog"]) == {"shop": [], "blog": []}


def test_many_recent_tasks_hide_no_long_run(history, compared, monkeypatch):
    monkeypatch.setattr(running, "RUNNING_MAX", 1)
    history.add("quick", NOW)
    history.add("other", NOW - 1)
    history.add("slow", NOW - 30)
    assert compared()[0] == ["quick", "slow"]


def test_of_many_workers_the_latest_count(history, compared, monkeypatch):
    monkeypatch.setattr(module, "NODES_MAX", 1)
    for name in "abc":
        history.add(name, NOW, worker=name)
    assert compared(*(replace(NEW, node=name) for name in "abc"))[0] == ["c"]


def test_a_task_runs_no_longer_than_its_process(history, compared):
    history.add("own", BEGAN - START_MARGIN_S, "STARTED")
    history.add("of-the-predecessor", BEGAN - START_MARGIN_S - 1, "STARTED")
    assert compared()[0] == ["own"]
    assert compared(replace(NEW, state=Presence.GONE))[0] == []


@pytest.mark.parametrize(("back_s", "ended"), [(None, 3), (50, 1)])
def test_no_run_from_before_the_trial_or_an_outage_counts(
    facts, release, brokers, pay, back_s, ended
):
    brokers.back_s.return_value = back_s
    for at, runs in ((BEGAN - 60, 4), (NOW - 51 + RECONNECT_S, 2), (NOW, 1)):
        pay.count_for_worker("a", 2, Interval(at, at, ended=runs))
    accounts = facts.accounts("shop", [TRIAL])
    assert facts.compared(TRIAL, release, [NEW], accounts).ended == ended


@pytest.mark.parametrize(
    ("is_solo", "stats", "is_hung", "is_known_to_end"),
    [
        (True, DeadlineExceeded("Silent."), True, False),
        (False, DeadlineExceeded("Silent."), False, False),
        (True, BrokerUnavailable("Away."), False, False),
        (False, {"total": {"pay": 5}}, False, True),
    ],
)
def test_the_worker_that_runs_a_hung_task_is_asked(
    facts, history, release, compare, brokers, is_solo, stats, is_hung, is_known_to_end
):
    history.add("mail", NOW - 70, "STARTED", "a@h")
    history.add("send", NOW - 70, "STARTED", "z@h")
    history.add("pay", NOW - 70, "RETRY", "a@h")
    history.add("pay", NOW - 60, "STARTED")
    compare.return_value = Comparison(hung="the group a", hung_task="pay")
    control = brokers.control.return_value
    control.stats.side_effect, control.ask.return_value = [stats], {"new@h": []}
    workers = [
        replace(NEW, node=node, pool="solo" if is_solo else "") for node in ("a@h", "z@h", "new@h")
    ]
    accounts = facts.accounts("shop", [TRIAL])
    assert bool(facts.compared(TRIAL, release, workers, accounts).hung) is is_hung
    assert control.stats.call_args.args == ("new@h",)
    assert ("pay" in compare.call_args.args[0].known_to_end) is is_known_to_end


def test_workers_that_have_not_answered_form_no_group(shop, facts):
    shop.watch(WorkerPast("w@h", "w@h", heard=heard(30)))
    shop.clock.advance(module.REPLACED_S)
    assert len(facts.workers(["shop"])["shop"]) == 1
    assert facts.groups("shop") == {}


def test_a_single_trial_shares_no_search(facts):
    assert facts.all_running("shop", [TRIAL]) is None


def test_accounts_that_cannot_be_read_are_a_doubt(facts, release):
    doubts = facts.compared(TRIAL, release, [NEW], None).errors.doubts
    assert doubts == ("Cyme could not read the errors of the tasks",)


def test_a_run_of_the_earlier_code_during_the_trial_is_not_the_releases(facts, release, pay):
    pay.count_for_worker("a", 1, Interval(NOW, NOW, ended=1))
    assert facts.compared(TRIAL, release, [NEW], [pay]).ended == 0


def test_a_group_that_has_only_run_the_new_code_has_no_baseline(facts, release, pay):
    pay.count_for_worker("a", 2, Interval(NOW, NOW, ended=1))
    assert not facts.compared(TRIAL, release, [NEW], [pay]).has_baseline


def test_the_old_workers_of_another_group_excuse_no_slow_task(history, compared, pay):
    history.add("pay", NOW - 30)
    history.add("pay", NOW - 30, worker="b@h")
    assert compared(OLD, NEW, replace(OLD, node="b@h", group="b")) == [["pay"], []]


@pytest.mark.parametrize(("queue", "is_expected"), [("own", True), ("other", False)])
def test_success_is_expected_only_after_a_past_in_the_groups_queues(
    facts, release, monkeypatch, queue, is_expected
):
    judge = recorder(module.judged_in_group, wraps=module.judged_in_group)
    monkeypatch.setattr(module, "judged_in_group", judge)
    accounts = Accounts()
    accounts.take(Ending(Series("shop", "pay", 1), "id", "old@h", queue), BEGAN - 60)
    facts.compared(replace(TRIAL, queues=("own",)), release, [NEW], list(accounts))
    _, _, sides, _ = judge.call_args.args
    assert sides.expects_success is is_expected


def test_a_search_among_no_workers_finds_no_task(history):
    history.add("pay", NOW)
    assert running.running_tasks(history, TaskFilter(workers=(), since=0.0), NOW) == []


def test_a_worker_that_lists_no_tasks_confirms_no_hang(shop, brokers):
    control = brokers.control.return_value
    control.stats.return_value = {"total": {"pay": 1}}
    control.ask.return_value = {}
    hangs = running.tasks_hang(
        control, "new@h", "pay", shop.clock, answers_when_busy=True, timeout_s=1.0
    )
    assert hangs is None
