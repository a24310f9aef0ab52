"""Each list of workers has those of its app, group or broker."""

import weakref

import pytest

from cyme.models.records import Broker
from cyme.models.running_workers import Presence, RunningWorker
from cyme.values import replace
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers import unmanaged_workers
from cyme.watching.workers.broker_plans import BrokerPlan
from cyme.watching.workers.kept_descriptions import ENDED_KEPT_S, KeptDescriptions
from cyme.watching.workers.roster import WorkerPast
from cyme.watching.workers.worker_descriptions import WorkerDescriptions
from tests.controller.house import BROKER
from tests.doubles import spy, stub
from tests.watching.shop import NOW, made_shop, past  # noqa: F401 - a fixture
from tests.watching.workers.fleet import ATTACHED, NODE
from tests.watching.workers.test_identity import profile, send

ELSEWHERE = Broker("redis://127.0.0.1:7001/0")


def nodes(workers):
    return [each.node for each in workers]


def test_the_lists_of_an_app_and_of_a_group_have_only_their_workers(watched):
    watched.joins("mail@h", lasting_queues=("mail",))
    watched.joins("orders@h", lasting_queues=("orders",))
    watched.joins("bills@h", announcement=replace(ATTACHED, app="billing"))
    workers = watched.running_workers
    assert nodes(workers.of_app("shop")) == ["mail@h", "orders@h"]
    by_group = {each.group.name: nodes(each.workers) for each in workers.groups("shop")}
    assert by_group == {"mail": ["mail@h"], "orders": ["orders@h"]}


def test_a_worker_that_has_left_is_recent_but_does_not_run(watched):
    watched.joins("left@h", registered=("old",))
    watched.joins("stays@h", registered=("new",))
    watched.listed()
    watched.leaves("left@h")
    workers = watched.running_workers
    assert sorted(nodes(workers.recent(BROKER))) == ["left@h", "stays@h"]
    assert nodes(workers.surveyed()) == nodes(workers.on(BROKER)) == ["stays@h"]
    assert workers.watched_tasks(BROKER) == {"new"}


def test_a_broker_has_only_the_instances_that_run_on_it(shop):
    shop.put("far", broker=ELSEWHERE)
    shop.supervisor.runs("far", 8)
    shop.put("off")
    shop.set_state("off", "stopped")
    workers = shop.service.running_workers
    assert [each.instance for each in workers.on(BROKER)] == ["w1"]
    assert [each.instance for each in workers.on(ELSEWHERE)] == ["far"]


def test_a_stand_in_of_a_release_is_not_listed(shop):
    name = "w1-trial"
    shop.records.apply([replace(shop.records.instance("w1"), name=name, queues=(f"dq.{name}",))])
    shop.supervisor.runs(name, 8)
    workers = shop.service.running_workers
    assert name in [each.instance for each in workers.on(BROKER)]
    assert [each.instance for each in workers.all()] == ["w1"]


def test_the_list_of_a_broker_lacks_the_workers_of_another(unwatched):
    unwatched.admin.apps.put("blog", {"broker": ELSEWHERE})
    unwatched.beats()
    assert nodes(unwatched.running_workers.unsupervised_on(BROKER)) == [NODE]
    assert unwatched.running_workers.unsupervised_on(ELSEWHERE) == []


def test_a_branch_surveys_no_broker_that_another_one_leads(unwatched, monkeypatch):
    unwatched.admin.apps.put("blog", {"broker": ELSEWHERE})
    leaders = type(unwatched.service.context.leaders)
    monkeypatch.setattr(leaders, "is_here", lambda _, broker: broker == BROKER)
    ping = spy(unwatched.surveys, "nodes")
    unwatched.service.unmanaged_workers.unmanaged_workers_here(timeout_s=5.0)
    assert [each.args for each in ping.mock_calls] == [(BROKER,)]


def test_a_worker_that_becomes_an_instance_is_no_longer_unmanaged(unwatched):
    unwatched.answers("w1@b1")
    assert list(unwatched.listed()) == ["w1@b1"]
    unwatched.put("w1")
    assert unwatched.remembered() == {}


def test_a_worker_that_only_ends_its_last_task_is_not_listed(watched):
    watched.reports("succeeded", node="leaving@h")
    watched.reports("received", "b", node="new@h")
    assert list(watched.remembered()) == ["new@h"]


def test_a_worker_of_a_small_fleet_is_described_as_it_is_now(watched):
    watched.beats()
    watched.running_workers.recent(BROKER)
    watched.clock.advance(1.0)
    watched.beats(load=(1.0, 2.0, 3.0))
    (worker,) = watched.running_workers.recent(BROKER)
    assert worker.load == (1.0, 2.0, 3.0)


def test_a_broker_that_was_given_up_is_surveyed_anew_when_it_returns(unwatched):
    unwatched.admin.apps.put("blog", {"broker": ELSEWHERE})
    unwatched.answers()
    assert nodes(unwatched.running_workers.unsupervised_on(ELSEWHERE, is_fresh=True)) == [NODE]
    unwatched.admin.apps.delete("blog")
    unwatched.surveys_after(0.0)
    unwatched.admin.apps.put("blog", {"broker": ELSEWHERE})
    assert unwatched.running_workers.unsupervised_on(ELSEWHERE) == []


def test_an_old_description_is_released():
    kept = KeptDescriptions()

    class Described:
        pass

    (description,) = kept.of([past("a@h")], lambda _: Described(), 100.0)
    reference = weakref.ref(description)
    del description
    kept.of([], lambda _: Described(), 100.0 + ENDED_KEPT_S)
    assert reference() is None


def test_workers_that_are_not_watched_get_no_command_to_send_events(unwatched):
    roll_call = spy(unwatched.surveys, "roll_call")
    unwatched.joins()
    assert list(unwatched.listed()) == [NODE]
    roll_call.assert_not_called()


def test_a_silent_worker_without_heartbeats_causes_no_frequent_surveys_after_it_has_left(watched):
    watched.joins(announcement=ATTACHED)
    watched.reports("received", node="old@h")
    watched.beats("old@h", online=False)
    assert watched.surveys_after(0.0)
    assert not watched.surveys_after(unmanaged_workers.SURVEY_PERIOD_S - 1)


def test_a_worker_whose_heartbeats_have_ended_is_not_asked(unwatched):
    profiles = spy(unwatched.surveys, "profiles")
    send(unwatched, "worker-heartbeat", freq=2.0)
    unwatched.joins("other@h")
    unwatched.clock.advance(30.0)
    unwatched.listed()
    assert profiles.call_args.args[1] == ["other@h"]


def test_a_task_does_not_explain_the_silence_of_a_plain_worker(watched):
    for _ in range(4):
        send(watched, "worker-heartbeat", active=1)
        watched.surveys_after(5.0)
    assert list(watched.running_workers.coverage.deaf) == [NODE]


def test_the_answer_of_an_instance_does_not_hide_that_no_watched_worker_runs(watched):
    watched.put("w1")
    watched.answers("w1@b1")
    for _ in range(3):
        watched.surveys_after(60.0)
    assert watched.running_workers.coverage.is_empty


def test_a_survey_works_before_the_branch_collects_events(watched):
    stub(watched.service.telemetry.collecting, "sink_of", return_value=None)
    watched.answers()
    watched.surveys.others[NODE] = [profile(pid=8)]
    assert NODE in nodes(watched.running_workers.unsupervised_on(BROKER, is_fresh=True))


def test_a_worker_that_has_restarted_after_its_death_has_one_row():
    died = WorkerRecord("old", NODE, seen_at=10.0, began_at=5.0, active=1, is_up=False)
    dead = WorkerPast("old", NODE, heard=died, misses=1, missed_at=20.0)
    assert [each.id for each in rows(dead)] == ["old"]
    assert [each.id for each in rows(dead, past(NODE))] == [NODE]


def test_a_running_worker_on_which_tasks_failed_has_one_row():
    heard = WorkerRecord(NODE, NODE, seen_at=NOW, began_at=NOW, failures={"KeyError": 1})
    assert [each.failures for each in rows(past(NODE, heard=heard))] == [{"KeyError": 1}]


def rows(*pasts):
    descriptions = WorkerDescriptions(
        plan=BrokerPlan(BROKER),
        ledger=TaskLedger(),
        now=NOW,
        app_of=lambda _worker: "shop",
        is_watched=True,
        is_large=False,
        is_backed_off=False,
        awaits_load=False,
    )
    return descriptions.listed(pasts)


def test_a_worker_of_an_unknown_version_reports_none(watched):
    watched.joins()
    assert list(watched.listed()) == [NODE]
    assert watched.service.celery_versions.celery_versions_here(app="shop", timeout_s=5.0) == ()


def test_a_worker_whose_heartbeats_have_ended_has_no_load(watched):
    send(watched, "worker-heartbeat", freq=2.0, active=1)
    workers = watched.running_workers.recent(BROKER)
    assert [it.active for it in watched.running_workers.loads(BROKER, workers).values()] == [1]
    watched.clock.advance(30.0)
    assert watched.running_workers.loads(BROKER, workers) == {}


@pytest.mark.parametrize(("is_watched", "loads"), [(True, {NODE: 0}), (False, {})])
def test_a_worker_without_events_is_idle_only_if_a_watch_has_enabled_them(
    watched, is_watched, loads
):
    worker = RunningWorker(id=NODE, node=NODE, state=Presence.RUNNING, is_watched=is_watched)
    found = watched.running_workers.loads(BROKER, [worker])
    assert {node: each.active for node, each in found.items()} == loads


def test_a_shared_name_is_a_blind_spot_only_for_the_queues_of_its_running_workers(watched):
    watched.surveys.workers["m@other"] = profile(queue="mail")
    watched.surveys.workers[NODE] = profile()
    watched.surveys.others[NODE] = [profile(pid=8)]
    for _ in range(2):
        watched.surveys_after(60.0)

    def is_blind(**about):
        return "under one name" in "".join(watched.running_workers.blind_spots(**about))

    assert is_blind()
    assert is_blind(queues=["orders"])
    assert not is_blind(queues=["mail"])
    ended = [replace(each, state=Presence.GONE) for each in watched.running_workers.watched()]
    stub(watched.running_workers, "watched", return_value=ended)
    assert not is_blind(queues=["orders"])
    assert is_blind()


def test_overdue_events_cause_no_survey_of_workers_that_are_not_watched(unwatched):
    unwatched.joins()
    assert unwatched.surveys_after(0.0)
    (ledger,) = unwatched.service.telemetry.collecting.ledgers().values()
    stub(ledger.reconciliation, "has_overdue", return_value=True)
    assert not unwatched.surveys_after(1.0)


def test_a_name_is_not_shared_if_only_one_worker_answers_under_it(watched):
    watched.surveys.workers[NODE] = profile()
    for _ in range(3):
        for pid in (1, 2):
            send(watched, "worker-heartbeat", pid=pid, freq=600.0)
        watched.surveys_after(60.0)
    assert watched.running_workers.coverage.shared == []
