"""A cancel and a stop leave alone what they do not concern."""

from cyme.inside.worker import cancelled_tasks, handover
from cyme.worker_protocol.commands import FROM_BRANCH, OUTCOME_COMMAND


def test_a_pool_that_cannot_end_a_task_reports_it_as_running(worker):
    worker.start(cancelled_tasks.install)
    for uuid in ("cancelled", "other"):
        worker.receive(uuid)
    worker.begin()
    worker.ask("revoke", task_id=["cancelled"], terminate=True, **{FROM_BRANCH: True})
    outcome = worker.ask(OUTCOME_COMMAND, since_s=60)
    assert {stage: ids for stage, ids in outcome.items() if ids} == {"running": ["cancelled"]}


def test_a_task_that_has_gone_back_to_its_queue_is_not_discarded_later(worker, monkeypatch):
    monkeypatch.setattr(cancelled_tasks, "DISCARDED_AT_A_TIME", 1)
    worker.start(cancelled_tasks.install)
    for uuid in "ab":
        worker.receive(uuid)
    worker.ask("revoke", task_id=["a", "b"], **{FROM_BRANCH: True})
    _, discard_rest, arguments = worker.timer.call_after.call_args.args
    handover.give_back_waiting(worker)
    discard_rest(*arguments)
    assert len(worker.events.of("task-revoked")) == 1


def test_a_worker_that_never_reached_its_broker_stops_without_an_error(worker, caplog):
    worker.start()
    worker.consumer.task_consumer = None
    handover.give_back_waiting(worker)
    assert caplog.records == []


def test_only_a_cancelled_task_of_a_strategy_is_out_of_reach(worker):
    @worker.app.task(
        name="batch", Strategy=staticmethod(lambda *_, **__: lambda *_: None), shared=False
    )
    def batch():
        """The strategy never runs it."""

    worker.start(cancelled_tasks.install)
    for uuid in ("cancelled", "other"):
        worker.receive(uuid, name="batch")
    worker.ask("revoke", task_id=["cancelled"], **{FROM_BRANCH: True})
    assert worker.ask(OUTCOME_COMMAND, since_s=60)["out_of_reach"] == ["cancelled"]


def test_a_damaged_file_of_cancels_is_logged_once(tmp_path, caplog):
    (tmp_path / "cancelled").write_bytes(b"\xff")
    ids = cancelled_tasks.CancelledIds(str(tmp_path / "cancelled"))
    for _ in range(2):
        ids.refresh()
    assert len(caplog.records) == 1
