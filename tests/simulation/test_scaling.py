"""A day of traffic with a real shape, in simulated time."""

import math
import random
from itertools import pairwise

import pytest

from cyme.models.scaling import CALM_S, Bounds
from cyme.watching.scaling.rules.inputs import ScalingAction
from tests.rules.scaling.plant import Plant

#: New York's taxi passengers in each half hour of Tuesday, 1 July 2014, in percent of the peak. The
#: figures are the Taxi and Limousine Commission's, from the series nyc_taxi of the Numenta Anomaly
#: Benchmark.
SHAPE = (
    39, 29, 23, 17, 14, 10, 9, 7, 8, 8, 9, 16, 24, 40, 50, 57, 65, 74, 71, 73, 69, 64, 63, 67,
    69, 68, 66, 71, 71, 75, 70, 67, 59, 54, 62, 71, 83, 100, 97, 90, 83, 74, 85, 89, 84, 79, 73, 58,
)  # fmt: skip
DAY_S = 86_400

#: At the peak the tasks keep this many slots busy.
PEAK_SLOTS = 30


def share_at(now):
    index, part = divmod(now / 1800, 1)
    before, after = SHAPE[int(index) % len(SHAPE)], SHAPE[(int(index) + 1) % len(SHAPE)]
    return (before + part * (after - before)) / 100


def simulated_day(seed, runtime_s, prefetch):
    """Return the plant after a day of Poisson arrivals and lognormal run times, and its size."""
    chance, sizes = random.Random(seed), []
    plant = Plant(Bounds(wait_under_s=30, min=1, max=12), prefetch=prefetch, tick_s=2.0)
    next_at = 0.0

    def arrive():
        nonlocal next_at
        while next_at <= plant.now:
            plant.send(1, runtime_s * chance.lognormvariate(-0.32, 0.8))
            next_at += chance.expovariate(share_at(next_at) * PEAK_SLOTS / runtime_s)
        sizes.append(plant.size())

    plant.run(DAY_S, arrive)
    return plant, sum(sizes) / len(sizes)


def reversals(plant):
    """Return how often the app grew or shrank within the calm time after it did the opposite."""
    signs = {ScalingAction.ADD: 1, ScalingAction.RECALL: 1, ScalingAction.RETIRE: -1}
    changes = [(at, signs[step.action]) for at, step in plant.steps if step.action in signs]
    return sum(a != b and then - first < CALM_S for (first, a), (then, b) in pairwise(changes))


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "runtime_s", "prefetch"),
    [
        (1, 3.0, 3),
        pytest.param(2, 10.0, 1, marks=pytest.mark.soak),
        pytest.param(3, 60.0, 0, marks=pytest.mark.soak),
    ],
)
def test_a_day_is_served_without_flapping(seed, runtime_s, prefetch):
    plant, mean_size = simulated_day(seed, runtime_s, prefetch)
    waits = sorted(wait_s for _, wait_s in plant.waits)
    print(f"{len(waits)} tasks, longest wait {waits[-1]:.0f} s, {mean_size:.1f} workers")  # noqa: T201 - the figures
    assert reversals(plant) == 0
    assert len(plant.times(ScalingAction.ADD)) <= 20
    assert waits[math.ceil(0.99 * len(waits))] < 30
    assert mean_size < 7.5  # 8 workers just serve the peak
