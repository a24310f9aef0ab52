"""The fields that released versions send only as sentences."""

import msgpack
import pytest

from cyme.errors import CannotContinue, Conflict
from cyme.features.workflows.rules import continuing
from cyme.hosting.cluster.codec.call_errors import decode_error, encode_error
from cyme.hosting.cluster.codec.calls import decode, encode
from cyme.models.status import ChangeState, InstanceState, InstanceStatus

WORKS = "its worker is running a task and answers when that ends"


def released(reason):
    fields = {"state": "running", "reason": reason}
    return decode(msgpack.packb({"$InstanceStatus": fields}), InstanceStatus)


@pytest.mark.parametrize(
    ("reason", "change"),
    [
        ("it answers", ChangeState.NONE),
        ("it restarts when w2 runs anew, one after the other", ChangeState.QUEUED),
        ("it answers; what it was changed to cannot be taken up: no module", ChangeState.BLOCKED),
    ],
)
def test_the_reason_of_a_released_branch_gives_the_state_of_a_change(reason, change):
    assert released(reason).change is change


def test_the_reason_of_a_released_branch_shows_a_blocked_worker():
    assert released(WORKS).is_blocked
    assert released("one of its tasks blocks all the others; it is cold").is_blocked
    assert released("it answers").is_blocked is False


@pytest.mark.parametrize(("reason", "is_blocked"), [(WORKS, False), ("in other words", True)])
def test_a_field_counts_whatever_the_reason_is(reason, is_blocked):
    status = InstanceStatus(state=InstanceState.RUNNING, reason=reason, is_blocked=is_blocked)
    assert decode(encode(status), InstanceStatus) == status


def test_a_final_refusal_is_known_by_its_class_or_by_the_released_sentence():
    def received(error):
        return type(decode_error(encode_error(error)))

    assert received(CannotContinue("In other words.")) is CannotContinue
    assert received(Conflict(continuing.final("it was lost").detail)) is CannotContinue
    assert received(continuing.refusal("G", "a task runs", may_pass=True)) is Conflict
