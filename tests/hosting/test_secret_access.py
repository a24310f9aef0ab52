"""Only invited machines get the cluster's secret, and a new one reaches every branch."""

from unittest.mock import create_autospec

import pytest

from cyme.branch.hosting.membership import keys
from cyme.errors import Conflict, Forbidden, Unavailable
from cyme.hosting.cluster.sockets.links import ZmqLinks
from cyme.hosting.rotation.use_cases import SIGNS_AWAITED_S
from cyme.models.access import Role
from cyme.models.branches import BranchState
from cyme.values import replace
from tests.api.branch import (
    ADMIN,
    made_branch,  # noqa: F401 - the fixture "branch"
)
from tests.hosting import test_secret
from tests.hosting.cluster.test_keyring import OLD, opened, rotate
from tests.hosting.test_secret import with_first_secret

town = test_secret.town
house = test_secret.house


def test_the_secret_stays_if_a_branch_joins_during_its_change(town, house, monkeypatch):
    def store(offer, original=town["b2"].keyring.store):
        town.change("b4")
        original(offer)

    monkeypatch.setattr(town["b2"].keyring, "store", store)
    with pytest.raises(Unavailable, match="b4 did not confirm"):
        house.admin.hosting.rotation.rotate(())
    assert with_first_secret(town) == ["b1", "b2", "b3"]


def test_a_branch_that_may_have_missed_a_join_changes_no_secret(house):
    house.members.fenced = True
    with pytest.raises(Unavailable, match="synchronizing"):
        house.admin.hosting.rotation.rotate(())


def test_a_deleted_branch_behind_a_partition_does_not_prevent_a_change(town, house):
    house.service.hosting.rotation._parted = lambda: ["deleted"]
    house.admin.hosting.rotation.rotate(())
    assert with_first_secret(town) == []


def test_a_branch_that_has_just_left_is_shut_out_at_once(town, house):
    town.change("b3", state=BranchState.LEFT, since=house.clock.wall() - SIGNS_AWAITED_S / 2)
    assert house.admin.hosting.rotation.plan().shut_out == ["b3"]


def test_an_operator_is_refused_before_any_branch_is_asked(town, house):
    rotation = house.operator.hosting.rotation
    joining = house.operator.hosting.joining
    for action, attempt in (
        ("change the cluster's secret", rotation.plan),
        ("change the cluster's secret", lambda: rotation.rotate(())),
        ("change the cluster's address", lambda: joining.set_address("cyme")),
        ("invite machines", lambda: joining.invite_machine(None, life_s=60)),
        ("invite people", lambda: joining.invite_person("pat", Role.VIEWER, life_s=60)),
    ):
        with house.service.hosting.rotation._proposing, pytest.raises(Forbidden, match=action):
            attempt()
    assert town.asked == []


def test_a_cluster_on_loopback_invites_no_machine(house):
    hidden = replace(house.service.hosting.joining.credentials(), is_exposed=False)
    house.service.hosting.joining._credentials = lambda: hidden
    with pytest.raises(Conflict, match="its own machine only"):
        house.admin.hosting.joining.invite_machine(None, life_s=60)


def test_an_invitation_names_only_live_branches(town, house):
    town.change("b2", state=BranchState.SUSPECT)
    _, invitation = house.admin.hosting.joining.invite_machine(None, life_s=60)
    assert invitation.addresses == ("b1:8443", "b3:8443")


@pytest.mark.parametrize(
    ("path", "body", "words"),
    [
        ("invitations/", {"name": "pat", "expires": "400d"}, "from 1s to 366d"),
        ("invitations/", {"guest": "machine", "app": "shop"}, "is for people"),
        ("invitations/", {}, "is needed to invite a person"),
        ("login/?secret=hush", {}, "must be in the body"),
    ],
)
def test_an_unsafe_use_of_an_invitation_is_refused(branch, path, body, words):
    reply = branch.closed.post(f"/cluster/{path}", json=body, headers=ADMIN)
    assert (reply.status_code, words in reply.text) == (400, True)


def test_a_branch_does_not_follow_an_offer_that_has_lost(tmp_path):
    keyring = opened(tmp_path)
    lost = keyring.propose("b", ())
    secret = rotate(keyring)
    keyring.follow(lost)
    assert keyring.secret == secret


def test_an_offer_is_found_by_its_authority_alone(tmp_path):
    keyring = opened(tmp_path)
    keyring.propose("b", ())
    assert keyring.offer_of("of a stranger") is None


def test_a_withdrawn_offer_is_no_part_of_the_chain(tmp_path):
    keyring = opened(tmp_path)
    assert [len(keyring.propose(each, ()).chain) for each in "aab"] == [1, 1, 2]


def test_a_repeated_offer_needs_no_disk(tmp_path):
    keyring = opened(tmp_path)
    offer = keyring.propose("b", ())
    (tmp_path / "keyring.json").unlink()
    keyring.store(offer)
    assert not (tmp_path / "keyring.json").exists()


def test_a_start_neither_copies_the_secret_nor_reopens_the_connections(tmp_path):
    keyring = opened(tmp_path, "of-the-user")
    links = create_autospec(ZmqLinks, instance=True)
    follower = keys.KeyFollower(keyring, links, None, print)
    follower.start()
    follower.stop(5.0)
    links.change_secret.assert_not_called()
    assert [each.read_bytes() for each in tmp_path.iterdir()] == [OLD]
    assert follower._pause_s() is None


def test_only_a_running_branch_changes_the_secret(branch):
    with pytest.raises(Conflict, match="Only a running branch"):
        branch.admin.hosting.rotation.rotate(())
