"""Which tasks come as from a timer."""

from uuid import NAMESPACE_URL, uuid5

import pytest

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.periodic_tasks import period_of


def tasks(*moments, run_s=1.0, uuid="u", **more):
    return [TaskSnapshot(uuid=uuid, received_at=at, at=at + run_s, **more) for at in moments]


EVEN = range(60, 420, 60)


def test_six_tasks_at_even_intervals_have_a_period():
    assert period_of(tasks(*EVEN)) == 60


@pytest.mark.parametrize(
    "latest",
    [
        tasks(*EVEN[:5]),
        tasks(*EVEN[:5], 500),
        tasks(*EVEN, run_s=59),
        tasks(*EVEN, parent="p"),
        tasks(*EVEN, uuid=str(uuid5(NAMESPACE_URL, "run"))),
    ],
    ids=["few", "uneven", "a backlog", "sent by tasks", "a schedule of Cyme"],
)
def test_other_tasks_have_none(latest):
    assert period_of(latest) is None


def test_a_task_keeps_its_period_after_an_outage_of_the_workers():
    assert period_of(tasks(660, 601, 600.5, 600, *reversed(EVEN))) == 60
