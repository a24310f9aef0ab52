"""Which task is the last success of a schedule, and which holds up its next run."""

import pytest

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.schedules.rules.timetable import Run
from cyme.watching.schedules.runs import PastRun
from tests.controller.house import BROKER
from tests.doubles import stub
from tests.watching.schedules import test_schedules
from tests.watching.schedules.test_schedules import EACH_MINUTE, put

house = test_schedules.house


@pytest.fixture
def made(house):
    return put(house, EACH_MINUTE | {"overlap": "skip"})


def with_states(house, states):
    def snapshots(ids, **_):
        return {it: TaskSnapshot(uuid=it, state=states[it]) for it in ids if it in states}

    return stub(house.service.task_reports, "snapshots", side_effect=snapshots)


def past(due, state):
    return PastRun(due=due, uuid=str(due), task=TaskSnapshot(uuid=str(due), state=state))


def test_the_last_success_may_be_one_of_the_last_runs(house, made):
    last = [past(120.0, "FAILURE"), past(60.0, "SUCCESS")]
    assert house.service.schedule_runs.last_success(made, last) == last[1]


def test_the_history_is_not_searched_while_all_runs_are_known(house, made):
    search = stub(house.service.task_reports, "recent", return_value=[])
    assert house.service.schedule_runs.last_success(made, [past(60.0, "FAILURE")]) is None
    search.assert_not_called()


def test_a_run_by_hand_counts_only_if_it_has_succeeded_and_is_of_the_schedule(house, made):
    put(house, EACH_MINUTE, name="other")
    states = {}
    for name, state in (("s", "SUCCESS"), ("s", "FAILURE"), ("other", "SUCCESS")):
        house.clock.advance(1)
        states[house.operator.schedules.run_now("shop", name)] = state
    with_states(house, states)
    assert house.service.schedule_runs.last_success(made, []).uuid == next(iter(states))


def test_a_run_that_has_ended_holds_up_no_other(house, made):
    with_states(house, {Run(made, made.since + 60).id: "FAILURE"})
    assert house.service.schedule_runs.overlapping([Run(made, made.since + 120)]) == set()


def test_a_run_from_before_the_last_one_that_was_sent_holds_up_no_other(house, made):
    first, second, _, fourth = (Run(made, made.since + 60 * number) for number in (1, 2, 3, 4))
    with_states(house, {first.id: "STARTED"})
    house.service.schedule_runs.note_sent(BROKER, [second])
    assert house.service.schedule_runs.overlapping([fourth]) == set()
