"""A file with a secret is private, and on the disk before anybody relies on it."""

import os
from unittest.mock import create_autospec

import pytest

from cyme.branch.hosting.setup.wiping import current_secrets
from cyme.branch.http_access import given_admin_token
from cyme.branch.settings import load
from cyme.branch.tokens import TokenFile
from cyme.client.calls import Calls
from cyme.errors import Conflict, SettingsError
from cyme.hosting.cluster.secret import make_secret, read_secret
from cyme.models.access import Role
from cyme.store.files import is_writable, lock_file, replace_file
from tests.accounts import BLOG, SHOP, mode_of
from tests.controller.house import made_house  # noqa: F401 - the fixture "house"


@pytest.mark.parametrize("umask", [0o000, 0o277])
@pytest.mark.parametrize("write", [make_secret, lambda path: replace_file(path, "hush")])
def test_a_secret_is_private_and_durable_with_any_umask(tmp_path, is_durable, write, umask):
    before = os.umask(umask)
    try:
        write(tmp_path / "secret")
    finally:
        os.umask(before)
    assert mode_of(tmp_path / "secret") == 0o600
    assert is_durable(tmp_path / "secret")


def test_the_replacement_of_a_file_outlasts_a_power_cut(tmp_path, is_durable):
    replace_file(tmp_path / "secret", "hush")
    assert is_durable(tmp_path)


def test_root_gives_a_file_to_the_user_of_the_branch(tmp_path, accounts):
    accounts.chown(tmp_path, SHOP)
    replace_file(tmp_path / "secret", "hush")
    assert (tmp_path / "secret").stat().st_uid == SHOP


def test_a_directory_that_can_be_created_is_writable(tmp_path):
    assert is_writable(tmp_path / "state/cyme")


def test_a_lock_has_one_holder(tmp_path):
    with os.fdopen(lock_file(tmp_path / "lock")), pytest.raises(BlockingIOError):
        lock_file(tmp_path / "lock")


def test_a_secret_that_another_user_could_change_is_refused(tmp_path, accounts):
    make_secret(tmp_path / "secret")
    accounts.chown(tmp_path / "secret", BLOG)
    assert read_secret(tmp_path / "secret", owner=BLOG)
    with pytest.raises(SettingsError, match="who could change it"):
        read_secret(tmp_path / "secret", owner=SHOP)


def test_a_name_stands_for_one_token_of_a_branch(tmp_path):
    tokens = TokenFile(tmp_path / "tokens.json")
    tokens.create("ann", Role.VIEWER)
    with pytest.raises(Conflict):
        tokens.create("ann", Role.ADMIN)


def test_a_variable_chooses_the_token_of_the_admin(tmp_path):
    token = "0123456789abcdef" * 2
    assert given_admin_token(load({}, {"CYME_ADMIN_TOKEN": token}, here=tmp_path).settings) == token


def test_a_branch_that_leaves_masks_the_secrets_of_instances_and_of_apps():
    calls = create_autospec(Calls, instance=True)
    calls.value.side_effect = [
        [{"broker": None, "env": {"API_KEY": "of-the-instance"}}],
        [{"broker": {"url": "redis://:of-the-app@mq/0"}, "env": None}],
    ]
    assert current_secrets(calls) == {"of-the-instance", "of-the-app"}


def test_a_restart_keeps_the_chosen_token_as_it_is(tmp_path):
    tokens = TokenFile(tmp_path / "tokens.json")
    tokens.set_admin("a" * 32, tmp_path / "admin.token")
    before = tokens.list()
    tokens.set_admin("a" * 32, tmp_path / "admin.token")
    assert tokens.list() == before


def test_a_replaced_secret_stays_masked_and_only_in_its_app(house):
    for app, value in (("shop", "the-earlier"), ("shop", "the-present"), ("blog", "of-the-blog")):
        house.put(f"{app}-1", app, env={"API_KEY": value})
    secrets = house.records.secrets.of
    assert secrets("shop") - secrets("blog") == {"the-earlier", "the-present"}
    assert secrets("unknown") == set()
