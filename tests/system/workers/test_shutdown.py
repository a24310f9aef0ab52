"""``cyme-branch shutdown`` with a real worker. ``cluster/test_guest.py`` runs it under systemd."""

import subprocess
import sys
from contextlib import contextmanager

import pytest

from cyme.brokers.embedded.broker import EmbeddedBroker
from cyme.brokers.embedded.service import EmbeddedState
from tests.system.branches import clean_environment
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.redis, pytest.mark.timeout(180)]


@contextmanager
def shutting_down(room):
    places = ("-D", room / "branch1", "--state-dir", room / "state")
    with subprocess.Popen(
        [sys.executable, "-m", "cyme", "shutdown", *places],
        env=clean_environment(room),
        stdout=subprocess.PIPE,
        text=True,
    ) as command:
        try:
            yield command
        finally:
            command.kill()


@pytest.fixture
def busy(open_post):
    """Return a post office whose worker runs a task until the file ``parcel`` exists."""
    office = open_post()
    office.send("sort", "parcel")
    eventually(lambda: office.runs("sort"))
    return office


@pytest.mark.parametrize("fate", ["runs", soak("is dead"), soak("dies meanwhile")])
def test_a_task_finishes_before_the_embedded_broker_stops(busy, room, fate):
    broker = EmbeddedBroker(room / "state", "default")
    if fate == "is dead":
        busy.branch.kill()
    with shutting_down(room) as command:
        if fate != "is dead":
            assert "The branch stops" in command.stdout.readline()
            eventually(lambda: "stopping all workers" in busy.branch.log.read_text())
        if fate == "dies meanwhile":
            busy.branch.kill()
        if fate != "runs":
            assert "finish their tasks: w1" in command.stdout.readline()
        assert broker.status().state is EmbeddedState.RUNNING
        (room / "parcel").touch()
        assert command.wait(60) == 0
    assert busy.runs("sorted") == ["parcel"]
    assert broker.status().state is EmbeddedState.STOPPED
    eventually(lambda: not busy.branch.worker_processes())


@pytest.mark.soak
def test_term_makes_the_workers_drop_their_tasks(busy, room):
    with shutting_down(room) as command:
        command.stdout.readline()
        command.terminate()
        assert command.wait(90) == 0
        assert "drop their tasks: w1" in command.stdout.read()
    assert busy.runs("sorted") == []
    eventually(lambda: not busy.branch.worker_processes())


def test_a_machine_without_a_branch_stays_as_it_is(room):
    with shutting_down(room) as command:
        assert command.wait(60) == 0
    assert list(room.iterdir()) == []
