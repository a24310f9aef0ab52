"""The log of a worker for a test."""

import pytest

from tests.hosting.supervisor.worker_logs.worker_log import Log


@pytest.fixture
def log(tmp_path):
    return Log(tmp_path)
