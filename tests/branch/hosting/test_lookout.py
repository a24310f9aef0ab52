"""A branch looks for its cluster at the APIs of the branches that are missing."""

import json
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from cyme.branch.hosting.certificates import BranchCertificate, Subject
from cyme.branch.hosting.membership import lookout
from cyme.branch.hosting.membership.address_file import read_hosts
from cyme.branch.hosting.membership.keys import open_keyring
from cyme.branch.settings import Settings
from cyme.errors import SettingsError
from cyme.models.branches import BranchInfo, BranchState
from cyme.peers.peers import Peers
from tests.api.echo import serving
from tests.client.scripts import fake_time
from tests.support import FakeMembers

DEAD = BranchState.FAILED


@pytest.fixture
def keyring(tmp_path):
    return open_keyring(Settings(state_dir=tmp_path / "state"), tmp_path)


@pytest.fixture
def api(keyring):
    """Return a function that starts the API of a branch, and returns its description."""

    def start(name, state=BranchState.ALIVE, fingerprint=keyring.fingerprint):
        def answer(_env, respond):
            respond("200 OK", [])
            return [json.dumps({"fingerprint": fingerprint, "endpoint": f"tcp://{name}"}).encode()]

        tls = BranchCertificate(lambda: Subject(keyring.authority, ())).served_beside(None)
        port = servers.enter_context(serving(answer, tls=tls)).address[1]
        return BranchInfo(id=name, state=state, url=f"https://127.0.0.1:{port}", port=port)

    with ExitStack() as servers:
        yield start


@pytest.fixture
def looking(keyring, tmp_path, monkeypatch):
    monkeypatch.setattr(lookout, "LOOK_TIMEOUT_S", 60.0)
    clock = fake_time(monkeypatch, lookout)

    def among(*infos, unmet=()):
        greeted = []
        made = lookout.Lookout(
            keyring=keyring,
            address=SimpleNamespace(current=None),
            peers=Peers(FakeMembers(*infos), infos[0].id),
            directory=tmp_path,
            guessed=(),
            unmet=lambda: unmet,
            endpoint="tcp://here",
            greet=greeted.append,
        )
        return SimpleNamespace(step=made.step, greeted=greeted, clock=clock)

    return among


@pytest.mark.parametrize("unmet", [(), ("m9",)])
def test_the_apis_of_others_are_remembered_and_only_the_absent_are_asked(
    looking, api, tmp_path, unmet
):
    own, absent, present = api("m1"), api("m2", DEAD), api("m3")
    it = looking(
        own, absent, present, BranchInfo(id="m4"), BranchInfo(id="m5", state=DEAD), unmet=unmet
    )
    it.step()
    assert it.greeted == ["tcp://m2"]
    assert read_hosts(tmp_path).apis == (f"127.0.0.1:{present.port}", f"127.0.0.1:{absent.port}")


def test_two_looks_have_a_pause_between_them(looking, api):
    it = looking(BranchInfo(id="m1"), api("m2", DEAD))
    it.step()
    it.step()
    assert len(it.greeted) == 1
    it.clock.advance(lookout.LOOK_PAUSE_S_MIN)
    it.step()
    assert len(it.greeted) == 2


def test_a_branch_that_missed_a_change_of_the_secret_is_shut_out(looking, api):
    it = looking(BranchInfo(id="m1"), api("m2", DEAD, fingerprint="ab" * 32))
    with pytest.raises(SettingsError, match="The branch m1 is shut out"):
        it.step()
