import pytest

from cyme.errors import InvalidRequest
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.listing.filters import (
    CURED,
    NOWHERE,
    TaskCount,
    TaskFilter,
    WorkerLocation,
    by_state,
    has_text,
    matcher,
    state_of,
)
from cyme.watching.listing.positions import position_of
from tests.watching.history.tasks import task as written

LOCATIONS = {"w1@b1": WorkerLocation(instance="w1", app="shop", branch="b1")}


def task():
    seen = SeenTask("u-1", TaskEventKind.SENT)
    seen.take(
        TaskEvent(TaskEventKind.STARTED, "u-1", "w1@b1", 1.0, name="proj.Add", queue="q", group="g")
    )
    return seen


def wants(**wanted):
    filter_ = TaskFilter(**wanted)  # type: ignore[arg-type]  # as each case has it
    return matcher(filter_, lambda node: LOCATIONS.get(node, NOWHERE))(task())


@pytest.mark.parametrize(
    "wanted",
    [
        {},
        {"apps": ("x", "shop")},
        {"instances": ("w1",)},
        {"queues": ("q",)},
        {"states": ("STARTED",)},
        {"text": "PROJ.a"},
        {"text": "u-1"},
        {"names": ("proj.Add", "x")},
        {"workers": ("w1@b1",)},
        {"root": "u-1"},
        {"group": "g"},
        {"since": 1.0, "until": 1.001},
        {"cursor": position_of(1.0, "u-1") + 1},
        {"apps": ("shop",), "instances": ("w1",), "queues": ("q",), "text": "w1@"},
    ],
)
def test_a_task_that_is_as_wanted_is_found(wanted):
    assert wants(**wanted)


@pytest.mark.parametrize(
    "wanted",
    [
        {"apps": ("x",)},
        {"apps": ()},
        {"instances": ("w2",)},
        {"queues": ("r",)},
        {"states": ("SUCCESS", "FAILURE")},
        {"text": "sub"},
        {"names": ("proj.add",)},
        {"workers": ("w2@b1",)},
        {"root": "r"},
        {"group": "h"},
        {"since": 1.001},
        {"until": 1.0},
        {"cursor": position_of(1.0, "u-1")},
        {"apps": ("shop",), "instances": ("w2",)},
    ],
)
def test_a_task_that_differs_in_one_thing_is_not(wanted):
    assert not wants(**wanted)


def test_the_app_that_a_task_was_sent_through_counts_before_that_of_its_worker():
    sent = SeenTask("u", TaskEventKind.SENT)
    sent.take(TaskEvent(TaskEventKind.SENT, "u", "cyme@b1", 1.0, app="shop"))
    assert matcher(TaskFilter(apps=("shop",)), lambda _: NOWHERE)(sent)
    assert not matcher(TaskFilter(apps=("mail",)), lambda _: NOWHERE)(sent)


@pytest.mark.parametrize("word", ["SUCCESS", "success", "succeeded", "Succeeded"])
def test_a_state_may_be_written_in_several_ways(word):
    assert state_of(word) == "SUCCESS"


def test_a_word_that_is_no_state_is_refused_with_those_that_are():
    with pytest.raises(InvalidRequest, match=r"'done' is not a task state.*SUCCESS"):
        state_of("done")


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("4711", True),
        ("471", False),
        ("711", False),
        ("a-4711", True),
        ("ALI", True),
        (".*", False),
    ],
)
def test_an_argument_is_found_in_any_case_and_a_number_only_whole(text, is_found):
    assert has_text(text, "{'order': 'A-4711', 'to': 'alice'}") is is_found


@pytest.mark.parametrize(("now", "states"), [(49, {"RECEIVED", "SCHEDULED"}), (50, {"RECEIVED"})])
def test_a_task_is_also_scheduled_until_its_eta(now, states):
    seen = SeenTask("u-1", TaskEventKind.RECEIVED, due_at=50)
    filters = by_state(TaskFilter(), now)
    assert {state for state in filters if matcher(filters[state], LOCATIONS.get)(seen)} == states


def test_open_tasks_can_be_counted_at_any_age():
    filters = by_state(TaskFilter(since=9.0), 10.0, all_open=True)
    ageless = {state for state, each in filters.items() if each.since is None}
    assert ageless == {"PENDING", "RECEIVED", "SCHEDULED", "STARTED", "RETRY"}
    assert by_state(TaskFilter(since=9.0), 10.0)["SCHEDULED"].since == 9.0


def test_a_sum_of_counts_is_exact_only_if_each_is():
    assert TaskCount(1) + TaskCount(2, is_exact=False) == TaskCount(3, is_exact=False)


def test_a_cured_task_is_a_success_that_comes_with_an_error():
    matches = matcher(TaskFilter(states=(CURED,)), lambda _node: NOWHERE)
    assert matches(written(1, exception="OSError()"))
    assert not matches(written(2))
    assert not matches(written(3, state="FAILURE", exception="OSError()"))


def test_a_task_whose_name_is_hidden_is_not_found():
    assert wants(hidden=("proj.Other",))
    assert not wants(hidden=("proj.Other", "proj.Add"))
