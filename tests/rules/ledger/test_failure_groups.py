"""Failed tasks are grouped by their exception class and their place in the application's code."""

import pytest

from cyme.models.task_events import TRACEBACK_CHARS_MAX, frames_of, location_in
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.tasks.failure_groups import failure_id, grouped, trend_of

TRACER = '  File "/srv/venv/lib/python3.11/site-packages/celery/app/trace.py", line 4, in trace\n'
SOCKET = '  File "/usr/lib/python3.11/socket.py", line 8, in connect\n    raise err\n'


def test_the_location_is_the_innermost_call_outside_of_libraries():
    own = '  File "/srv/releases/{}/shop/tasks.py", line 42, in charge\n    bank.pay()\n'
    locations = {location_in(TRACER + own.format(release) + SOCKET) for release in (1, 2)}
    assert locations == {"tasks.py:42 in charge"}
    assert location_in(TRACER + SOCKET) == "socket.py:8 in connect"
    assert location_in("") == ""


def installed(path, function, statement="work()"):
    return f'  File "/venv/site-packages/{path}", line 7, in {function}\n    {statement}\n'


TASK = installed("shop/tasks.py", "refund")
BANK = installed("shop/bank.py", "pay")
LIBRARY = installed("requests/api.py", "post") + SOCKET
DECORATOR = installed("sentry_sdk/celery.py", "inner", "return f(*args, **kwargs)")
THEN = "E: x\n\nDuring handling of the above exception, another exception occurred:\n\n"


@pytest.mark.parametrize(
    "before",
    [
        TRACER,
        TRACER + DECORATOR,
        TRACER + DECORATOR.replace("/venv/site-packages", "/srv"),
        installed("urllib3/pool.py", "open") + THEN + TRACER,
    ],
)
@pytest.mark.parametrize("name", ["shop.tasks.refund", "requests.again", ""])
def test_an_installed_application_is_the_package_of_its_task(before, name):
    assert location_in(before + TASK + LIBRARY, name) == "tasks.py:7 in refund"
    assert location_in(before + TASK + BANK + LIBRARY, name) == "bank.py:7 in pay"


def test_the_name_of_a_task_finds_its_function_behind_any_decorator():
    traceback = TRACER + installed("tenacity/base.py", "iter") + TASK + LIBRARY
    assert location_in(traceback, "shop.tasks.refund") == "tasks.py:7 in refund"


def test_a_library_stays_one_although_its_function_has_the_name_of_the_task():
    own = TASK.replace("/venv/site-packages", "/srv")
    assert location_in(TRACER + own + LIBRARY, "requests.post") == "tasks.py:7 in refund"


@pytest.mark.parametrize("root", ["/venv/site-packages", "/srv"])
def test_a_cut_traceback_keeps_its_location(root):
    own = (TASK + BANK).replace("/venv/site-packages", root)
    for depth in range(40, 80):
        frames = frames_of(TRACER + own + installed("orm/query.py", "run") * depth + SOCKET)
        assert location_in(frames) == "bank.py:7 in pay"
        assert len(frames) <= TRACEBACK_CHARS_MAX
        assert frames.endswith("raise err")


def test_a_cut_traceback_drops_a_call_that_would_fill_it():
    frames = frames_of(installed("shop/tasks.py", "refund", "x" * 9_000) + SOCKET)
    assert frames == SOCKET.rstrip()


def test_tasks_that_fail_alike_form_a_group_whatever_their_messages_are():
    def failed(uuid, exception, place=None, name="charge", at=0.0):
        return TaskSnapshot(uuid=uuid, name=name, exception=exception, place=place, at=at)

    tasks = [
        failed("a", "KeyError(1)", "tasks.py:1 in f", at=1.0),
        failed("b", "KeyError(2)", "tasks.py:1 in f", name="refund", at=3.0),
        failed("c", "KeyError(1)", "tasks.py:2 in f"),
        failed("d", "OSError()", "tasks.py:1 in f"),
        failed("e", "NotRegistered('x')", name="x"),
        failed("f", "NotRegistered('y')", name="y"),
    ]
    first, *others = grouped(tasks)
    assert (first.count, first.names, first.apps) == (2, ("charge", "refund"), ())
    assert (first.first_at, first.last_at, first.example) == (1.0, 3.0, "b")
    assert (first.id, first.message) == (failure_id(tasks[0]), "KeyError(2)")
    assert [each.count for each in others] == [1, 1, 1, 1]


def test_a_trend_counts_each_failure_once():
    tasks = [TaskSnapshot(uuid="u", name="pay", at=at, release="v2") for at in (0, 5, 15, 240, 999)]
    (group,) = grouped(tasks)
    assert trend_of(group, 0, 240) == [2, 1, *[0] * 21, 2]
    assert group.releases == ("v2",)
