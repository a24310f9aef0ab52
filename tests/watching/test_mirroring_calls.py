"""Which brokers and documents a branch reads for its rules, and what it takes over."""

import pytest

from cyme.models.running_workers import Presence
from cyme.values import replace
from cyme.watching.mirroring.entries import pause_of
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    limits_document,
    pauses_document,
)
from tests.controller.house import BROKER
from tests.doubles import spy
from tests.watching.shop import stranger
from tests.watching.test_mirroring import APP, CALL, cancel, limit, new_branch, settle, store  # noqa: F401 - fixtures

# ruff: noqa: F811 - the tests take the imported fixtures


def test_a_branch_leaves_a_broker_to_its_leader(store, new_branch, monkeypatch):
    branch = new_branch()
    monkeypatch.setattr(type(branch.service.context.leaders), "is_here", lambda *_: False)
    branch.service.mirroring.step()
    assert store.connections == 0


@pytest.mark.parametrize(
    ("changes", "is_stored"),
    [
        ({}, True),
        ({"additions": ()}, False),
        ({"state": Presence.GONE}, False),
        ({"asked_at": None, "slots": None, "queues": ()}, False),
    ],
    ids=["attached", "plain", "gone", "never asked"],
)
def test_cancelled_ids_are_stored_only_for_a_running_worker_that_reads_them(
    store, new_branch, changes, is_stored
):
    store.documents.clear()
    branch = new_branch(None)
    worker = replace(
        stranger("c@h", "orders", additions=("rules",), asked_at=1.0, slots=1), **changes
    )
    branch.service.running_workers.recent = lambda _broker: [worker]
    cancel(branch, 1)
    branch.service.mirroring.step()
    assert store.exists(CANCELLED_DOCUMENT) is is_stored


def documents_read(store, branch):
    snapshots = spy(store, "replace")
    store.version = lambda document: set(store.documents.get(document, {}))
    read = spy(store, "read")
    branch.service.mirroring.merge(BROKER, 5.0)
    snapshots.assert_not_called()
    return {each.args[0] for each in read.call_args_list}


def test_the_limits_of_an_app_that_is_not_watched_and_has_none_are_not_read(store, new_branch):
    assert limits_document(APP) not in documents_read(store, new_branch(None))


def test_documents_that_have_not_changed_are_not_read_again(store, new_branch):
    branch = new_branch()
    limit(branch, at_once=1)
    branch.declare("orders", app=APP)
    branch.operator.queue_pauses.pause(APP, "orders")
    settle(store, branch)
    assert store.exists(pauses_document(APP))
    assert documents_read(store, branch) == set()


def test_a_pause_that_is_taken_over_is_no_change_of_the_numbers(store, new_branch):
    one, other = new_branch(), new_branch()
    one.service.limits.pause(APP, "pay", None, **CALL)
    settle(store, one, other)
    assert [each for each in other.kinds() if each.startswith("limit.")] == ["limit.paused"]


def test_a_branch_does_not_take_over_its_own_cancels(store, new_branch):
    branch = new_branch()
    cancel(branch, 2)
    add = spy(branch.cancelled, "add")
    settle(store, branch)
    add.assert_not_called()


def test_the_pause_of_a_queue_with_an_invalid_name_is_not_read():
    entry = {"is_paused": True, "at": 1}
    assert pause_of("orders", entry).is_paused
    assert pause_of("", entry) is None
