"""A worker knows the release of its code where its surroundings tell it."""

import pytest

from cyme.inside.worker import release
from cyme.inside.worker.release import PLATFORMS, install, release_of

COMMIT = "4b825dc642cb6eb9a060e54bf8d69288fbee4904"


@pytest.fixture(autouse=True)
def _nothing_told(monkeypatch):
    for name in ("CYME_RELEASE", "SENTRY_RELEASE", *PLATFORMS):
        monkeypatch.delenv(name, raising=False)


def checkout(place, files):
    for name, text in files.items():
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        (place / name).write_text(text + "\n")


@pytest.mark.parametrize(
    "files",
    [
        {".git/HEAD": COMMIT},
        {".git/HEAD": "ref: refs/heads/main", ".git/refs/heads/main": COMMIT},
        {".git/HEAD": "ref: refs/heads/main", ".git/packed-refs": f"{COMMIT} refs/heads/main"},
        {
            ".git": "gitdir: elsewhere/one",
            "elsewhere/one/HEAD": "ref: refs/heads/one",
            "elsewhere/one/commondir": "..",
            "elsewhere/refs/heads/one": COMMIT,
        },
    ],
    ids=["detached", "branch", "packed", "work tree"],
)
def test_it_is_the_commit_that_is_checked_out(tmp_path, files):
    checkout(tmp_path, files)
    (tmp_path / "shop").mkdir()
    assert release_of(tmp_path / "shop") == COMMIT


def test_what_the_environment_says_counts(tmp_path, monkeypatch):
    assert release_of(tmp_path) == ""
    monkeypatch.setenv("K_REVISION", "shop-00042-abc")
    assert release_of(tmp_path) == "shop-00042-abc"
    monkeypatch.setenv("SOURCE_VERSION", "v7")
    assert release_of(tmp_path) == "v7"
    checkout(tmp_path, {".git/HEAD": "ref: refs/heads/new"})
    assert release_of(tmp_path) == "v7", "nothing is committed yet"
    monkeypatch.setenv("SENTRY_RELEASE", "shop@1.4")
    assert release_of(tmp_path) == "shop@1.4"
    monkeypatch.setenv("CYME_RELEASE", "v42")
    assert release_of(tmp_path) == "v42"


def test_the_heartbeats_carry_it(worker, monkeypatch):
    monkeypatch.setattr(release, "SOFTWARE_INFO", info := {})
    monkeypatch.setenv("CYME_RELEASE", "v42")
    worker.install(install)
    assert info == {"release": "v42"}
    assert worker.points.release == "v42"


def test_another_packed_branch_is_not_taken_for_the_own(tmp_path):
    packed = f"{'0' * 40} refs/heads/fix\n{COMMIT} refs/heads/main"
    checkout(tmp_path, {".git/HEAD": "ref: refs/heads/main", ".git/packed-refs": packed})
    assert release_of(tmp_path) == COMMIT
