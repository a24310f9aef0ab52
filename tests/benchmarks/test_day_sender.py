"""What the sender of a day puts into a broker in memory."""

from contextlib import closing

import pytest
from celery import Celery

from benchmarks.day.sender import Sender
from tests.launches import unique
from tests.support.days import Burst, Span, TaskKind, Traffic


def work(*_):
    """No worker runs this."""


@pytest.fixture
def app():
    settings = {"broker": "memory://", "backend": "cache+memory://"}
    with closing(Celery(set_as_current=False, **settings)) as app:
        app.task(name="t", shared=False)(work)
        yield app


def first_message(app, canvas, ledger):
    """Send a canvas, and return its first message."""
    kind = TaskKind(name="t", canvas=canvas, queues=(unique("q"),))
    (job,) = Traffic(seed=0, bursts=(Burst(kind, 1, Span(0, 0)),)).jobs()
    sender = Sender(app, ledger)
    sender.connect()
    sender.send(job)
    with app.connection() as connection:
        return connection.default_channel.basic_get(kind.queues[0], no_ack=True)


def test_the_sender_does_not_retry_but_a_worker_may_retry_the_callback_of_a_chord(app, tmp_path):
    _, _, workflow = first_message(app, (2, 1), tmp_path / "ledger").decode()
    assert "retry" not in workflow["chord"]["options"]
    assert not app.conf.task_publish_retry


def test_the_connections_that_celery_takes_for_a_canvas_wait_for_confirms(app, tmp_path):
    assert first_message(app, (1, 1), tmp_path / "ledger")
    with app.producer_or_acquire() as producer:
        assert producer.connection.transport_options.get("confirm_publish")
