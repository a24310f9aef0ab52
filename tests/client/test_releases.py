"""The client's waits for a plan, a bundle, a release and a verdict."""

import pytest

from cyme.client import ConnectionFailed, ReleaseFailed, Timeout, bundles, plans, releases
from cyme.client.packing import packed
from tests.client.scripts import Script, fake_time

OPEN = {"number": 7, "state": "first", "reason": "w1 starts", "ended_at": None}
ENDED = OPEN | {"ended_at": "2026-01-01T00:00:00Z"}
RUNNING = {"state": "running", "branch": "b1"}
AWAY = ConnectionFailed("It is away.")


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    fake_time(monkeypatch, releases)


@pytest.fixture
def source(tmp_path):
    (tmp_path / "shop.py").touch()
    return tmp_path


def test_a_wait_outlasts_the_restart_of_a_branch():
    release = Script(OPEN, AWAY, ENDED | {"state": "done"}).app.releases.get(7)
    assert release.wait().state == "done"


@pytest.mark.parametrize(
    ("answer", "error", "text"),
    [
        (OPEN, Timeout, "Release 7 is still first: w1 starts"),
        (AWAY, ConnectionFailed, "It is away"),
        (ENDED | {"state": "reverted", "reason": "w1 died"}, ReleaseFailed, "w1 died"),
    ],
)
def test_a_wait_says_why_the_release_is_not_done(answer, error, text):
    release = Script(OPEN, answer).app.releases.get(7)
    with pytest.raises(error, match=text):
        release.wait(timeout_s=2.0)


def test_a_wait_for_a_verdict_ends_if_no_branch_returns():
    with pytest.raises(ConnectionFailed):
        Script(AWAY).app.releases.verdict("v2", timeout_s=2.0)


def test_a_plan_is_not_waited_for_forever(monkeypatch):
    monkeypatch.setattr(plans, "PLANNING_S", -1.0)
    with pytest.raises(Timeout, match="Branch b1 still makes the plan"):
        Script(RUNNING).app.releases.plan({})


def test_a_bundle_is_not_waited_for_forever(source, monkeypatch):
    monkeypatch.setattr(bundles, "RESOLUTION_S", -1.0)
    with packed(source) as project, pytest.raises(Timeout, match="b1 still resolves"):
        Script(RUNNING).app.releases.make_bundle(project, {})


@pytest.mark.parametrize(
    ("log", "text"),
    [
        ("", "Nothing was deployed. Branch b1 reports: No room."),
        (
            "cc failed",
            "No worker has restarted. The build failed on branch b1: No room.\ncc failed",
        ),
    ],
)
def test_a_project_without_a_bundle_starts_no_release(source, log, text):
    failed = {"state": "failed", "branch": "b1", "bundle": None, "detail": "No room.", "log": log}
    script = Script({"is_complete": True}, failed)
    with pytest.raises(ReleaseFailed) as raised:
        script.app.releases.ship(source, include=())
    assert raised.value.detail == text
    assert str(script.requests[-1]) == "POST /shop/bundles/"
