"""The tasks that have succeeded at a retry."""

from cyme.watching.attempts.attempt import Attempt
from cyme.watching.history import attempts, cured
from cyme.watching.listing.filters import CURED, TaskCount, TaskFilter
from cyme.watching.listing.positions import position_of
from tests.watching.history.tasks import NOW, task, writer

FRAMES = """Traceback (most recent call last):
  File "shop.py", line 3, in confirm
    Order.get(n)
DoesNotExist

Traceback (most recent call last):
  File "shop.py", line 9, in wrapper
    raise self.retry()"""


def test_only_a_success_after_an_exception_is_found_with_that_exception(tmp_path):
    rows = [task(n, retries=1) for n in range(4)] + [task(4, retries=1, state="FAILURE"), task(5)]
    errors = ["DoesNotExist()", "OSError()", "None", None, "DoesNotExist()"]
    retries = [
        Attempt(uuid=row.uuid, state="RETRY", started_at=NOW, exception=error, traceback=FRAMES)
        for row, error in zip(rows, errors, strict=False)
    ]
    history = writer(tmp_path)
    history.write(rows, NOW, first=lambda db: attempts.write(db, retries))

    def found(**more):
        tasks = cured.search(history.path, TaskFilter(states=(CURED,), **more), 10, 60.0).tasks
        return [(each.uuid, each.state, each.exception, each.place) for each in tasks]

    first = rows[0].uuid, "SUCCESS", "DoesNotExist()", "shop.py:3 in confirm"
    assert found() == [(rows[1].uuid, "SUCCESS", "OSError()", "shop.py:3 in confirm"), first]
    assert found(text="doesnot", apps=("shop",)) == [first]
    assert found(cursor=position_of(rows[1].at, rows[1].uuid)) == [first]
    assert found(apps=("mail",)) == []
    assert cured.count(history.path, TaskFilter(states=(CURED,)), 60.0) == TaskCount(2)


def test_a_failure_that_was_sent_again_stays_at_its_time_with_its_error(tmp_path):
    rows = [task(n, retries=n % 2) for n in range(6)] + [task(6, state="FAILURE")]
    failed_at = NOW - 7200

    def attempt(row, at, state="FAILURE", exception="Down()", app="shop"):
        times = {"started_at": at - 1, "ended_at": at}
        error = {"exception": exception, "traceback": FRAMES}
        return Attempt(uuid=row.uuid, state=state, app=app, **times, **error)

    earlier = [
        *(attempt(row, failed_at) for row in (*rows[:4], rows[6])),
        attempt(rows[0], failed_at - 60, exception="Earlier()"),
        attempt(rows[1], failed_at - 60, "RETRY", "Earlier()"),
        attempt(rows[4], failed_at, app="blog"),
        attempt(rows[5], NOW, "RETRY", "Slow()"),
    ]
    history = writer(tmp_path)
    history.write(rows, NOW, first=lambda db: attempts.write(db, earlier))

    def found(limit=10, **more):
        return cured.search(history.path, TaskFilter(states=(CURED,), **more), limit, 60.0).tasks

    retried, *again = found()
    assert (retried.uuid, retried.exception) == (rows[5].uuid, "Slow()")
    assert sorted(each.uuid for each in again) == sorted(row.uuid for row in rows[:4])
    assert {(it.state, it.exception, it.place, it.at) for it in again} == {
        ("SUCCESS", "Down()", "shop.py:9 in wrapper", failed_at)
    }
    assert found(since=failed_at, until=failed_at + 1) == again
    assert found(since=failed_at + 1) == [retried]
    assert found(2, cursor=position_of(again[0].at, again[0].uuid)) == again[1:3]
    assert cured.count(history.path, TaskFilter(states=(CURED,)), 60.0) == TaskCount(5)
