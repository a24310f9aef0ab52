"""What the audit record gets from a request."""

import pytest

from cyme.watching.audit.rules import LOCAL_CHANGES, STRANGERS
from tests.api.branch import OPERATOR, VIEWER


@pytest.fixture
def entries(branch, monkeypatch):
    branch.client.put("/shop/instances/w1/")
    entries = []
    monkeypatch.setattr(branch.service.audit, "note", entries.append)
    return entries


@pytest.mark.parametrize("noun", ["instance", "instances"])
def test_a_read_of_secrets_is_recorded_under_both_spellings(branch, entries, noun):
    branch.closed.get(f"/shop/{noun}/w1/", headers=OPERATOR)
    assert [(each.caller, each.kind) for each in entries] == [("otto", "secret-read")]


def test_a_denial_is_a_refusal_and_a_failed_read_is_nothing(branch, entries):
    branch.closed.get("/ghost/", headers=OPERATOR)
    branch.closed.delete("/shop/", headers=VIEWER)
    assert [(each.kind, each.status) for each in entries] == [("refusal", 403)]


def test_a_request_without_a_caller_is_no_change(branch, entries):
    assert branch.closed.delete("/admin/session/").status_code < 300
    assert entries == []


def test_callers_without_a_token_cannot_displace_the_entries_of_others(branch, entries):
    branch.closed.put("/shop/")
    branch.client.put("/shop/")
    branch.closed.put("/shop/", headers=OPERATOR)
    assert [each.pool for each in entries] == [STRANGERS, LOCAL_CHANGES, "change"]


def test_a_flag_that_is_off_is_not_recorded(branch, entries):
    branch.client.post("/cluster/tasks/cancel/?app=shop&terminate=true")
    assert {"terminate", "dry_run"} & set(entries[0].parameters.split()) == {"terminate"}
