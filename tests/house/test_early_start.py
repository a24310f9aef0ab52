"""``bin/test -k NAME`` runs the likeliest files first, and selects what pytest selects."""

import re
import subprocess
import sys

import pytest

from tests.house.checkout import ROOT

pytestmark = pytest.mark.processes

LIKELY = """
import sys

def test_restart():
    assert "test_unlikely" not in sys.modules

def test_other():
    pass
"""

UNLIKELY = """
import pytest

@pytest.mark.parametrize("verb", ["re" + "start", "stop"])
def test_verb(verb, answer):
    assert answer == 42
"""

FIXTURES = """
import pytest

@pytest.fixture
def answer():
    return 42
"""


@pytest.fixture
def run(tmp_path):
    def run_with(expression, unlikely=UNLIKELY):
        (tmp_path / "tests/a").mkdir(parents=True)
        (tmp_path / "tests/test_likely.py").write_text(LIKELY)
        (tmp_path / "tests/a/test_unlikely.py").write_text(unlikely)
        (tmp_path / "tests/a/conftest.py").write_text(FIXTURES)
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "-v", "-p", "tests.early_start", "-k", expression],
            cwd=tmp_path,
            env={"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
        return done.returncode, re.findall(r"::(\S+) PASSED", done.stdout)

    return run_with


def test_a_likely_file_runs_before_the_others_are_imported_and_their_matches_follow(run):
    assert run("restart") == (0, ["test_restart", "test_verb[restart]"])


def test_a_wrong_guess_loses_no_test(run):
    assert run("not restart and not other") == (0, ["test_verb[stop]"])


@pytest.mark.parametrize("text", [UNLIKELY.replace("42", "0"), "1 / 0"], ids=["test", "import"])
def test_a_failure_in_a_later_file_fails_the_run(run, text):
    assert run("restart", text) == (1, ["test_restart"])
