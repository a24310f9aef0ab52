import pytest

from cyme.models.task_events import WorkerEvent
from cyme.watching.values.depths import ArgumentDepths
from cyme.worker_protocol.arguments import DEEP_S


@pytest.mark.parametrize(
    ("node", "deep_s", "is_due"),
    [
        ("shown", -1e9, True),
        ("shown", DEEP_S / 4, True),
        ("shown", DEEP_S, False),
        ("shown", None, False),
        ("private", -1e9, False),
    ],
)
def test_a_worker_is_asked_once_if_its_app_shows_arguments_and_its_time_ends(node, deep_s, is_due):
    depths = ArgumentDepths(lambda each: each == "shown")
    calls = []
    depths.listen(lambda: calls.append(node))
    depths.note("broker", WorkerEvent(node, 0.0, online=True, deep_s=deep_s))
    assert depths.pop_due() == ({"broker": [node]} if is_due else {})
    assert (depths.pop_due(), len(calls)) == ({}, is_due)


def test_a_worker_without_heartbeats_is_asked_again_after_half_of_its_time():
    depths = ArgumentDepths(lambda each: each == "shown#1")

    def due(worker, now):
        depths.note_quiet("broker", worker, now)
        return depths.pop_due()

    assert due("private#1", 0.0) == {}
    assert due("shown#1", 0.0) == {"broker": ["shown"]}
    assert due("shown#1", DEEP_S / 4) == {}
    assert due("shown#1", DEEP_S / 2) == {"broker": ["shown"]}
