"""Which workers, queues and tasks a diagnosis asks about, and which it leaves out."""

from types import SimpleNamespace

import pytest

from cyme.models.branches import BranchState
from cyme.models.inspection import DeliveredTask, Failure, Inspection, OwnCount
from cyme.models.limits import LimitUsage
from cyme.models.running_workers import Presence
from cyme.models.task_events import WorkerEvent
from cyme.models.tasks import WaitingTask
from cyme.values import replace
from cyme.watching.diagnosis.facts import events
from cyme.watching.diagnosis.facts.histories import HistoryFactFinder
from cyme.watching.diagnosis.facts.progress import ProgressFactFinder
from cyme.watching.diagnosis.facts.question import joined
from cyme.watching.diagnosis.facts.stacks import StackFactFinder
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import QueueFacts
from cyme.watching.ledger.outcomes import Outcomes
from tests.controller.house import BROKER
from tests.doubles import spy, stub
from tests.rules.diagnosis import builders
from tests.watching.shop import IDLE, NOW, RABBIT, past, stranger


@pytest.fixture
def finder(shop):
    return shop.service.diagnoses._broker_facts


@pytest.fixture
def gather(shop, finder):
    return lambda *queues, **changes: finder.gather(
        shop.question(*queues, **changes), timeout_s=60.0
    )


def watch(shop, *workers):
    shop.service.running_workers.watched_lately = lambda *_: workers


def test_a_stopped_instance_is_not_asked(shop, gather):
    shop.set_state("w1", "stopped")
    assert gather().gaps == ()
    assert shop.inspections.asked == [()]


def test_the_direct_queue_of_a_running_instance_is_not_read(shop, gather):
    shop.queue_monitor.depths = {"dq.w1": 2}
    assert [each.name for each in gather().queues] == ["mail", "orders"]


def test_only_a_silent_instance_is_sought_on_another_server(shop, finder, gather):
    shop.put("w2", queues=("mail",))
    shop.supervisor.runs("w2")
    shop.inspections.server = "s1"
    servers = stub(finder._server_facts, "servers", return_value={})
    gather()
    assert [each.name for each in servers.call_args.args[0]] == ["w2"]


def test_a_surveyed_worker_of_another_broker_is_not_asked(shop, gather):
    shop.service.running_workers.surveyed = lambda *_: [stranger("c@h", "orders")]
    gather()
    assert shop.inspections.asked == [("w1@b1",)]


def test_workers_that_cannot_read_a_question_get_none(shop, gather, monkeypatch):
    shop.watch(past("c@h", "mail"))
    coverage = SimpleNamespace(deaf=["c@h"], traces=shop.service.running_workers.coverage.traces)
    monkeypatch.setattr(shop.service.running_workers, "coverage", coverage)
    gather("mail")
    assert shop.inspections.asked == [()]


def test_the_failure_of_any_login_is_that_of_the_diagnosis(shop, finder):
    shop.put("w2", queues=("orders",), broker=RABBIT)
    shop.supervisor.runs("w2")
    shop.inspections.inspect = lambda broker, *_, **__: Inspection(
        failure=Failure("No.") if broker == RABBIT else None
    )
    facts = finder.gather(joined(shop.subjects.questions(None)), timeout_s=60.0)
    assert (facts.broker, facts.failure) == (RABBIT.masked_url, "No.")


def test_an_absent_branch_is_not_counted_as_silent(shop):
    shop.members.change("b2", state=BranchState.FAILED)
    assert shop.service.areas.diagnosis.cluster_facts.ask_branches() == ([], ())


def test_the_events_of_the_branches_are_not_read_while_no_instance_restarts(shop):
    history = spy(shop.service.feed, "history")
    shop.service.areas.diagnosis.cluster_facts.gather()
    history.assert_not_called()


COUNTING = replace(IDLE, own_count=OwnCount(count=3, pid=7, clock=3, uptime_s=99))


def test_a_count_is_not_compared_on_a_broker_whose_events_are_not_read(shop, gather):
    shop.inspections.answers["w1@b1"] = COUNTING
    assert gather(key="unheard").workers[0].shortfall is None


def test_the_first_count_of_a_watched_worker_shows_no_missing_events(shop, gather):
    shop.watch(past("c@h", "mail"))
    shop.inspections.answers["c@h"] = COUNTING
    facts = gather("mail")
    assert shop.inspections.asked == [("c@h",)]
    assert not facts.has_overdue_events


def test_a_diagnosis_does_not_wait_for_events_unless_some_are_overdue(gather, monkeypatch):
    pauses = []
    monkeypatch.setattr(events, "gevent", SimpleNamespace(sleep=pauses.append))
    gather()
    assert pauses == []


def test_a_watched_worker_has_no_history(shop):
    known = builders.facts(builders.watched(builders.worker("c@h", builders.reserved())))
    histories = HistoryFactFinder(shop.context, shop.service.events, shop.service.logs)
    found = histories.workers(shop.question(), known, shop.ledger.outcomes, timeout_s=60.0)
    assert found == list(known.workers)


def test_the_usage_of_an_unknown_limit_is_left_out(shop):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    shop.service.parts.limit_reader.usage.return_value = [
        LimitUsage(task="new", waiting={"mail": 4})
    ]
    assert not shop.service.diagnoses.why().stuck


def test_a_stopped_instance_does_not_serve_a_limit(shop):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    shop.service.parts.limit_reader.usage.return_value = [
        LimitUsage(task="pay", waiting={"orders": 4})
    ]
    shop.set_state("w1", "stopped")
    assert Cause.NO_CONSUMER in {each.cause for each in shop.service.diagnoses.why().findings}


def test_the_tasks_of_an_unmanaged_worker_are_the_work_of_no_app(shop, gather):
    shop.hear("t1", "received started succeeded", "c@h")
    assert gather().records == {}


def test_only_a_disabled_schedule_is_switched_off(shop, gather):
    for task, is_enabled in (("on", True), ("off", False)):
        shop.admin.schedules.put(
            "shop",
            task,
            {"task": task, "queue": "orders", "every_s": 60.0, "is_enabled": is_enabled},
        )
    shop.hear("t1", "received started succeeded")
    assert gather().switched_off == {"off"}


def test_the_accounts_are_not_taken_over_before_the_first_task(shop, finder):
    take_over = stub(shop.service.account_reports, "take_over")
    finder._outcome_facts.extend(shop.ledger.outcomes, ["shop"])
    take_over.assert_not_called()


def test_a_baseline_is_extended_only_by_the_runs_of_the_apps_on_its_broker(shop, finder):
    shop.hear("t1", "received started succeeded", runtime_s=1.0)
    shop.clock.advance(60)
    outcomes = Outcomes()
    outcomes.began_at = shop.clock.wall()
    finder._outcome_facts.extend(outcomes, ["blog"])
    assert "pay" not in outcomes.by_name


@pytest.mark.parametrize(("cancelled", "count"), [(set(), 1), ({"t1"}, 0), ({"g"}, 0)])
def test_a_task_that_an_operator_has_cancelled_is_not_among_the_revoked(
    shop, gather, cancelled, count
):
    shop.hear("t1", "received revoked", group="g")
    shop.cancelled.add(dict.fromkeys(cancelled, NOW))
    assert len(gather().names[0].revoked) == count


def relayed(app):
    return replace(BROKER, options=replace(BROKER.options, app=app))


@pytest.mark.parametrize(("app", "ended"), [("shop", 1), ("blog", 0)])
def test_the_progress_of_a_relayed_app_has_only_its_own_tasks(shop, gather, app, ended):
    shop.hear("t1", "received started succeeded")
    progress = ProgressFactFinder(shop.context, shop.service.telemetry, shop.queue_monitor)
    assert progress.added(shop.question(broker=relayed(app)), gather()).ended == ended


def test_messages_without_a_name_leave_the_next_names_unknown(shop, gather):
    shop.queue_monitor.depths = {"mail": 1}
    stub(shop.queue_monitor, "waiting", return_value=[WaitingTask(uuid="t1", name="")])
    progress = ProgressFactFinder(shop.context, shop.service.telemetry, shop.queue_monitor)
    assert progress.added(shop.question(), gather()).progress["mail"].next_names is None


def blocking(name, queue):
    tasks = [builders.active(900, uuid=f"{name}-{n}") for n in range(2)]
    return builders.worker(name, *tasks, queues=(queue,))


def test_only_a_few_stacks_are_read_at_once(shop):
    known = builders.facts(blocking("w1", "orders"), blocking("w2", "mail"))
    known = replace(known, queues=(*known.queues, QueueFacts(name="mail", depth=5)))
    stacks = StackFactFinder(shop.context, shop.service.running_tasks).stacks(known, 60.0)
    assert sorted(stacks) == ["w1-0", "w1-1"]


def test_the_stacks_of_a_watched_worker_are_not_read(shop):
    known = builders.facts(builders.watched(blocking("c@h", "orders")))
    assert StackFactFinder(shop.context, shop.service.running_tasks).stacks(known, 60.0) == {}


def test_a_worker_without_recent_events_is_not_heard(shop, gather):
    shop.listeners.deliver(BROKER, WorkerEvent("w1@b1", NOW, online=True, period_s=2.0))
    assert gather().workers[0].is_heard
    [record] = shop.ledger.present_workers(NOW)
    stub(
        shop.ledger,
        "present_workers",
        return_value=[SimpleNamespace(node=record.node, is_heard=False)],
    )
    assert not gather().workers[0].is_heard


def lost(node, **more):
    ended = {"state": Presence.GONE, "is_lost": True, "lasting_queues": ("mail",)}
    return stranger(node, "mail", id=f"{node}#1", **ended | more)


def test_only_the_events_of_lost_and_stopped_workers_will_never_come(shop, finder, gather):
    shop.put("w2", queues=("mail",))
    shop.set_state("w2", "stopped")
    successor = stranger("replaced@h", "mail", id="replaced@h#2")
    watch(
        shop,
        lost("lost@h"),
        lost("left@h", is_lost=False),
        lost("back@h"),
        lost("replaced@h"),
        successor,
    )
    answers = dict.fromkeys(("back@h", "replaced@h"), IDLE)
    stub(shop.inspections, "inspect", return_value=Inspection(workers=answers))
    note_ended = spy(finder._event_facts, "note_ended")
    gather()
    assert note_ended.call_args.args[1] == {"lost@h#1", "replaced@h#1", "w2@b1"}


@pytest.mark.parametrize(("left_at", "count"), [(None, 1), (NOW, 0)])
def test_the_tasks_of_a_worker_that_is_shutting_down_are_not_stranded(shop, gather, left_at, count):
    shop.hear("t1", "received started", "c@h", queue="mail")
    watch(shop, lost("c@h", is_lost=left_at is None, left_at=left_at))
    delivered = DeliveredTask(uuid="t1", name="pay", queue="mail", delivered_at=NOW)
    stub(shop.inspections, "inspect", return_value=Inspection(unacknowledged=(delivered,)))
    assert len(gather().stranded) == count


def test_a_task_that_was_left_behind_concerns_the_queues_of_its_worker(shop, gather):
    shop.hear("t1", "received started", "c@h", queue="mail")
    watch(shop, lost("c@h"))
    assert (len(gather("mail").left), gather("orders").left) == (1, ())


def test_an_app_with_instances_and_no_watched_worker_is_not_watched(shop, gather):
    workers = shop.service.running_workers
    workers.watched_apps = lambda: ["shop", "blog"]
    workers.is_watched = lambda _broker: True
    watch(shop)
    assert gather().watched_apps == {"blog"}


def test_a_task_of_an_unknown_queue_is_done_only_for_the_queues_of_its_worker(shop, gather):
    shop.hear("t1", "received started succeeded", queue="")
    assert {each.name: each.done_lately for each in gather().queues} == {"mail": 0, "orders": 1}
