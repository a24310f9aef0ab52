"""A cancel of a random UUID lasts, and any other id is free again after its message."""

import time
from types import SimpleNamespace
from uuid import NAMESPACE_DNS, uuid4, uuid5

import pytest
from celery.worker import state

from cyme.inside.worker import cancelled_tasks
from cyme.inside.worker.cancelled_tasks import CancelledIds
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.stored_rules import StoredRules
from cyme.models.task_ids import CHANCE_BYTES, task_id
from cyme.worker_protocol.cancelled_ids import scope_entries, tombstone_of
from cyme.worker_protocol.commands import CANCELLED_AT, FREED_EVENT, FROM_BRANCH
from tests.doubles import double

TOMBSTONE = tombstone_of("sync")
NOW = round(time.time())


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv(cancelled_tasks.VARIABLE, str(tmp_path / "cancelled"))
    return tmp_path / "cancelled"


@pytest.fixture
def worker(worker, file):
    worker.start(cancelled_tasks.install)
    return worker


def cancel(worker, uuid="sync", at=NOW):
    worker.ask("revoke", task_id=[uuid], **{FROM_BRANCH: True, CANCELLED_AT: {uuid: at * 1000}})


def runs(worker, uuid="sync"):
    worker.ran.clear()
    worker.receive(uuid)
    worker.work()
    return worker.ran == [uuid]


def reported(worker):
    return [it for each in worker.events.of(FREED_EVENT) for it in each["cyme_tombstones"]]


@pytest.mark.parametrize(
    ("uuid", "is_freed"),
    [
        pytest.param("sync", True, id="name"),
        pytest.param(str(uuid5(NAMESPACE_DNS, "sync")), True, id="uuid5"),
        pytest.param(str(uuid4()), False, id="uuid4"),
        pytest.param(task_id("b1", bytes(CHANCE_BYTES)), False, id="of-a-branch"),
    ],
)
def test_only_an_id_that_is_not_random_is_free_after_its_message(worker, file, uuid, is_freed):
    file.write_text(f"{NOW} {uuid}\n")
    cancel(worker, uuid)
    assert (runs(worker, uuid), runs(worker, uuid)) == (False, is_freed)
    assert reported(worker) == [(tombstone_of(uuid), NOW * 1000 + 1)] * is_freed


def test_a_free_id_can_be_cancelled_again(worker):
    for at in (NOW, NOW + 1):
        cancel(worker, at=at)
        assert "sync" not in state.revoked
        assert (runs(worker), runs(worker)) == (False, True)


def test_all_messages_that_a_worker_holds_are_discarded(worker):
    worker.receive("sync", countdown=60)
    worker.receive("sync", countdown=90)
    cancel(worker)
    assert (len(worker.events.of("task-revoked")), "sync" in state.revoked) == (2, False)


def test_a_late_command_spares_the_next_task_of_an_id_that_another_worker_has_freed(worker, file):
    file.write_text(f"{NOW} sync\n{NOW}.001 {TOMBSTONE}\n")
    worker.receive("sync")
    cancel(worker)
    worker.work()
    assert worker.ran == ["sync"]


@pytest.mark.parametrize(("outcome", "is_freed"), [("", True), ("fail", True), ("retry", False)])
def test_a_task_that_was_cancelled_while_it_ran_frees_its_id_at_its_end(worker, outcome, is_freed):
    worker.receive("sync", outcome)
    worker.begin()
    cancel(worker)
    worker.pool.finish()
    assert runs(worker) is is_freed


@pytest.mark.parametrize(("age_s", "is_free"), [(0, True), (24 * 3600, False)])
def test_a_neighbours_revoke_counts_only_if_it_cannot_be_that_cancel(worker, file, age_s, is_free):
    file.write_text(f"{NOW - age_s} sync\n{NOW - age_s}.001 {TOMBSTONE}\n")
    state.revoked.add("sync")
    assert runs(worker) is is_free


def test_the_applications_own_revoke_of_a_freed_id_counts(worker):
    cancel(worker)
    runs(worker)
    worker.ask("revoke", task_id="sync")
    assert (runs(worker), runs(worker)) == (False, False)


def test_a_tombstone_is_repeated_until_the_branch_has_stored_it(worker, file):
    worker.announce(LifecycleEvent.CONSUMING, worker.consumer)
    _, repeat = worker.timer.call_repeatedly.call_args.args
    cancel(worker)
    runs(worker)
    repeat()
    file.write_text(f"{NOW}.001 {TOMBSTONE}\n")
    repeat()
    assert len(reported(worker)) == 2


def test_an_attached_worker_stores_its_tombstone_at_the_broker():
    rules = SimpleNamespace(cancelled={"sync": 17}, add_cancelled=double(StoredRules).add_cancelled)
    ids = CancelledIds(None, rules)
    ids.refresh()
    ids.free("sync")
    rules.add_cancelled.assert_called_once_with(TOMBSTONE, 18)


@pytest.mark.parametrize(("app", "is_spared"), [("shop", False), ("post", True), ("", False)])
def test_a_cancel_with_a_scope_spares_the_instances_of_other_apps(file, app, is_spared):
    file.write_text("".join(f"{NOW} {it}\n" for it in ("sync", *scope_entries("sync", ["shop"]))))
    ids = CancelledIds(str(file), app=app)
    ids.refresh()
    assert ids.include_any(["sync"]) is not is_spared


def test_each_app_of_a_scope_discards_its_own_message(file):
    entries = dict.fromkeys(["sync", *scope_entries("sync", ["shop", "post"])], NOW * 1000)
    for app in ("shop", "post"):
        file.write_text("".join(f"{at / 1000} {name}\n" for name, at in entries.items()))
        ids = CancelledIds(str(file), app=app)
        ids.refresh()
        assert ids.include_any(["sync"])
        entries |= ids.free("sync")
        assert not ids.include_any(["sync"])
