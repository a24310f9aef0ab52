"""The order in which a worker calls waiting tasks from the lines of its queues."""

from contextlib import nullcontext
from types import SimpleNamespace

from cyme.inside.worker.limits.lines import Lines
from cyme.worker_protocol.limits.session import Outcome

QUEUES = ["urgent", "bulk"]


def test_room_that_appears_during_a_round_is_left_to_the_first_queue():
    asked = []

    def call(_limit, queue, _most, _ended):
        asked.append(queue)
        return (0, Outcome.FULL) if queue == "urgent" else (1, Outcome.FULL)

    session = SimpleNamespace(survey=lambda _limit, queues: queues, call=call)
    lines = Lines(SimpleNamespace(may_grant=True, session=lambda: nullcontext(session)))
    limits = {"mail": SimpleNamespace(name="mail")}
    lines.survey(limits, QUEUES)
    lines.call(limits, QUEUES, 1, in_order=True)
    assert asked == ["urgent"]
    assert lines.is_busy
