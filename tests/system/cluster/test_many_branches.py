"""Several real branches on one machine: they meet, hear of everything soon, and lose nothing.

Clusters of many more are simulated.
"""

import shutil
import statistics
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.system.branches import Branch, lives
from tests.system.clusters import (
    agree,
    alive,
    everywhere,
    know_each_other,
    launch_all,
    seconds_of,
    show,
)
from tests.waiting import millisecond

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(240)]

BRANCHES = 5
READY_S = 90.0

#: A new branch is known to all so soon, in one of several tries at the least, as the machine may be
#: busy with other tests.
KNOWN_S = 2.0
TRIES = 4

FAILED_S = 12.0
FAILED_SLACK_S = 8.0

WRITERS = 4
WRITES = 200

#: What was written is read everywhere within this in 99 of 100 cases, in seconds, on a machine
#: where asking all branches one after the other takes ``QUIET_S``; a busier one has more time, as
#: it needs more for the questions, but not without end.
READ_S = 0.3
QUIET_S = 0.015
BUSY_MAX = 8.0
GIVEN_UP_S = 30.0


@pytest.fixture(scope="module")
def room():
    path = Path(tempfile.mkdtemp(prefix="cyme-"))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture(scope="module")
def cluster(room):
    """Yield branches, which every test leaves as it found them: alive."""
    with ExitStack() as stack:
        branches = [new_branch(stack, room, number) for number in range(1, BRANCHES + 1)]
        show("all branches are ready after", seconds_of(lambda: launch_all(branches, READY_S)))
        yield branches


@pytest.fixture
def everyone(cluster):
    know_each_other(cluster)
    return cluster


def new_branch(stack, room, number):
    """Return a branch, not started yet, which is gone with the stack."""
    branch = Branch(room / f"branch{number}", (), f"branch{number}")
    stack.callback(branch.end if number > 1 else branch.clean_up)
    return branch


def test_a_new_branch_is_known_to_all_within_two_seconds(everyone, room):
    newcomers = range(BRANCHES + 1, BRANCHES + 1 + TRIES)
    assert any(known_to_all_s(everyone, room, number) < KNOWN_S for number in newcomers)


def known_to_all_s(others, room, number):
    """Return how long one more branch was up before all knew it; it is gone again afterwards."""
    know_each_other(others)
    with ExitStack() as stack:
        new = new_branch(stack, room, number)
        new.start()
        everyone = [new, *others]
        took_s = seconds_of(
            lambda: everywhere(everyone, lambda each: len(alive(each)) == BRANCHES + 1, GIVEN_UP_S)
        )
        show("a new branch is known to all after", took_s)
        assert new.stop() == 0
    return took_s


def test_what_is_written_on_one_is_soon_read_on_all(everyone):
    lines = {branch.name: branch.connection() for branch in everyone}
    tokens = {branch.name: branch.admin_token for branch in everyone[:WRITERS]}
    took_s, rounds_s = [], []
    for turn in range(WRITES // WRITERS):
        begun = {}
        for writer, token in tokens.items():
            path = f"/{writer}-{turn}/"
            assert status(lines[writer], "PUT", path, token) == 201
            begun[path] = time.monotonic()
        questions = {
            (path, line)
            for path in begun
            for name, line in lines.items()
            if not path.startswith(f"/{name}-")
        }
        took_s += [answered_at - begun[path] for path, answered_at in read(questions)]
        rounds_s.append(seconds_of(lambda: [status(line, "GET", "/") for line in lines.values()]))
    for line in lines.values():
        line.close()
    assert len(took_s) == WRITES * (BRANCHES - 1)
    round_s = percentile(rounds_s, 90)
    busy = min(max(1.0, round_s / QUIET_S), BUSY_MAX)
    show("a round of questions, p90", round_s * 1000, "ms")
    show("read on another, p50", percentile(took_s, 50) * 1000, "ms")
    show("read on another, p99", percentile(took_s, 99) * 1000, "ms")
    assert percentile(took_s, 99) < READ_S * busy * (millisecond() / 0.001)
    agree(everyone)


def read(questions):
    """Ask branches for what they may not know yet until all do; yield when each one did."""
    ends = time.monotonic() + GIVEN_UP_S
    while questions:
        for path, line in list(questions):
            if status(line, "GET", path) == 200:
                questions.remove((path, line))
                yield path, time.monotonic()
        assert time.monotonic() < ends, questions


def status(line, method, path, token=""):
    """Return how a request is answered on a connection that is kept."""
    line.request(method, path, headers={"Authorization": f"Bearer {token}"} if token else {})
    reply = line.getresponse()
    reply.read()
    return reply.status


def percentile(values, percent):
    return statistics.quantiles(values, n=100)[percent - 1]


def test_the_death_of_one_is_known_to_all(everyone):
    *others, victim = everyone
    victim.kill()

    def failed(branch):
        return branch.states()[victim.name] == "failed"

    took_s = seconds_of(lambda: everywhere(others, failed, FAILED_S + FAILED_SLACK_S))
    show("a death is known to all after", took_s)
    assert took_s < FAILED_S + FAILED_SLACK_S
    victim.start()
    show("its return is known to all after", seconds_of(lambda: know_each_other(everyone)))


def test_a_rolling_restart_loses_nothing_and_restarts_no_worker(everyone):
    homes = {f"w{number}": everyone[number] for number in range(3)}
    for name, home in homes.items():
        everyone[-1].put(f"/foo/instances/{name}/?branch={home.name}")
    pids = {name: main_pid(home, name) for name, home in homes.items()}
    agree(everyone)
    apps = everyone[0].get("/")
    for branch in everyone:
        assert branch.stop() == 0
        branch.start()
    know_each_other(everyone)
    agree(everyone)
    for branch in everyone:
        assert branch.get("/") == apps
        assert branch.get("/foo/instances/") == sorted(homes)
    for name, home in homes.items():
        assert main_pid(home, name) == pids[name]
        assert lives(pids[name])
        assert everyone[-1].ask("DELETE", f"/foo/instances/{name}/").status == 200


def main_pid(branch, name):
    branch.running("foo", name)
    return branch.main_pid("foo", name)
