import subprocess
import sys
import time

import pytest

from tests.hosting.cluster.sockets.ground import SECRET, Watch
from tests.hosting.cluster.sockets.hostile_program import LAST, MESSAGES, PARTS
from tests.waiting import eventually

GROWN_MIB_MAX = 50.0
BUSY_S_MAX = 0.25


def _endures(branch, cluster, kind):
    """Let a program do its action at a branch, and see that the branch stays as it is."""
    program = [sys.executable, "-m", "tests.hosting.cluster.sockets.hostile_program"]
    with Watch() as watch:
        attack = subprocess.Popen(
            [*program, branch.links.calls_at, SECRET.decode(), cluster, kind],
        )
        try:
            assert attack.wait(60) == 0
        finally:
            attack.kill()
    assert watch.grown_mib < GROWN_MIB_MAX
    assert watch.busy_s < BUSY_S_MAX


def _still_serves(branch, other):
    other.links.send(branch.links.calls_at, [b"ping", b"still there"])
    eventually(lambda: [b"pong", b"still there"] in other.inlet.messages)


@pytest.mark.long
@pytest.mark.slow
def test_a_frame_of_100_mib_is_not_taken(branches, cluster):
    branch, other = branches(), branches()
    _endures(branch, cluster, "giant")
    assert not branch.inlet.messages
    _still_serves(branch, other)


def test_a_message_of_very_many_frames_is_thrown_away(branches, cluster, caplog):
    branch, other = branches(), branches()
    _endures(branch, cluster, "parts")
    assert branch.links.traffic.oversized == 1
    assert branch.inlet.messages == [LAST]
    assert f"{PARTS + 1} frames" in caplog.text
    _still_serves(branch, other)


@pytest.mark.long
def test_a_flood_leaves_the_hub_to_others(branches, cluster):
    branch, other = branches(), branches()
    _endures(branch, cluster, "flood")
    assert branch.links.traffic.received == MESSAGES + 1
    _still_serves(branch, other)


@pytest.mark.long
def test_a_slow_inlet_leaves_the_hub_to_others(branches, monkeypatch):
    slow, other = branches(), branches()
    taken = 0

    def take(link, frames):
        nonlocal taken
        until = time.thread_time() + 0.02
        while time.thread_time() < until:
            pass
        taken += 1

    monkeypatch.setattr(slow.inlet, "on_directed", take)
    for _ in range(40):
        other.links.send(slow.links.calls_at, [b"work"])
    with Watch() as watch:
        eventually(lambda: taken == 40)
    assert watch.busy_s < BUSY_S_MAX
