"""How pytest runs Cyme's tests: patched or not, with which limits, and in which order.

``pyproject.toml`` loads this plugin, so it runs before any conftest.py imports a module of Cyme.
"""

import fcntl
import gc
import json
import os
import signal
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import gevent
import pytest
from gevent import monkey

from tests.patching import patch

TESTS = Path(__file__).parent
#: Playwright cannot drive a browser from a process that gevent has patched.
BROWSER_TESTS = TESTS / "browser"

#: The tests in these folders start processes or talk to real servers.
PROCESS_FOLDERS = tuple(
    f"{TESTS / name}/"
    for name in (
        "brokers", "browser", "hosting/cluster/sockets", "inside", "interpreter", "parity",
        "hosting/supervisor/celery_multi", "system", "tasks",
    )
)  # fmt: skip
#: So does a test that uses one of these fixtures.
PROCESS_FIXTURES = {"rabbitmq_url", "redis_url", "postgres_url", "mysql_url", "program", "stage"}
#: The marker of a server shows the same where a test chooses its fixture by a parameter.
PROCESS_MARKERS = {"rabbitmq", "redis", "postgres", "mysql"}
#: Only these tests with processes are quick, unless they have a marker. All others are ``long``.
SHORT_STORIES = f"{TESTS / 'system'}/", str(TESTS / "house" / "test_readme.py")

#: The wall-clock limit of a test with processes, unless it has a ``timeout`` marker.
WALL_CLOCK_S = 120
#: This ends an endless loop in any other test. Unlike the wall clock, it ignores a busy machine.
PROCESSOR_TIME_S = 300
#: With Python's 700, the garbage collector takes a twentieth of the time of the quick tests.
ALLOCATIONS_PER_COLLECTION = 50_000

#: Above this load, a soak story waits at most so many seconds before it starts.
CROWDED_LOAD = 3.5 * os.cpu_count()
CROWDED_WAIT_S = 30

CAUSE_CHARS_MAX = 300


def pytest_addoption(parser):
    parser.addoption("--outcomes", type=Path, help="write the counts of outcomes to this JSON file")


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config):
    """Apply gevent's patches before anything else is loaded."""
    if wants_gevent(early_config.known_args_namespace):
        patch(early_config)


def wants_gevent(options):
    """Return whether this process runs tests that need gevent's patches."""
    if "PYTEST_XDIST_WORKER" not in os.environ and getattr(options, "numprocesses", None):
        return False  # It only distributes the tests.
    paths = [Path(each.partition("::")[0]).resolve() for each in options.file_or_dir]
    if paths and all(path.is_relative_to(BROWSER_TESTS) for path in paths):
        return False
    return os.environ.get("CYME_TESTS_PATCHED", "1") != "0"


def pytest_itemcollected(item):
    """Give a test with real processes its markers and a wall-clock limit."""
    if uses_processes(item):
        item.add_marker(pytest.mark.processes)
        if not str(item.path).startswith(SHORT_STORIES):
            item.add_marker(pytest.mark.long)
        if item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(WALL_CLOCK_S))


def is_patched():
    return monkey.is_module_patched("socket")


def uses_processes(item):
    markers = {marker.name for marker in item.iter_markers()}
    return bool(
        markers & {"processes", *PROCESS_MARKERS}
        or PROCESS_FIXTURES.intersection(item.fixturenames)
        or str(item.path).startswith(PROCESS_FOLDERS)
    )


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Let one process rewrite the assertions of a file; the others then find its bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    with garbage_collector_paused():
        return (yield)


@contextmanager
def garbage_collector_paused():
    """Spare the garbage collector the modules and the tests, which stay until the end."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.set_threshold(ALLOCATIONS_PER_COLLECTION)
        gc.enable()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Start the long files first, so that no process is left working alone at the end."""
    slow, waiting = (
        {item.path for item in items if item.get_closest_marker(name)}
        for name in ("slow", "processes")
    )
    # Files of soak tests differ by many minutes, and their limits of time tell the long ones.
    limits_s = Counter()
    for item in items:
        if item.get_closest_marker("soak") and (limit := item.get_closest_marker("timeout")):
            limits_s[item.path] += limit.args[0]
    items.sort(key=lambda it: (-limits_s[it.path], it.path not in slow, it.path not in waiting))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item):
    """Hold a soak story back while the machine is crowded, before its limit of time begins.

    A story computes most while its processes start, and the others then miss their deadlines.
    """
    is_story = item.get_closest_marker("soak") and item.get_closest_marker("processes")
    if is_story and hasattr(item.config, "workerinput"):
        deadline = time.monotonic() + CROWDED_WAIT_S
        while os.getloadavg()[0] > CROWDED_LOAD and time.monotonic() < deadline:
            time.sleep(1)
    return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup():
    """Set the clock of gevent's loop, which stands still during tests that never wait.

    ``gevent.joinall`` counts its timeout from that clock, and would otherwise return at once.
    """
    if is_patched():
        gevent.get_hub().loop.update_now()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Fail a test that computes without end."""
    if item.get_closest_marker("soak"):
        return (yield)
    signal.signal(signal.SIGPROF, lambda *_: pytest.fail("the test used up its processor time"))
    signal.setitimer(signal.ITIMER_PROF, PROCESSOR_TIME_S)
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """Keep finalizers from running while pytest parses the source of a failure.

    In Python 3.11, that can raise a SystemError, which ends the whole run (CPython's issue 106905).
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return (yield)
    finally:
        if was_enabled:
            gc.enable()


def pytest_terminal_summary(terminalreporter, config):
    """Write what the summary of ``bin/test`` shows."""
    path = config.getoption("outcomes")
    if path is None or hasattr(config, "workerinput"):
        return

    def reports(*outcomes):
        return [each for outcome in outcomes for each in terminalreporter.stats.get(outcome, ())]

    # If a test and its teardown both fail, the test's own failure is the cause.
    failed = {each.nodeid: cause_of(each) for each in reports("error", "failed")}
    outcomes = {
        "passed": len({each.nodeid for each in reports("passed", "xfailed")} - failed.keys()),
        "failed": dict(sorted(failed.items())),
        "failed_with_processes": sorted(
            {
                each.nodeid
                for each in reports("error", "failed")
                if "processes" in getattr(each, "keywords", ())  # an error of collection has none
            }
        ),
        "skipped": Counter(
            each.longrepr[2].removeprefix("Skipped: ") for each in reports("skipped")
        ),
    }
    path.write_text(json.dumps(outcomes))


def cause_of(report):
    """Return one line on where and why a test failed."""
    entries = getattr(getattr(report.longrepr, "reprtraceback", None), "reprentries", ())
    place = getattr(entries[0], "reprfileloc", None) if entries else None
    if place is None:
        return report.longreprtext.rpartition("\n")[2]
    message = " ".join(report.longrepr.reprcrash.message.split())
    return f"{place.path}:{place.lineno}: {message[:CAUSE_CHARS_MAX]}"
