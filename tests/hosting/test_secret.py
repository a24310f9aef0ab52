"""Who gets the cluster's secret, when a machine joins and when the secret changes."""

import socket
from functools import partial
from io import BytesIO

import gevent
import pytest

from cyme.errors import (
    Conflict,
    Forbidden,
    InvalidRequest,
    NotAuthenticated,
    OwnerUnreachable,
    StorageUnavailable,
    Unavailable,
)
from cyme.hosting.cluster.keyring import Keyring
from cyme.hosting.joining import use_cases as joining
from cyme.hosting.joining.cluster_address import ClusterAddress
from cyme.hosting.rotation import use_cases as rotation
from cyme.hosting.rotation.use_cases import SIGNS_AWAITED_S
from cyme.models.access import Role
from cyme.models.branches import BranchState
from cyme.values import replace
from tests.doubles import double, spy, stub

FIRST = b"the first secret of this cluster, which is long"


def credentials_of(keyring):
    return joining.Credentials(
        certificate="",
        fingerprint=keyring.fingerprint,
        earlier=(),
        secret=keyring.secret,
        is_rotated=keyring.secret != FIRST,
        is_exposed=True,
        settings={},
    )


def connect(address, _timeout_s):
    """The applicant has the port 1, another machine has the port 2, and the others are closed."""
    if address[1] > 2:
        raise ConnectionRefusedError
    connection = double(socket.socket)
    connection.makefile.return_value = BytesIO(b"nonce" if address[1] == 1 else b"other")
    return connection


@pytest.fixture
def town(three, tmp_path, monkeypatch):
    """Three branches with keyrings. The others follow b1 as soon as it calls them."""
    monkeypatch.setattr(joining, "create_connection", connect)
    for name, house in three.houses.items():
        file = tmp_path / f"{name}.secret"
        house.keyring = Keyring(tmp_path / name, "test", FIRST, file, file)
        house.keyring.load()
        house.service.hosting.rotation._given = house.keyring
        house.service.hosting.joining._credentials = partial(credentials_of, house.keyring)
        house.service.hosting.joining._address = double(ClusterAddress, current=None)
        three.change(name, url=f"https://{name}:8443", port=8443)

    def follow_and_answer(branch, *call):
        for offer in three[branch].keyring.offers:
            if offer.secret.encode() == three["b1"].keyring.secret:
                three[branch].keyring.follow(offer)
        return three.carry(branch, *call)

    three["b1"].members.answer = follow_and_answer
    return three


@pytest.fixture
def house(town):
    return town["b1"]


@pytest.fixture
def applicant(house):
    return joining.Applicant(host="127.0.0.1", ports=(1,), nonce="nonce", clock=house.clock.wall())


def invite(house):
    return house.admin.hosting.joining.invite_machine("new", life_s=600)[1].secret


def with_first_secret(town):
    return [name for name, house in town.houses.items() if house.keyring.secret == FIRST]


def test_a_machine_that_all_branches_reach_gets_the_secret(house, applicant):
    token = invite(house)
    assert sorted(house.service.hosting.joining.examine(token, applicant)) == ["b1", "b2", "b3"]
    credentials, caller = house.service.hosting.joining.admit(token, applicant)
    assert (credentials.secret, caller.name, house.kinds()[-1]) == (FIRST, "new", "branch.admitted")


@pytest.mark.parametrize("step", ["examine", "admit"])
def test_a_machine_needs_a_join_token_and_all_its_ports(house, applicant, step):
    ask = getattr(house.service.hosting.joining, step)
    person = house.admin.hosting.joining.invite_person("pat", Role.ADMIN, life_s=600)
    for token in ("mistyped", person.secret):
        with pytest.raises(NotAuthenticated):
            ask(token, applicant)
    with pytest.raises(Conflict, match="ports 2 and 3 of"):
        ask(invite(house), replace(applicant, ports=(1, 2, 3)))


def test_a_machine_with_a_wrong_clock_is_refused(house, applicant):
    with pytest.raises(Conflict, match="ahead of"):
        house.service.hosting.joining.examine(
            invite(house), replace(applicant, clock=applicant.clock + 99)
        )


def test_an_invitation_names_the_lasting_address_second(house):
    house.admin.hosting.joining.set_address("cyme")
    address = house.service.hosting.joining._address
    address.current, _ = address.change.call_args.args
    _, invitation = house.admin.hosting.joining.invite_machine(None, life_s=600)
    assert invitation.addresses == ("b1:8443", "cyme:8443", "b2:8443", "b3:8443")


def test_an_operator_neither_invites_nor_rotates(house):
    with pytest.raises(Forbidden):
        house.operator.hosting.joining.invite_machine(None, life_s=600)
    with pytest.raises(Forbidden):
        house.operator.hosting.rotation.rotate(())


def test_a_rotation_reaches_all_branches_and_ends_only_the_join_tokens(town, house, applicant):
    token, person = (
        invite(house),
        house.admin.hosting.joining.invite_person("pat", Role.VIEWER, life_s=600),
    )
    rotated = house.admin.hosting.rotation.rotate(())
    assert (with_first_secret(town), rotated.unconfirmed) == ([], [])
    assert (rotated.plan.join_tokens, house.admin.hosting.joining.join_tokens()) == (["new"], [])
    assert "secret.rotated" in house.kinds()
    with pytest.raises(NotAuthenticated, match="secret has changed"):
        house.service.hosting.joining.admit(token, applicant)
    assert (
        house.service.hosting.joining.admit(invite(house), applicant)[0].secret
        == house.keyring.secret
    )
    assert house.service.hosting.joining.log_in(person.secret).token


def test_a_failed_branch_is_shut_out_only_late_and_by_name(town, house):
    town.change("b3", state=BranchState.FAILED, since=house.clock.wall())
    with pytest.raises(Unavailable, match="failed a moment ago"):
        house.admin.hosting.rotation.rotate(["b3"])
    house.clock.advance(SIGNS_AWAITED_S + 1)
    with pytest.raises(Conflict, match="also shut out b3"):
        house.admin.hosting.rotation.rotate(())
    town["b2"].service.hosting.rotation._parted = lambda: ["b1", "b3"]
    with pytest.raises(Conflict, match="separates b3 from"):
        house.admin.hosting.rotation.rotate(["b3"])
    town["b2"].service.hosting.rotation._parted = list
    house.admin.hosting.rotation.rotate(["b3"])
    assert (with_first_secret(town), town["b3"].keyring.offers) == (["b3"], ())
    assert "(without b3)" in house.last_event().reason


@pytest.mark.parametrize(
    ("fault", "error", "words"),
    [
        (StorageUnavailable, Conflict, "b3 cannot store"),
        (OwnerUnreachable, Unavailable, "b3 did not"),
    ],
)
def test_the_secret_stays_unless_all_have_stored_the_new_one(town, house, fault, error, words):
    stub(town["b3"].keyring, "store", side_effect=fault("It has failed."))
    with pytest.raises(error, match=words):
        house.admin.hosting.rotation.rotate(())
    assert with_first_secret(town) == ["b1", "b2", "b3"]
    assert [len(each.service.hosting.rotation.findings()) for each in town] == [1, 0, 0]
    assert house.admin.hosting.rotation.plan().is_unfinished


def test_a_branch_without_tls_invites_nobody(three):
    plain = three["b1"].admin.hosting.joining
    three["b1"].service.cluster_tokens.step()
    plain.set_address(None)
    assert (plain.authority(), three["b1"].kinds()) == (None, [])
    with pytest.raises(Conflict, match="serves no TLS"):
        plain.invite_person("pat", Role.VIEWER, life_s=600)
    with pytest.raises(Conflict, match="serves no TLS"):
        plain.set_address("cyme")
    with pytest.raises(NotAuthenticated):
        plain.examine("mistyped", None)


def test_each_change_of_the_lasting_address_is_recorded_once(house):
    house.service.hosting.joining._address = ClusterAddress(None, house.peers)
    for text in ("cyme", "cyme:8443", "api:443", None):
        house.admin.hosting.joining.set_address(text)
    with pytest.raises(InvalidRequest, match="address"):
        house.admin.hosting.joining.set_address("no host")
    assert [each.reason for each in house.journal.recent(9)] == [
        f"the cluster's address {what} by anna"
        for what in ("set to cyme:8443", "set to api:443", "removed")
    ]


def test_an_expired_join_token_is_not_listed(house):
    invite(house)
    house.clock.advance(601)
    assert house.admin.hosting.joining.join_tokens() == []


def test_a_branch_has_time_to_report_a_port_that_never_answers(house, applicant):
    token = invite(house)
    spy(house.peers, "ask_all")
    house.service.hosting.joining.examine(token, applicant)
    assert house.peers.ask_all.call_args.kwargs["timeout_s"] > joining.CALL_BACK_S


def test_a_rotation_under_way_blocks_another_and_is_no_finding(town, house):
    def store(offer, original=town["b2"].keyring.store):
        with pytest.raises(Unavailable, match="in progress"):
            house.admin.hosting.rotation.rotate(())
        assert house.service.hosting.rotation.findings() == []
        original(offer)

    town["b2"].keyring.store = store
    assert house.admin.hosting.rotation.rotate(()).stale_files == {}


def test_an_offer_names_the_endpoint_of_its_proposer_first(town):
    for name in ("b1", "b2"):
        town.change(name, address=f"tcp://{name}:1")
    stub(town["b3"].keyring, "store", side_effect=OwnerUnreachable("It has failed."))
    with pytest.raises(Unavailable):
        town["b2"].admin.hosting.rotation.rotate(())
    assert [each.endpoints for each in town["b1"].keyring.offers] == [("tcp://b2:1", "tcp://b1:1")]


def test_a_rotation_that_another_overtakes_waits_for_that_one(town, house, monkeypatch):
    def overtaken(_own):
        theirs = town["b2"].keyring.propose("b2", [])
        for name in ("b1", "b3"):
            town[name].keyring.store(theirs)
        return False

    def follow(_seconds):
        house.keyring.follow(house.keyring.offers[-1])

    house.keyring.decide = overtaken
    monkeypatch.setattr(rotation, "gevent", double(gevent, sleep=follow))
    assert (house.admin.hosting.rotation.rotate(()).unconfirmed, with_first_secret(town)) == (
        [],
        [],
    )
    assert "secret.rotated" not in house.kinds()


def test_a_new_branch_asks_each_other_one_for_the_earlier_authorities_until_it_answers(town, house):
    house.service.hosting.rotation.learn_chain()
    assert town.asked == []
    house.service.hosting.rotation._given = double(Keyring, lacks_chain=True)
    for town.cut, asked in (({"b3"}, ["b2", "b3"]), (set(), ["b3"]), (set(), [])):
        town.asked.clear()
        house.service.hosting.rotation.learn_chain()
        assert sorted(dict(town.asked)) == asked


def test_a_branch_without_an_address_gets_the_new_secret_too(town, house):
    town.change("b3", address=None)
    house.admin.hosting.rotation.rotate(())
    assert with_first_secret(town) == []
