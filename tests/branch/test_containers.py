"""Whether the workers of a branch can outlive it, and when its container is ready."""

from pathlib import Path

import pytest

from cyme.branch.containers import WorkersReadiness, is_first_of_container, is_passing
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


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        ("/ /elsewhere rw - ext4", True),
        ("/ /var/lib/cyme rw - tmpfs", True),
        ("/pods/1/volumes/kubernetes.io~empty-dir/state /var/lib/cyme rw - ext4", True),
        (f"/var/lib/docker/volumes/{'a1' * 32}/_data /var/lib/cyme rw - ext4", True),
        ("/var/lib/docker/volumes/history/_data /var/lib/cyme rw - ext4", False),
        ("/ /var/lib rw shared:1 - ext4", False),
    ],
)
def test_a_directory_lasts_only_on_a_named_volume(mount, expected):
    mounts = f"1 0 0:1 / / rw - overlay overlay rw\n2 1 8:1 {mount} /dev/sda1 rw"
    assert is_passing(Path("/var/lib/cyme/watch"), mounts) is expected
