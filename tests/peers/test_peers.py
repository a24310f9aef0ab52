import gevent
import pytest

from cyme.errors import Conflict, NotSupported, OwnerUnreachable
from cyme.models.branches import BranchInfo, BranchState
from cyme.peers.peers import Peers
from cyme.peers.remote import CALLS, RemoteCall, remote
from tests.support import FakeMembers

KEY = "releases of shop"  # it ranks the branches c, b, a, e, d


def greet_here(*, timeout_s, name):
    return f"{name} at a"


@pytest.fixture(autouse=True)
def _greeting_is_new_in_0_8(monkeypatch):
    monkeypatch.setitem(CALLS, "greet_here", RemoteCall(greet_here, False, True, since=(0, 8)))


def peers_with(**replies):
    """Return the peers of branch ``a``. A reply is an error, or the seconds before an answer."""

    def answer(branch, _call, arguments):
        if isinstance(reply := replies.get(branch, 0), Exception):
            raise reply
        gevent.sleep(reply)
        return f"{arguments.get('name')} at {branch}"

    members = FakeMembers(*(BranchInfo(id=name) for name in "abcde"))
    members.answer = answer
    return Peers(members, "a"), members


def test_answers_are_kept_apart_from_silent_and_refusing_branches():
    peers, _ = peers_with(c=NotSupported("No such call."), d=Conflict("No."), e=60)
    answers = peers.ask_all(peers.present(), greet_here, name="x", timeout_s=0.5)
    assert answers == {"a": "x at a", "b": "x at b"}
    assert (answers.failed_with(NotSupported), answers.failed_with(Conflict)) == ({"c"}, {"d"})


def test_a_call_that_a_branch_lacks_is_not_sent_and_asks_to_finish_the_upgrade():
    peers, members = peers_with()
    members.change("b", version="0.7.0+g1a2b3c4d")
    members.change("c", version="0.10.0")
    with pytest.raises(NotSupported, match=r"'b' still runs Cyme 0\.7\.0.* Finish the upgrade"):
        peers.ask("b", greet_here, name="x", timeout_s=5)
    assert members.forwarded == []
    assert peers.ask("c", greet_here, name="x", timeout_s=5) == "x at c"


def test_nothing_is_sent_to_an_absent_branch():
    peers, members = peers_with()
    members.change("b", state=BranchState.FAILED)
    with pytest.raises(OwnerUnreachable, match="Nothing was sent"):
        peers.ask("b", greet_here, name="x", timeout_s=5)
    assert (members.forwarded, peers.others()) == ([], ["c", "d", "e"])


@pytest.mark.parametrize(("silent", "chosen"), [("", "c"), ("c", "b"), ("cb", "a")])
def test_the_first_branch_that_answers_is_in_charge(silent, chosen):
    peers, members = peers_with(**dict.fromkeys(silent, OwnerUnreachable("Silent.")))
    assert peers.in_charge(KEY, lambda each: peers.ask(each, greet_here, timeout_s=5)) == chosen
    assert {branch for branch, *_ in members.forwarded} == {*silent, chosen} - {"a"}


def test_a_suspect_branch_keeps_its_rank_but_is_not_in_charge():
    peers, members = peers_with()
    members.change("c", state=BranchState.SUSPECT)
    assert (peers.ranking(KEY)[0], peers.in_charge(KEY, lambda _: None)) == ("c", "b")


def test_a_remote_method_gets_the_timeout_only_if_it_takes_one(monkeypatch):
    monkeypatch.setattr("cyme.peers.remote.CALLS", {})
    waiting = remote(writes=False)(greet_here)
    prompt = remote(writes=False)(lambda name: name)
    assert (waiting(name="x", timeout_s=1), prompt(name="x", timeout_s=1)) == ("x at a", "x")
