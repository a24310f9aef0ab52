"""Earlier workers are listed, described and ended with the command."""

import pytest

from cyme.cli.exits import Exit
from cyme.models.workers import EarlierWorker, FinishingTask
from tests.support import WALL_S


@pytest.fixture(autouse=True)
def earlier(branch, url):
    branch.client.simulate_put("/shop/instances/w1/")
    branch.client.simulate_put("/shop/instances/w2/")
    usual = {"instance": "w1", "app": "shop", "branch": "branch1", "since": WALL_S}
    task = FinishingTask("u1", "shop.hang", WALL_S - 60)
    branch.supervisor.earlier = [
        EarlierWorker(**usual, pid=7, memory_bytes=90 * 2**20, task_count=1, tasks=(task,)),
        EarlierWorker(**usual, pid=8, is_ending=True),
    ]


def test_they_are_listed_and_described_with_their_tasks(cli):
    head, first, second = (line.split() for line in cli("get earlier-workers").lines)
    assert head[:4] == ["INSTANCE", "PID", "BRANCH", "STATE"]
    assert (first[:4], first[-1]) == (["w1", "7", "branch1", "finishing"], "shop.hang")
    assert second[:4] == ["w1", "8", "branch1", "ending"]
    assert "w1" not in cli("get earlier-workers w2").out
    described = cli("describe instance w1").out
    assert "'cyme delete earlier-workers w1' ends them" in described
    assert ["7", "u1", "shop.hang"] in [line.split()[:3] for line in described.splitlines()]
    assert "earlier workers (" not in cli("describe instance w2").out


def test_one_or_all_of_an_instance_are_ended(cli, branch):
    ran = cli("delete earlier-worker w1 7")
    assert "The earlier worker 7 of w1 ends and drops 1 task." in ran.out + ran.err
    assert branch.supervisor.ended == [("w1", 7)]
    cli("delete earlier-workers w1")
    assert branch.supervisor.ended[1:] == [("w1", 7), ("w1", 8)]


@pytest.mark.parametrize(
    ("words", "code"),
    [("w1 9", Exit.NOT_FOUND), ("w2 7", Exit.NOT_FOUND), ("w9", Exit.NOT_FOUND), ("w2", 0),
     ("w1 w2", Exit.USAGE), ("--all", Exit.USAGE)],
)  # fmt: skip
def test_nothing_else_is_ended(cli, branch, words, code):
    cli(f"delete earlier-workers {words}", code=code)
    assert branch.supervisor.ended == []
