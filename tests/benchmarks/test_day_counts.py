"""The verdict on readers of events. A task runs at 1, 20 and 40 s, and a fault happens at 20 s."""

from collections import Counter

import pytest

from benchmarks.day.comparison import compare
from benchmarks.day.ledger import Incident, Ledger
from benchmarks.day.readers import Event, Reading, Trouble
from benchmarks.day.side import Outcome
from cyme.values import replace
from tests.benchmarks.test_day_comparison import SETUP, run
from tests.support.days import Burst, Day, ErrorKind, Fault, FaultKind, Span, TaskKind, Traffic

ALL = {"received": 3, "started": 3, "succeeded": 3}


def side(fault=None, troubles_at=(), times=(1, 20, 40), **counts):
    traffic = Traffic(seed=0, bursts=(Burst(TaskKind(name="t"), 3, Span(1, 4)),))
    ledger = Ledger.planned(Day(seed=0, setup=SETUP, traffic=traffic, faults=()))
    for number, at in enumerate(times):
        ledger.read(run(number, at, ["sending", "sent", "received", "started", "ended"]))
    if fault:
        ledger.incidents.append(Incident(Fault(kind=fault, at_s=20, worker=0), 20, 20))
    return read(ledger, ALL | counts, [Trouble(at, "lost") for at in troubles_at])


def read(ledger, counts, troubles=()):
    events = Counter({Event("t", step): count for step, count in counts.items()})
    return Outcome(ledger, {}, readings={"Flower": Reading(events, list(troubles))})


@pytest.mark.parametrize(
    ("fault", "counted", "beside_plain", "is_wrong"),
    [
        (None, 3, 3, False),
        (None, 2, 3, True),
        (None, 4, 3, True),
        (None, 1, 2, False),
        (FaultKind.DISCONNECT, 2, 3, False),
        (FaultKind.DISCONNECT, 1, 2, True),
        (FaultKind.DISCONNECT, 4, 3, True),
        (FaultKind.WORKER_KILL, 2, 3, False),
        (FaultKind.WORKER_RESTART, 2, 3, True),
        (FaultKind.PAUSE, 2, 3, True),
        (FaultKind.ALARM, 2, 3, True),
    ],
)
def test_a_count_may_lack_only_what_a_fault_has_hit(fault, counted, beside_plain, is_wrong):
    played = compare(SETUP, side(fault, succeeded=counted), side(fault, succeeded=beside_plain))
    wrong = {"miscounted by Flower": [f"t succeeded {counted} of 3"]}
    assert played.wrong == (wrong if is_wrong else {})


def test_a_wrong_count_beside_plain_workers_excuses_no_other_count():
    played = compare(SETUP, side(started=2, failed=1), side(started=2))
    assert played.wrong == {"miscounted by Flower": ["t failed 1 of 0"]}
    assert played.coverage == "2 of 3 counts of readers compared"


@pytest.mark.parametrize(("broker", "is_wrong"), [("valkey-9", False), ("rabbitmq-4.2", True)])
def test_only_a_reader_whose_connection_closed_gets_time_to_reconnect(broker, is_wrong):
    cyme = side(FaultKind.DISCONNECT, times=(1, 25, 40), started=2)
    played = compare(replace(SETUP, broker=broker), cyme, side(FaultKind.DISCONNECT))
    assert bool(played.wrong) == is_wrong


@pytest.mark.parametrize(
    ("cyme_at", "plain_at", "is_wrong"),
    [
        ([5], [], True),
        ([21], [], True),
        ([21, 23], [21], False),
        ([5], [21], True),
        ([5], [9], False),
    ],
)
def test_a_reader_has_no_trouble_that_it_lacks_beside_plain_workers(cyme_at, plain_at, is_wrong):
    played = compare(SETUP, side(FaultKind.RESTART, cyme_at), side(FaultKind.RESTART, plain_at))
    assert played.wrong == ({"troubles of Flower": ["lost"]} if is_wrong else {})


def test_only_the_last_attempt_of_a_task_counts_as_failed():
    kind = TaskKind(name="t", errors=((ErrorKind("KeyError", "here"), 1.0),), max_retries=1)
    traffic = Traffic(seed=0, bursts=(Burst(kind, 1, Span(1, 1)),))
    ledger = Ledger.planned(Day(seed=0, setup=SETUP, traffic=traffic, faults=()))
    ledger.read([*run(0, 1, ["sent", "started", "ended"]), "3 started t-0-0 1 w0"])
    ledger.read(["3 ended t-0-0 1 w0"])
    right = read(ledger, {"started": 2, "retried": 1, "failed": 1})
    played = compare(SETUP, read(ledger, {"started": 2, "failed": 2}), right)
    assert played.wrong == {"miscounted by Flower": ["t retried 0 of 1", "t failed 2 of 1"]}
