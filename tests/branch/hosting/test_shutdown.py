"""The end of a machine's workers, and its farewell to the other branches."""

import signal
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import zmq

from cyme.branch.cluster_memory import ClusterMemory, LastLife
from cyme.branch.directory import BranchDirectory
from cyme.branch.hosting import farewell, shutdown, supervision
from cyme.branch.settings import Settings
from cyme.errors import OwnerUnreachable, StartupError
from tests.client.scripts import fake_time
from tests.doubles import double


def test_the_workers_that_outlast_the_shutdown_are_named(state, tmp_path, monkeypatch):
    directory = BranchDirectory(tmp_path / "branch")
    directory.open()
    directory.close()
    for name in ("ended", "stuck"):
        (directory.path / "workers" / name).mkdir(parents=True)
    processes = double(shutdown.Processes, is_alive=lambda name: name == "stuck")
    workers = double(shutdown.KnownWorkers, leaving=lambda it: [it.name], find=lambda _: None)
    monkeypatch.setattr(shutdown, "Processes", lambda: processes)
    monkeypatch.setattr(shutdown, "KnownWorkers", lambda *_: workers)
    monkeypatch.setattr(signal, "signal", lambda _number, handler: handler())
    fake_time(monkeypatch, shutdown)
    with pytest.raises(StartupError, match=r"These workers have not ended: stuck\.$"):
        shutdown.shutdown.main(["-D", str(directory.path)], standalone_mode=False)


def test_a_branch_waits_for_its_workers_only_until_their_timeouts(monkeypatch, caplog):
    def stop_workers(timeout_s):
        assert timeout_s > 0
        clock.advance(timeout_s)
        return False

    clock = fake_time(monkeypatch, supervision)
    supervisor = double(
        supervision.Supervisor,
        stop_workers=stop_workers,
        soft_shutdown_s=float,
        running=lambda: ["w1"],
    )
    assert supervision._stop_workers(supervisor, Settings(stop_timeout_s=60.0)) is False
    assert "not all workers ended within" in caplog.text


class Dealer:
    """A socket of ZeroMQ that gets an answer at once, or never."""

    def __init__(self, clock):
        self.endpoints = []
        self.connect = self.endpoints.append
        self.gets_answer = True
        self._clock = clock

    def poll(self, timeout_ms, _events=zmq.POLLIN):
        self._clock.advance(timeout_ms / 1000)
        return self.gets_answer

    def setsockopt(self, *_):
        pass

    send_multipart = close = setsockopt


@pytest.fixture
def dealer(monkeypatch):
    dealer = Dealer(fake_time(monkeypatch, farewell))
    monkeypatch.setattr(
        zmq, "Context", lambda: nullcontext(SimpleNamespace(socket=lambda _: dealer))
    )
    return dealer


def remember(directory, gone):
    secret = directory / "cyme.secret"
    secret.touch(mode=0o600)
    secret.write_text("s" * 43)
    memory = ClusterMemory(directory)
    memory.begin_life(
        LastLife(branch="m1", cluster="default", nonce="ab" * 8, secret_file=str(secret))
    )
    memory.keep_branches({"tcp://m2": "m2", "tcp://m3": "m3"}, gone)


def test_the_farewell_goes_to_the_branches_that_still_count(tmp_path, dealer):
    remember(tmp_path, gone=["m3"])
    farewell.say_farewell(tmp_path)
    assert dealer.endpoints == ["tcp://m2"]


def test_only_a_branch_that_knew_others_needs_a_confirmation(tmp_path, dealer):
    dealer.gets_answer = False
    remember(tmp_path, gone=["m2", "m3"])
    farewell.say_farewell(tmp_path)
    remember(tmp_path, gone=[])
    with pytest.raises(OwnerUnreachable, match="No other branch has confirmed"):
        farewell.say_farewell(tmp_path)
