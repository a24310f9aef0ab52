"""The state of a change, as a branch of Cyme 0.1 words it."""

import pytest

from cyme.models.status import ChangeState, change_in


@pytest.mark.parametrize(
    ("reason", "change"),
    [
        ("it answers", ChangeState.NONE),
        ("it restarts when w2 runs anew, one after the other", ChangeState.QUEUED),
        ("it answers; what it was changed to cannot be taken up: no module", ChangeState.BLOCKED),
    ],
)
def test_the_reason_of_an_earlier_branch_gives_the_state_of_a_change(reason, change):
    assert change_in(reason) is change
