"""The simulator takes releases through all their states, and notices when a law is broken."""

import pytest

from cyme.models import releases
from cyme.models.changes import next_version
from cyme.models.records import ReleaseState, merging
from cyme.models.releases import meaning, steps
from cyme.values import replace
from cyme.watching.releases.rules import code, rollout
from tests.simulation.clusters import with_seeds
from tests.support.__main__ import main
from tests.support.simulation import releases as simulated
from tests.support.simulation.release_scenario import violation_of
from tests.support.simulation.run import simulate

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


@pytest.mark.long
@pytest.mark.parametrize(
    ("module", "name", "mistake", "rule"),
    [
        (meaning, "STARTED_WITH", ("workdir",), "no worker has half a release"),
        (releases, "released", follows_the_app, "one release runs at a time"),
        (simulated, "next_step", passes_everything, "broken code stays with the trial"),
        (simulated, "next_step", never_ends, "everything settles"),
    ],
)
def test_a_mistake_in_the_rules_is_found(monkeypatch, module, name, mistake, rule):
    monkeypatch.setattr(module, name, mistake)
    violations = (simulate(seed).violation for seed in SEEDS)
    assert any(each is not None and each.rule == rule for each in violations)


# --- the fast scenario ----------------------------------------------------------------------------

MANY_SEEDS = range(2000)


@with_seeds(300, in_ci=len(MANY_SEEDS))
def test_the_laws_of_releases_hold_for_many_seeds(seeds):
    assert [(seed, broken) for seed in seeds if (broken := violation_of(seed))] == []


def test_a_seed_of_the_fast_scenario_repeats_itself_and_the_seeds_reach_every_state():
    once, again = [], []
    for lines in (once, again):
        for seed in range(100):
            violation_of(seed, lines.append)
    assert once == again
    assert all(any(f"): {state}," in line for line in once) for state in ReleaseState)


def takes_the_last_record(release):
    return release.stamp


def writes_with_a_fresh_stamp(app, spec, writer):
    return next_version(app, writer.stamp, writer.now, spec=spec)


@pytest.mark.long
@pytest.mark.parametrize(
    ("module", "name", "mistake", "rule"),
    [
        (meaning, "STARTED_WITH", ("workdir",), "no worker has half a release"),
        (meaning, "LIMITS", (), "no worker keeps half a release"),
        (releases, "released", follows_the_app, "one release runs at a time"),
        (meaning, "is_everywhere", lambda _: True, "broken code stays with the trial"),
        (steps, "_with_spec", writes_with_a_fresh_stamp, "the last request wins"),
        (merging, "_progress", takes_the_last_record, "a release only moves forward"),
        (rollout, "next_step", never_ends, "everything settles"),
        (rollout.Rollout, "_untried", lambda _: [], "broken code stays with the trial"),
        (code, "difference", lambda *_: "", "a deploy names one code"),
    ],
)
def test_the_fast_scenario_finds_a_mistake(monkeypatch, module, name, mistake, rule):
    monkeypatch.setattr(module, name, mistake)
    assert any((each := violation_of(seed)) and each.rule == rule for seed in MANY_SEEDS)


def test_the_command_runs_a_range_of_seeds_and_names_those_that_fail(monkeypatch, capsys):
    assert main(["--releases", "--seed", "5", "--seeds", "3"]) == 0
    assert capsys.readouterr().out == "seeds 5 to 7: 0 broke a rule\n"
    monkeypatch.setattr(meaning, "STARTED_WITH", ("workdir",))
    assert main(["--releases", "--seed", "0"]) == 1
    assert "seed 0: VIOLATION: no worker has half a release" in capsys.readouterr().out
