"""Which runs, tasks and workers are evidence for an item, and which are not."""

import pytest

from cyme.models.broker import RABBITMQ
from cyme.models.inspection import Holding
from cyme.models.task_events import handled_class_in
from cyme.values import replace
from cyme.watching.accounts.periods import all_run_times
from cyme.watching.review.rules.items import Check
from tests.rules.diagnosis.builders import NOW, active
from tests.rules.review.builders import Past, run, task, worker
from tests.rules.review.test_servers import LATE, near
from tests.rules.review.test_tasks import AWAY, BEAT, MISSING, every, mixed, of, retried

FILLING = [run(101, 60), run(100, 60)]


def test_the_runs_before_the_first_missing_row_do_not_count():
    past = Past().runs(1, 50).rests(900).raises(MISSING, 6, retries=1)
    assert of(Check.SENT_BEFORE_COMMIT, task(past)).evidence[0].startswith("6 of 6 tasks")


def test_the_hanging_run_of_another_task_is_no_item():
    own = worker(active(600, "export"))
    assert of(Check.NO_TIME_LIMIT, task(Past().runs(0.5, 30), own)) is True


def test_a_task_that_is_only_reserved_has_no_run_time():
    held = replace(active(4000), holding=Holding.RESERVED)
    assert of(Check.NO_TIME_LIMIT, task(Past().runs(0.5, 30), worker(held))) is True
    assert near(Check.VISIBILITY_TIMEOUT_NEAR, worker(held, options=LATE)) is True


def test_a_run_without_an_end_does_not_show_a_raised_consumer_timeout():
    runs = [run(5000, 1700), run(4000, None)]
    item = near(Check.CONSUMER_TIMEOUT_NEAR, worker(options=LATE), runs, kind=RABBITMQ)
    assert item.subject == "mail"


@pytest.mark.parametrize(
    ("sync", "model"),
    [
        (Past("sync", 500).runs(1, 50, 10), {"seen_at": NOW - 100}),
        (Past("sync", 1000).runs(1, 10, 10).rests(15).runs(1, 88, 10), {}),
        (Past("sync", 700).runs(1, 70, 10), {"seen_at": NOW - 100, "app": "blog"}),
    ],
    ids=["the watch is too young", "the restart is too old", "another app has restarted"],
)
def test_what_shows_no_restart_of_a_beat(sync, model):
    found = of(Check.INTERVAL_NEVER_DUE, task(sync, worker(model=model)), beats=BEAT)
    assert found == "sweep comes every 5 min, and Cyme has seen no run in that time"


@pytest.mark.parametrize(
    "account",
    [
        replace(Past().runs(0.1, 50).account, app="blog"),
        Past().raises(AWAY).account,
        Past().runs(30, 50).account,
    ],
    ids=["of another app", "without a run time", "long itself"],
)
def test_a_waiting_task_counts_only_if_it_is_a_short_one_of_the_app(account):
    mail, export = mixed(worker(), FILLING)
    mail = replace(mail, account=account, run_times=all_run_times(account.periods))
    assert of(Check.SHORT_BEHIND_LONG, mail, export) is True


def test_a_short_task_of_another_worker_is_not_named():
    elsewhere = task(Past("sync").runs(0.1, 50), runs=[run(50, on="w2")])
    item = of(Check.SHORT_BEHIND_LONG, elsewhere, *mixed(worker(), FILLING))
    assert item.reason.startswith("mail takes 0.1 s")


def test_a_long_run_at_another_time_does_not_hide_a_wait():
    assert (
        of(Check.SHORT_BEHIND_LONG, *mixed(worker(), [run(999, 60), *FILLING])).subject == "export"
    )


def test_retries_and_subtasks_are_no_periodic_runs():
    sync = task(Past("sync").runs(80), runs=every(60, 80, is_first=False))
    assert of(Check.PERIODIC_OVERLAP, sync) is True


def test_a_periodic_run_that_has_not_started_hides_no_overlap():
    sync = task(Past("sync").runs(80), runs=[*every(60, 80), run(520, wait_s=None)])
    assert of(Check.PERIODIC_OVERLAP, sync).subject == "sync"


def test_the_item_about_retries_names_an_error_that_was_retried():
    past = Past().raises(AWAY, 8, retries=3, handled_class="ConnectionError")
    past.raises("ConnectionResetError('reset')")
    item = of(Check.RETRY_WITHOUT_BACKOFF, task(past, retried=retried(0, 2, 4, 6)))
    assert "autoretry_for=(ConnectionError,)" in item.cure
    assert item.distance.startswith("The retries load the service")


def test_the_traceback_of_a_retry_shows_the_module_of_the_error_that_the_task_has_caught():
    frames = 'Traceback (most recent call last):\n  File "shop.py", line 1, in mail\n    call()\n'
    handling = "\n\nDuring handling of the above exception, another exception occurred:\n\n"
    errors = "OSError: refused", "redis.exceptions.ConnectionError: away\nfor.good", ""
    traceback = handling.join(frames + each for each in errors)
    assert handled_class_in(traceback) == "redis.exceptions.ConnectionError"
    assert handled_class_in(frames) == handled_class_in(f"a cut message{handling}{frames}") == ""


def test_one_retry_of_each_task_shows_no_pace():
    mail = task(Past().raises(AWAY, 8, retries=3), retried=retried(0, 2, tasks=30))
    assert of(Check.RETRY_WITHOUT_BACKOFF, mail) is True
