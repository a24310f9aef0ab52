"""``cyme-branch join``, for a new machine, a member, and one that is shut out."""

import socket
from contextlib import nullcontext

import pytest

from cyme.base.text.invitations import Guest, Invitation
from cyme.branch.directory import SECRET_FILE
from cyme.branch.hosting.setup import admission, commands, rejoining
from cyme.branch.hosting.setup.admission import Admission, ask_to_join
from cyme.branch.hosting.setup.machine import Machine
from cyme.branch.settings import Settings
from cyme.client.addresses import address_of
from cyme.client.calls import Calls
from cyme.client.pinning import Pinned
from cyme.errors import StartupError
from cyme.hosting.cluster.authority import Authority
from tests.client.scripts import Script

SECRET = b"n" * 43


def join(fingerprint="ab" * 32):
    token = Invitation(Guest.MACHINE, ("127.0.0.1:1",), fingerprint, "cyme_j_secret").token
    return "join", token, "--advertise", "127.0.0.1"


def keyring():
    return Machine.find({}, None, may_install=False).keyring()


@pytest.fixture(autouse=True)
def earlier(computer, monkeypatch):
    """The earlier authorities that the cluster shows. It admits every machine."""

    def pinned(urls, _fingerprint):
        return nullcontext(Pinned(address_of(urls[0]), "", Calls(computer), tuple(earlier)))

    earlier = []
    for module in (commands, rejoining):
        monkeypatch.setattr(module, "pinned", pinned)
        monkeypatch.setattr(module, "ask_to_join", lambda *_: Admission(SECRET, {}, {}))
    return earlier


def test_a_new_machine_gets_the_secret(computer):
    assert "This machine has joined the cluster, at" in computer.run(*join())[1]
    assert (computer.directory / SECRET_FILE).read_bytes() == SECRET


def test_a_new_machine_that_meets_nobody_is_removed_again(computer):
    computer.meet()
    assert "met no other branch within 30 s. It is removed again" in computer.refusal(*join())
    assert (computer.done, computer.directory.exists()) == (["start", "SIGTERM"], False)


def test_the_records_of_another_branch_do_not_join(computer):
    computer.give_data()
    assert "has the records of another branch" in computer.refusal(*join())


def test_the_name_of_the_cluster_cannot_be_chosen(computer):
    assert "the cluster decides this setting" in computer.refusal(*join(), "--cluster", "mine")


def test_a_member_may_run_its_line_again(computer):
    computer.set_up()
    code, printed = computer.run(*join(keyring().fingerprint))
    assert (code, computer.done) == (0, [])
    assert "This machine is set up already" in printed


def test_a_member_of_another_cluster_keeps_running(computer, earlier):
    computer.set_up()
    earlier.append(Authority(SECRET, "other").certificate)
    assert "belongs to another cluster" in computer.refusal(*join())
    assert computer.done == []


@pytest.mark.parametrize(
    ("others", "text"),
    [([{"id": "m2", "state": "alive"}], "has joined the cluster again"), ([], "It keeps trying")],
)
def test_a_machine_that_is_shut_out_restarts_with_the_new_secret(computer, earlier, others, text):
    computer.set_up()
    computer.meet(*others)
    earlier.append(keyring().authority.certificate)
    assert text in computer.run(*join())[1]
    assert (computer.done, keyring().secret) == (["SIGTERM", "start"], SECRET)


@pytest.fixture
def endpoints(monkeypatch):
    """An endpoint that accepts connections, and one that refuses them."""
    monkeypatch.setattr(admission, "_answering", lambda *_: nullcontext())
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield [f"tcp://127.0.0.1:{each.getsockname()[1]}" for each in (listening, closed)]


def test_a_port_that_stays_closed_is_named_before_the_secret_is_fetched(endpoints):
    script = Script({"endpoints": {"m2": endpoints}})
    port = endpoints[1].rpartition(":")[2]
    with pytest.raises(StartupError, match=f"the TCP port {port} of the branch m2"):
        ask_to_join(script.client.calls, "secret", Settings())
    assert [each.path for each in script.requests] == ["/cluster/join/check/"] * 2


def test_a_branch_that_has_just_died_does_not_stop_a_join(endpoints):
    alive, dead = endpoints
    script = Script(
        {"endpoints": {"m2": [alive, alive], "m3": [dead, dead]}},
        {"endpoints": {"m2": [alive, alive]}},
        {"secret": "aHVzaA==", "settings": {}},
    )
    admitted = ask_to_join(script.client.calls, "secret", Settings())
    assert (admitted.secret, admitted.branches) == (b"hush", {alive: "m2"})
