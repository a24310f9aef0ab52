"""A worker's answers to a branch have no arguments of tasks, and others stay as Celery's."""

import pytest
from celery.worker.pidbox import Pidbox
from kombu.asynchronous.timer import Timer

from cyme.inside.worker import control
from cyme.worker_protocol.commands import BRIEF, UNLISTED_KEY


@pytest.fixture
def node(worker):
    worker.timer = Timer()
    worker.start(control.install)
    for uuid, countdown in {"t1": None, "t2": 60, "t3": 70, "t4": 80}.items():
        worker.receive(uuid, "hush", countdown=countdown)
    return Pidbox(worker.consumer).node


@pytest.mark.parametrize("command", ["reserved", "scheduled"])
def test_a_safe_list_has_no_arguments(node, command):
    plain, safe = node.dispatch(command), node.dispatch(command, {"safe": True})
    assert ("hush" in repr(plain), "hush" in repr(safe), len(safe)) == (True, False, len(plain))


def test_a_brief_list_counts_the_tasks_that_are_due_last(node, monkeypatch):
    monkeypatch.setattr(control, "SCHEDULED_LISTED_MAX", 1)
    first, rest = node.dispatch("scheduled", **{BRIEF: True})
    assert (first["request"]["id"], type(first["eta"]), rest) == ("t2", str, {UNLISTED_KEY: 2})
    assert "hush" not in repr(first)


def test_a_brief_queue_has_no_declaration(node):
    assert node.dispatch("active_queues", **{BRIEF: True}) == [{"name": "celery"}]
    assert "exchange" in node.dispatch("active_queues")[0]
