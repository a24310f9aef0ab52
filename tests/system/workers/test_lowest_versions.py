"""A branch with a worker on the lowest versions that pyproject.toml allows.

Their environment is made once for each set of dependencies, and kept in the user's cache.
"""

import sys

import pytest

from tests.house.checkout import ROOT
from tests.system.environments import DEPENDENCIES, environment
from tests.waiting import eventually

pytestmark = [
    pytest.mark.soak,
    pytest.mark.slow,
    pytest.mark.timeout(600),
]  # where the environment is made first


@pytest.fixture
def lowest_python():
    """Return the interpreter of an environment with the lowest versions, and without Cyme."""
    lowest = [each.replace(">=", "==") for each in DEPENDENCIES]
    return environment("lowest", sys.executable, lowest)


def test_a_worker_runs_a_task_on_the_lowest_versions(lowest_python, start_branch, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    branch = start_branch(python=str(lowest_python))
    branch.ask("PUT", "/foo/")
    branch.ask("PUT", "/foo/queues/tasks/")
    branch.ask("PUT", "/foo/instances/w1/?queues=tasks")
    eventually(
        lambda: branch.ask("GET", "/instances/w1/").member("state") == "running", timeout_s=60
    )
    queued = branch.ask("GET", f"/foo/queue/tasks/{branch.url}/ping/").member("uuid")
    done = branch.ask("GET", f"/foo/query/{queued}/wait/?timeout=20")
    assert done.member("state") == "SUCCESS"
