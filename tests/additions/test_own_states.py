"""A worker reports the latest state that each task has set with ``update_state``."""

import json
import time
from types import SimpleNamespace
from uuid import uuid4

import pytest
from celery import Celery
from celery.events.dispatcher import EventDispatcher
from celery.worker.state import SOFTWARE_INFO
from kombu.asynchronous.timer import Timer

from cyme.inside.worker import own_states
from cyme.inside.worker.hooks import Hooks, Points
from cyme.worker_protocol.arguments import DEEP_UNTIL_FIELD
from tests.support.events import events_in


@pytest.fixture
def app():
    url = f"memory://localhost/{uuid4()}"
    with Celery(broker=url, backend="cache+memory://", set_as_current=False) as app:
        hooks = Hooks(SimpleNamespace(app=app, task_events=True, consumer_cls=object), Points())
        own_states.install(hooks)
        hooks.apply()
        yield app
        hooks.withdraw()


def reported_by(app, monkeypatch, work):
    """Run a task, let the main process read the pipe, and return what a branch decodes."""
    app.task(bind=True, name="export", shared=False)(work).apply(task_id="u1", throw=True)
    events = []
    monkeypatch.setattr(EventDispatcher, "_publish", lambda _, event, *a, **k: events.append(event))
    dispatcher = app.events.Dispatcher(app.connection_for_write(), "w1@b1")
    consumer = SimpleNamespace(event_dispatcher=dispatcher, timer=Timer())
    for step_class in app.steps["consumer"]:
        step = step_class(consumer)
        step.start(consumer)
        step.stop(consumer)
    assert not [each for each in events if each["type"].startswith("task-")]
    states = [each.own_state for each in events_in(json.dumps(events), None, time.time())]
    return [(each.uuid, each.state, each.unmasked.result) for each in states]


@pytest.mark.parametrize(("is_asked", "progress"), [(True, "{'done': 99}"), (False, "")])
def test_only_the_latest_state_is_sent_and_its_meta_only_on_request(
    app, monkeypatch, is_asked, progress
):
    def work(task):
        task.update_state(None, "READING")
        for done in range(100):
            task.update_state(state="PROGRESS", meta={"done": done})
        task.update_state("another", "PROGRESS")

    monkeypatch.setitem(SOFTWARE_INFO, DEEP_UNTIL_FIELD, time.time() + 3600 * is_asked - 1)
    assert reported_by(app, monkeypatch, work) == [("u1", "PROGRESS", progress)]
    assert app.AsyncResult("u1").info == {"done": 99}
