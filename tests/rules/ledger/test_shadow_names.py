"""A task with a shadow name counts under its real name, and is found by both."""

from itertools import permutations

import pytest

from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.task_events import TaskEvent
from cyme.watching.ledger.successes import Successes
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.listing.filters import NOWHERE, TaskFilter, matcher
from tests.rules.ledger.test_attempts import event
from tests.rules.ledger.test_joining import after

SENT = event("sent", 1, "web", name="sync")
RUN = event("started", 3), event("succeeded", 4)
OF_PLAIN = event("received", 2, name="sync of 7")
OF_CYME = event("received", 2, name="sync", shadow="sync of 7")


@pytest.mark.parametrize("first", [(OF_CYME,), (SENT, OF_CYME), (SENT, OF_PLAIN)])
def test_the_worker_or_the_sender_gives_the_real_name(first):
    for events in permutations((*first, *RUN)):
        assert (after(*events).name, after(*events).shadow) == ("sync", "sync of 7")
        ledger = TaskLedger()
        for each in Successes(ledger.recents.find).join(events, 0):
            if isinstance(each, TaskEvent):
                ledger.take(each, 5)
            else:
                ledger.take_successes(each, 5)
        assert {(each.name, each.shadow) for each in ledger.recents} == {("sync", "sync of 7")}


def test_the_task_that_replaces_another_is_not_its_real_name():
    task = after(OF_PLAIN, RUN[0], event("sent", 3.5, name="report", parent="u"))
    assert (task.name, task.shadow) == ("sync of 7", "")
    task = after(OF_CYME, RUN[0], event("received", 4, name="report"))
    assert (task.name, task.shadow) == ("report", "")


@pytest.mark.parametrize(
    ("wanted", "matches"),
    [
        (TaskFilter(names=("sync",)), True),
        (TaskFilter(names=("sync of 7",)), True),
        (TaskFilter(text="OF 7"), True),
        (TaskFilter(names=("sync of 8",)), False),
    ],
)
def test_a_filter_finds_both_names(wanted, matches):
    assert matcher(wanted, lambda _: NOWHERE)(after(OF_CYME)) is matches


@pytest.mark.parametrize("heard", ["sync", "sync of 7"])
def test_a_held_task_has_the_name_under_which_its_events_count(heard):
    answer = WorkerAnswer(tasks=(HeldTask(uuid="u", name="sync", shadow="sync of 7"),))
    assert [each.name for each in answer.tasks_with([HeldTask(uuid="u", name=heard)])] == [heard]
