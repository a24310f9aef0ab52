"""The simulator takes releases through all their states, and notices when a law is broken."""

from dataclasses import replace

import pytest

from cyme.models import releases
from cyme.models.records import ReleaseState
from cyme.supervisor.rules import rollout
from cyme.testing.simulation import releases as simulated
from cyme.testing.simulation.run import simulate

SEEDS = range(60)


def test_releases_reach_every_state(monkeypatch):
    states = set()

    def next_step(release, fleet):
        step = rollout.next_step(release, fleet)
        states.update((release.state, step.state))
        return step

    monkeypatch.setattr(simulated, "next_step", next_step)
    for seed in SEEDS:
        assert simulate(seed).violation is None
        if states == set(ReleaseState):
            break
    assert states == set(ReleaseState)


def follows_the_app(app, _release, _instance):
    return app


def never_ends(release, _fleet):
    return release


def passes_everything(release, fleet):
    return rollout.next_step(release, replace(fleet, tasks=replace(fleet.tasks, fault="")))


@pytest.mark.parametrize(
    ("module", "name", "mistake", "rule"),
    [
        (releases, "STARTED_WITH", ("workdir",), "no worker has half a release"),
        (releases, "released", follows_the_app, "one release runs at a time"),
        (simulated, "next_step", passes_everything, "broken code stays with the first worker"),
        (simulated, "next_step", never_ends, "everything settles"),
    ],
)
def test_a_mistake_in_the_rules_is_found(monkeypatch, module, name, mistake, rule):
    monkeypatch.setattr(module, name, mistake)
    violations = (simulate(seed).violation for seed in SEEDS)
    assert any(each is not None and each.rule == rule for each in violations)
