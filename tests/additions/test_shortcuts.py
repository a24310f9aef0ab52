"""A pool of processes changes its event loop only where that has an effect."""

from unittest.mock import call

import pytest
from celery.concurrency.asynpool import AsynPool, ResultHandler
from kombu.asynchronous import Hub

from cyme.inside.worker import shortcuts
from tests.doubles import double, recorder


@pytest.mark.parametrize(("jobs", "writers"), [([], {}), (["job"], {}), ([], {5: "writer"})])
def test_the_pool_updates_its_pipes_only_with_something_to_write(
    worker, monkeypatch, jobs, writers
):
    update = recorder(lambda: None)
    pool = double(AsynPool, outbound_buffer=jobs, on_poll_start=update)
    monkeypatch.setattr(AsynPool, "_create_write_handlers", lambda _pool, _hub: None)
    worker.install(shortcuts.install)
    AsynPool._create_write_handlers(pool, double(Hub, writers=writers))
    pool.on_poll_start()
    assert update.called is bool(jobs or writers)


def test_the_reader_of_results_is_added_only_where_it_is_missing(worker, monkeypatch):
    monkeypatch.setattr(ResultHandler, "_make_process_result", lambda _, hub: hub.add_reader)
    worker.install(shortcuts.install)
    add_reader = ResultHandler._make_process_result(
        None, hub := double(Hub, readers={5: (print, (5,))})
    )
    for fd in (5, 6):
        add_reader(fd, print, fd)
    assert hub.add_reader.mock_calls == [call(6, print, 6)]
