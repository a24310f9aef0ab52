"""A cancelled task is either begun or discarded, and no other task is touched."""

from types import SimpleNamespace
from unittest.mock import create_autospec
from uuid import uuid4

import pytest
from celery.worker import state

from cyme.brokers.answers import answer_of
from cyme.inside.worker import cancelled_tasks, held_tasks
from cyme.inside.worker.strategy_tasks import StrategyTasks
from cyme.worker_protocol.commands import FROM_BRANCH, HELD_COMMAND, OUTCOME_COMMAND
from tests.doubles import stub


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv(cancelled_tasks.VARIABLE, str(tmp_path / "cancelled"))
    return tmp_path / "cancelled"


@pytest.fixture
def worker(worker, file):
    """Its task ``batch`` has a strategy of its own, which collects the messages."""
    worker.batched = []

    def strategy(*_, **__):
        return lambda message, *_: worker.batched.append(message)

    @worker.app.task(name="batch", Strategy=staticmethod(strategy), shared=False)
    def batch():
        """The strategy never runs it."""

    worker.start(cancelled_tasks.install)
    return worker


def cancel(worker, *ids):
    return worker.ask("revoke", task_id=list(ids), **{FROM_BRANCH: True})


def revoked(worker):
    return sorted(each["uuid"] for each in worker.events.of("task-revoked"))


@pytest.mark.parametrize("named", ["t1", "g1"])
@pytest.mark.parametrize("way", ["file", "command"])
@pytest.mark.parametrize("is_received", [False, True])
def test_only_the_cancelled_task_is_discarded(worker, file, named, way, is_received):
    if is_received:
        worker.receive("t1", group_id="g1")
    if way == "file":
        file.write_text(f"17 {named}\n")
    else:
        cancel(worker, named)
    if not is_received:
        worker.receive("t1", group_id="g1")
    worker.receive("t2", group_id="g2")
    worker.work()
    assert (worker.ran, worker.unacknowledged(), worker.queued()) == (["t2"], [], [])
    (event,) = worker.events.of("task-revoked")
    assert (event["name"], event["queue"], event["group_id"]) == ("pay", "celery", "g1")
    assert event.keys() >= {"root_id", "parent_id", "retries"}
    assert worker.semaphore.release.call_count == is_received, "its slot is free again"
    assert "t1" not in state.revoked


def test_a_chain_is_cancelled_by_the_group_of_its_last_link(worker):
    cancel(worker, "g1")
    worker.receive("t1", chain=[{"task": "pay", "options": {"group_id": "g1"}}])
    assert revoked(worker) == ["t1"]


def test_a_damaged_or_missing_file_leaves_the_last_ids(file):
    ids = cancelled_tasks.CancelledIds(str(file))
    for content in (b"17 t0\n", b"17 t1\n\n", b"\xff"):
        file.write_bytes(content)
        ids.refresh()
    file.unlink()
    ids.refresh()
    assert [ids.include_any([each]) for each in ("t0", "t1", "")] == [False, True, False]


def test_an_attached_worker_has_the_ids_of_its_broker():
    ids = cancelled_tasks.CancelledIds(None, SimpleNamespace(cancelled={"t1": 17}))
    ids.refresh()
    assert ids.include_any(["t1"])


def test_the_outcome_names_the_tasks_that_a_cancel_came_too_late_for(worker, clock, monkeypatch):
    monkeypatch.setattr(cancelled_tasks, "time", clock)
    for uuid in ("long ago", "ended", "other"):
        worker.receive(uuid)
        worker.work()
        clock.sleep(10)
    worker.receive("runs")
    worker.begin()
    worker.receive("batched", name="batch")
    asked = stub(worker.app.backend, "get_state", return_value="SUCCESS")
    cancel(worker, "long ago", "ended", "runs", "batched")
    outcome = worker.ask(OUTCOME_COMMAND, since_s=25)
    assert (outcome["running"], outcome["ended"]) == (["runs"], ["ended"])
    assert (outcome["out_of_reach"], revoked(worker)) == (["batched"], [])
    assert sorted(each.args[0] for each in asked.call_args_list) == ["ended", "long ago"]


def test_a_cancelled_message_does_not_reach_a_strategy(worker):
    cancel(worker, "t1")
    worker.receive("t1", name="batch")
    worker.receive("t2", name="batch")
    assert [each.headers["id"] for each in worker.batched] == worker.unacknowledged() == ["t2"]
    assert revoked(worker) == ["t1"]


def test_a_cancelled_countdown_lowers_the_prefetch_count_once(worker):
    worker.receive("t1", countdown=60)
    worker.receive("t2", countdown=60)
    worker.receive("t3")
    cancel(worker, "t1", "t3")
    assert worker.consumer.qos.decrement_eventually.call_count == 1
    for call in worker.consumer.timer.call_at.call_args_list:
        _, on_due, arguments = call.args
        on_due(*arguments)
    worker.work()
    assert (worker.ran, worker.consumer.qos.decrement_eventually.call_count) == (["t2"], 2)


def test_many_tasks_are_discarded_in_parts(worker, monkeypatch):
    monkeypatch.setattr(cancelled_tasks, "DISCARDED_AT_A_TIME", 2)
    for uuid in "abcd":
        worker.receive(uuid, group_id="g1")
    cancel(worker, "g1")
    assert len(revoked(worker)) == 2
    _, go_on, arguments = worker.consumer.timer.call_after.call_args.args
    go_on(*arguments)
    assert (revoked(worker), worker.consumer.timer.call_after.call_count) == (list("abcd"), 1)


def test_a_revoke_of_the_application_is_left_to_celery(worker):
    worker.receive("t1")
    worker.ask("revoke", task_id=["t1"])
    assert ("t1" in state.revoked, revoked(worker)) == (True, [])


def test_an_unknown_task_is_left_to_celery(worker):
    worker.receive("t1", name="unknown")
    assert worker.unacknowledged() == []


def test_the_worker_lists_the_tasks_that_have_not_ended(worker, monkeypatch):
    worker.receive("ended")
    worker.work()
    worker.receive("runs")
    worker.begin()
    worker.receive("waits", group_id="g1")
    worker.receive("batched", name="batch")
    assert worker.ask(HELD_COMMAND) == {
        "tasks": [
            {"id": "runs", "name": "pay", "queue": "celery", "groups": [], "runs": True},
            {"id": "waits", "name": "pay", "queue": "celery", "groups": ["g1"], "runs": False},
            {"id": "batched", "name": "batch", "queue": "celery", "groups": [], "runs": False},
        ],
        "unlisted": 0,
        "can_terminate": False,
    }
    monkeypatch.setattr(held_tasks, "TASKS_MAX", 1)
    assert worker.ask(HELD_COMMAND)["unlisted"] == 2


def test_a_worker_without_a_file_knows_no_cancelled_task():
    ids = cancelled_tasks.CancelledIds(None)
    ids.refresh()
    assert not ids


@pytest.mark.parametrize(("ids", "stored"), [("a", 1), ("ab", 2), ("abc", 0)])
def test_only_a_small_cancel_stores_its_results_at_once(worker, monkeypatch, ids, stored):
    monkeypatch.setattr(cancelled_tasks, "STORED_AT_ONCE_MAX", 2)
    cancel(worker, *(str(uuid4()) for _ in ids))
    assert len(state.revoked) == stored


def test_a_running_task_is_ended_only_on_request(worker, monkeypatch):
    monkeypatch.setattr(
        cancelled_tasks.Terminations,
        "begin",
        begin := create_autospec(cancelled_tasks.Terminations.begin),
    )
    for uuid in "ab":
        worker.receive(uuid)
    worker.begin()
    cancel(worker, "a")
    worker.ask("revoke", task_id=["b"], terminate=True, **{FROM_BRANCH: True})
    assert [each.id for call in begin.call_args_list for each in call.args[2]] == ["b"]


def test_a_task_is_discarded_once_although_its_result_cannot_be_stored(worker, caplog):
    worker.receive("t1")
    (request,) = worker.waiting
    stub(request, "revoked", side_effect=ConnectionError)
    cancel(worker, "t1")
    assert worker.points.gates[0].admit(request) is False
    assert (worker.unacknowledged(), caplog.text.count("without a result")) == ([], 1)


def test_a_cancelled_countdown_does_not_use_up_a_rate_limit(worker):
    worker.ask("rate_limit", task_name="pay", rate_limit="1/h")
    for uuid in "ab":
        worker.receive(uuid, countdown=60)
    cancel(worker, "a")
    worker.consumer.qos.decrement_eventually.assert_called_once()
    for call in worker.consumer.timer.call_at.call_args_list:
        _, on_due, arguments = call.args
        on_due(*arguments)
    assert [each.id for each in worker.waiting] == ["b"]


def test_the_messages_that_a_strategy_takes_are_counted(worker):
    worker.receive("t1", name="batch")
    worker.receive("t2")
    stats = worker.step("worker").info(None)
    assert answer_of({"stats": stats}).eventless == {"batch": 1}


def test_a_message_that_a_strategy_has_settled_or_dropped_is_not_held():
    class Message:
        acknowledged = False

    tasks = StrategyTasks()
    messages = [Message(), Message()]
    messages[1].acknowledged = True
    tasks.add("batch", ("waits",), messages[0])
    tasks.add("batch", ("settled",), messages[1])
    tasks.add("batch", ("dropped",), Message())
    assert list(tasks.unacknowledged()) == messages[:1]


@pytest.mark.parametrize(
    ("driver_type", "is_green", "unlisted"),
    [("amqp", True, 7), ("amqp", False, 0), ("redis", True, 0)],
)
def test_only_a_full_pool_of_greenlets_on_rabbitmq_has_unread_messages(
    worker, driver_type, is_green, unlisted
):
    worker.receive("t1")
    worker.pool.is_green = is_green
    worker.consumer.qos.value = 8
    worker.consumer.connection = worker.pretend_transport(driver_type)
    assert worker.ask(HELD_COMMAND)["unlisted"] == unlisted


def test_a_task_that_a_reconnect_has_taken_from_the_reserved_ones_still_runs(worker):
    worker.receive("t1")
    worker.begin()
    state.reserved_requests.clear()
    assert [(it["id"], it["runs"]) for it in worker.ask(HELD_COMMAND)["tasks"]] == [("t1", True)]


def test_the_file_is_read_again_just_before_a_task_begins(worker, file):
    worker.receive("t1")
    file.write_text("17 t1\n")
    worker.begin()
    assert worker.pool.jobs == []


def test_the_worker_lists_a_task_with_its_real_name_and_its_shadow_name(worker):
    worker.receive("waits", shadow="for ann")
    [task] = worker.ask(HELD_COMMAND)["tasks"]
    assert (task["name"], task["shadow"]) == ("pay", "for ann")
