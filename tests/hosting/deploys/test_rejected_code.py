"""The tasks of a release count as those of earlier code unless that release is rejected."""

import pytest

from cyme.hosting.deploys.rejected_code import RejectedCode
from cyme.models.records import ReleaseState
from cyme.watching.performance.worker_releases import rejected
from tests.rules.releases.samples import deploy


def done(number, **fields):
    times = {"created_at": 100 * number, "updated_at": 100 * number + 10}
    return deploy(number=number, state=ReleaseState.DONE, **times, **fields)


@pytest.mark.parametrize(
    ("rollbacks", "numbers"),
    [
        ([done(4, undoes=3)], {3}),
        ([done(4, undoes=2, restores=1)], {2, 3}),
        ([done(5, undoes=4, restores=3), done(4, undoes=2, restores=1)], {2, 4}),
    ],
)
def test_a_restored_release_is_earlier_code_again(rollbacks, numbers):
    history = [*rollbacks, done(3), done(2), done(1)]
    code = RejectedCode(done(9), history)
    assert {it.number for it in history if code.ran("w1", it.created_at + 50)} == numbers
    assert rejected(history) == numbers
    assert code.ran("w1", history[0].created_at + 5), "it runs until the rollback has ended"


def test_a_release_under_way_is_not_rejected_code_to_itself():
    release = deploy(state=ReleaseState.FIRST, tried=("w1",))
    assert not RejectedCode(release, [release]).ran("w1", release.created_at)
