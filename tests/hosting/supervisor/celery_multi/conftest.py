"""A directory of workers for a test."""

import pytest

from tests.hosting.supervisor.celery_multi.ground import Ground
from tests.launches import launch


@pytest.fixture
def ground(tmp_path, redis_url):
    ground = Ground(tmp_path, redis_url)
    yield ground
    ground.clear()


@pytest.fixture(scope="module")
def shared(tmp_path_factory, redis_url):
    """A directory with a worker that answers, for tests that leave it as it is."""
    ground = Ground(tmp_path_factory.mktemp("shared"), redis_url)
    wanted = launch(redis_url, env={"MINE": "it's 100 %"})
    ground.multi.log(wanted.instance, "its directory is made for this")
    # It names a stranger, beside which Celery would not start.
    (ground.directory_of(wanted.instance) / "worker.pid").write_text("1\n")
    ground.instance, ground.process = ground.start_ready(wanted)
    yield ground
    ground.clear()
