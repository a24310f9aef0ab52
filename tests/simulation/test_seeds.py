"""Small clusters go through what a seed decides on, and no rule is broken."""

import pytest

from tests.simulation.clusters import with_seeds
from tests.support.simulation.run import simulate

IN_CI = 300


def assert_no_rule_is_broken(seeds):
    broken = [verdict for seed in seeds if (verdict := simulate(seed)).violation is not None]
    assert not broken, "\n\n".join(map(described, broken))


def described(verdict):
    latest = "\n".join(verdict.latest[-30:])
    return f"{verdict.command}\n{verdict.violation}\n{latest}"


@with_seeds(10, in_ci=IN_CI)
def test_small_clusters_keep_every_rule(seeds):
    assert_no_rule_is_broken(seeds)


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(8974, id="a release outlives the change of its app"),
        pytest.param(9636, id="a branch and its clone end one release"),
        pytest.param(9915, id="all machines with the records are replaced"),
    ],
)
def test_a_rare_run_keeps_every_rule(seed):
    assert_no_rule_is_broken([seed])


@pytest.mark.soak
def test_further_small_clusters_keep_every_rule():
    assert_no_rule_is_broken(range(IN_CI, 2 * IN_CI))
