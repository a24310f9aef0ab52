"""When a lone watch starts its hosting half, and why it may refuse."""

import os
from threading import get_native_id
from types import SimpleNamespace

import gevent
import pytest

from cyme.branch import hosting_start
from cyme.branch.hosting_start import HostingStart
from cyme.errors import AddressUnavailable, Conflict, Unavailable
from tests.branch.parts import announce, base_in
from tests.doubles import recorder


@pytest.fixture
def watch(tmp_path, monkeypatch):
    it = SimpleNamespace(base=base_in(tmp_path, watch=True), installed="1", imports=0)

    def load():
        it.imports += 1
        it.installed = it.installed_during_import or it.installed

    it.installed_during_import = None
    it.start = recorder(lambda half: None)
    monkeypatch.setattr(hosting_start, "build_version", lambda: "1")
    monkeypatch.setattr(hosting_start, "installed_version", lambda: it.installed)
    monkeypatch.setattr(hosting_start, "load_hosting", load)
    monkeypatch.setattr(hosting_start, "invalidate_caches", lambda: None)
    it.late = HostingStart(it.base, it.start)
    yield it
    it.late.stop(5.0)


def test_the_event_loop_runs_during_the_import(watch, monkeypatch):
    threads = []
    monkeypatch.setattr(hosting_start, "load_hosting", lambda: threads.append(get_native_id()))
    watch.late.start()
    watch.late.require()
    assert threads not in ([], [get_native_id()])


def test_an_upgrade_before_the_import_keeps_the_half_off(watch):
    watch.installed = "2"
    watch.late.start()
    with pytest.raises(Conflict, match="runs Cyme 1, but 2 is installed now"):
        watch.late.require()
    assert watch.imports == 0


def test_an_upgrade_during_the_import_keeps_it_off_for_good(watch):
    watch.installed_during_import = "2"
    watch.late.start()
    for _ in range(2):
        with pytest.raises(Conflict, match="Restart the watch"):
            watch.late.require()
        watch.installed, watch.installed_during_import = "1", None
    watch.start.assert_not_called()


def test_the_watch_goes_on_after_a_start_that_has_failed(watch):
    watch.start.side_effect = [AddressUnavailable("The port is in use."), None]
    watch.late.start()
    with pytest.raises(Unavailable, match=r"cannot start its supervisor\. The port is in use"):
        watch.late.require()
    watch.late.require()
    assert watch.start.call_count == 2


def test_the_half_is_not_started_in_the_greenlet_of_the_request(watch):
    starters = []
    watch.start.side_effect = lambda _half: starters.append(gevent.getcurrent())
    watch.late.start()
    watch.late.require()
    assert starters not in ([], [gevent.getcurrent()])


def test_a_request_does_not_wait_forever(watch, monkeypatch):
    monkeypatch.setattr(hosting_start, "START_TIMEOUT_S", 0.0)
    with pytest.raises(Unavailable, match="still starting its supervisor"):
        watch.late.require()


def test_an_instance_starts_the_half(watch, monkeypatch):
    monkeypatch.setattr(hosting_start, "records_need_hosting", lambda _records: True)
    watch.late._note_change([], True)
    watch.late._check()
    watch.start.assert_called_once()


def test_the_registry_is_read_again_only_after_a_change(watch, tmp_path, monkeypatch):
    looks = recorder(hosting_start.has_neighbour, wraps=hosting_start.has_neighbour)
    monkeypatch.setattr(hosting_start, "has_neighbour", looks)
    announce(tmp_path / "state", tmp_path, "b1")
    os.utime(tmp_path / "state" / "branches", (1, 1))
    watch.late._check()
    watch.late._check()
    assert (looks.call_count, watch.start.call_count) == (1, 0)
    announce(tmp_path / "state", tmp_path, "b2")
    watch.late._check()
    watch.start.assert_called_once()
