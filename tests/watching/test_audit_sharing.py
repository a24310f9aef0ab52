"""The audit record travels along a ring of branches, and says what it may lack."""

from itertools import count
from unittest.mock import create_autospec

import pytest

from cyme.errors import StorageUnavailable
from cyme.models.branches import BranchState
from cyme.watching.audit import rules, use_cases
from cyme.watching.audit.file import AuditFile
from cyme.watching.audit.rules import AUDIT_KEPT_S, AuditFilter, Entry, entry_id
from cyme.watching.history.missing_periods import Reason, Span
from tests.controller.town import Town
from tests.doubles import recorder
from tests.support import WALL_S

_numbers = count(1000)


@pytest.fixture
def town(tmp_path, monkeypatch):
    """Four branches that write and share only when the test says so."""
    monkeypatch.setattr(use_cases, "PeriodicTask", recorder(use_cases.PeriodicTask))
    town = Town(4)
    for name, house in town.houses.items():
        house.file = AuditFile(tmp_path / name)
        house.audit = use_cases.Audit(house.service.context, house.file)
        house.peers.serve(house.audit)
    yield town
    town.close()


def write(house, pool="change", kind="change", at=WALL_S):
    house.audit.note(entry := Entry(entry_id(at, str(next(_numbers))), pool, kind, at, at))
    house.audit.write()
    return entry


def receivers(town, sender):
    town.asked.clear()
    town[sender].audit.share()
    return list(dict(town.asked))


def test_news_go_once_to_the_next_two_branches_and_on_from_there(town):
    assert receivers(town, "b3") == []
    entry = write(town["b3"])
    assert [receivers(town, each) for each in ("b3", "b3")] == [["b4", "b1"], []]
    assert receivers(town, "b1") == ["b2", "b3"]
    assert [house.file.search(AuditFilter()) for house in town] == [[entry]] * 4


def test_a_restarted_branch_is_checked_and_has_no_news_from_that(town):
    write(town["b1"])
    receivers(town, "b1")
    receivers(town, "b2")
    town.change("b2", boot=99)
    assert (receivers(town, "b1"), len(town.asked), receivers(town, "b2")) == (["b2"], 1, [])


def test_a_branch_that_cannot_keep_the_record_is_passed_over(town):
    town.change("b2", state=BranchState.FAILED)
    town.cut.add("b3")
    write(town["b1"])
    assert (receivers(town, "b1"), receivers(town, "b1")) == (["b3", "b4"], ["b3"])


def test_an_idle_branch_checks_the_next_ones_now_and_then(town):
    house, checks = town["b1"], []
    house.audit.write()
    assert not house.file.path.exists()
    write(house)
    for _ in range(4):
        house.audit.write()
        checks.append(len(receivers(town, "b1")))
        house.clock.advance(0.6 * use_cases.AUDIT_CHECK_PERIOD_S)
    assert checks == [2, 0, 2, 0]


def test_an_entry_outlasts_a_full_disk(town, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(
            AuditFile,
            "add",
            create_autospec(AuditFile.add, side_effect=StorageUnavailable("It is full.")),
        )
        entry = write(town["b1"])
    assert town["b2"].audit.page(AuditFilter()).entries == [entry]


def test_a_record_that_nobody_can_read_is_not_shown_as_empty(town):
    town["b1"].file.path.mkdir()
    town.cut.update(town.houses)
    with pytest.raises(StorageUnavailable):
        town["b1"].audit.page(AuditFilter())


def test_the_pages_have_each_entry_once_and_the_gaps_last(town, monkeypatch):
    monkeypatch.setattr(use_cases, "PAGE_MAX", 3)
    house = town["b1"]
    entries = [write(house) for _ in range(6)][::-1]
    gap = write(house, rules.GAPS, rules.GAPS)
    assert list(house.audit.pages()) == [entries[:3], entries[3:], [gap]]


@pytest.mark.parametrize(
    ("pool", "kind"), [(rules.STRANGERS, "refusal"), ("sent-task", "sent-task")]
)
def test_a_full_pool_makes_only_its_kind_incomplete(town, monkeypatch, pool, kind):
    monkeypatch.setitem(rules.ENTRIES_MAX, pool, 1)
    write(town["b1"], pool, kind, WALL_S - 10)
    missing = {it: town["b1"].audit.missing_periods(AuditFilter(kind=it)) for it in rules.Kind}
    assert missing.pop(kind) == [Span(WALL_S - AUDIT_KEPT_S, WALL_S - 10, Reason.SIZE_LIMIT)]
    assert not any(missing.values())


def test_the_time_before_the_record_is_missing(town):
    missing, start = town["b1"].audit.missing_periods, WALL_S - AUDIT_KEPT_S
    assert missing(AuditFilter(since=start - 0.5)) == [], "the request took a moment"
    assert missing(AuditFilter(since=start - 1.5)) == [Span(start - 1.5, start, Reason.EXPIRED)]


def test_a_branch_that_is_away_is_passed_over(town):
    write(town["b1"])
    town.change("b2", state=BranchState.SUSPECT)
    assert receivers(town, "b1") == ["b3", "b4"]
