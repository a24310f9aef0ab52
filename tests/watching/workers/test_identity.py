"""A node name is a label: workers that share one are kept apart, with their tasks."""

import json

import pytest

from cyme.brokers.keys import broker_key
from cyme.models.records import Broker
from cyme.models.running_workers import Announcement, Namesakes, Presence, WorkerProfile
from cyme.watching.ledger.watched_apps import NAMESAKES_MAX
from cyme.watching.listing.filters import TaskFilter
from cyme.worker_protocol.arguments import DEEP_ADDITION, DEEP_S
from tests.controller.house import BROKER
from tests.support.events import events_in
from tests.watching.workers.fleet import NODE

OTHER_DATABASE = Broker(BROKER.url.rpartition("/")[0] + "/2")


def send(fleet, kind, *, stated=None, pid=1, broker=BROKER, **fields):
    """Deliver a message as a worker writes it. Each container's worker has the pid 1."""
    now = fleet.clock.wall()
    event = {"type": kind, "hostname": NODE, "pid": pid, "timestamp": now, "freq": 2.0, **fields}
    if stated:
        event["cyme_statement"] = stated
    sink = fleet.service.telemetry.collecting.sink_of(broker_key(broker))
    body = json.dumps(event)
    sink.take(events_in(body, None, now, sink.shows_arguments, note_app=sink.note_app))


def stated(identity, app="shop", release="v1", queue="orders", group=""):
    return [identity, app, group, release, [queue]]


def profile(statement=None, pid=1, queue="orders"):
    identity, app, group, release, _ = statement or ("", "", "", "", ())
    announcement = Announcement(app, release, group=group, identity=identity)
    queues = {"queues": (queue,), "lasting_queues": (queue,)}
    return WorkerProfile(pid=pid, slots=2, announcement=announcement, **queues)


def fails(fleet, uuid, **who):
    send(
        fleet,
        "task-received",
        uuid=uuid,
        name="pay",
        queue="bills",
        args="(1,)",
        kwargs="{}",
        **who,
    )
    send(fleet, "task-failed", uuid=uuid, exception="KeyError()", **who)


def tasks_of(fleet, app):
    return {it.uuid: it for it in fleet.service.task_reports.recent(TaskFilter(apps=(app,)))}


SHOP, BILLING = stated("a1"), stated("b2", "billing", queue="bills")


def test_a_worker_that_lives_for_one_task_is_known_in_full(watched):
    job = stated("a1", release="v2", queue="reports", group="jobs")
    fails(watched, "report", stated=job)
    (worker,) = watched.running_workers.watched()
    assert (worker.app, worker.group, worker.release) == ("shop", "jobs", "v2")
    assert (worker.queues, worker.has_answered) == (("reports",), False)
    assert tasks_of(watched, "shop")["report"].release == "v2"


@pytest.mark.parametrize("neighbour", [SHOP, None], ids=["attached", "plain"])
def test_two_containers_of_a_pod_keep_their_tasks_and_arguments_apart(watched, neighbour):
    watched.admin.apps.put("shop", {"show_arguments": True})
    watched.admin.apps.put("billing", {"show_arguments": False})
    for number in range(2):
        fails(watched, f"bill{number}", stated=BILLING)
        fails(watched, f"order{number}", stated=neighbour)
    shown = {
        app: {uuid: bool(task.args) for uuid, task in tasks_of(watched, app).items()}
        for app in ("shop", "billing")
    }
    assert shown == {
        "shop": {"order0": True, "order1": True},
        "billing": {"bill0": False, "bill1": False},
    }


def test_each_task_has_the_release_of_its_own_worker(watched):
    new = stated("b2", release="v2")
    for uuid, statement in (("old", SHOP), ("new", new), ("old again", SHOP)):
        send(watched, "worker-heartbeat", stated=statement, release=statement[3])
        fails(watched, uuid, stated=statement)
    releases = {uuid: task.release for uuid, task in tasks_of(watched, "shop").items()}
    assert releases == {"old": "v1", "new": "v2", "old again": "v1"}
    assert [each.mixed_at for each in watched.running_workers.watched()] == [None, None]


@pytest.mark.parametrize(
    ("first", "may_be_older"), [("worker-online", False), ("worker-heartbeat", True)]
)
def test_a_worker_may_be_older_unless_its_start_was_heard(watched, first, may_be_older):
    for kind in (first, "worker-heartbeat"):
        send(watched, kind, stated=SHOP)
    (worker,) = watched.running_workers.watched()
    assert worker.may_be_older is may_be_older


def test_namesakes_are_listed_with_the_queues_that_they_state(watched):
    for statement in (SHOP, BILLING):
        send(watched, "worker-online", stated=statement)
    # The queues may come from one worker, and the statistics from the other.
    watched.surveys.workers[NODE] = profile(SHOP, queue="bills")
    watched.surveys.others[NODE] = [profile(BILLING)]
    listed = {
        each.app: (each.state, each.queues) for each in watched.running_workers.unsupervised()
    }
    assert listed == {
        "shop": (Presence.RUNNING, ("orders",)),
        "billing": (Presence.RUNNING, ("bills",)),
    }


@pytest.mark.parametrize(
    ("first", "second", "is_blind"),
    [(profile(SHOP), profile(BILLING), False), (profile(), profile(pid=8), True)],
    ids=["attached", "plain"],
)
def test_cyme_says_where_it_cannot_tell_namesakes_apart(watched, first, second, is_blind):
    watched.surveys.workers[NODE] = first
    watched.surveys.others[NODE] = [second]
    for _ in range(2):
        watched.surveys_after(60.0)
    assert len(watched.running_workers.unsupervised()) == 2
    assert ("under one name" in "".join(watched.running_workers.blind_spots())) is is_blind


@pytest.mark.parametrize(("listeners", "has_died"), [(None, True), (1, True), (2, False)])
def test_a_silent_namesake_has_died_unless_it_still_listens(watched, listeners, has_died):
    successor = stated("b2")
    send(watched, "worker-online", stated=SHOP)
    watched.surveys.workers[NODE] = profile(SHOP)
    watched.surveys_after(1.0)
    watched.clock.advance(20.0)
    send(watched, "worker-online", stated=successor)
    watched.surveys.workers[NODE] = answer = profile(successor)
    watched.surveys.namesakes = lambda *_, **__: {NODE: Namesakes([answer], listeners)}
    watched.surveys_after(1.0)
    earlier, later = watched.running_workers.watched()
    assert (earlier.is_lost, len(earlier.deaths)) == (has_died, int(has_died))
    assert (later.state, later.deaths) == (Presence.RUNNING, ())


def test_a_worker_that_reconnects_is_the_same_and_has_not_died(watched):
    for _ in range(2):
        send(watched, "worker-online", stated=SHOP)
        watched.clock.advance(30.0)
    (worker,) = watched.running_workers.watched()
    assert worker.deaths == ()


@pytest.mark.parametrize(
    ("apps", "statement", "expected"),
    [
        (["billing", "blog"], BILLING, "billing"),
        (["billing"], None, "billing"),
        (["billing", "blog"], None, None),
        (["billing", "blog"], SHOP, None),
    ],
)
def test_a_task_on_another_database_is_not_the_watch_s(watched, apps, statement, expected):
    for app in apps:
        watched.admin.apps.put(app, {"broker": OTHER_DATABASE})
    watched.service.watching.keep_app()
    watched.service.telemetry.collecting.judge()
    fails(watched, "bill", stated=statement, broker=OTHER_DATABASE)
    (task,) = watched.service.task_reports.recent(TaskFilter())
    assert task.app == expected


def test_a_finding_stays_with_the_app_of_its_tasks_whoever_was_heard_last(watched):
    for statement in (SHOP, BILLING):
        send(watched, "worker-online", stated=statement)
    watched.surveys.workers[NODE] = profile(SHOP)
    watched.surveys.others[NODE] = [profile(BILLING)]
    watched.service.watching.step()
    for number in range(16):
        watched.clock.advance(5.0)
        fails(watched, f"bill{number}", stated=BILLING)
        watched.service.attached_releases.step()
    for last in (SHOP, BILLING):
        send(watched, "worker-heartbeat", stated=last)
        findings = watched.service.diagnoses.why().findings
        assert [(each.app, each.name) for each in findings] == [("billing", "pay")]


def test_a_node_name_of_two_apps_belongs_to_neither(watched):
    locate = watched.service.telemetry.locate
    send(watched, "worker-online", stated=BILLING)
    assert locate(NODE).app == "billing"
    send(watched, "worker-online", stated=SHOP)
    assert locate(NODE).app is None


def test_many_namesakes_of_one_app_do_not_hide_that_of_another(watched):
    send(watched, "worker-online", stated=BILLING)
    for number in range(2 * NAMESAKES_MAX):
        send(watched, "worker-online", stated=stated(f"a{number}"))
    assert watched.service.telemetry.locate(NODE).app is None


def test_a_diagnosis_counts_the_namesakes_that_it_is_about(watched):
    for statement in (SHOP, BILLING):
        send(watched, "worker-online", stated=statement)
    watched.surveys.workers[NODE] = profile(SHOP)
    watched.surveys.others[NODE] = [profile(BILLING)]
    watched.service.watching.step()
    send(watched, "task-started", uuid="bill", stated=BILLING)
    of_all = watched.service.diagnoses.why().basis
    of_shop = watched.service.diagnoses.why("orders").basis
    assert (of_all.workers, of_all.running) == (2, 1)
    assert (of_shop.workers, of_shop.running) == (1, 0)
    send(watched, "task-received", uuid="paid", queue="bills", stated=BILLING)
    send(watched, "task-succeeded", uuid="paid", stated=BILLING)
    ended = [watched.service.diagnoses.why(queue).basis.ended for queue in ("orders", "bills")]
    assert ended == [0, 1]


def test_a_plain_namesake_does_not_get_the_queues_of_an_attached_one(watched):
    send(watched, "worker-online", stated=BILLING)
    for answer in (profile(queue="mail"), profile(queue="bills")):
        watched.surveys.workers[NODE] = answer
        watched.surveys.others[NODE] = [profile(BILLING)]
        watched.surveys_after(60.0)
        send(watched, "worker-heartbeat", stated=BILLING)
        watched.surveys.workers[NODE] = profile(BILLING, queue="bills")
        watched.surveys.others[NODE] = [profile()]
        watched.surveys_after(60.0)
        queues = {each.app: each.queues for each in watched.running_workers.watched()}
        assert queues == {"shop": ("mail",), "billing": ("bills",)}


def test_a_group_of_jobs_has_the_release_of_its_latest_worker(watched):
    for identity, release in (("a1", "v1"), ("b2", "v2")):
        job = stated(identity, release=release, queue="reports", group="jobs")
        fails(watched, identity, stated=job)
        send(watched, "cyme-private", stated=job, cyme_type="worker-offline")
        watched.clock.advance(5.0)
        watched.running_workers.expire(BROKER)
        watched.service.watching.step()
    (report,) = watched.running_workers.groups("shop")
    assert (report.group.name, report.group.release, report.workers) == ("jobs", "v2", [])


def test_the_task_of_a_killed_worker_without_heartbeats_is_left_at_once(watched):
    watched.surveys.workers[NODE] = profile(SHOP)
    watched.service.watching.step()
    send(watched, "task-started", uuid="slow", stated=SHOP)
    watched.clock.advance(10.0)
    successor = profile(stated("b2"))
    watched.surveys.workers[NODE] = successor
    watched.surveys_after(20.0)
    watched.service.diagnoses.why()
    watched.service.settling.settle()
    assert watched.service.task_reports.find("slow").state == "PENDING"


def test_a_worker_without_heartbeats_is_asked_for_whole_arguments_in_good_time(watched):
    watched.admin.apps.put("shop", {"show_arguments": True})
    additions = frozenset({DEEP_ADDITION})
    watched.answers(announcement=Announcement("shop", additions=additions, identity="a1"))
    asked = []
    for pause_s in (0.0, DEEP_S / 4, DEEP_S / 4):
        watched.surveys_after(pause_s)
        asked.append(watched.service.telemetry.depths.pop_due())
    assert asked == [{BROKER: [NODE]}, {}, {BROKER: [NODE]}]
