"""The verdict on ledgers that the tests write. Tasks are sent at 1, 2 and 3 s."""

import pytest

from benchmarks.day.account import Account, Answer, Period
from benchmarks.day.comparison import Round, compare, missed_bars, processor_ratio
from benchmarks.day.ledger import Incident, Ledger
from benchmarks.day.side import Outcome
from cyme.values import replace
from tests.support.days import (
    UNTROUBLED,
    Burst,
    Day,
    ErrorKind,
    Fault,
    FaultKind,
    Span,
    TaskKind,
    Traffic,
    generate,
)

SETUP = replace(
    generate(0, broker="valkey-9", workers=2, slots=1, **UNTROUBLED).setup,
    plain_workers=0,
    acks_late=False,
    is_attached=False,
    is_small_plan=False,
)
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
        ([], FaultKind.ALARM, {"broker": "rabbitmq-4.2"}, "lost"),
        ([], FaultKind.RELEASE, {}, "lost"),
        (run(2, 3, STARTED), FaultKind.BACKEND_STALL, {}, "lost"),
        ([], FaultKind.NODE_LOSS, {"broker": "rabbitmq-4.2"}, "lost"),
        ([], None, {"broker": "rabbitmq-4.2", "idle_limit_s": 6}, "lost"),
        (run(2, 3) + run(2, 9), FaultKind.NODE_LOSS, {"broker": "rabbitmq-4.2"}, None),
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


@pytest.mark.parametrize(("steps", "missing"), [([], 1), (["omitted"], 0)])
def test_a_task_that_its_code_does_not_send_is_not_missing(steps, missing):
    traffic = Traffic(seed=0, bursts=(Burst(TaskKind(name="t", canvas=(1, 1)), 1, Span(1, 1)),))
    ledger = Ledger.planned(Day(seed=0, setup=SETUP, traffic=traffic, faults=()))
    ledger.read([*run(0, 1, ["sent", *ENDED]), *run(1, 1, steps)])
    assert sum(each.is_missing for each in ledger.attempts.values()) == missing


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
    ("is_attached", "long_task_ends_at", "may_wait"),
    [(True, 8, True), (True, 5, False), (False, 8, False)],
)
def test_a_task_may_wait_while_a_platform_stops_its_worker_behind_a_long_task(
    is_attached, long_task_ends_at, may_wait
):
    long_task = run(1, long_task_ends_at, ["ended"])
    cyme = side(run(2, 3, RECEIVED) + long_task + run(2, 9, worker="w1"), FaultKind.WORKER_RESTART)
    compared = against_a_good_side(cyme, is_attached=is_attached)
    assert (compared.cyme["waiting p99, s"] < 1) == may_wait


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


def test_a_quiet_plain_worker_counts_as_one_with_heartbeats():
    def is_missed(commands):
        usages = ({"idle, s": 60, "idle commands a minute": each} for each in (commands, 0))
        sides = (replace(side(run(2, 3)), usage=usage) for usage in usages)
        return any(missed_bars(replace(SETUP, is_quiet=True), [compare(SETUP, *sides)]))

    assert [is_missed(180), is_missed(181)] == [False, True]


def test_the_time_of_the_sender_is_no_part_of_the_wait_of_a_backlog():
    traffic = Traffic(seed=0, bursts=(Burst(TaskKind(name="t", is_backlog=True), 2, Span(1, 1)),))
    ledger = Ledger.planned(Day(seed=0, setup=SETUP, traffic=traffic, faults=()))
    ledger.read([*run(0, 1, ["sent"]), *run(1, 5, ["sent"]), *run(0, 6), *run(1, 7)])
    assert [each.wait_s for each in ledger.attempts.values()] == [1, 2]


WELL, UNSURE = "All is well. Checked 1 queue.", "Cyme cannot tell whether anything is stuck."
LACKING = 'lacking under "All is well"'


def told(cyme, last="SUCCESS", periods=(), answers=((20, UNSURE),), **setup):
    """Return what is wrong if Cyme lists two successes, and the last task as given."""
    states = {"t-0-0": "SUCCESS", "t-0-1": "SUCCESS"} | ({"t-0-2": last} if last else {})
    account = Account(
        states,
        [Period(*each, "events-lost") for each in periods],
        [Answer(*each) for each in answers],
    )
    return against_a_good_side(replace(cyme, account=account), **setup).wrong


@pytest.mark.parametrize(
    ("last", "periods", "verdict", "wrong"),
    [
        ("SUCCESS", [], WELL, []),
        (None, [], UNSURE, ["not listed"]),
        (None, [], WELL, ["not listed", LACKING]),
        ("STARTED", [], UNSURE, ["listed in a wrong state"]),
        ("FAILURE", [], UNSURE, ["listed in a wrong state"]),
        (None, [(2.5, 4)], UNSURE, []),
        (None, [(2.5, 4)], WELL, [LACKING]),
        (None, [(5, 9)], UNSURE, ["not listed"]),
    ],
)
def test_the_list_has_each_final_state_but_for_the_named_periods(last, periods, verdict, wrong):
    cyme = side(run(2, 3), FaultKind.DISCONNECT)
    assert list(told(cyme, last, periods, [(20, verdict)])) == wrong


def test_a_failure_is_not_listed_as_a_success():
    cyme = side(run(2, 3), errors=((ErrorKind("ValueError", "parse"), 1.0),))
    assert told(cyme, "FAILURE") == {"listed in a wrong state": ["t-0-0 SUCCESS", "t-0-1 SUCCESS"]}


def test_a_task_that_never_ended_is_no_success():
    cyme = side(run(2, 3, STARTED), FaultKind.WORKER_KILL)
    assert told(cyme) == {"listed as a success without one": ["t-0-2"]}


@pytest.mark.parametrize(
    ("lines", "fault", "setup", "is_excused"),
    [
        (run(2, 3), FaultKind.WORKER_KILL, {}, True),
        (run(2, 3, worker="w1"), FaultKind.WORKER_KILL, {}, False),
        (run(2, 5), FaultKind.WORKER_KILL, {}, False),
        (run(2, 3), FaultKind.WORKER_RESTART, {}, False),
        (run(2, 3, worker="w1"), None, {"plain_workers": 1}, True),
        (run(2, 3, worker="w1"), None, {"plain_workers": 1, "is_attached": True}, False),
    ],
)
def test_only_a_worker_that_cannot_report_excuses_a_missing_row(lines, fault, setup, is_excused):
    assert list(told(side(lines, fault), None, **setup)) == ([] if is_excused else ["not listed"])


@pytest.mark.parametrize(
    ("answer", "is_wrong"),
    [((14, WELL), True), ((14, UNSURE), False), ((12, WELL), False), ((21, WELL), False)],
)
def test_all_is_not_well_while_a_task_waits_that_plain_workers_have_taken(answer, is_wrong):
    wrong = told(side(run(2, 20)), answers=[answer])
    assert wrong == ({'not taken under "All is well"': ["t-0-2/0"]} if is_wrong else {})


def test_workers_that_work_off_a_backlog_take_tasks():
    cyme = side(run(2, 20) + run(1, 13))
    assert 'not taken under "All is well"' not in told(cyme, answers=[(14, WELL)])


@pytest.mark.parametrize(
    ("cause", "started_at", "fault", "setup", "is_wrong"),
    [
        ("slots-busy", 3, None, {}, True),
        ("slots-busy", 9, None, {}, False),
        ("no-consumer", 9, None, {}, True),
        ("no-consumer", 3, FaultKind.WORKER_KILL, {}, False),
        ("tasks-failing", 3, None, {}, True),
        ("addition-missing", 3, None, {"permissions": "celery"}, False),
        ("addition-missing", 3, None, {"idle_limit_s": 6}, True),
    ],
)
def test_a_finding_needs_a_trouble_that_explains_it(cause, started_at, fault, setup, is_wrong):
    wrong = told(side(run(2, started_at), fault), answers=[(8, "A finding.", (cause,))], **setup)
    assert wrong == ({"found without a trouble": [cause]} if is_wrong else {})


def test_a_missing_period_needs_a_trouble_too():
    assert told(side(run(2, 3)), periods=[(0, 30)]) == {"found without a trouble": ["events-lost"]}


def test_the_cost_is_a_multiple_of_the_plain_workers():
    cyme = {"processor of the workers, s": 3.0, "processor of the branch, s": 2.0}
    plain = {"processor of the workers, s": 2.0, "processor of the branch, s": 0.0}
    rounds = [Round(cyme=cyme, plain=plain, wrong={}, extra_work_s=0.0)]
    assert processor_ratio(rounds, "workers") == 1.5
    assert processor_ratio(rounds, "workers", "branch") == 2.5
