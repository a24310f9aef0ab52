"""A seed is a run that anybody can replay."""

import os
import subprocess
import sys
from functools import partial

import pytest

from tests.simulation.test_rules import SettlesTwice
from tests.support.__main__ import main
from tests.support.simulation.run import shrink, simulate


@pytest.mark.parametrize("salt", ["1", "2"])
@pytest.mark.long
def test_a_run_does_not_depend_on_the_process_that_it_is_in(salt):
    # Sets of names have another order in every process that salts its hashes.
    program = "from tests.support.simulation.run import simulate; print(simulate(11).digest)"
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONHASHSEED": salt},
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.strip() == simulate(11).digest


def test_the_program_replays_a_seed(capsys):
    assert main(["--seed", "11", "--branches", "3"]) == 0
    printed = capsys.readouterr().out
    assert "starts, boot 1" in printed
    assert f"digest {simulate(11, 3).digest}" in printed
    assert "Every rule held" in printed


def test_the_program_refuses_a_fault_that_there_is_not(capsys):
    with pytest.raises(SystemExit):
        main(["--seed", "11", "--faults", "crash,flood"])
    assert "there is no fault 'flood'" in capsys.readouterr().err


def a_broken_run():
    runs = (simulate(seed, node=SettlesTwice) for seed in range(50))
    return next(verdict for verdict in runs if verdict.violation is not None)


def test_the_program_fails_where_a_rule_is_broken(monkeypatch, capsys):
    broken = a_broken_run()
    monkeypatch.setattr("tests.support.__main__.simulate", partial(simulate, node=SettlesTwice))
    assert main(["--seed", str(broken.seed), "--quiet"]) == 1
    assert f"VIOLATION: {broken.violation}" in capsys.readouterr().out


def test_a_run_that_breaks_a_rule_is_made_as_short_as_can_be():
    broken = a_broken_run()
    shortest = shrink(broken, node=SettlesTwice)
    assert shortest.violation.rule == broken.violation.rule
    assert len(shortest.events) < len(broken.events)
    # An app, and something that makes one branch call another.
    assert len(shortest.events) == 2


def test_the_program_runs_without_gevent():
    program = (
        "import sys; import tests.support.__main__; "
        "print([name for name in ('gevent', 'zmq', 'celery', 'falcon') if name in sys.modules])"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert done.stdout.strip() == "[]"
