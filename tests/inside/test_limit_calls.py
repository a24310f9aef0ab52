"""The order in which a worker calls waiting tasks from the lines of its queues."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from cyme.inside.worker.limits import lines as module
from cyme.inside.worker.limits.lines import Lines
from cyme.worker_protocol.limits.session import Outcome

QUEUES = ["urgent", "bulk"]


@pytest.mark.parametrize(
    ("outcome", "for_each", "expected"),
    [
        (Outcome.FULL, None, ["urgent"]),
        (Outcome.MORE, None, ["urgent"]),  # the called task of another limit heads the queue
        (Outcome.MORE, "customer", QUEUES),
        (Outcome.BLOCKED, "customer", QUEUES),
        (Outcome.EMPTY, None, QUEUES),
    ],
)
def test_room_is_left_to_the_first_queue_while_it_can_use_it(outcome, for_each, expected):
    asked = []

    def call(_limit, queue, _most, _ended):
        asked.append(queue)
        return (0, outcome) if queue == "urgent" else (1, Outcome.FULL)

    session = SimpleNamespace(survey=lambda _limit, queues: queues, call=call)
    lines = Lines(SimpleNamespace(may_grant=True, session=lambda: nullcontext(session)))
    limits = {"mail": SimpleNamespace(name="mail", for_each=for_each)}
    lines.survey(limits, QUEUES)
    lines.call(limits, QUEUES, 1, in_order=True)
    assert asked == expected
    assert lines.is_busy


def test_a_worker_seldom_looks_for_the_lines_of_an_unused_limit(monkeypatch):
    now, surveys, parked = 0.0, [], []
    monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: now))
    session = SimpleNamespace(survey=lambda *_: surveys.append(now) or parked)
    lines = Lines(SimpleNamespace(session=lambda: nullcontext(session)))
    limit = SimpleNamespace(name="mail")

    def surveys_in(seconds):
        nonlocal now
        surveys.clear()
        for _ in range(4 * seconds):
            now += 0.25
            lines.survey({"mail": limit}, QUEUES)
        return len(surveys)

    surveys_in(20)
    assert surveys_in(60) == 20
    lines.must_yield(SimpleNamespace(limit=limit, is_first=False))
    assert surveys_in(5) == 10
    parked.append("of another worker")
    assert surveys_in(60) == 120
