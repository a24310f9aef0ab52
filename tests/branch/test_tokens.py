import errno
import hashlib
import logging
import os
import re
import stat
import subprocess
import sys
import time
from functools import partial
from itertools import chain
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from cyme.branch import tokens
from cyme.branch.tokens import TokenFile
from cyme.errors import (
    DirectoryUnusable,
    InvalidRequest,
    NotFound,
    StorageUnavailable,
    TooLarge,
)
from cyme.models.access import Caller, Role
from cyme.store.token_secrets import check_secret
from tests.doubles import spy
from tests.waiting import calls_in, eventually

CHANCE = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQ"

COMMAND = """
import sys
from pathlib import Path
from cyme.branch.tokens import TokenFile
from cyme.models.access import Role
for name in sys.argv[2:]:
    TokenFile(Path(sys.argv[1])).create(name, Role.VIEWER)
"""


@pytest.fixture
def path(tmp_path):
    return tmp_path / "tokens.json"


@pytest.fixture
def file(path):
    return TokenFile(path)


def no_descriptor_left(*_):
    raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))


def _mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_a_token_identifies_who_asks_and_the_file_has_its_hash_for_its_owner_alone(file, path):
    for role in (Role.VIEWER, Role.OPERATOR, Role.ADMIN):
        token = file.create(role.label, role)
        assert re.fullmatch(rf"cyme_{role.label[0]}_[A-Za-z0-9_-]{{43}}", token)
        assert file.authenticate(token) == Caller(role, role.label)
        content = path.read_text()
        assert token.split("_", 2)[2] not in content
        assert hashlib.sha256(token.encode()).hexdigest() in content
    assert {_mode(each) for each in path.parent.iterdir()} == {0o600}


def test_knows_no_other_token(file):
    token = file.create("ci", Role.VIEWER)

    @given(st.text(max_size=200))
    @example("x" * 1_000_000)
    @example("\ud800")
    @example(token[:-1])
    def check(guess):
        assert file.authenticate(guess) is None

    check()


def test_lists_tokens_by_name_without_secrets(file, path):
    assert (file.list(), file.authenticate("cyme_a_x"), path.exists()) == ([], None, False)
    before = time.time()
    file.create("b", Role.VIEWER)
    file.create("a", Role.ADMIN)
    first, second = file.list()
    assert [(each.name, each.role) for each in (first, second)] == [
        ("a", Role.ADMIN),
        ("b", Role.VIEWER),
    ]
    assert before <= second.created_at <= first.created_at <= time.time()


def test_a_revoked_token_is_worthless_at_once(file):
    token, other = file.create("ci", Role.ADMIN), file.create("other", Role.VIEWER)
    assert file.authenticate(token)
    file.revoke("ci")
    assert file.authenticate(token) is None
    assert file.authenticate(other)
    with pytest.raises(NotFound, match="token list"):
        file.revoke("ci")


def test_a_running_branch_sees_what_a_command_changes(file, path):
    command = TokenFile(path)
    assert file.authenticate("cyme_v_x") is None
    token, other = command.create("ci", Role.VIEWER), command.create("other", Role.VIEWER)
    eventually(lambda: file.authenticate(token))
    command.revoke("ci")
    eventually(lambda: file.authenticate(token) is None)
    assert file.authenticate(other)
    path.unlink()
    eventually(lambda: file.authenticate(other) is None)


def test_refuses_what_is_no_name_and_more_tokens_than_may_be(file, path, monkeypatch):
    monkeypatch.setattr(tokens, "_FILE_BYTES_MAX", 500)
    for name in ("", "a b", "../x", "x" * 129):
        with pytest.raises(InvalidRequest):
            file.create(name, Role.VIEWER)
    assert not path.exists()
    file.create("a", Role.VIEWER)
    file.create("b", Role.VIEWER)
    with pytest.raises(TooLarge):
        file.create("c", Role.VIEWER)


@pytest.mark.processes
def test_commands_beside_each_other_lose_nothing(file, path):
    names = [[f"{command}-{number}" for number in range(10)] for command in "abc"]
    commands = [
        subprocess.Popen([sys.executable, "-c", COMMAND, str(path), *each]) for each in names
    ]
    assert [command.wait() for command in commands] == [0, 0, 0]
    assert [info.name for info in file.list()] == sorted(chain(*names))


def test_gives_up_where_another_command_holds_the_lock(file, path, monkeypatch):
    monkeypatch.setattr(tokens, "LOCK_TIMEOUT_S", 0.1)
    with TokenFile(path)._locked(), pytest.raises(StorageUnavailable, match="Another command"):
        file.create("ci", Role.VIEWER)
    file.create("ci", Role.VIEWER)


def test_reports_where_the_file_cannot_be_written(file, path, tmp_path, monkeypatch):
    with pytest.raises(StorageUnavailable, match=r"tokens\.lock cannot be written"):
        TokenFile(tmp_path / "nowhere" / "tokens.json").create("ci", Role.VIEWER)
    token = file.create("ci", Role.VIEWER)
    monkeypatch.setattr(os, "fsync", no_descriptor_left)
    with pytest.raises(StorageUnavailable, match="The file is unchanged"):
        file.revoke("ci")
    assert file.authenticate(token)


CORRUPT = [
    b"",
    b"{",
    b"[]",
    b"null",
    b"\xff",
    b'{"format": 2, "had_admin": false, "tokens": []}',
    b'{"format": 1, "had_admin": false, "tokens": [{"name": "x"}]}',
    b'{"format": 1, "had_admin": false, "tokens": [{"name": "x", "role": "god"}]}',
]


@pytest.mark.parametrize("content", CORRUPT)
def test_a_damaged_file_is_never_overwritten_and_leaves_valid_what_was(file, path, content, caplog):
    token = file.create("ci", Role.VIEWER)
    assert file.authenticate(token)
    path.write_bytes(content)
    for action in (
        file.list,
        partial(file.create, "cd", Role.VIEWER),
        partial(file.ensure_admin, path.with_name("admin.token")),
    ):
        with pytest.raises(DirectoryUnusable, match=r"tokens\.json"):
            action()
    assert path.read_bytes() == content
    assert TokenFile(path).authenticate(token) is None
    caplog.clear()
    with caplog.at_level(logging.ERROR):
        eventually(lambda: [file.authenticate(token), caplog.records][1])
        file._next_poll_at = 0
        assert file.authenticate(token) == Caller(Role.VIEWER, "ci")
    assert len(caplog.records) == 1, "it is said once"


def test_what_was_revoked_is_worthless_though_the_file_could_not_be_read_at_first(
    file, path, monkeypatch, caplog
):
    token = file.create("ci", Role.VIEWER)
    assert file.authenticate(token)
    TokenFile(path).revoke("ci")
    with monkeypatch.context() as while_it_fails, caplog.at_level(logging.ERROR):
        while_it_fails.setattr(Path, "open", no_descriptor_left)
        eventually(lambda: [file.authenticate(token), caplog.records][1])
    eventually(lambda: file.authenticate(token) is None)


def test_the_first_start_writes_an_administrators_token_that_stays_revoked(file, path):
    file.create("ci", Role.ADMIN)
    secret = path.with_name("admin.token")
    assert file.ensure_admin(secret)
    assert _mode(secret) == 0o600
    token = secret.read_text().strip()
    assert file.authenticate(token) == Caller(Role.ADMIN, "admin")
    assert not file.ensure_admin(secret)
    file.revoke("admin")
    assert not file.ensure_admin(secret)
    assert file.authenticate(token) is None


def test_a_token_named_admin_by_the_user_is_left_alone(file, path):
    token = file.create("admin", Role.VIEWER)
    assert not file.ensure_admin(path.with_name("admin.token"))
    assert file.authenticate(token) == Caller(Role.VIEWER, "admin")
    assert not path.with_name("admin.token").exists()


def test_a_first_start_that_was_cut_short_is_made_good(file, path):
    secret = path.with_name("admin.token")
    secret.write_text("written, and then the power went")
    secret.chmod(0o644)
    assert file.ensure_admin(secret)
    assert _mode(secret) == 0o600
    assert file.authenticate(secret.read_text().strip())


def test_asking_neither_reads_the_file_nor_tries_each_token(file):
    for number in range(50):
        token = file.create(f"t{number}", Role.VIEWER)

    def ask():
        for _ in range(2000):
            assert file.authenticate(token)

    assert calls_in(ask) < 20 * 2000


@pytest.mark.parametrize(
    "secret",
    [
        *("", "hush", "cyme_o_" + "a" * 43, "cyme_o_" + "ab0_" * 10 + "abc"),
        *(f"cyme_v_{CHANCE}", f"cyme_o_{CHANCE}x", f"cyme_o_{CHANCE[1:]}", f"cyme_o_{CHANCE[1:]}="),
        f"cyme_o_{CHANCE}\n",
    ],
)
def test_a_token_that_is_none_of_ours_is_not_taken(secret):
    with pytest.raises(InvalidRequest) as caught:
        check_secret(secret, Role.OPERATOR)
    assert not secret or secret not in str(caught.value)
    check_secret(f"cyme_o_{CHANCE}", Role.OPERATOR)


def test_a_text_that_no_encoding_can_write_is_no_token(tmp_path):
    assert TokenFile(tmp_path / "tokens.json").authenticate("cyme_a_\ud800") is None


def test_an_unchanged_file_is_read_once(tmp_path, monkeypatch):
    monkeypatch.setattr(tokens, "POLL_PERIOD_S", 0.0)
    file = TokenFile(tmp_path / "tokens.json")
    secret = file.create("ann", Role.VIEWER)
    file.authenticate(secret)
    read = spy(file, "_read")
    assert file.authenticate(secret).name == "ann"
    read.assert_not_called()
