"""What a branch reports of the workers that it has not started."""

import pytest

from cyme.brokers.keys import broker_key
from cyme.errors import BrokerUnavailable, still_loading
from cyme.models.inspection import HeldTask
from cyme.models.records import Broker
from cyme.models.records.tombstones import TOMBSTONE_S
from cyme.models.running_workers import Announcement, Presence, RunningWorker
from cyme.values import replace
from cyme.watching.ledger.heard_workers import DEPARTED_AFTER_S
from cyme.watching.workers import unmanaged_workers, worker_descriptions
from cyme.watching.workers.worker_descriptions import FRESH_ANSWER_S
from tests.controller.house import BROKER
from tests.doubles import stub
from tests.watching.workers.fleet import ATTACHED, NODE

ELSEWHERE = Broker("redis://127.0.0.1:7001/0")
OLDER = HeldTask(uuid="older", name="mail", began_at=10.0)
NEWER = HeldTask(uuid="newer", name="mail", began_at=20.0)


def test_a_watched_worker_is_described_by_its_answer_and_its_events(watched):
    watched.declare("orders")
    answer = {"queues": ("orders", "own"), "lasting_queues": ("orders",), "slots": 4, "pid": 7}
    watched.answers(running=(NEWER, OLDER), announcement=ATTACHED, **answer)
    watched.beats(load=(1.0, 2.0, 3.0))
    watched.reports("failed", exception="KeyError()")
    assert watched.listed()[NODE] == RunningWorker(
        node=NODE,
        broker=BROKER.masked_url,
        state=Presence.RUNNING,
        seen_at=watched.clock.wall(),
        apps=("shop",),
        shared_queues=("orders",),
        failures={"KeyError": 1},
        sends_events=True,
        is_watched=True,
        busy=2,
        running=(OLDER, NEWER),
        load=(1.0, 2.0, 3.0),
        announced_app="shop",
        additions=("limits", "refused-messages", "stacks"),
        announced_release="v7",
        app="shop",
        group="orders",
        release="v7",
        began_at=watched.clock.wall(),
        may_be_older=True,
        id=NODE,
        asked_at=watched.clock.wall(),
        is_heard=True,
        active=0,
        **answer,
    )


@pytest.mark.parametrize(
    ("announcement", "expected"),
    [
        (Announcement(), ""),
        (ATTACHED, ""),
        (replace(ATTACHED, app="blog"), ""),
        (replace(ATTACHED, app="no name"), "shop"),
        (replace(ATTACHED, app=""), "shop"),
    ],
)
def test_a_watched_worker_with_the_limits_of_another_app_is_noticed(
    watched, unwatched, announcement, expected
):
    for fleet in (watched, unwatched):
        fleet.joins(announcement=announcement)
    assert watched.listed()[NODE].expected_app == expected
    assert unwatched.listed()[NODE].expected_app == ""


def test_a_worker_sends_no_events_if_it_has_run_a_task_unheard(watched, unwatched):
    for fleet in (watched, unwatched):
        fleet.answers("young@pod", taken=3, uptime_s=99.0)
        fleet.answers("older-than-the-listener@pod", taken=3, uptime_s=101.0)
        fleet.joins("idle@pod", taken=0, uptime_s=5.0)
        fleet.beats("busy@pod", active=1)
    assert {node: each.sends_events for node, each in unwatched.listed().items()} == {
        "young@pod": False,
        "older-than-the-listener@pod": None,
        "idle@pod": None,
        "busy@pod": False,
    }
    assert {each.sends_events for each in watched.listed().values()} == {None}


def test_the_tasks_of_a_worker_are_unknown_once_it_is_silent(watched):
    watched.joins(running=(OLDER,))
    watched.listed()
    watched.clock.advance(30.0)
    assert watched.remembered()[NODE].busy == 1
    watched.surveys.workers.clear()
    silent = watched.listed()[NODE]
    assert (silent.state, silent.busy, silent.running) == ("silent", None, ())


def test_old_answers_show_no_tasks_while_the_surveys_back_off(watched):
    watched.joins(running=(OLDER,))
    watched.beats("deaf@pod")
    watched.listed()
    watched.clock.advance(FRESH_ANSWER_S)
    assert watched.remembered()[NODE].busy == 1
    watched.clock.advance(1.0)
    assert watched.remembered()[NODE].busy is None


def test_only_the_latest_of_the_workers_that_ended_with_failures_are_listed(watched, monkeypatch):
    monkeypatch.setattr(worker_descriptions, "GONE_MAX", 2)
    for node in ("e@pod", "d@pod", "c@pod", "b@pod", "a@pod"):
        watched.joins(node, queues=("orders",))
        watched.listed()
        watched.reports("failed", node, node, exception="KeyError()")
        watched.leaves(node)
        watched.clock.advance(1.0)
    assert {node: (each.state, each.queues) for node, each in watched.listed().items()} == {
        "a@pod": ("gone", ()),
        "b@pod": ("gone", ()),
    }


@pytest.mark.parametrize(
    ("kinds", "is_listed"),
    [("started", True), ("started lost", True), ("started succeeded", False)],
)
def test_a_dead_worker_is_listed_if_it_was_running_a_task(watched, kinds, is_listed):
    watched.joins()
    watched.listed()
    for kind in ("received", *kinds.split()):
        watched.reports(kind)
        watched.clock.advance(1.0)
    del watched.surveys.workers[NODE]
    watched.surveys_after(2200.0)
    assert [each.state for each in watched.listed().values()] == ["gone"] * is_listed


def test_a_worker_that_shuts_down_is_listed_until_its_tasks_have_ended(watched):
    watched.joins()
    watched.listed()
    watched.reports("started")
    watched.leaves(NODE)
    said = "It has begun to shut down, and has not reported the end of 1 task."
    assert [(it.unfinished, it.problems) for it in watched.listed().values()] == [(1, (said,))]
    watched.reports("succeeded")
    assert not watched.listed()


def test_the_leader_lists_more_workers_than_it_sends_to_another_branch(unwatched, monkeypatch):
    monkeypatch.setattr(unmanaged_workers, "SENT_MAX", 2)
    for node in ("a@pod", "b@pod", "c@pod"):
        unwatched.joins(node)
    assert list(unwatched.listed()) == ["a@pod", "b@pod", "c@pod"]
    assert len(unwatched.service.unmanaged_workers.unmanaged_workers_here(timeout_s=30.0)) == 2


def test_a_worker_that_only_finishes_its_last_task_is_not_watched(watched):
    watched.reports("succeeded")
    assert watched.listed() == {}


def test_only_living_workers_on_the_watched_broker_have_queues_and_tasks(watched):
    watched.admin.apps.put("blog", {"broker": ELSEWHERE})
    watched.joins(queues=("orders",), registered=("mail",), announcement=ATTACHED)
    watched.joins("ended@pod", queues=("old",), registered=("fax",))
    watched.surveys_after(0.0)
    watched.leaves("ended@pod")
    watched.beats("deaf@pod")
    watched.surveys_after(60.0)

    def reported(broker):
        workers = watched.running_workers
        return (
            workers.watched_queues(broker_key(broker)),
            workers.watched_tasks(broker),
            {each.node: each.announced_release for each in workers.recent(broker) if each.answers},
            [each.node for each in workers.watched_lately(broker)],
            workers.is_backed_off(broker),
        )

    assert reported(BROKER) == (
        {NODE: {"orders"}},
        {"mail"},
        {NODE: "v7"},
        [NODE, "deaf@pod", "ended@pod"],
        True,
    )
    for other in (ELSEWHERE, Broker("amqp://127.0.0.1")):
        assert reported(other) == ({}, set(), {}, [], False)


def test_a_departed_worker_is_left_out_until_its_name_returns(watched):
    def present():
        return [each.node for each in watched.running_workers.watched()]

    watched.joins()
    watched.joins("stays@pod")
    watched.answers("without-heartbeats@pod")
    watched.listed()
    watched.leaves()
    watched.surveys_after(DEPARTED_AFTER_S)
    assert present() == [NODE, "stays@pod", "without-heartbeats@pod"]
    watched.surveys_after(1.0)
    assert present() == ["stays@pod", "without-heartbeats@pod"]
    assert len(watched.running_workers.watched_lately(BROKER)) == 3
    left_at = watched.running_workers.watched_lately(BROKER)[0].left_at
    assert len(watched.running_workers.watched(since=left_at)) == 3
    assert len(watched.running_workers.watched(since=left_at + 1)) == 2
    watched.beats()
    assert NODE in present()


def test_a_branch_that_watches_nothing_has_no_watched_workers(unwatched):
    unwatched.joins(queues=("orders",), lasting_queues=("orders",))
    workers, listed = unwatched.running_workers, unwatched.listed()[NODE]
    assert (listed.is_watched, listed.lasting_queues) == (False, ())
    assert (workers.watched_queues(broker_key(BROKER)), workers.surveyed()) == ({}, [])
    assert (workers.blind_spots(), workers.watched_broker) == ((), BROKER)


def test_the_watched_broker_is_that_of_the_watched_app(watched):
    watched.admin.apps.put("shop", {"broker": ELSEWHERE})
    assert watched.running_workers.watched_broker == ELSEWHERE
    assert list(filter(watched.running_workers.is_watched_app, ("blog", "shop", "wiki"))) == [
        "shop"
    ]


def test_the_worker_of_an_instance_is_managed_until_long_after_its_deletion(unwatched):
    def managed():
        nodes = ("w1@a-laptop", "w1@b1", "w1@b2", "w1@laptop", "w2@b1")
        return list(filter(unwatched.running_workers.is_supervised, nodes))

    unwatched.put("w1")
    unwatched.give_away("w1", "b2")
    unwatched.admin.instances.delete("w1", force=True)
    assert managed() == ["w1@b1", "w1@b2"]
    unwatched.clock.advance(TOMBSTONE_S + 1)
    assert managed() == []


@pytest.mark.parametrize("is_loading", [False, True])
def test_workers_that_cannot_be_asked_stay_in_the_list(watched, is_loading):
    watched.beats()
    error = still_loading("It serializes") if is_loading else BrokerUnavailable("It is down.")
    stub(watched.surveys, "roll_call", side_effect=error)
    worker = watched.listed()[NODE]
    assert (worker.state, worker.is_unasked) == ("silent", is_loading)
    assert ("still loading" in "".join(watched.running_workers.blind_spots())) is is_loading


# --- large fleets --------------------------------------------------------------------------------


@pytest.fixture
def large(watched, monkeypatch):
    """Two workers are a large fleet. One of them ran two tasks at the latest survey."""
    monkeypatch.setattr(unmanaged_workers, "SMALL_FLEET_MAX", 1)
    watched.answers(running=(NEWER, OLDER))
    watched.answers("unheard@pod", running=(OLDER,))
    watched.reports("started", "newer")
    watched.beats(active=2)
    watched.listed()
    return watched


def running(fleet):
    return [each.uuid for each in fleet.listed()[NODE].running]


def test_the_tasks_of_a_large_fleet_follow_its_events_between_surveys(large):
    large.reports("succeeded", "newer")
    large.reports("started", "next")
    large.reports("received", "reserved")
    large.beats("unasked@pod")
    large.clock.advance(FRESH_ANSWER_S)
    assert running(large) == ["older", "newer"]
    large.clock.advance(1.0)
    assert running(large) == ["older", "next"]
    for active in (1, 0):
        large.beats(active=active)
        assert running(large) == ["next"]
    assert (large.listed()["unheard@pod"].busy, large.surveys.pings) == (None, 1)


def test_the_tasks_of_a_large_fleet_are_unknown_after_a_gap_in_its_events(large):
    large.clock.advance(FRESH_ANSWER_S + 1)
    large.listeners.listening[BROKER.url].on_connected()
    assert large.listed()[NODE].busy is None


def test_a_large_fleet_is_surveyed_for_a_list_after_a_command_has_changed_it(large):
    large.answers(running=())
    large.running_workers.expire(ELSEWHERE)
    assert running(large) == ["older", "newer"]
    large.running_workers.expire(BROKER)
    assert running(large) == []
