"""Who sends the runs of schedules when branches die, stand still and are cut off."""

import pytest

from tests.simulation.clusters import with_seeds
from tests.support.simulation.schedules import Simulation
from tests.support.simulation.watch import Violation


@with_seeds(60, in_ci=300)
def test_every_run_is_sent_once_and_in_time_whatever_becomes_of_branches(seeds):
    assert sum(Simulation(seed).run() for seed in seeds) > 17 * len(seeds)


def test_a_broker_that_takes_runs_of_anybody_lets_some_come_twice():
    class Careless(Simulation):
        def _arrive(self, sent, now):
            self._holder = sent.token
            super()._arrive(sent, now)

    with pytest.raises(Violation, match="twice"):
        sum(Careless(seed).run() for seed in range(300))
