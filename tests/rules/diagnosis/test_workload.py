"""Whether a worker should be taking tasks."""

from math import inf

import pytest

from cyme.worker_protocol.workload import Obstacle, Workload, obstacle_of


@pytest.mark.parametrize(
    ("workload", "obstacle"),
    [
        (Workload(), Obstacle.NONE),
        (Workload(running=1, reserved=3, prefetch=4), Obstacle.RUNNING),
        (Workload(running=1, unacknowledged=1, fixed_prefetch=1), Obstacle.RUNNING),
        (Workload(reserved=1, scheduled=9, prefetch=9), Obstacle.POOL),
        (Workload(scheduled=9, prefetch=9), Obstacle.ETAS),
        (Workload(scheduled=9, prefetch=13), Obstacle.NONE),
        (Workload(scheduled=4, prefetch=8, fixed_prefetch=4), Obstacle.FIXED_PREFETCH),
        (Workload(scheduled=3, prefetch=7, fixed_prefetch=4), Obstacle.NONE),
        (Workload(1, 1, scheduled=3, prefetch=7, fixed_prefetch=4), Obstacle.FIXED_PREFETCH),
        (Workload(1, 0, scheduled=3, prefetch=7, fixed_prefetch=4), Obstacle.RUNNING),
        (Workload(1, 1, reserved=1, scheduled=3, fixed_prefetch=4), Obstacle.RUNNING),
        (Workload(throttled=4, prefetch=4), Obstacle.THROTTLED),
        (Workload(throttled=3, prefetch=4), Obstacle.NONE),
        (Workload(throttled=2, scheduled=2, prefetch=6), Obstacle.NONE),
        (Workload(throttled=2, scheduled=2, prefetch=6, fixed_prefetch=4), Obstacle.THROTTLED),
        (Workload(throttled=1000), Obstacle.NONE),
        (Workload(throttled=inf), Obstacle.THROTTLED),
    ],
)
def test_waiting_tasks_are_an_obstacle_only_if_they_fill_the_prefetch_count(workload, obstacle):
    assert obstacle_of(workload) is obstacle
