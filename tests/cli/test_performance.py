"""``cyme rank``, ``cyme describe task NAME`` and the last lines of a deploy."""

import json

import pytest

from cyme.cli import releases
from cyme.client.replies.releases import ReleaseInfo
from cyme.models.records import ReleaseState
from cyme.values import replace
from cyme.watching.performance.runs import Run, Series
from cyme.watching.tasks.performance import Ranking
from tests.watching.history.tasks import writer

M = 1024**2
ODD = "shop/export [v2]"


@pytest.fixture(autouse=True)
def _runs(branch, url, tmp_path):
    """Release 1 has slowed one task down. A pool of greenlets runs the other."""
    branch.admin.apps.put("shop", {})
    now, history = branch.clock.wall(), branch.service.telemetry.history
    runs = [
        Run(
            Series("shop", ODD, release),
            f"u{release}{n}",
            now,
            False,
            False,
            0.1,
            run_s,
            0.01,
            M,
            0,
        )
        for release, run_s in ((0, 0.1), (1, 0.9))
        for n in range(6)
    ]
    runs.append(Run(Series("shop", "mail", 1), "m", now, has_failed=True, run_s=2.0))
    history.writer = writer(tmp_path)
    history.writer.write([], now, runs=runs)
    history.start()


@pytest.fixture
def deployed(branch, cli, monkeypatch):
    """What a deploy prints that succeeds at once."""

    def follow(_session, release, _step_s):
        done = replace(branch.records.release("shop"), state=ReleaseState.DONE)
        branch.records.apply([replace(done, stamp=branch.records.next_stamp())])
        return ReleaseInfo({**release, "state": "done", "ended_at": release.created_at})

    monkeypatch.setattr(releases, "follow", follow)
    return cli("deploy shop")


def test_a_deploy_ends_with_the_tasks_that_it_has_slowed_down(deployed):
    last_line = deployed.err.splitlines()[-1]
    assert last_line.endswith(f"Since release 1, {ODD} takes 900 ms instead of 100 ms.")


def test_the_ranking_leaves_unknown_figures_empty(cli):
    assert [line.split()[-8:] for line in cli("rank --last hour").lines] == [
        ["RUNS", "FAILED", "TIME", "RUN", "CPU", "PEAK", "KEEPS", "CHANGE"],
        ["12", "0", "75%", "500ms", "10ms", "1.0M", "0B", "-"],
        ["1", "1", "25%", "2.00s", "-", "-", "-", "-"],
    ]
    assert "--limit 2 shows 1 more" in cli("rank --limit 1").err
    assert json.loads(cli("rank -o json").out)["items"][1]["cpu_s"] is None


@pytest.mark.usefixtures("deployed")
def test_a_name_is_described_with_its_releases_and_its_slowest_runs(cli):
    out = cli("describe", f"task/{ODD}", "--last", "week").out
    assert "12 runs, 0 failed, 0 retried" in out
    assert "before the first" in out
    assert out.partition("slowest runs\n")[2].startswith("  u15  900ms")
    assert "unknown" in cli("describe task mail").out


def test_a_word_that_is_neither_an_id_nor_a_name_is_not_found(cli):
    assert "There is no task named 'mial'" in cli("describe task mial", code=3).err
    assert "None of that name has ended within a week" in cli("describe task a.mial", code=3).err


def test_other_hours_are_refused(branch):
    reply = branch.client.simulate_get("/cluster/performance/?hours=6")
    assert reply.json["errors"] == [{"parameter": "hours", "detail": "must be one of 1, 24, 168"}]


def test_an_empty_ranking_is_no_proof_while_a_branch_is_missing(branch, cli, monkeypatch):
    ranking = Ranking(since=0, names=[], missing=["old"])
    monkeypatch.setattr(branch.service.performance, "ranking", lambda *_: ranking)
    printed = cli("rank").err
    assert "lack the part of old" in printed
    assert "No task has ended" not in printed
