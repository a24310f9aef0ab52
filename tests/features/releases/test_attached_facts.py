"""Which attached workers and which of their tasks count for a release."""

from dataclasses import replace
from math import inf
from unittest.mock import Mock

import pytest

from cyme.errors import BrokerUnavailable, DeadlineExceeded
from cyme.features.releases.attached import facts as module
from cyme.features.releases.attached.facts import AttachedFacts
from cyme.features.releases.rules.attached_trial import START_MARGIN_S
from cyme.features.releases.rules.noticing import AttachedWorker
from cyme.features.releases.rules.task_comparison import SLOW_S, Comparison
from cyme.features.releases.sightings import RECONNECT_S
from cyme.features.releases.task_lists import EARLIER_S
from cyme.models.records import ReleaseState
from cyme.models.releases.groups import GroupRelease
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.monitoring.heard_workers import HeardWorker
from cyme.monitoring.roster import Life, WorkerPast
from cyme.monitoring.vitals import TaskSighting
from tests.features.shop import NOW

BEGAN = NOW - 100
TRIAL = GroupRelease(group="a", label="v2", number=2, began_at=BEGAN)
PROFILE = WorkerProfile(announcement=Announcement("shop", "v2"))
OLD = AttachedWorker(node="old@h", label="v1", began_at=BEGAN - 2 * EARLIER_S, group="a")
NEW = AttachedWorker(node="new@h", label="v2", began_at=BEGAN, group="a")


class History(list):
    """The tasks that a branch has recorded, the latest first."""

    def add(self, name, at, state="SUCCESS", worker="new@h", **more):
        self.append(
            TaskSighting(uuid=str(len(self)), name=name, at=at, state=state, worker=worker, **more)
        )

    def recent(self, wanted, *, timeout_s):
        return [
            each
            for each in self
            if wanted.since <= each.at <= (inf if wanted.until is None else wanted.until)
            if each.state in wanted.states and each.name in (wanted.names or [each.name])
            if each.worker in (wanted.workers or [each.worker])
            if each.queue in (wanted.queues or [each.queue])
        ][: wanted.limit]


@pytest.fixture
def history():
    return History()


@pytest.fixture
def brokers():
    return Mock(**{"back_s.return_value": None})


@pytest.fixture
def facts(shop, history, brokers):
    it, trial_tasks = shop.service, Mock(**{"error_records.return_value": []})
    return AttachedFacts(
        shop.context,
        it.unmanaged_workers,
        trial_tasks,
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
    monkeypatch.setattr(module, "compare", compare := Mock(return_value=Comparison()))
    return compare


@pytest.fixture
def compared(facts, release, compare):
    """Returns the names of the runs of the new code, of the old code, and from before."""

    def names(*workers):
        facts.compared(TRIAL, release, workers or (OLD, NEW))
        return [sorted(run.name for run in runs) for runs in compare.call_args.args]

    return names


def heard(ago_s, **more):
    usual = {"is_up": True, "is_heard": True, "active": 0, "beats": True, "release": "v2"}
    return HeardWorker(
        node="w@h", seen_at=NOW, began_at=NOW - ago_s, overdue_at=inf, **usual | more
    )


@pytest.mark.parametrize(
    ("past", "expected"),
    [
        ({}, {}),
        ({"answers": False}, {"silent_s": 30}),
        ({"answers": False, "heard": heard(30)}, {}),
        ({"answers": False, "profile": replace(PROFILE, pool="solo")}, {"is_solo": True}),
        ({"heard": heard(30, release="v3")}, {"label": "v3"}),
        ({"heard": heard(30, left_at=NOW)}, {"ended_at": NOW}),
        (
            {"heard": heard(30), "processes": (Life(1, 2), Life(3, 4), Life(5, NOW))},
            {"began_at": 5},
        ),
        ({"heard": heard(30), "processes": (Life(5, NOW - 30),)}, {"began_at": 5}),
        ({"heard": heard(30), "processes": (Life(5, NOW - 31),)}, {}),
        ({"profile": None, "heard": heard(30)}, {"is_solo": True}),
        ({"profile": None, "heard": heard(30, release="")}, None),
        ({"profile": None, "heard": heard(START_MARGIN_S)}, None),
        ({"profile": None, "heard": heard(1)}, None),
        (
            {"profile": None, "heard": heard(0), "misses": 1, "missed_at": NOW},
            {"is_solo": True, "began_at": NOW, "ended_at": NOW, "is_lost": True, "crashes": (NOW,)},
        ),
    ],
)
def test_answers_and_events_together_describe_a_worker(shop, facts, past, expected):
    shop.watch(WorkerPast("w@h", profile=PROFILE, asked_at=NOW - 30, answers=True)._replace(**past))
    usual = AttachedWorker(node="w@h", label="v2", began_at=NOW - 30)
    shop.service.unmanaged_workers.app_of = lambda _node: "shop"
    assert facts.workers(["shop"])["shop"] == (
        [] if expected is None else [replace(usual, **expected)]
    )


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


def test_each_task_counts_for_the_code_that_ran_it(history, compared):
    history.add("new", NOW - SLOW_S, "STARTED")
    history.add("other-group", NOW, worker="b@h")
    history.add("at-the-start", BEGAN - START_MARGIN_S, release="v2")
    history.add("too-early", BEGAN - START_MARGIN_S - 1, release="v2")
    history.add("same-node-name", NOW, release="v1")
    history.add("old", NOW, worker="old@h", release="v1")
    history.add("rejected", NOW, worker="old@h", release="v0")
    history.add("long", BEGAN - EARLIER_S, "STARTED", "old@h")
    history.add("forgotten", BEGAN - 2 * EARLIER_S, "STARTED", "old@h")
    history.add("before", BEGAN - EARLIER_S, "FAILURE", "gone@h")
    history.add("ancient", BEGAN - EARLIER_S - 1, worker="gone@h")
    for label in ("v1", "v3"):
        assert compared(replace(OLD, label=label), NEW, replace(NEW, node="b@h", group="b")) == [
            ["at-the-start", "new"],
            ["long", "old"],
            ["before"],
        ]


def test_a_step_without_slow_tasks_reads_one_list(history, compared, monkeypatch):
    history.add("before", BEGAN - 60)
    history.add("new", NOW)
    compared()
    monkeypatch.setattr(History, "recent", recent := Mock(wraps=history.recent))
    assert (compared(), recent.call_count) == ([["new"], [], ["before"]], 1)


def test_a_group_is_compared_with_its_own_earlier_tasks(facts, history, release, compare):
    history.add("of-its-worker", BEGAN - 60, worker="old@h")
    history.add("of-a-forgotten-worker", BEGAN - 60, worker="gone@h", queue="a")
    history.add("of-a-wider-group", BEGAN - 60, worker="wide@h", queue="a")
    history.add("of-another-queue", BEGAN - 60, worker="gone@h", queue="b")
    wide = replace(OLD, node="wide@h", group="a+b")
    facts.compared(replace(TRIAL, queues=("a",)), release, [OLD, wide, NEW])
    earlier = sorted(run.name for run in compare.call_args.args[2])
    assert earlier == ["of-a-forgotten-worker", "of-its-worker"]


def test_among_several_apps_a_worker_counts_only_once_it_has_answered(shop, facts):
    shop.watch(WorkerPast("w@h", heard=heard(30)))
    shop.service.unmanaged_workers.app_of = lambda _node: "shop"
    shop.service.unmanaged_workers.watched_app_on = lambda _broker: "shop"
    assert facts.workers(["shop", "blog"]) == {"shop": [], "blog": []}


def test_many_recent_tasks_hide_neither_a_long_run_nor_its_usual_time(
    history, compared, monkeypatch
):
    monkeypatch.setattr(module, "COMPARED_MAX", 1)
    monkeypatch.setattr(module, "LIMIT_MAX", 1)
    history.add("quick", NOW, "STARTED")
    history.add("slow", NOW - SLOW_S, "STARTED")
    for name in ("quick", "other", "slow"):
        history.add(name, BEGAN - 60)
    assert compared() == [["quick", "slow"], [], ["quick", "slow"]]


def test_of_many_workers_the_latest_count(history, compared, monkeypatch):
    monkeypatch.setattr(module, "NODES_MAX", 1)
    for name in "abc":
        history.add(name, NOW, worker=name)
    assert compared(*(replace(NEW, node=name) for name in "abc"))[0] == ["c"]


def test_a_task_runs_no_longer_than_its_process(history, compared):
    history.add("own", BEGAN - START_MARGIN_S, "STARTED")
    history.add("of-the-predecessor", BEGAN - START_MARGIN_S - 1, "STARTED")
    history.add("failed", NOW, "FAILURE")
    assert compared()[0] == ["failed", "own"]
    assert compared(replace(NEW, ended_at=NOW))[0] == ["failed"]


def test_neither_successes_nor_errors_from_before_an_outage_count(history, compared, brokers):
    brokers.back_s.return_value = 50
    connected_at = NOW - 50 + RECONNECT_S
    for state in ("SUCCESS", "FAILURE", "STARTED"):
        history.add(state, connected_at - 1, state)
    history.add("after", connected_at + 1)
    assert compared()[0] == ["STARTED", "after"]


def test_a_trial_remembers_which_tasks_end_and_the_next_one_does_not(
    facts, history, release, compare
):
    for state in ("SUCCESS", "RETRY", "STARTED"):
        history.add(state, NOW, state)
    history.add("before", BEGAN - 60)
    for name, known in (("2", {"SUCCESS"}), ("2", {"SUCCESS"}), ("3", set())):
        tasks = facts.compared(replace(TRIAL, began_at=BEGAN + int(name)), release, [NEW])
        assert (compare.call_args.kwargs["known_to_end"], tasks.has_baseline) == (
            known,
            bool(known),
        )
        history.clear()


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
    workers = [replace(NEW, node=node, is_solo=is_solo) for node in ("a@h", "z@h", "new@h")]
    assert bool(facts.compared(TRIAL, release, workers).hung) is is_hung
    assert control.stats.call_args.args == ("new@h",)
    assert ("pay" in compare.call_args.kwargs["known_to_end"]) is is_known_to_end
