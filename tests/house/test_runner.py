"""bin/test gives a second try only to tests with processes, and sums up what happened."""

import os
import signal
import subprocess
import sys
from importlib.machinery import SourceFileLoader
from importlib.util import module_from_spec, spec_from_loader

import psutil
import pytest

from cyme.values import replace
from tests.house.checkout import ROOT
from tests.waiting import eventually

pytestmark = pytest.mark.processes

#: These tests share a fixture that keeps its first result, and that is bad in the first process.
PASS_LATER = """
import pathlib, pytest

@pytest.fixture(scope="module")
def is_second_try():
    existed = pathlib.Path("tried").exists()
    pathlib.Path("tried").touch()
    return existed

@pytest.mark.processes
@pytest.mark.parametrize("name", [f"it's {{n}}" for n in range({count})])
def test_shaky(name, is_second_try):
    assert is_second_try
"""

BROKEN = """
@pytest.mark.processes
def test_broken():
    raise ValueError("always")
"""

SKIPPED_LATER = """
@pytest.mark.processes
def test_skipped_later(is_second_try):
    assert is_second_try
    pytest.skip("the server has gone")
"""

WITHOUT_PROCESSES = """
def test_that_computes(is_second_try):
    assert is_second_try
"""

LIMITS = """
import pytest

@pytest.mark.processes
def test_with_processes(request):
    assert request.node.get_closest_marker("timeout")

def test_that_computes(request):
    assert not request.node.get_closest_marker("timeout")
"""

AFTER_COMPUTING = """
import gevent

def test_that_never_waits():
    gevent.sleep(0.01)
    gevent.monkey.get_original("time", "sleep")(2.1)

def test_that_joins():
    assert gevent.joinall([gevent.spawn(gevent.sleep, 0.01)], timeout=2)
"""

#: The second test interrupts the first run, and the teardown of the third fails in the second.
INTERRUPTED = """
import pathlib, pytest

def times_run(name):
    with pathlib.Path("runs").open("a") as file:
        file.write(name)
    return pathlib.Path("runs").read_text().count(name)

@pytest.fixture
def fails_once():
    yield
    assert times_run("c") > 1

def test_first():
    times_run("a")

def test_second():
    if times_run("b") == 1:
        raise KeyboardInterrupt

def test_third(fails_once):
    pass
"""

#: Its step starts a daemon with a child, as a branch does, and writes the pids.
LEAVES_A_DAEMON = """
import pathlib, leftovers, steps
steps.ROOT = steps.LOGS = pathlib.Path.cwd()
daemon = "sleep 600 & echo $$ $! > new; mv new pids; wait"
with leftovers.ending_leftovers():
    steps.run([steps.Step("tests", f"setsid --fork sh -c '{daemon}'; sleep 600")])
"""

SKIPS = """
import pytest

@pytest.mark.parametrize("reason", ["no browser", "no browser", "no server"])
def test_skipped(reason):
    pytest.skip(reason)
"""


@pytest.fixture
def load(monkeypatch):
    """Return a function that imports a file of bin/."""
    monkeypatch.syspath_prepend(str(ROOT / "bin"))
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def load(name, file):
        loader = SourceFileLoader(name, str(ROOT / "bin" / file))
        module = module_from_spec(spec_from_loader(name, loader))
        monkeypatch.setitem(sys.modules, name, module)
        loader.exec_module(module)
        return module

    return load


@pytest.fixture
def bin_test(load, runner):
    """Return bin/test as a module."""
    return load("bin_test", "test")


@pytest.fixture
def runner(load, tmp_path, monkeypatch):
    """Return the module that runs the steps, for tests in a directory of their own."""
    module = load("steps", "steps.py")
    monkeypatch.setattr(module, "ROOT", tmp_path)
    monkeypatch.setattr(module, "LOGS", tmp_path / "a cache")
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setenv("PYTHONPATH", str(ROOT), prepend=os.pathsep)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return module


def pytest_step(runner, source):
    (runner.ROOT / "test_it.py").write_text(source)
    command = f"{sys.executable} -m pytest -p tests.plugin -p pytest_timeout"
    return runner.Step("tests", f"{command} test_it.py", second_try=command)


def summary(runner, capsys, *steps):
    """Run steps, and return the exit code and the lines of the summary without their padding."""
    runner.run(steps)
    for step in steps:
        runner.try_again(step)
    code = runner.summarize(steps, 1.0)
    lines = capsys.readouterr().out.rpartition("== summary")[2].splitlines()[1:]
    return code, [" ".join(line.split()) for line in lines]


@pytest.mark.long
def test_a_test_that_passes_in_a_new_process_is_named_and_fails_nothing(runner, capsys):
    code, lines = summary(runner, capsys, pytest_step(runner, PASS_LATER.format(count=1)))
    assert code == 0
    assert lines[1:] == [
        "1.0 s altogether: 1 passed, 0 failed, 0 skipped",
        "SHAKY test_it.py::test_shaky[it's 0] passed only at its second try",
        "test_it.py:13: assert False",
    ]


@pytest.mark.long
def test_a_test_that_fails_twice_fails_the_run(runner, capsys):
    code, lines = summary(runner, capsys, pytest_step(runner, PASS_LATER.format(count=1) + BROKEN))
    assert (code, lines[1]) == (1, "1.0 s altogether: 1 passed, 1 failed, 0 skipped")
    assert lines[-2:] == ["FAILED test_it.py::test_broken", "test_it.py:17: ValueError: always"]


@pytest.mark.long
def test_a_failed_test_that_its_second_try_skips_fails_the_run(runner, capsys):
    step = pytest_step(runner, PASS_LATER.format(count=1) + SKIPPED_LATER)
    code, lines = summary(runner, capsys, step)
    assert code == 1
    assert "FAILED test_it.py::test_skipped_later" in lines


@pytest.mark.long
def test_a_test_without_processes_gets_no_second_try(runner, capsys):
    step = pytest_step(runner, PASS_LATER.format(count=1) + WITHOUT_PROCESSES)
    code, lines = summary(runner, capsys, step)
    assert (code, lines[1]) == (1, "1.0 s altogether: 1 passed, 1 failed, 0 skipped")
    assert lines[-2] == "FAILED test_it.py::test_that_computes"


@pytest.mark.long
def test_many_failed_tests_get_no_second_try(runner, capsys):
    step = pytest_step(runner, PASS_LATER.format(count=runner.SECOND_TRIES_MAX + 1))
    code, lines = summary(runner, capsys, step)
    assert (code, lines[1]) == (1, "1.0 s altogether: 0 passed, 9 failed, 0 skipped")


@pytest.mark.long
def test_a_step_without_a_second_try_runs_once(runner):
    step = replace(pytest_step(runner, PASS_LATER.format(count=1)), second_try="")
    runner.run([step])
    runner.try_again(step)
    assert (step.verdict, list(runner.LOGS.glob("*.log"))) == ("FAILED", [step.log])


@pytest.mark.parametrize(
    ("flags", "titles"),
    [(set(), {"all other tests"}), ({"--all"}, {"tests with processes", "tests of the page"})],
)
def test_only_the_steps_with_processes_get_a_second_try(bin_test, flags, titles):
    repeated = {step.title for stage in bin_test.stages(flags) for step in stage if step.second_try}
    assert repeated == titles


@pytest.mark.long
def test_only_a_test_with_processes_has_a_wall_clock_limit(runner, capsys):
    assert summary(runner, capsys, pytest_step(runner, LIMITS))[0] == 0


@pytest.mark.long
def test_a_timeout_has_its_full_length_after_a_test_that_never_waits(runner, capsys):
    step = replace(pytest_step(runner, AFTER_COMPUTING), second_try="")
    assert summary(runner, capsys, step)[0] == 0


def test_a_step_that_checked_nothing_does_not_read_ok(runner, capsys):
    tool = runner.Step("tool", f"exit {runner.SKIPPED}")
    code, lines = summary(runner, capsys, pytest_step(runner, SKIPS), tool, runner.Step("a", ":"))
    assert code == 0
    assert [line.split()[0] for line in lines[:3]] == ["SKIPPED", "SKIPPED", "ok"]
    assert lines[3:] == [
        "1.0 s altogether: 0 passed, 0 failed, 3 skipped",
        "skipped 2: no browser",
        "skipped 1: no server",
    ]


@pytest.mark.long
def test_a_test_that_computes_without_end_fails(runner, capsys):
    endless = (
        "import tests.plugin\ntests.plugin.PROCESSOR_TIME_S = 0.1\ndef test_it():\n while 1: 0"
    )
    code, lines = summary(runner, capsys, pytest_step(runner, endless))
    assert (code, lines[-2]) == (1, "FAILED test_it.py::test_it")


def test_a_step_that_breaks_off_fails_the_run(runner, capsys):
    code, lines = summary(runner, capsys, runner.Step("broken", "exit 3"), runner.Step("a", ":"))
    assert code == 1
    assert lines[0].startswith("FAILED")


def test_a_release_goes_on_with_what_has_not_passed(load, runner, bin_test, capsys):
    progress = load("progress", "progress.py").Progress(runner.ROOT)

    def release():
        planned = [[runner.Step("check", "printf x >> runs")], [pytest_step(runner, INTERRUPTED)]]
        return bin_test.run_stages(planned, progress), (runner.ROOT / "runs").read_text()

    assert release() == (1, "xab")
    assert release() == (1, "xabbc")
    assert release() == (0, "xabbcc")
    capsys.readouterr()
    assert release() == (0, "xabbcc")
    assert "altogether: 3 passed, 0 failed" in capsys.readouterr().out


def test_a_step_whose_tests_have_all_passed_earlier_is_ok(runner):
    step = pytest_step(runner, "def test_it(): 1 / 0")
    step.passed_file = runner.ROOT / "passed"
    step.passed_file.write_text("test_it.py::test_it\n")
    runner.run([step])
    assert (step.verdict, step.outcomes["passed"]) == ("ok", 1)


def test_each_path_that_a_release_runs_apart_has_a_step(bin_test):
    steps = [step for stage in bin_test.release_stages() for step in stage]
    words = [word for step in steps if "-m soak" in step.command for word in step.command.split()]
    apart = {word.removeprefix("--ignore=") for word in words if word.startswith("--ignore=")}
    assert apart == {word for word in words if word.startswith("tests/")}
    assert all((ROOT / path).exists() for path in apart)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has subreapers")
def test_an_interrupted_run_leaves_no_process(tmp_path):
    env = {**os.environ, "PYTHONPATH": str(ROOT / "bin")}
    run = subprocess.Popen([sys.executable, "-B", "-c", LEAVES_A_DAEMON], cwd=tmp_path, env=env)
    eventually((tmp_path / "pids").exists, 60)
    run.terminate()
    run.wait(60)
    pids = map(int, (tmp_path / "pids").read_text().split())
    assert list(map(psutil.pid_exists, pids)) == [False, False]
