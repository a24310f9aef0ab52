"""How a branch is connected to its cluster; its sockets and its driver are doubles."""

import pytest

from cyme.branch.cluster_memory import LastLife
from cyme.branch.hosting import cluster_setup
from cyme.branch.hosting.certificates import hosts_of
from cyme.branch.hosting.cluster_setup import ClusterSetup
from cyme.branch.hosting.half import HostingHalf
from cyme.branch.settings import Address, Loaded, Settings
from cyme.errors import DuplicateBranch, SettingsError
from cyme.hosting.cluster.sockets.links import ZmqLinks
from cyme.models.branches import BranchInfo
from cyme.peers.peers import Peers
from tests.branch.parts import base_in
from tests.doubles import double, recorder
from tests.support import FakeMembers


@pytest.fixture
def set_up(tmp_path, monkeypatch):
    links = double(ZmqLinks, calls_at="tcp://127.0.0.1:1", heartbeats_at="tcp://127.0.0.1:2")
    monkeypatch.setattr(cluster_setup, "ZmqLinks", lambda *_, **__: links)
    for name in ("Driver", "ClusterMembers", "Lookout", "ThreadPool"):
        monkeypatch.setattr(cluster_setup, name, recorder(getattr(cluster_setup, name)))

    def set_up(logfile=None, **settings):
        base = base_in(tmp_path, **settings)
        base.memory.begin_life(
            LastLife(branch="b1", cluster="default", nonce="ab" * 8, secret_file="")
        )
        info = BranchInfo(id="b1", port=8443, logfile=logfile)
        return ClusterSetup(base, info, Peers(FakeMembers(info), "b1"), pytest.fail)

    return set_up


def test_other_machines_are_not_let_in_without_a_secret():
    with pytest.raises(SettingsError, match="anyone who joins a cluster can run code"):
        HostingHalf.prepare(Loaded(Settings(bind=Address("192.0.2.1", 7700))))


def test_a_description_that_others_would_refuse_stops_the_start(set_up):
    with pytest.raises(SettingsError, match="Shorten the path of the log"):
        set_up(logfile="/" + "x" * 100_000)


def test_a_duplicate_id_ends_the_join(set_up):
    cluster = set_up()
    cluster.driver.wait_joined.return_value = "Another b1 is alive."
    with pytest.raises(DuplicateBranch, match="Another b1 is alive"):
        cluster.wait_joined()


@pytest.mark.parametrize(("auto_tls", "guessed"), [(True, ["m2.example:8443"]), (False, [])])
def test_apis_are_guessed_only_with_tls_and_on_other_machines(set_up, auto_tls, guessed):
    set_up(auto_tls=auto_tls, join=("m2.example:7700", "127.0.0.1:7702"))
    assert cluster_setup.Lookout.call_args.kwargs["guessed"] == guessed


@pytest.mark.parametrize(
    ("settings", "current", "warning"),
    [
        ({}, None, ""),
        ({"cluster_address": "a.example"}, "a.example:8443", "leads only to branches that serve"),
        ({"cluster_address": "a.example", "auto_tls": True}, "a.example:8443", ""),
        ({"cluster_address": "a.example", "auto_tls": True}, "b.example:8443", "is b.example:8443"),
    ],
)
def test_an_address_without_an_effect_gets_a_warning(set_up, settings, current, warning):
    cluster = set_up(**settings)
    cluster.address.load(current)
    assert warning in cluster.address_warning()
    assert bool(cluster.address_warning()) is bool(warning)


def test_a_new_machine_inherits_only_the_settings_that_are_set(set_up):
    assert set_up(auto_tls=True).credentials().settings == {"cluster": "default"}


@pytest.mark.parametrize("is_watch", [True, False])
def test_only_a_lone_watch_does_not_wait_for_others(set_up, is_watch):
    set_up(watch=is_watch)
    assert cluster_setup.Driver.call_args.args[0].is_alone is is_watch


def test_a_certificate_names_no_wildcard():
    hosts = hosts_of(Settings(allowed_hosts=("*", "ops.example")), "0.0.0.0", "ipc:///calls")
    assert {"ops.example", "localhost"} <= set(hosts)
    assert not {"*", "0.0.0.0", None} & set(hosts)
