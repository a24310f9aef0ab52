"""The error record keeps exact counts within its bounds."""

from copy import deepcopy

import pytest

from cyme.models.records import ReleaseState
from cyme.models.task_events import TaskEvent, TaskEventKind, call_in
from cyme.watching.accounts import record
from cyme.watching.accounts.endings import ending_of_event
from cyme.watching.accounts.kinds import Nature, nature_of
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.periods import PARTS_MAX, PERIODS_MAX, joined
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.performance.runs import Series
from cyme.watching.performance.worker_releases import rejected, release_at, release_of
from cyme.watching.tasks.failure_groups import grouped, release_behind
from tests.rules.accounts.story import Story, healthy
from tests.rules.releases.samples import deploy


def counts(name):
    return name.succeeded, sum(each.of(name.kinds).failed for each in name.periods)


def test_a_week_of_runs_keeps_its_counts_in_few_periods():
    story = Story().old("....K" * 2000, every_s=60)
    assert len(story.pay.periods) <= PERIODS_MAX
    assert counts(story.pay) == counts(story.pay.excerpt(story.now)) == (8000, 2000)
    assert len(story.pay.excerpt(story.now).periods) == record.LEAD_PERIODS + 2


def test_ever_new_kinds_workers_and_queues_stay_bounded():
    story = Story()
    for number in range(100):
        story.old("K", statement=str(number), queue=str(number)).old("V", worker=str(number))
    pay = story.pay
    assert (len(pay.kinds), len(pay.queues)) == (record.KINDS_MAX, record.QUEUES_MAX)
    assert pay.streak.tasks.keys() == pay.kinds.keys()
    assert len(pay.kinds[pay.streak.kind].workers) == record.WORKERS_MAX


@pytest.mark.parametrize("name", ["pay", ""])
@pytest.mark.parametrize("uuids", ["a", "abc", "rab", "arb"])
def test_successes_count_the_same_together_as_one_by_one(name, uuids):
    single, together = (Story().old(".K", name=name).old("k", name=name, uuid="r") for _ in "12")
    for uuid in uuids:
        single.old(".", every_s=0.0, name=name, uuid=uuid, queue="q")
    together.record.take_successes(Origin(Series("shop", name, 0)), "q", uuids, together.now)
    assert list(together.record) == list(single.record)


def test_the_counts_of_groups_add_up_and_stay_bounded():
    errors, series = record.Accounts(), Series("shop", "pay", 0)
    for second in range(2 * PERIODS_MAX):
        for group in ("mail", "reports"):
            errors.take(record.Ending(series, "a", exception="KeyError()", group=group), second)
        errors.take_successes(Origin(series, "mail"), "q", "bcd", second)
    (pay,) = errors
    (whole,) = joined(pay.periods)
    seconds = 2 * PERIODS_MAX
    assert whole.of(pay.kinds).seconds == seconds
    by_group = {each.group: (each.succeeded, each.runs) for each in whole.by_group()}
    assert by_group == {"mail": (3 * seconds, 4 * seconds), "reports": (0, seconds)}
    for number in range(100):
        errors.take(record.Ending(series, "e", group=str(number)), 1000)
    parts = pay.periods[-1].parts
    assert (len(parts), sum(each.runs for each in parts)) == (PARTS_MAX + 1, 100)
    pay.forget_kinds(before=1000)
    assert not any(each.errors for period in pay.periods for each in period.by_group())


def test_a_retry_without_an_exception_is_no_run():
    assert not list(Story().old("k", exception="None").record)


def test_a_task_without_a_name_counts_only_if_it_was_refused():
    assert not list(Story().old(".K", name="").record)
    assert list(Story().old("K", name="", exception="ContentDisallowed()").record)


def test_old_runs_are_forgotten_with_their_kinds():
    story = Story().old("K", name="gone").old("K.").wait(100).old(".").old(".", name="young")
    story.record.forget(story.now - 50)
    assert [(it.name, it.succeeded, it.kinds) for it in story.record] == [
        ("pay", 1, {}),
        ("young", 1, {}),
    ]


def test_a_clock_that_is_set_back_keeps_the_order_and_the_lengths():
    story = healthy(5).old("KKK").wait(-600).old("KK")
    assert (story.pay.streak.span_s, story.pay.last_at) == (3, story.now)


def test_a_run_that_two_leaders_have_counts_once():
    first = Story().old("V..KKK.")
    second = Story().wait(60).new("K...")
    for _ in range(2):
        second.record.adopt(deepcopy(list(first.record)))
    assert counts(second.pay) == (6, 5)
    assert {each.first_release for each in second.pay.kinds.values()} == {0}
    third = Story()
    third.record.adopt([second.pay])
    assert third.pay == second.pay


@pytest.mark.parametrize(
    ("exception", "nature"),
    [
        ("ImportError(\"cannot import name 'x'\")", Nature.DEFECT),
        ("AttributeError(\"module 'numpy' has no attribute 'float'\")", Nature.DEFECT),
        ("AttributeError(\"'NoneType' object has no attribute 'id'\")", Nature.BUG),
        ("TypeError(\"pay() missing 1 required positional argument: 'x'\")", Nature.MISMATCH),
        ("KeyError('timeout')", Nature.BUG),
        ("ReadTimeout()", Nature.OUTAGE),
        ("OperationalError('no database')", Nature.OUTAGE),
        ("CsvImportError('row 7')", Nature.UNKNOWN),
    ],
)
def test_the_nature_of_an_error(exception, nature):
    assert nature_of(exception) is nature


def test_a_call_has_its_statement_if_the_traceback_shows_one():
    own, library = '  File "/a/t.py", line 9, in pay', '\n  File "<string>", line 1, in f'
    assert call_in(f"{own}\n    x[1]\n    ~^^^{library}") == ("t.py:9 in pay", "x[1]")
    assert call_in(own + library) == ("t.py:9 in pay", "")


def test_a_retry_has_the_place_of_its_error():
    start = "Traceback (most recent call last):\n"
    error = f'{start}  File "t.py", line 3, in call\n    bank.pay()\nOSError\n\nDuring handling\n\n'
    retry = f'{start}  File "t.py", line 9, in pay\n    raise self.retry(exc=exc)'
    event = TaskEvent(TaskEventKind.RETRIED, "a", "w1@b1", 1.0, traceback=error + retry)
    assert ending_of_event(SeenTask("a", event.kind), event, "shop", 0).statement == "bank.pay()"


def row(**fields):
    return TaskSnapshot(**{"uuid": "a", "name": "pay", "app": "shop", "at": 1.0} | fields)


def test_a_group_of_failures_names_the_release_that_brought_it():
    (group,) = grouped([row(state="FAILURE", exception="KeyError(1)", place="t.py:70 in pay")])
    stories = healthy().new("K"), Story().old(".K").new("K"), Story().new(".K")
    assert [release_behind(group, each.record) for each in stories] == [2, None, None]


def test_the_runs_of_a_failed_release_are_not_those_of_the_earlier_code():
    how = {"state": ReleaseState.FAILED, "tried": ("w1",), "updated_at": 200.0}
    assert [release_at(at, "w1", [deploy(**how)]) for at in (50, 150, 250)] == [0, 43, 0]
    assert [release_of(name, [deploy(is_in_place=True, **how)]) for name in ("w1", "w2")] == [43, 0]
    rollback = deploy(number=46, state=ReleaseState.DONE, undoes=45)
    assert rejected([rollback, deploy(**how)]) == {43, 45}
