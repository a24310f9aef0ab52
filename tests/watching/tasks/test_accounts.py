"""The error record outlasts a restart and a change of leader, and any branch can read it."""

import pytest

from cyme.errors import Unavailable
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.accounts.record import Accounts
from cyme.watching.accounts.storage import AccountFile, decoded, encoded
from cyme.watching.accounts.worker_counts import Interval
from cyme.watching.tasks import accounts as errors
from tests.hosting.deploys.test_releases import town  # noqa: F401
from tests.rules.accounts.story import Story
from tests.support.clock import FakeClock
from tests.watching.workers.fleet import ATTACHED


def loaded(path, record=None):
    record = record or Accounts()
    file = AccountFile(record, path, FakeClock(), kept_s=float("inf"))
    file.start()
    return record, file


def test_the_record_outlasts_a_restart(tmp_path):
    story = Story()
    _, file = loaded(tmp_path / "errors", story.record)
    story.old("..KKK.cV")
    file.stop(5)
    record, file = loaded(tmp_path / "errors")
    file.stop(5)
    assert list(record) == [story.pay]


@pytest.mark.parametrize("data", [b"", b"\xc1", encoded(Story().old(".K").record)[:-9]])
def test_a_damaged_file_gives_an_empty_record_and_a_warning(tmp_path, caplog, data):
    (tmp_path / "errors").write_bytes(data)
    record, file = loaded(tmp_path / "errors")
    file.stop(5)
    assert (list(record), "cannot be used" in caplog.text) == ([], True)


@pytest.fixture
def leader(town):  # noqa: F811
    for house in town:
        house.service.telemetry.collecting.judge()
    (leader,) = (house for house in town if house.listeners.listening)
    about = {"name": "pay", "exception": "KeyError()"}
    for sink in leader.listeners.listening.values():
        sink.take([TaskEvent(TaskEventKind.FAILED, "t", "w1@b1", leader.clock.wall(), **about)])
    return leader


def test_another_branch_reads_the_errors_and_takes_them_over(town, leader):  # noqa: F811
    other = next(house for house in town if house is not leader)
    (pay,) = other.service.account_reports.of_app("shop", since=0.0)
    assert [each.exception for each in pay.kinds.values()] == ["KeyError()"]
    other.service.account_reports.take_over(["shop"])
    assert list(other.service.telemetry.accounts) == [pay]


def test_a_leader_that_does_not_answer_gives_no_record(town, leader):  # noqa: F811
    town.cut.add(leader.records.branch_id)
    other = next(house for house in town if house is not leader)
    assert other.service.account_reports.of_app("shop", since=0.0) is None


def test_an_answer_is_bounded_and_has_the_names_with_errors(leader, monkeypatch):
    monkeypatch.setattr(errors, "ANSWER_BYTES_MAX", 2000)
    story = Story()
    for number in range(100):
        story.old("." * 20, name=f"job{number}")
    leader.service.telemetry.accounts.adopt(story.record)
    answer = leader.service.account_reports.error_record_here("shop", 0.0)
    assert (len(answer) <= 2000, decoded(answer)[0].name) == (True, "pay")


def test_the_second_half_of_an_answer_has_only_totals(house, monkeypatch):
    story, reports = Story(), house.service.account_reports
    for number in range(5):
        story.old("." * 20, name=f"job{number}")
    house.service.telemetry.accounts.adopt(story.record)
    monkeypatch.setattr(errors, "ANSWER_BYTES_MAX", len(reports.error_record_here("shop", 0.0)))
    records = reports.of_app("shop", since=0.0)
    assert [len(each.periods) > 1 for each in records] == [True, True, True, False, False]


def test_the_totals_of_an_app_have_one_period_for_each_release(house):
    house.service.telemetry.accounts.adopt(Story().old("...").new("..").record)
    (pay,) = house.service.account_reports.totals(["blog", "shop", "wiki"])
    assert [(each.release, each.succeeded) for each in pay.periods] == [(0, 3), (2, 2)]


def test_the_counts_of_workers_are_those_of_one_app_and_of_the_wanted_workers(watched):
    watched.joins("bills@h", announcement=replace(ATTACHED, app="billing"))
    watched.listed()
    for node in ("a@h", "bills@h"):
        for kind in ("received", "started", "succeeded"):
            watched.reports(kind, node, node=node, name="pay")
    for account in watched.service.telemetry.accounts:
        nodes = ("a@h", "b@h") if account.app == "shop" else ("bills@h",)
        account.workers.clear()
        for node in nodes:
            account.count_for_worker(node, 0, Interval(1.0, 1.0, ended=1))

    def counted(*workers):
        accounts = watched.service.account_reports.with_workers("shop", since=0.0, workers=workers)
        return sorted(each.worker for account in accounts for each in account.workers.values())

    assert counted() == ["a@h", "b@h"]
    assert counted("b@h") == ["b@h"]


def refuse(house, refused, error):
    forward = house.members.forward

    def forward_others(branch, call, *arguments, **more):
        if call == refused:
            raise error
        return forward(branch, call, *arguments, **more)

    house.members.forward = forward_others


def test_the_counts_of_workers_are_not_given_without_the_record(town, leader):  # noqa: F811
    other = next(house for house in town if house is not leader)
    refuse(other, "error_record_here", Unavailable("It is busy."))
    assert other.service.account_reports.with_workers("shop", since=0.0) is None
