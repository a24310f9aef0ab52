"""Whether the workers of a branch can outlive it, and when its container is ready."""

import pytest

from cyme.branch.containers import WorkersReadiness, is_first_of_container
from cyme.models.status import InstanceState


@pytest.mark.parametrize(
    ("pid", "parent", "first", "expected"),
    [
        (1, 0, "cyme-branch", True),
        (7, 1, "tini", True),
        (7, 1, "docker-init", True),
        (700, 1, "systemd", False),
        (700, 650, "tini", False),
    ],
)
def test_the_first_process_of_a_container_takes_all_with_it(pid, parent, first, expected):
    assert is_first_of_container(pid, parent, first) is expected


@pytest.mark.parametrize(
    "steps",
    [
        {"": True, "stopped": True, "starting": False, "backoff": False, "unknown": False},
        {"running backoff": False, "running stopped": True, "running disabled": True},
        {"running": True, "unknown": True, "starting": True, "backoff disabled": False},
    ],
)
def test_a_container_is_ready_once_its_workers_have_run_and_until_all_fail(steps):
    remaining = iter(steps)
    readiness = WorkersReadiness(lambda: map(InstanceState, next(remaining).split()))
    assert {states: not readiness.obstacle() for states in steps} == steps
