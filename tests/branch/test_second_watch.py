"""A watch serves beside the one that has its directory, and takes that over."""

import pytest

from cyme.branch import second_watch
from cyme.branch.directory import MUTES_FILE, BranchDirectory
from cyme.branch.second_watch import SecondWatch, may_wait
from cyme.branch.settings import Loaded, Settings
from cyme.client import Client, ClientError
from cyme.errors import DirectoryLocked
from cyme.values import replace
from tests.branch.running import Program, start_refused
from tests.waiting import eventually

TOKEN = "0123456789abcdef" * 2


@pytest.fixture
def first(tmp_path):
    directory = BranchDirectory(tmp_path / "volume")
    directory.open()
    yield directory
    directory.close()


@pytest.fixture
def settings(first):
    return Settings(watch=True, instance_dir=first.path, branch_id="first")


def test_only_a_watch_waits_and_only_for_a_watch_without_instances(first, settings):
    others = ({"watch": False}, {"database": "sqlite:///x"}, {"cluster_secret": first.path})
    assert not any(may_wait(replace(settings, **each)) for each in others)
    for is_watch in (False, True):
        first.note_kind(is_watch=is_watch)
        assert may_wait(settings) is is_watch
    (first.path / "workers" / "w1").mkdir(parents=True)
    assert not may_wait(settings)


def test_the_copies_end_with_a_change_of_the_tokens_or_with_the_first_watch(first, settings):
    second = SecondWatch(first.path)
    for end in (lambda: (first.path / "cluster-tokens.json").write_text("revoked"), first.close):
        (first.path / "cluster-tokens.json").write_text("valid")
        own = second.open(Loaded(settings)).settings
        assert (own.instance_dir / "cluster-tokens.json").read_text() == "valid"
        assert own.branch_id is None
        assert not second.is_outdated()
        end()
        assert second.is_outdated()
        second.close()
        assert not own.instance_dir.exists()


def test_each_waiting_watch_has_its_own_directory(first, settings, monkeypatch):
    monkeypatch.setattr(second_watch, "WAITING_WATCHES_MAX", 2)
    watches = [SecondWatch(first.path) for _ in range(2)]
    assert len({each.open(Loaded(settings)).settings.instance_dir for each in watches}) == 2
    with pytest.raises(DirectoryLocked, match="2 watches wait"):
        SecondWatch(first.path).open(Loaded(settings))
    for each in watches:
        each.close()


@pytest.mark.processes
@pytest.mark.long
def test_a_second_watch_serves_and_takes_the_directory_over(program, home):
    options = ("--watch", "--require-token", "--cluster", home.name)
    program.start(*options, "-i", "first")
    old = Client(f"http://127.0.0.1:{program.port}", token=program.admin_token)
    old.add("kept")
    ann = old.cluster_tokens.add("ann", "viewer").token
    bob = old.cluster_tokens.add("bob", "viewer").token
    start_refused(home, 4, "runs on the directory")

    second = Program(home)
    second.output = home / "second.log"
    try:
        second.start(*options, "-i", "first", variables={"CYME_APP_TOKEN": f"kept:viewer:{TOKEN}"})
        assert second.get("/readyz") == 200
        assert second.get("/", ann) == 200
        assert second.get("/kept/", program.admin_token) == 404
        old.cluster_tokens.revoke("ann")
        eventually(lambda: second.get("/", ann) == 401)
        new = Client(f"http://127.0.0.1:{second.port}", token=program.admin_token)
        new.cluster_tokens.revoke("bob")
        cat = new.cluster_tokens.add("cat", "viewer").token
        changes = (
            lambda: new.mutes.add("no-consumer"),
            lambda: new.alert_targets.set("chat", "http://127.0.0.1:9/"),
            lambda: new.add("lost"),
            lambda: new.apps.get("watched").schedules.add("lost", task="shop.add", every=60),
        )
        for change in changes:
            with pytest.raises(ClientError, match="waits to take over"):
                change()
        assert program.stop() == 0
        eventually(lambda: second.get("/kept/", TOKEN) == 200, 60)
        assert (second.get("/", bob), second.get("/", cat)) == (401, 200)
        assert second.get("/watched/", TOKEN) == 403
        assert [each.name for each in (second.directory / "waiting").rglob("*")] == ["0.lock"]
        assert second.stop() == 0
        assert "Traceback" not in second.text
    finally:
        second.clean_up()


def test_a_copy_of_the_mutes_does_not_make_the_second_watch_start_again(first, settings):
    (first.path / MUTES_FILE).write_text("[]")
    second = SecondWatch(first.path)
    own = second.open(Loaded(settings)).settings
    assert (own.instance_dir / MUTES_FILE).read_text() == "[]"
    assert not second.is_outdated()
    second.close()
