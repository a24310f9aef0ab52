"""A worker describes its tasks and their waiting calls, without any value."""

import pytest
from celery import Task
from celery.worker import state

from cyme.inside.worker.outline import addition
from cyme.worker_protocol.commands import CALLS_COMMAND


def ship(order):
    """Only its signature matters."""


class Injecting(Task):
    def before_start(self, *_):
        """It may add an argument."""


def tasks_of(worker):
    return {name: is_direct for name, _, is_direct in addition.outline_of(worker.app)["tasks"]}


def test_tasks_of_celery_and_of_strategies_are_left_out(worker):
    worker.app.task(name="batch", Strategy="shop:strategy", shared=False)(ship)
    assert tasks_of(worker).keys() & {"pay", "batch", "celery.chord"} == {"pay"}


@pytest.mark.parametrize(("base", "is_direct"), [(Task, True), (Injecting, False)])
def test_a_class_that_may_change_the_arguments_is_noted(worker, base, is_direct):
    worker.app.task(name="ship", base=base, shared=False)(ship)
    assert tasks_of(worker)["ship"] is is_direct


def test_tasks_that_do_not_fit_are_left_out(worker, monkeypatch):
    monkeypatch.setattr(addition, "OUTLINE_CHARS_MAX", 35)
    assert tasks_of(worker) == {}


def test_only_the_calls_that_will_still_begin_are_listed(worker):
    worker.timer.schedule = worker.timer
    worker.timer.queue = []
    worker.start(addition.install)
    worker.receive("runs")
    worker.begin()
    worker.receive("revoked")
    state.revoked.add("revoked")
    worker.receive("waits", "value", kwargs={"user": "ann"})
    worker.receive("has data", kwargs={"ann@example.com": 1})
    calls = worker.ask(CALLS_COMMAND, tasks=["pay"])["value"]
    assert sorted(calls) == [("has data", "pay", None), ("waits", "pay", (1, ("user",)))]
    assert worker.ask(CALLS_COMMAND, tasks=["other"])["value"] == []
