"""The verdict on ledgers that the tests write. Tasks are sent at 1, 2 and 3 s."""

from dataclasses import replace

import pytest

from benchmarks.day.comparison import compare, missed_bars
from benchmarks.day.ledger import Incident, Ledger
from benchmarks.day.side import Outcome
from cyme.testing.days import Burst, Day, Fault, FaultKind, Span, TaskKind, Traffic, generate

SETUP = generate(0, broker="valkey-9", workers=2, slots=1, plain_workers=0, acks_late=False).setup
RECEIVED, STARTED, ENDED = ["received"], ["received", "started"], ["received", "started", "ended"]


def run(number, at, steps=ENDED, worker="w0"):
    return [f"{at} {step} t-0-{number} 0 {worker}" for step in steps]


def side(lines, fault=None, **kind):
    """Return a side whose first two tasks ran at once. Its fault happens at 4 s."""
    traffic = Traffic(seed=0, bursts=(Burst(TaskKind(name="t", **kind), 3, Span(1, 4)),))
    ledger = Ledger.planned(Day(seed=0, setup=SETUP, traffic=traffic, faults=()))
    for number in range(3):
        ledger.read(run(number, number + 1, ["sending", "sent"]))
    ledger.read([*lines, *run(0, 1), *run(1, 2)])
    if fault:
        ledger.incidents.append(Incident(Fault(kind=fault, at_s=4, worker=0), 4, 4))
    return Outcome(ledger, {})


def against_a_good_side(cyme, **setup):
    return compare(replace(SETUP, **setup), cyme, side(run(2, 3)))


@pytest.mark.parametrize(
    ("lines", "fault", "setup", "wrong"),
    [
        (run(2, 3), None, {}, None),
        ([], None, {}, "lost"),
        ([], FaultKind.DISCONNECT, {}, "lost"),
        ([], FaultKind.DISCONNECT, {"plain_workers": 1}, None),
        ([], FaultKind.DATA_LOSS, {}, None),
        ([], FaultKind.EVICTION, {}, None),
        (run(2, 3, RECEIVED), FaultKind.EVICTION, {}, "lost"),
        (run(2, 3, RECEIVED), FaultKind.WORKER_KILL, {}, "lost"),
        (run(2, 3, STARTED), FaultKind.WORKER_KILL, {}, None),
        (run(2, 3, STARTED), FaultKind.WORKER_KILL, {"acks_late": True}, "lost"),
        (run(2, 3, STARTED, "w1"), FaultKind.WORKER_KILL, {}, "lost"),
        (run(2, 5, STARTED), FaultKind.WORKER_KILL, {}, "lost"),
        (run(2, 3, STARTED), FaultKind.WORKER_RESTART, {}, "lost"),
        (run(2, 3, STARTED) + run(2, 9), FaultKind.WORKER_KILL, {"acks_late": True}, None),
        (run(2, 3) + run(2, 9), FaultKind.PAUSE, {"acks_late": True}, "doubled"),
        (run(2, 3) + run(2, 9), FaultKind.DISCONNECT, {}, "doubled"),
        (run(2, 3) + run(2, 9), FaultKind.DISCONNECT, {"broker": "rabbitmq-4.2"}, None),
        (run(2, 3) + run(0, 1), FaultKind.DISCONNECT, {"broker": "rabbitmq-4.2"}, "doubled"),
    ],
)
def test_a_fault_explains_only_the_runs_that_it_could_hit(lines, fault, setup, wrong):
    assert list(against_a_good_side(side(lines, fault), **setup).wrong) == (
        [wrong] if wrong else []
    )


def test_an_overtaken_task_is_named():
    assert against_a_good_side(side(run(2, 3) + run(1, 3.5))).wrong["out of order"] == ["t-0-1/0"]


def test_a_start_before_the_countdown_is_named():
    cyme = side(run(2, 8), countdown=Span(5, 5))
    assert against_a_good_side(cyme).wrong == {"early": ["t-0-0/0", "t-0-1/0"]}


def test_a_task_that_plain_celery_stranded_may_wait():
    assert not list(missed_bars(SETUP, [compare(SETUP, side(run(2, 60)), side([]))]))


def test_a_task_of_a_killed_worker_may_wait():
    cyme = side(run(2, 3, RECEIVED) + run(2, 9), FaultKind.WORKER_KILL)
    assert not list(missed_bars(SETUP, [against_a_good_side(cyme)]))


@pytest.mark.parametrize(
    ("cyme_at", "plain_ats", "missed"),
    [
        (3.04, [3], []),
        (3.2, [3], ["waiting p99, s"]),
        (3.2, [3, 3, 3.3], []),
        (5, [3, 3, 3.3], ["waiting p99, s", "all done, s"]),
    ],
)
def test_a_time_must_exceed_its_bar_and_the_noise(cyme_at, plain_ats, missed):
    rounds = [compare(SETUP, side(run(2, cyme_at)), side(run(2, at))) for at in plain_ats]
    assert [each.partition(":")[0] for each in missed_bars(SETUP, rounds)] == missed


@pytest.mark.parametrize(
    ("idle_s", "commands", "is_missed"),
    [(60, 300, False), (60, 301, True), (120, 301, True), (10, 1800, False), (10, 1801, True)],
)
def test_a_short_idle_time_has_the_allowance_of_a_minute(idle_s, commands, is_missed):
    usages = ({"idle, s": idle_s, "idle commands a minute": each} for each in (commands, 100))
    sides = (replace(side(run(2, 3)), usage=usage) for usage in usages)
    assert any(missed_bars(SETUP, [compare(SETUP, *sides)])) == is_missed
