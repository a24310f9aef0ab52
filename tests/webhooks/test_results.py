"""Results of queued URLs go to where the branch looks for them."""

import threading

import pytest
from celery import Celery

from cyme.tasks import results


@pytest.fixture
def backend_at(monkeypatch):
    """Return what tells the backend that a worker has where its branch names one."""

    def backend(url):
        monkeypatch.setattr(results, "_own", threading.local())
        monkeypatch.setenv(results.VARIABLE, url)
        app = Celery("theirs", broker="redis://:secret@127.0.0.1:1/0", set_as_current=False)
        app.conf.result_backend_transport_options = {"global_keyprefix": "theirs"}
        app.conf.broker_transport_options = {"global_keyprefix": "shared"}
        return app.tasks["cyme.tasks.webhook"].backend

    return backend


def test_a_backend_that_is_no_broker_takes_results(backend_at, tmp_path):
    backend = backend_at(f"file://{tmp_path}")
    backend.store_result("a", {"status_code": 200}, "SUCCESS")
    (kept,) = tmp_path.iterdir()
    assert b'"status_code": 200' in kept.read_bytes()


def test_a_backend_that_is_the_broker_has_the_options_of_that(backend_at):
    assert b"shared" in backend_at("redis://:secret@127.0.0.1:1/0").get_key_for_task("a")
    assert b"theirs" in backend_at("redis://:secret@127.0.0.1:1/1").get_key_for_task("a")
