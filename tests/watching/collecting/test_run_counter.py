"""Each run is counted for its worker and its release, and the counts outlast a restart."""

import pytest

from cyme.store.records import RecordStore
from cyme.watching.accounts.record import Account, Accounts
from cyme.watching.accounts.run_counter import RunCounter
from cyme.watching.accounts.storage import AccountFile, decoded, encoded
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.history.history import TaskHistory
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.listing.filters import WorkerLocation
from cyme.watching.performance import attached_runs
from cyme.watching.performance.attached_runs import Announced, AttachedRuns
from tests.rules.accounts.story import Story
from tests.support import WALL_S, FakeClock, MemoryStore
from tests.watching.collecting.collecting import task_event

LOCATIONS = {"w1@b1": WorkerLocation("w1", "shop", "b1"), "celery@pod": WorkerLocation(app="shop")}


@pytest.fixture
def counter():
    """Release 3 of the watched workers is known, and none of those has answered yet."""
    clock = FakeClock()
    records = RecordStore(MemoryStore(), clock, "b1")
    records.load()
    history = TaskHistory(None, clock=clock, snapshot=SeenTask.snapshot)
    counter = RunCounter(records, Accounts(), history, AttachedRuns(), LOCATIONS.get)
    counter.attached_runs.learn({}, {"shop": {"v3": 3}}, WALL_S)
    return counter


def report(counter, kind, node):
    event = task_event(kind, node=node, name="pay")
    counter.take([(RecentTasks().take(event), event)], WALL_S, is_biased=False)


def test_the_success_of_an_instance_counts_at_once_and_as_no_failure(counter):
    report(counter, "succeeded", "w1@b1")
    counts = counter.accounts.of("shop", "pay").workers["w1", 0].within(0)
    assert (counts.ended, counts.failed) == (1, 0)


def test_the_run_of_a_watched_worker_waits_for_its_release(counter, monkeypatch):
    monkeypatch.setattr(attached_runs, "UNNUMBERED_MAX", 1)
    report(counter, "succeeded", "celery@pod")
    report(counter, "started", "celery@pod")  # it is no run, so it takes no room
    counter.attached_runs.learn(
        {"celery@pod": Announced("shop", "v3")}, {"shop": {"v3": 3}}, WALL_S
    )
    assert [each.release for each in counter.accounts.of("shop", "pay").periods] == [3]


def test_an_ignored_task_without_a_name_gets_no_account(counter):
    counter.take_ignored(RecentTasks().take(task_event("started")), WALL_S)
    assert list(counter.accounts) == []


def test_an_account_without_periods_is_refused_as_damaged():
    with pytest.raises(ValueError, match="do not fit"):
        decoded(encoded([Account("shop", "pay")]))


def test_accounts_that_have_not_changed_are_not_written_again(tmp_path):
    path = tmp_path / "errors"
    file = AccountFile(Story().old(".").record, path, FakeClock(wall_s=1001.0), kept_s=3600)
    file.save()
    path.unlink()
    file.save()
    assert not path.exists()


def test_a_run_counts_when_the_branch_hears_of_it_whatever_its_workers_clock_says(counter):
    event = task_event("failed", after_s=-600, name="pay", exception="KeyError()")
    counter.take([(RecentTasks().take(event), event)], WALL_S, is_biased=False)
    assert {each.first_at for each in counter.accounts.of("shop", "pay").periods} == {WALL_S}


def test_a_wrong_date_erases_no_account(tmp_path):
    accounts, clock = Story().old(".").record, FakeClock(wall_s=1001.0)
    file = AccountFile(accounts, tmp_path / "errors", clock, kept_s=3600)
    clock.jump(86_400)
    file.save()
    assert list(accounts)
