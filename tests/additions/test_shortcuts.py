"""A pool of processes changes its event loop only where that has an effect."""

from unittest.mock import Mock, call

import pytest
from celery.concurrency.asynpool import AsynPool, ResultHandler

from cyme.inside.worker import shortcuts


@pytest.mark.parametrize(("jobs", "writers"), [([], {}), (["job"], {}), ([], {5: "writer"})])
def test_the_pool_updates_its_pipes_only_with_something_to_write(
    worker, monkeypatch, jobs, writers
):
    monkeypatch.setattr(AsynPool, "_create_write_handlers", Mock())
    worker.install(shortcuts.install)
    pool = Mock(outbound_buffer=jobs, on_poll_start=(update := Mock()))
    AsynPool._create_write_handlers(pool, Mock(writers=writers))
    pool.on_poll_start()
    assert update.called is bool(jobs or writers)


def test_the_reader_of_results_is_added_only_where_it_is_missing(worker, monkeypatch):
    monkeypatch.setattr(ResultHandler, "_make_process_result", lambda _, hub: hub.add_reader)
    worker.install(shortcuts.install)
    add_reader = ResultHandler._make_process_result(None, hub := Mock(readers={5: (print, (5,))}))
    for fd in (5, 6):
        add_reader(fd, print, fd)
    assert hub.add_reader.mock_calls == [call(6, print, 6)]
