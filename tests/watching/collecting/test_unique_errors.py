"""Long and unique tracebacks do not enlarge what a branch keeps beside its history."""

import gc
import json
import sys

from cyme.watching.accounts import record
from cyme.watching.ledger import outcomes, recent_tasks
from tests.controller.house import BROKER, House
from tests.support.events import events_in
from tests.watching.collecting.collecting import judge


def fail(house, number):
    """Report a step of a workflow whose class of error, place and text no other task has."""
    now, error = house.clock.wall(), f"Error{number}('{'x' * 10_000}')"
    frames = f'  File "/shop/m{number}.py", line 1, in f{number}\n    call({number})\n' * 200
    raised = {"exception": error, "traceback": frames + error}
    common = {"uuid": f"u{number}", "hostname": "w1@b1", "timestamp": now}
    events = [
        {**common, "type": "task-received", "name": "pay", "queue": "q", "root_id": f"r{number}"},
        {**common, "type": "task-retried" if number % 2 else "task-failed", **raised},
    ]
    body = json.dumps(events).encode()
    house.listeners.deliver(BROKER, *events_in(body, "application/json", now, lambda _: False))


def test_the_error_record_and_the_ledger_stop_growing(monkeypatch):
    for module, bound in (
        (recent_tasks, "OPEN_MAX"),
        (recent_tasks, "ENDED_MAX"),
        (outcomes, "FAILED_MAX"),
        (record, "RETRYING_MAX"),
        (record, "FINAL_ERRORS_MAX"),
    ):
        monkeypatch.setattr(module, bound, 20)
    house, sizes = House(), []
    house.declare("q")
    judge(house)
    kept = house.service.telemetry.accounts, house.listeners.listening[BROKER.url].ledger
    for first in (1_000, 2_000):
        for number in range(first, first + 300):
            fail(house, number)
        sizes.append([size_of(each) for each in kept])
    house.stop()
    assert [len(each.kinds) for each in kept[0]] == [record.KINDS_MAX]
    assert all(later < min(1.05 * earlier, 200_000) for earlier, later in zip(*sizes, strict=True))


def size_of(root):
    """Return the bytes of all data that an object refers to."""
    seen, waiting = {}, [root]
    while waiting:
        each = waiting.pop()
        if id(each) not in seen and not callable(each):
            seen[id(each)] = each
            waiting += gc.get_referents(each)
            waiting += each if isinstance(each, dict) else ()  # gc skips keys that are text
    return sum(map(sys.getsizeof, seen.values()))
