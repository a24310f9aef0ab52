"""Each mistake of a task gets its item. Its careful twin, and its cure, get none."""

import pytest

from cyme.values import replace
from cyme.watching.accounts.kinds import LOST
from cyme.watching.review.rules.inputs import BeatEntry, Retried
from cyme.watching.review.rules.items import Check
from tests.rules.diagnosis.builders import NOW, active, reserved
from tests.rules.review.builders import Past, facts, outcome, run, task, worker

MISSING = "DoesNotExist('Order matching query does not exist.')"
AWAY = "ConnectionError('refused')"


def of(check, *tasks, **more):
    return outcome(check, facts(*tasks, **more))


# --- early acknowledgement -----------------------------------------------------------------------


def test_a_long_task_that_was_lost_once():
    past = Past("export").runs(256, 5).raises(LOST)
    item = of(Check.EARLY_ACK, task(past))
    assert item.reason == "export runs for up to 4 min and is acknowledged early."
    assert item.evidence == ("Workers that ended have lost 1 of its runs in the last 60 min.",)
    assert (item.cure, item.is_certain) == ("@app.task(acks_late=True)", True)
    assert of(Check.EARLY_ACK, task(past, worker(options={"acks_late": True}))) is True


def test_a_setting_alone_and_one_loss_of_a_short_task_are_no_item():
    assert of(Check.EARLY_ACK, task(Past().runs(256, 5))) is True
    assert of(Check.EARLY_ACK, task(Past().runs(1, 5).raises(LOST))) is True
    twice = of(Check.EARLY_ACK, task(Past().raises(LOST, 2)))
    assert twice.reason == "mail is acknowledged early."


def test_runs_without_an_end_are_only_likely_losses():
    item = of(Check.EARLY_ACK, task(Past().runs(1), unended=2))
    assert not item.is_certain
    assert "have not reported the end of 2 of its runs" in item.evidence[0]


def test_runs_that_outlast_the_stop_of_their_instance():
    past = Past("export").runs(100, 3)
    item = of(Check.EARLY_ACK, task(past, worker(is_plain=False, stop_timeout_s=30.0)))
    assert item.evidence == ("3 runs took longer than the stop_timeout of w1.",)
    assert of(Check.EARLY_ACK, task(past, worker(is_plain=False, stop_timeout_s=200.0))) is True


# --- commits -------------------------------------------------------------------------------------


def test_first_attempts_that_miss_a_row():
    past = Past().raises(MISSING, 3, retries=1).runs(1, 6).raises(MISSING, 3, retries=1)
    item = of(Check.SENT_BEFORE_COMMIT, task(past))
    assert item.evidence == (f"6 of 12 tasks raised {MISSING}.", "6 of them succeeded at a retry.")
    assert not item.cure  # Cyme knows neither the call nor its transaction
    assert of(Check.SENT_BEFORE_COMMIT, task(past.runs(1, 3))) is not True
    assert of(Check.SENT_BEFORE_COMMIT, task(past.runs(1, 20))) is True


def test_the_error_of_sqlalchemy_counts_too():
    past = Past().raises("NoResultFound('No row was found')", 5, retries=1)
    assert of(Check.SENT_BEFORE_COMMIT, task(past)).subject == "mail"


def test_rows_that_stay_missing_and_other_cured_errors_are_no_item():
    gone = Past().raises(MISSING, 9, retries=1, then=MISSING).raises(MISSING, 3, retries=1)
    assert of(Check.SENT_BEFORE_COMMIT, task(gone)) is True
    assert of(Check.SENT_BEFORE_COMMIT, task(Past().raises(AWAY, 9, retries=1))) is True


# --- time limits ---------------------------------------------------------------------------------


def test_a_run_that_hangs_without_a_limit():
    past = Past().runs(0.5, 30)
    item = of(Check.NO_TIME_LIMIT, task(past, worker(active(600), reserved())))
    assert item.reason == "mail has no time limit, and has run for 10 min."
    assert item.evidence[1] == "Its workers hold 1 such run now."
    assert item.cure == "@app.task(soft_time_limit=20, time_limit=30)"
    for cure in ({"options": {"has_time_limit": True}}, {"has_time_limit": True}):
        assert of(Check.NO_TIME_LIMIT, task(past, worker(active(600), **cure))) is True


def test_the_proposed_limit_allows_the_longest_success():
    item = of(Check.NO_TIME_LIMIT, task(Past().runs(0.5, 30).runs(300)))
    assert item.cure == "@app.task(soft_time_limit=600, time_limit=900)"


def test_a_task_that_is_always_long_or_has_had_few_runs_needs_no_limit():
    assert of(Check.NO_TIME_LIMIT, task(Past().runs(300, 30), worker(active(600)))) is True
    assert of(Check.NO_TIME_LIMIT, task(Past().runs(0.5, 9), worker(active(600)))) is True


def test_a_pool_that_reports_no_limit_leaves_a_doubt():
    green = worker(active(600), has_time_limit=None)
    assert "does not report" in of(Check.NO_TIME_LIMIT, task(Past().runs(0.5, 30), green))


# --- short tasks behind long ones ----------------------------------------------------------------


def mixed(shared, long_runs):
    waiting = [run(99 - each, 0.1, wait_s=50) for each in range(5)]
    mail = task(Past().runs(0.1, 50), shared, runs=[run(300), run(1, wait_s=None), *waiting])
    return mail, task(Past("export").runs(60, 4), shared, runs=long_runs)


def test_short_tasks_that_wait_while_a_long_one_fills_the_slots():
    shared = worker(active(100, "export", "r100"))
    tasks = mixed(shared, [run(400, None), run(101, 60), run(100, None)])
    item = of(Check.SHORT_BEHIND_LONG, *tasks)
    assert item.reason == "mail takes 0.1 s, and waits behind export, which takes 60 s."
    assert "5 recent runs of mail waited for about 50 s" in item.evidence[0]
    assert (item.subject, item.cure) == ("export", '@app.task(queue="slow")')
    assert "only slow in its option -Q" in item.advice


def test_the_queue_for_the_long_task_is_a_new_one():
    shared = worker(is_plain=False)
    shared = replace(shared, facts=replace(shared.facts, queues=frozenset({"slow"})))
    item = of(Check.SHORT_BEHIND_LONG, *mixed(shared, [run(101, 60), run(100, 60)]))
    assert "cyme create instance -a shop --queues slow-2" in item.advice


def test_a_wait_with_another_cause_and_a_long_task_that_has_moved_are_no_item():
    assert of(Check.SHORT_BEHIND_LONG, *mixed(worker(), [run(101, 60)])) is True
    moved = [run(101, 60), run(100, 60), run(5, None, on="slow")]
    assert of(Check.SHORT_BEHIND_LONG, *mixed(worker(), moved)) is True


def test_a_long_task_that_names_a_queue_with_its_own_worker_is_cured_at_once():
    def with_worker_of(*queues):
        shared, other = worker(options={"queue": "slow"}), worker(name="w2")
        other = replace(other, facts=replace(other.facts, queues=frozenset(queues)))
        tasks = mixed(shared, [run(101, 60), run(100, 60)])
        return of(Check.SHORT_BEHIND_LONG, *tasks, workers=[shared, other])

    assert with_worker_of("slow") is True
    assert with_worker_of("slow", "celery").subject == "export"


# --- periodic tasks ------------------------------------------------------------------------------


def every(period_s, run_s, **more):
    return [run(1000 - period_s * each, run_s, **more) for each in range(8)]


def test_a_timer_whose_runs_overlap():
    item = of(Check.PERIODIC_OVERLAP, task(Past("sync").runs(80), runs=every(60, 80)))
    assert item.reason == "sync comes every 60 s, and runs for up to 80 s."
    assert (item.cure, item.is_certain) == ("", False)
    assert "at least 3 min between two runs" in item.advice


def test_a_restart_of_beat_hides_no_overlap_and_a_longer_interval_ends_it():
    past, before = Past("sync").runs(80), every(60, 80)
    assert of(Check.PERIODIC_OVERLAP, task(past, runs=[*before, run(400, 80)])).subject == "sync"
    slower = [*before, run(400, 80), run(200, 80)]
    assert of(Check.PERIODIC_OVERLAP, task(past, runs=slower)) is True


@pytest.mark.parametrize(("is_interval", "cure"), [(True, '"schedule": 200,'), (False, "")])
def test_an_interval_does_not_replace_a_crontab(is_interval, cure):
    sync = task(Past("sync").runs(80), runs=every(60, 80), entry=BeatEntry(60, is_interval))
    assert of(Check.PERIODIC_OVERLAP, sync).cure == cure


def test_a_schedule_of_cyme_has_a_command_that_cures_it():
    sync = task(Past("sync").runs(80), runs=every(60, 80), entry=BeatEntry(60, True, "s"))
    assert of(Check.PERIODIC_OVERLAP, sync).cure == "cyme set schedule s -a shop every=200"
    assert of(Check.PERIODIC_OVERLAP, replace(sync, entry=BeatEntry(200, True, "s"))) is True


def test_a_lock_a_backlog_and_other_arguments_are_no_overlap():
    past = Past("sync").runs(80)
    locked = [run(1000 - 60 * each, 0.1 if each % 2 else 80) for each in range(8)]
    orders = [replace(each, call=each.uuid) for each in every(60, 80)]
    for runs in (locked, every(60, 80, wait_s=200), orders, every(60, 30)):
        assert of(Check.PERIODIC_OVERLAP, task(past, runs=runs)) is True


BEAT = {"shop": {"sweep": BeatEntry(300, True), "sync": BeatEntry(10, True)}}


def test_an_interval_that_restarts_of_its_beat_keep_from_ending():
    sync = Past("sync", 700).runs(1, 30, 10).rests(15).runs(1, 38, 10)
    item = of(Check.INTERVAL_NEVER_DUE, task(sync), beats=BEAT)
    assert item.reason == "sweep should come every 5 min, but its beat restarts sooner."
    assert item.evidence[1] == "The interval of sync began anew 1 time, as after a restart."
    came = task(Past("sweep", 100).runs(1))
    assert of(Check.INTERVAL_NEVER_DUE, task(sync), came, beats=BEAT) is True


def test_new_workers_show_a_restart_too():
    sync = Past("sync", 700).runs(1, 70, 10)
    young = worker(model={"seen_at": NOW - 100})
    assert (
        "restarted 100 s ago"
        in of(Check.INTERVAL_NEVER_DUE, task(sync, young), beats=BEAT).evidence[1]
    )


def test_without_a_sign_of_restarts_or_of_a_living_beat_cyme_cannot_tell():
    steady, new = Past("sync", 700).runs(1, 70, 10), Past("sync", 100).runs(1, 10, 10)
    for sync in (steady, new, Past("sync", 700).runs(1, 2, 10).rests(670).runs(1)):
        assert "has seen no run" in of(Check.INTERVAL_NEVER_DUE, task(sync), beats=BEAT)
    assert "'cyme watch -A'" in of(Check.INTERVAL_NEVER_DUE, task(steady), beats={"shop": None})
    assert of(Check.INTERVAL_NEVER_DUE, beats={"shop": {"sweep": BeatEntry(300)}}) is True


# --- retries -------------------------------------------------------------------------------------


def retried(*starts, tasks=8, every_s=0.1, has_failed=False):
    shifts = (each * every_s for each in range(tasks))
    return [Retried([(at + by, at + by) for at in starts], has_failed) for by in shifts]


def test_an_outage_that_is_answered_at_a_fixed_pace():
    past = Past().raises(AWAY, 8, retries=3)
    mail = task(past, retried=retried(0, 2, 4, 6))
    item = of(Check.RETRY_WITHOUT_BACKOFF, mail)
    assert item.reason == "mail retries every 2 s, without back-off."
    failed = replace(mail, retried=retried(0, 2, 4, 6, has_failed=True))
    assert "run out after 6 s, and 8 recent" in of(Check.RETRY_WITHOUT_BACKOFF, failed).distance


def retrying(handled_class, starts=(0, 1, 2, 3), age_s=60.0, **options):
    own = worker(options={"max_retries": 3} | options)
    own = replace(own, facts=replace(own.facts, state_s=age_s))
    past = Past().raises(AWAY, 8, retries=3, handled_class=handled_class)
    return of(Check.RETRY_WITHOUT_BACKOFF, task(past, own, retried=retried(*starts)))


def test_the_cure_imports_the_error_of_a_library_under_a_name_that_hides_no_other():
    assert retrying("redis.exceptions.ConnectionError").cure.splitlines() == [
        "from redis.exceptions import ConnectionError as RedisConnectionError",
        "@app.task(autoretry_for=(RedisConnectionError,), retry_backoff=True, max_retries=10)",
    ]
    assert retrying("ConnectionError").cure.startswith("@app.task(autoretry_for=(ConnectionError,)")


@pytest.mark.parametrize(
    "module", ["shop.Client", "shop.call.<locals>", "botocore.errorfactory", "shop;x"]
)
def test_an_error_that_nobody_can_import_gets_a_sentence(module):
    item = retrying(f"{module}.ConnectionError")
    assert (item.cure, "import the error's class" in item.advice) == ("", True)


@pytest.mark.parametrize("handled_class", ["", "KeyError"])
def test_an_error_that_the_task_has_not_caught_gets_a_sentence(handled_class):
    assert not retrying(handled_class).cure


@pytest.mark.parametrize(
    ("how", "options"),
    [
        ({"starts": (0, 5, 10, 15)}, "retry_backoff=5, max_retries=10"),
        ({"starts": range(21)}, "retry_backoff=True, max_retries=20"),
        ({"max_retries": 50}, "retry_backoff=True, max_retries=50"),
        ({"max_retries": None}, "retry_backoff=True"),
    ],
)
def test_the_cure_keeps_the_errors_the_pause_and_the_retries_of_the_task(how, options):
    assert retrying("ConnectionError", has_autoretry=True, **how).cure == f"@app.task({options})"


def test_an_option_that_has_no_effect_is_no_back_off():
    assert "ignores retry_backoff" in retrying("ConnectionError", has_backoff=True).advice
    both = {"has_backoff": True, "has_autoretry": True}
    assert retrying("ConnectionError", age_s=NOW + 1, **both).cure == ""
    assert retrying("ConnectionError", **both) is True  # the retries were those of earlier code
    assert retrying("ConnectionError", (0, 1, 3, 4), age_s=NOW + 1, **both) is True


def test_attempts_that_the_history_has_dropped_are_no_pause():
    past = Past().raises(AWAY, 8, retries=3)
    even = [each._replace(left_out=4) for each in retried(0, 10, 12, 14)]
    assert "every 2 s" in of(Check.RETRY_WITHOUT_BACKOFF, task(past, retried=even)).reason
    capped = [each._replace(left_out=4) for each in retried(0, 15, 23, 31)]
    assert of(Check.RETRY_WITHOUT_BACKOFF, task(past, retried=capped)) is True


def test_growing_pauses_scattered_retries_and_polls_are_no_item():
    past = Past().raises(AWAY, 8, retries=3)
    for tasks in (retried(0, 1, 3, 7), retried(0, 2, 4, 6, every_s=100), retried(0, 180, 360)):
        assert of(Check.RETRY_WITHOUT_BACKOFF, task(past, retried=tasks)) is True
    polls = Past().raises("NotReady()", 8, retries=3)
    assert of(Check.RETRY_WITHOUT_BACKOFF, task(polls, retried=retried(0, 2, 4, 6))) is True
