import pytest

from cyme.watching.attempts.snapshot import TaskSnapshot


@pytest.mark.parametrize(
    ("fields", "took_s"),
    [
        ({"state": "SUCCESS", "started_at": 7.0, "runtime_s": 2.5}, 2.5),
        ({"state": "FAILURE", "started_at": 7.0}, 3.0),
        ({"state": "FAILURE", "started_at": 11.0}, 0.0),
        ({"state": "FAILURE"}, None),
        ({"state": "STARTED", "started_at": 7.0}, None),
    ],
)
def test_a_failed_task_took_the_time_from_its_start_to_its_end(fields, took_s):
    assert TaskSnapshot(uuid="u", at=10.0, **fields).took_s == took_s
