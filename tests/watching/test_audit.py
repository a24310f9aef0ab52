"""The audit record: what the API writes into it, its bounds, and its way to other branches."""

import json
from itertools import count, pairwise

import pytest

from cyme.api.history import auditor
from cyme.models.branches import BranchState
from cyme.watching.audit import rules, use_cases
from cyme.watching.audit.rules import AuditFilter, Entry, entry_id
from tests.api.branch import ADMIN, OPERATOR, VIEWER, FakeBranch
from tests.api.test_roles import WAITING, path_of, real_app, served
from tests.controller.town import Town
from tests.watching.collecting.collecting import gone

_numbers = count()


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(use_cases, "AUDIT_PERIOD_S", 600.0)
    houses = []

    def start_it(house):
        house.service.audit._file.path = tmp_path / house.peers.here
        house.service.audit.start()
        houses.append(house)
        return house

    yield start_it
    for house in houses:
        house.service.audit.stop(5.0)
        house.stop()


@pytest.fixture
def branch(start):
    return start(FakeBranch())


def record(branch, query=""):
    return branch.closed.get(f"/cluster/audit/?{query}", headers=ADMIN).json


def test_changes_refusals_and_reads_of_secrets_are_recorded_without_the_secrets(branch):
    token = "cyme_a_" + "hush" * 10
    for method, path, headers, body in (
        ("PUT", "/shop/?broker=redis://:hush@host/0", ADMIN, {"env": {"KEY": "hush"}}),
        ("DELETE", "/shop/", VIEWER, None),
        ("GET", "/shop/", VIEWER, None),
        ("GET", "/?details=1&masked=1", OPERATOR, None),
        *[("GET", "/shop/", OPERATOR, None)] * 3,
        ("GET", "/shop/queue/q/http://me:hush@host/", {"Authorization": "Bearer hush"}, None),
        ("DELETE", f"/cluster/tokens/{token}/", ADMIN, None),
    ):
        branch.clock.advance(1)
        branch.closed.request(method, path, headers=headers, json=body, remote_addr="10.0.0.7")
    entries = record(branch)["entries"][::-1]
    assert [(it["by"], it["kind"], it["outcome"], it["requests"]) for it in entries] == [
        ("anna", "change", "done", 1),
        ("vera", "refusal", "denied", 1),
        ("otto", "secret-read", "done", 3),
        (None, "refusal", "denied", 1),
        ("anna", "refusal", "failed", 1),
    ]
    assert (entries[0]["address"], entries[0]["parameters"]) == ("10.0.0.7", "broker env")
    assert "hush" not in json.dumps(entries)
    assert record(branch, "by=anna&kind=change&q=SHOP")["entries"] == entries[:1]
    cursor = record(branch, "limit=4")["cursor"]
    assert record(branch, f"cursor={cursor}")["entries"] == entries[:1]


def test_every_read_that_shows_a_secret_is_recorded(branch):
    for path, body in (
        ("/foo/", {"broker": "redis://me:hush@host/1"}),
        ("/foo/instances/i1/", {"env": {"KEY": "hush"}}),
        ("/foo/", {"env": {"OTHER": "hush"}}),
        ("/foo/queues/q/", {}),
        ("/foo/schedules/i1/", {"task": "t", "every": 60, "queue": "q", "args": ["hush"]}),
    ):
        assert branch.closed.put(path, headers=ADMIN, json=body).status_code < 300
    routes = list(served(real_app(branch)))
    listed = {*auditor._WITH_SECRETS, *auditor._QUESTIONS, *auditor._SENDS, *auditor._EXPORTS}
    of_flower = {each for each in listed if each.startswith("/api/")}
    assert listed - of_flower - {template for _, template in routes} == set()
    revealing = {
        path_of(template)
        for verb, template in routes
        for query in ("", "details=1")
        if verb == "GET" and template not in WAITING
        if "hush" in branch.closed.get(path_of(template), query_string=query, headers=ADMIN).text
    }
    assert len(revealing) > 8
    assert revealing - {it["path"] for it in record(branch, "kind=secret-read")["entries"]} == set()


def test_a_flood_removes_no_change_and_ninety_days_do(branch, monkeypatch):
    for pool in rules.ENTRIES_MAX:
        monkeypatch.setitem(rules.ENTRIES_MAX, pool, 5)
    monkeypatch.setattr(rules, "WRITES_TO_FILL", 1)
    branch.closed.put("/shop/", headers=ADMIN)
    branch.closed.put("/shop/", headers=VIEWER)
    for number in range(12):
        branch.clock.advance(86_400)
        branch.closed.put(f"/app{number}/")
        branch.service.audit.write()
    assert [each["by"] for each in record(branch)["entries"]].count(None) == 5
    assert {each["by"] for each in record(branch)["entries"]} == {None, "anna", "vera"}
    assert [each["reason"] for each in record(branch)["missing_periods"]] == ["size-limit"]
    assert record(branch, "kind=change")["missing_periods"] == []
    branch.clock.advance(79 * 86_400)
    assert record(branch, "kind=change")["entries"] == []


def change(house):
    now = house.clock.wall()
    house.service.audit.note(
        Entry(entry_id(now, str(next(_numbers))), "change", "change", now, now)
    )


def test_the_record_outlives_all_machines_that_wrote_it(start, monkeypatch):
    monkeypatch.setattr(use_cases, "PAGE_MAX", 2)
    town = Town(6)
    houses = list(map(start, town))
    for house in houses[1:]:
        gone(town, house)
    for leaving, new in pairwise(houses):
        town.cut.discard(new.peers.here)
        town.change(new.peers.here, state=BranchState.ALIVE)
        new.service.audit.write()
        change(leaving)
        leaving.service.audit.stop(5.0)
        gone(town, leaving)
    audit = houses[-1].service.audit
    assert len(audit.page(AuditFilter()).entries) == 5
    assert [each.reason for each in audit.missing_periods(AuditFilter())] == ["machine-lost"]


def test_a_damaged_file_is_filled_again_by_another_branch(start, tmp_path):
    first, second = map(start, Town())
    (tmp_path / "b2").write_bytes(b"x" * 5000)
    for _ in range(2):
        change(first)
        first.service.audit.write()
        first.service.audit.share()
    assert len(second.service.audit._file.search(AuditFilter())) == 2


def test_long_and_unique_requests_do_not_enlarge_a_full_record(branch, monkeypatch):
    for pool in rules.ENTRIES_MAX:
        monkeypatch.setitem(rules.ENTRIES_MAX, pool, 5)
    monkeypatch.setattr(rules, "WRITES_TO_FILL", 1)
    for number in range(40):
        text = f"n{number}" * 3_000
        branch.clock.advance(1)
        branch.closed.put(f"/{text}/?{text}=1", headers=ADMIN, json={text: text})
        branch.service.audit.write()
    assert len(record(branch)["entries"]) == 5
    assert branch.service.audit._file.path.stat().st_size < 50_000


def test_no_request_without_a_token_is_a_change(branch, monkeypatch):
    entries = []
    monkeypatch.setattr(branch.service.audit, "note", entries.append)
    templates = {template for _, template in served(real_app(branch))}
    for path in (*map(path_of, templates), "/no/such/route/at/all"):
        for verb in ("GET", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"):
            branch.closed.request(verb, path)
    assert {(each.pool, each.kind) for each in entries} == {("strangers", "refusal")}


def test_the_writes_of_an_open_branch_remove_no_entry_of_a_token(branch, monkeypatch):
    for pool in rules.ENTRIES_MAX:
        monkeypatch.setitem(rules.ENTRIES_MAX, pool, 5)
    monkeypatch.setattr(rules, "WRITES_TO_FILL", 1)
    branch.closed.put("/shop/", headers=ADMIN)
    branch.closed.put("/shop/", headers=VIEWER)
    for number in range(8):
        branch.clock.advance(1)
        branch.client.put(f"/app{number}/")
        branch.client.put(f"/app{number}/?unknown=1")
        branch.service.audit.write()
    assert [each["by"] for each in record(branch, "kind=change")["entries"]] == [
        *["local"] * 5,
        "anna",
    ]
    assert record(branch, "kind=refusal")["entries"][-1]["by"] == "vera"
    assert len(record(branch, "kind=change")["missing_periods"]) == 1


def test_the_pings_that_an_earlier_branch_has_recorded_are_dropped(branch, monkeypatch):
    monkeypatch.setitem(rules.ENTRIES_MAX, "change", 5)
    monkeypatch.setattr(rules, "WRITES_TO_FILL", 1)
    branch.closed.put("/shop/", headers=ADMIN)
    audit, now = branch.service.audit, branch.clock.wall() + 1
    audit.write()
    pings = [
        Entry(entry_id(now, str(number)), "change", "change", now, now, method="PUT", path="/ping")
        for number in range(9)
    ]
    audit.keep_audit_here("other", 0, 9, use_cases.packed_entries(pings))
    assert [each["path"] for each in record(branch)["entries"]] == ["/shop/"]
    monkeypatch.setattr(audit._file, "search", lambda _: pings)  # as that branch answers
    assert audit.page(AuditFilter()).entries == []
