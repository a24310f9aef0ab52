"""The plain values: roles, states, errors, events, histograms."""

import errno

import pytest

from cyme.errors import (
    BrokerUnavailable,
    Forbidden,
    InvalidRequest,
    NotFound,
    NotOwner,
    StorageFull,
    StorageUnavailable,
    Unavailable,
)
from cyme.models.access import Caller, Role, require
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.figures.histogram import Histogram
from cyme.models.tasks import PENDING, TaskState
from cyme.models.workers import Launch
from cyme.store.journal.event import Event


def test_each_role_includes_those_below_it():
    require(Caller(Role.ADMIN, "ada"), Role.VIEWER, "look")
    require(Caller(Role.OPERATOR, "olga"), Role.OPERATOR, "act")
    with pytest.raises(Forbidden, match=r"role operator.*'eve' has viewer"):
        require(Caller(Role.VIEWER, "eve"), Role.OPERATOR, "act")


def test_a_branch_is_there_until_it_is_known_to_have_failed_or_left():
    absent = {state for state in BranchState if BranchInfo(id="b1", state=state).is_absent}
    assert absent == {BranchState.FAILED, BranchState.LEFT}


def test_a_task_that_is_over_changes_no_more():
    final = {state.value for state in TaskState if state.is_final}
    assert final == {"SUCCESS", "FAILURE", "REVOKED", "REJECTED", "LOST", "UNKNOWN"}
    assert PENDING.state is TaskState.PENDING


def test_the_environment_of_a_launch_is_not_shown():
    launch = Launch(instance="w", node="w@b", python="/p", options=(), env={"KEY": "hush"})
    assert "hush" not in repr(launch)


def test_an_event_carries_no_data_unless_given():
    assert Event(seq=1, at=0.0, kind="a.b", reason="because").data == {}


def test_errors_explain_what_happened_when_to_try_again_and_where():
    assert InvalidRequest.of("pool", "is odd").faults[0].parameter == "pool"
    assert NotFound.of("app", "x", "Make it.").detail == "There is no app named 'x'. Make it."
    error = InvalidRequest("no", status=400, problem={"type": "urn:x", "title": "It is odd"})
    assert (error.status, error.type, error.title, error.url) == (400, "urn:x", "It is odd", "")
    assert Unavailable("away").retry_after_s == 5.0
    moved = NotOwner("branch2", 3)
    assert (moved.owner, moved.epoch, moved.retry_after_s) == ("branch2", 3, 1.0)
    assert "branch2" in moved.detail
    assert BrokerUnavailable("It does not answer.", reason="refused").reason == "refused"
    assert BrokerUnavailable("It does not answer.").reason == ""


@pytest.mark.parametrize(
    ("number", "kind"), [(errno.ENOSPC, StorageFull), (errno.EACCES, StorageUnavailable)]
)
def test_a_full_disk_is_distinguished_from_other_failures_to_write(number, kind):
    assert type(StorageUnavailable.of(OSError(number, "said"), "It is not written.")) is kind


def test_a_histogram_counts_what_is_not_above_a_bound():
    durations = Histogram([0.1, 1.0])
    assert durations.up_to() == [0, 0, 0]
    for value in (0.05, 0.1, 0.5, 1.0, 7.0):
        durations.observe(value)
    assert durations.up_to() == [2, 4, 5]
    assert durations.total == 8.65
    durations.add(durations)
    assert (durations.up_to(), durations.total) == ([4, 8, 10], 17.3)
