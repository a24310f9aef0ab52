"""``--uid`` and ``--gid`` where the user of a worker cannot change."""

import os

import pytest
from click import ClickException

from cyme.inside.other_user import change_user


@pytest.fixture(autouse=True)
def _under_an_ordinary_branch(monkeypatch, tmp_path):
    monkeypatch.setenv("CYME_WORKER", str(tmp_path))
    monkeypatch.setattr(os, "geteuid", lambda: 1234)
    monkeypatch.setattr(os, "getegid", lambda: 1234)


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"uid": "4321"}, "need a branch that runs as root"),
        ({"gid": "4321"}, "need a branch that runs as root"),
        ({"uid": "no-such-user"}, "is not known here: .*no-such-user"),
    ],
)
def test_the_worker_ends_with_the_reason(options, why):
    with pytest.raises(ClickException, match=why):
        change_user(options)


def test_the_user_of_the_branch_needs_no_change():
    assert change_user({"uid": "1234", "gid": "1234"}) == {"uid": None, "gid": None}
