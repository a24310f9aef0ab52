"""Branches on several hosts: they meet over the network, and it is cut and mended between them.

The hosts are network namespaces with a real broker among them; see ``tests.system.hosts``.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.system.branches import clean_environment, lives
from tests.system.clusters import (
    agree,
    copies,
    everywhere,
    know,
    know_each_other,
    launch_all,
    owned_by,
    seconds_of,
    show,
)
from tests.system.hosts import HostedBranch, Network, network
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(240)]

#: A branch is declared failed within this, in seconds, also where the machine is busy.
FAILED_S = 25.0

#: A branch that is heard is silent for less, in seconds.
SILENCE_S = 2.5

STANDSTILL_S = 120.0

#: Whoever is held to have failed by one branch alone is so within this, in seconds.
DETECTION_S = 18.0

#: After a cut is mended all are alive, and know the same, within this, in seconds.
HEALED_S = 30.0

USAGE_EXIT = 2
COMMAND_TIMEOUT_S = 60.0

#: Where branches on several hosts are bound, and what --bind makes of it.
EVERYWHERE = ("--bind", "0.0.0.0")
CALLS_PORT, BEATS_PORT = 7700, 7701


@dataclass
class Site:
    """Hosts with a broker that all can reach, a secret, and the branches on them."""

    network: Network
    room: Path
    broker: str
    secret: Path
    branches: list[HostedBranch]

    def branch(self, *arguments, secret=None):
        """Return a branch on a new host, which is not started yet."""
        number = len(self.branches) + 1
        host = self.network.add_host(f"host{number}")
        directory = self.room / host.name / "branch"
        directory.parent.mkdir()
        given = (
            *EVERYWHERE,
            *("--cluster-secret", str(secret or self.secret)),
            *("--broker", self.broker),
            *arguments,
        )
        branch = HostedBranch(directory, given, f"branch{number}", 8000, host=host)
        self.branches.append(branch)
        return branch

    def three(self):
        """Start three branches that know each other, by their beacons alone."""
        branches = [self.branch() for _ in range(3)]
        launch_all(branches)
        know_each_other(branches)
        return branches


@contextmanager
def new_site():
    room = Path(tempfile.mkdtemp(prefix="cyme-"))
    with network(room) as made:
        site = Site(made, room, made.add_redis(), new_secret(room / "cyme.secret"), [])
        try:
            yield site
        finally:
            for branch in site.branches:
                branch.end()
            shutil.rmtree(room, ignore_errors=True)


@pytest.fixture
def site():
    with new_site() as site:
        yield site


@pytest.fixture(scope="module")
def standing_site():
    with new_site() as site:
        site.three()
        yield site


@pytest.fixture
def known(standing_site):
    """Return a site of three branches that know each other, whatever was cut before."""
    standing_site.network.heal()
    healed(standing_site.branches)
    return standing_site


def new_secret(path):
    done = run_cyme(path.parent, "secret", str(path))
    assert done.returncode == 0, done.stderr
    return path


def run_cyme(home, *arguments):
    return subprocess.run(
        [sys.executable, "-m", "cyme", *arguments],
        capture_output=True,
        check=False,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        env=clean_environment(home),
    )


def healed(branches):
    know_each_other(branches, HEALED_S)
    agree(branches, HEALED_S)


def test_missing_namespaces_are_a_skipped_test_or_where_they_are_required_a_failure(
    room, monkeypatch
):
    monkeypatch.setenv("PATH", str(room))
    monkeypatch.setenv("CYME_TESTS_REQUIRE_SERVERS", "")
    with pytest.raises(pytest.skip.Exception, match="ip is not installed"), network(room):
        pass
    monkeypatch.setenv("CYME_TESTS_REQUIRE_SERVERS", "redis,namespaces")
    with pytest.raises(pytest.fail.Exception, match="ip is not installed"), network(room):
        pass


# --- the way in ---------------------------------------------------------------------------------


def test_one_address_is_enough_and_a_name_does_too(site):
    site.network.drop_multicast()
    one = site.branch()
    two = site.branch("--join", one.host.address)
    three = site.branch("--join", f"host1.test:{CALLS_PORT}", "--advertise", "host3.test")
    branches = [one, two, three]
    launch_all(branches)
    know_each_other(branches)
    two.put("/foo/")
    everywhere(branches, lambda branch: branch.get("/") == ["foo"], 5.0)
    # Nothing was needed for it but what a branch was told: the name goes for calls, too.
    owned_by(three, "w1")
    eventually(lambda: two.owner("foo", "w1") == "branch3", 20.0)
    assert two.ask("GET", "/foo/instances/w1/").member("state") == "running"
    assert two.post("/foo/instances/w1/restart/").status in {200, 202}


def test_a_stranger_gets_nothing_and_noise_does_no_harm(site):
    one = site.branch()
    stranger = site.branch(
        "--join", one.host.address, secret=new_secret(site.room / "other.secret")
    )
    launch_all([one, stranger])
    one.put("/foo/")
    noise = (b"", b"GET / HTTP/1.1\r\n\r\n", b"\xff" * 9 + b"\x7f" + b"\x00" * 64, os.urandom(4096))
    open_ones = []
    for port in (CALLS_PORT, BEATS_PORT):
        for line in noise * 5:
            connection = stranger.host.connected(one.host.address, port)
            connection.sendall(line)
            open_ones.append(connection)
    late = site.branch("--join", one.host.address)
    launch_all([late])
    know_each_other([one, late])
    agree([one, late])
    for connection in open_ones:
        connection.close()
    assert stranger.states() == {stranger.name: "alive"}
    assert stranger.get("/") == []


def test_a_branch_that_others_could_reach_wants_a_secret(room):
    done = run_cyme(room, "--bind", "0.0.0.0", "-D", str(room / "branch"), "127.0.0.1:0")
    assert done.returncode == USAGE_EXIT
    assert "cyme-branch secret cyme.secret" in done.stderr
    assert "cyme-branch --bind 0.0.0.0:7700 --cluster-secret cyme.secret" in done.stderr


# --- cuts ---------------------------------------------------------------------------------------


def test_a_worker_that_is_only_cut_off_is_left_alone(known):
    one, two, three = branches = known.branches
    owned_by(one, "alone")
    pid = one.main_pid("foo", "alone")
    agree(branches)
    known.network.cut(one.host, two.host, three.host)
    failed = {"branch1": "failed", "branch2": "alive", "branch3": "alive"}
    show("declared failed", seconds_of(lambda: know([two, three], failed, FAILED_S)))

    def was_examined():
        told = two.log.read_text() + three.log.read_text()
        return "instance.not-claimed alone" in told and "is not taken over" in told

    show("examined", seconds_of(lambda: eventually(was_examined, 40.0)))
    know([one], {"branch1": "alive", "branch2": "failed", "branch3": "failed"}, FAILED_S)
    assert {branch.owner("foo", "alone") for branch in branches} == {"branch1"}
    assert copies(branches, "alone") == ["branch1"]
    known.network.heal()
    show("healed", seconds_of(lambda: healed(branches)))
    assert {branch.owner("foo", "alone") for branch in branches} == {"branch1"}
    assert copies(branches, "alone") == ["branch1"]
    assert one.main_pid("foo", "alone") == pid


def test_an_instance_runs_elsewhere_while_its_home_is_cut_off_and_then_there_again(known):
    one, two, three = branches = known.branches
    owned_by(one, "w1")
    pid = one.main_pid("foo", "w1")
    agree(branches)
    broker = known.network.hosts[0]
    known.network.cut(one.host, two.host, three.host, broker)
    begun = time.monotonic()
    eventually(lambda: two.owner("foo", "w1") != "branch1", 60.0)
    show("claimed after the cut", time.monotonic() - begun)
    two.running("foo", "w1")
    show("runs elsewhere after the cut", time.monotonic() - begun)
    (elsewhere,) = set(copies(branches, "w1")) - {"branch1"}
    assert lives(pid)
    # What is written on either side is known on both in the end.
    one.put("/here/")
    two.put("/there/")
    two.put("/foo/instances/w1/", max_concurrency=3)
    known.network.heal()
    begun = time.monotonic()
    know_each_other(branches, HEALED_S)
    show("all alive after the cut was mended", time.monotonic() - begun)
    everywhere(branches, lambda branch: branch.owner("foo", "w1") == "branch1", 60.0)
    show("home again after", time.monotonic() - begun)
    eventually(lambda: copies(branches, "w1") == ["branch1"], 40.0)
    show(f"the copy on {elsewhere} is gone after", time.monotonic() - begun)
    agree(branches)
    show("equal digests after", time.monotonic() - begun)
    assert {"here", "there"} < set(three.get("/"))
    assert one.running("foo", "w1")["max_concurrency"] == 3
    assert one.main_pid("foo", "w1") == pid
    assert lives(pid)


def test_a_cut_in_one_direction_makes_nobody_fail(known):
    one, two, _ = branches = known.branches
    known.network.cut_one_way(one.host, two.host)
    eventually(lambda: silence_s(two, one) > SILENCE_S, 10.0)
    until = time.monotonic() + DETECTION_S
    one.put("/told/")
    show(
        "known by way of the third",
        seconds_of(lambda: eventually(lambda: "told" in two.get("/"), 5.0)),
    )
    seen = set()

    def is_over():
        for branch in branches:
            seen.update(branch.states().values())
        return time.monotonic() > until

    eventually(is_over, FAILED_S)
    assert seen <= {"alive", "suspect"}
    know_each_other(branches, FAILED_S)
    known.network.heal()
    begun = time.monotonic()
    eventually(lambda: silence_s(two, one) < SILENCE_S, HEALED_S)
    show("heard again after", time.monotonic() - begun)
    healed(branches)


def silence_s(observer, branch):
    """Return for how long a branch has not heard another one, which is not asked for that."""
    listed = observer.get("/branches/?details=1")
    assert isinstance(listed, list)
    (heard_s,) = [each["heard_s"] for each in listed if each["id"] == branch.name]
    assert isinstance(heard_s, int | float)
    return heard_s


# --- minutes ------------------------------------------------------------------------------------


def test_a_branch_that_stood_still_for_two_minutes_goes_on(site):
    branches = site.three()
    one, two, three = branches
    owned_by(two, "w1")
    pid = two.main_pid("foo", "w1")
    agree(branches)
    two.pause()
    until = time.monotonic() + STANDSTILL_S
    know([one, three], {"branch1": "alive", "branch2": "failed", "branch3": "alive"}, FAILED_S)
    for number in range(100):
        one.put(f"/app{number}/")
    eventually(lambda: time.monotonic() > until, STANDSTILL_S)
    two.wake()
    show("healed", seconds_of(lambda: healed(branches)))
    assert {branch.owner("foo", "w1") for branch in branches} == {"branch2"}
    assert copies(branches, "w1") == ["branch2"]
    assert two.main_pid("foo", "w1") == pid
    assert two.get("/") == one.get("/")
    eventually(lambda: "branch.stalled" in two.log.read_text(), 10.0)
    eventually(lambda: "branch.acts" in two.log.read_text(), 10.0)
