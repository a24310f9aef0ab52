"""The directory of a branch that does not run."""

import signal
import sqlite3
import subprocess
from contextlib import closing
from functools import partial
from pathlib import Path

import gevent
import pytest

from cyme.branch.directory import (
    CANCELLED_TASKS_FILE,
    DATABASE_FILE,
    WORKERS_DIR,
    BranchDirectory,
    database_url,
)
from cyme.branch.in_process import InProcess
from cyme.branch.offline import open_directory
from cyme.brokers.embedded.broker import EmbeddedBroker
from cyme.cli.root import run
from cyme.client import Client, NotFound, NotSupported, Timeout, Unavailable
from cyme.client.messages import Deadline, Request
from cyme.errors import DatabaseUnusable, DirectoryUnusable
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.hosting.supervisor.celery_multi.worker_files import remember
from cyme.store.database.store import Database

pytestmark = pytest.mark.processes


@pytest.fixture
def directory(tmp_path, monkeypatch):
    """Return the directory of a branch that ran once."""
    monkeypatch.setenv("CYME_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("CYME_BROKER", "redis://:s3cret@host/1")
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "instances"
    files = BranchDirectory(path)
    files.open()
    files.branch_id("b1")
    files.close()
    database = Database(database_url(path), branch_id="b1", backup_dir=path / "backups")
    database.open()
    database.close(5.0)
    return path


def test_why_something_is_stuck_is_for_a_branch_that_runs(directory):
    with open_directory() as client, pytest.raises(NotSupported, match="Start the branch"):
        client.why()


def test_keeps_what_was_written(directory):
    with open_directory() as client:
        assert repr(client) == "<Client: the directory of branch 'b1'>"
        client.add("foo").instances.add("w1", workdir="/srv")
    with open_directory(directory, broker="redis://other/1") as client:
        assert client["foo"].info.broker.password == "s3cret"
        assert client.add("bar").info.broker.hostname == "other"
        worker = client.instances["w1"]
        assert (worker.workdir, worker.branch) == ("/srv", "b1")
        assert (client.branches, client.cluster().fenced) == (["b1"], True)
        assert [event.kind for event in client.events()] == ["app.created"]


def test_a_deploy_waits_in_the_directory_until_the_branch_runs(directory, capsys):
    with open_directory(directory) as client:
        client.add("shop", workdir="/srv/42").instances.add("w1")
    assert run(["-L", "-D", str(directory), "deploy", "shop", "workdir=/srv/43"]) == 0
    assert "The release continues when the branch runs." in capsys.readouterr().err
    with open_directory(directory) as client:
        assert client["shop"].releases.get(1).state == "checking"
        assert client["shop"].workdir == "/srv/42"
    assert run(["-L", "-D", str(directory), "rollback", "shop"]) == 0
    with open_directory(directory) as client:
        assert client["shop"].releases.get(1).state == "reverting"


def test_a_branch_that_does_not_run_has_left_and_takes_instances_all_the_same(directory):
    with open_directory(directory) as client:
        assert (client.branch("b1").state, client.branch("b1").url) == ("left", None)
        [member] = client.cluster().branches
        assert member.state == "left"
        app = client.add("foo")
        assert app.instances.add("w1", branch="b1").pinned
        assert app.instances.add("w2").branch == "b1"
        with pytest.raises(NotFound, match="no branch named 'b2'"):
            app.instances.add("w3", branch="b2")
        with open_directory(directory) as reader:
            assert reader.branch("b1").state == "alive", "somebody holds its lock"
            assert reader.instances["w1"].state == "unknown"


def test_a_worker_is_reported_to_be_there_only_if_it_is(directory):
    worker_dir = directory / WORKERS_DIR / "w1"
    worker_dir.mkdir(parents=True)
    with open_directory(directory) as client, subprocess.Popen(["sleep", "60"]) as process:
        try:
            app = client.add("foo")
            known = Processes().identify(process.pid)
            assert known is not None
            remember(worker_dir, known)
            w1, w2 = app.instances.add("w1"), app.instances.add("w2", wait_s=5)
            w1.wait("unknown", timeout_s=5)
            assert w1.pids == (process.pid,)
            assert "its worker runs unsupervised" in w1.reason
            assert (w2.state, w2.pids) == ("stopped", ())
            assert w2.reason == "its branch does not run, and neither does its worker"
        finally:
            process.kill()
        process.wait()
        gone = app.instances["w1"]
        assert (gone.state, gone.pids) == ("stopped", ())


def test_the_worker_of_an_instance_that_is_deleted_ends(directory):
    """The branch may never start again."""
    workers = directory / WORKERS_DIR
    with (
        open_directory(directory) as client,
        subprocess.Popen(["sleep", "60"]) as deleted,
        subprocess.Popen(["sleep", "60"]) as other,
    ):
        try:
            app = client.add("foo")
            for name, process in (("w1", deleted), ("w2", other)):
                app.instances.add(name)
                (workers / name).mkdir(parents=True)
                known = Processes().identify(process.pid)
                assert known is not None
                remember(workers / name, known)
            app.instances["w1"].delete()
            assert deleted.wait(10) == -signal.SIGTERM
            assert other.poll() is None
        finally:
            deleted.kill()
            other.kill()


def test_what_needs_the_branch_is_refused_at_once(directory):
    with open_directory(directory) as client:
        app = client.add("foo")
        app.queues.add("q")
        worker = app.instances.add("w1", queues=["q"])
        send = partial(app.queue_url, "q", "http://host/")
        for action in (worker.restart, send, app.task("u").state):
            with pytest.raises(Unavailable, match=r"Start it with cyme-branch"):
                action()
        with pytest.raises(Unavailable):
            client.branch("b1").drain()


def test_a_task_that_is_cancelled_is_known_to_workers_that_start_later(directory):
    with open_directory(directory) as client:
        client.add("foo")
        client.cancel("u1")
    assert (directory / CANCELLED_TASKS_FILE).read_text().endswith(" u1\n")


def test_only_one_writes_and_the_others_read_a_copy(directory):
    with open_directory(directory) as client, open_directory(directory) as reader:
        client.add("foo")
        assert reader.all() == []
        with pytest.raises(NotSupported, match="Nothing can be written"):
            reader.add("bar")
        with open_directory(directory) as later:
            assert later["foo"].name == "foo"
            copies = list(Path("/tmp").glob("cyme-*/cyme.sqlite"))
            assert copies
    with open_directory(directory) as client:
        client.delete("foo")


def test_no_branch_or_no_records_are_reported_and_nothing_is_made(directory, tmp_path):
    with pytest.raises(DirectoryUnusable, match="is not the directory of a branch"):
        open_directory(tmp_path / "nowhere")
    assert not (tmp_path / "nowhere").exists()
    (directory / DATABASE_FILE).unlink()
    with pytest.raises(DatabaseUnusable, match="CYME_DB"):
        open_directory(directory)
    assert not (directory / DATABASE_FILE).exists()
    BranchDirectory(directory).open()


def test_records_that_cannot_be_read_are_reported(directory):
    files = BranchDirectory(directory)
    files.open()
    try:
        (directory / DATABASE_FILE).write_bytes(b"no database" * 100)
        with pytest.raises(DatabaseUnusable, match="cannot be read"):
            open_directory(directory)
    finally:
        files.close()


def test_new_apps_get_the_embedded_broker_that_the_branch_will_start(
    directory, tmp_path, monkeypatch
):
    monkeypatch.delenv("CYME_BROKER")
    with open_directory(directory) as client:
        url = client.add("foo").info.broker
    reserved = EmbeddedBroker(tmp_path / "state", "default").reserve(5.0)
    assert reserved is not None
    assert (reserved.port, reserved.password) == (url.port, url.password)
    with closing(sqlite3.connect(directory / DATABASE_FILE)) as database:
        assert (reserved.url,) in database.execute("SELECT url FROM cyme_broker").fetchall()


def test_an_answer_that_takes_too_long_is_given_up():
    def slow(environ, start_response):
        gevent.sleep(30)
        return []

    way = InProcess(slow, token="t", name="here", may_write=True, on_close=lambda: None)
    with pytest.raises(Timeout, match=r"here did not answer GET / within 0.1 s"):
        Client(transport=way, timeout_s=0.1).all()
    with pytest.raises(Timeout):
        way.open(Request("GET", "/"), Deadline(0.1))


def test_a_directory_does_not_know_since_when_its_branch_has_its_state(directory):
    with open_directory(directory) as client:
        assert client.branch("b1").since is None
        assert [each.since for each in client.cluster().branches] == [None]
