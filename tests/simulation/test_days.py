import os
import subprocess
import sys
from itertools import islice
from statistics import median

import pytest

from cyme.values import asdict, replace
from tests.support.days import (
    UNTROUBLED,
    ErrorKind,
    FaultKind,
    Flow,
    Outage,
    Span,
    TaskKind,
    Text,
    Traffic,
    generate,
)
from tests.support.days.setups import WEIGHTS


@pytest.fixture(scope="module")
def days():
    return [generate(seed) for seed in range(200)]


@pytest.mark.processes
def test_a_seed_gives_the_same_day_in_every_process():
    code = (
        "from tests.support.days import *; d = generate(0); print((d, *d.traffic.jobs()), end='')"
    )
    other = subprocess.check_output(
        [sys.executable, "-c", code], env={**os.environ, "PYTHONHASHSEED": "7"}, text=True
    )
    day = generate(0)
    assert other == repr((day, *day.traffic.jobs()))


def test_the_seeds_cover_every_set_up_and_fault(days):
    assert len(set(days)) == len(days)
    for name, values in WEIGHTS.items():
        drawn = {value for value, weight in values.items() if weight}
        assert {getattr(day.setup, name) for day in days} >= drawn
    with_gaps = [generate(seed, scenario="gaps") for seed in range(20)]
    assert {fault.kind for day in (*days, *with_gaps) for fault in day.faults} == set(FaultKind)


def test_only_an_override_gives_eventlet_and_its_day_is_that_of_gevent(days):
    assert "eventlet" not in {day.setup.pool for day in days}
    for seed in range(20):
        gevent, eventlet = (generate(seed, pool=pool) for pool in ("gevent", "eventlet"))
        assert eventlet == replace(gevent, setup=replace(gevent.setup, pool="eventlet"))


def test_the_seeds_cover_every_kind_of_traffic(days):
    kinds = {kind for day in days for kind in day.traffic.kinds}
    assert {100, 20_000_000} <= {kind.size_bytes for kind in kinds}
    assert {(1,), (1, 1, 1), (3,), (3, 1)} <= {kind.canvas for kind in kinds}
    assert any(0 < kind.countdown.end_s < 25 for kind in kinds)
    assert any(kind.countdown.start_s > 86_400 for kind in kinds)
    assert any(kind.max_retries for kind in kinds)
    assert any(day.traffic.idle_spells and day.traffic.outages for day in days)


def test_half_of_the_days_use_rabbitmq_and_half_use_attached_workers(days):
    assert sum(day.setup.is_amqp for day in days) == pytest.approx(100, abs=15)
    assert sum(day.setup.is_attached for day in days) == pytest.approx(100, abs=15)


def test_each_place_gets_odd_and_huge_texts(days):
    texts = {kind.text for day in days for kind in day.traffic.kinds if kind.text}
    for place in ("arguments", "result", "error"):
        assert {Text(place, 0xD83D), Text(place, 0), Text(place, ord("x"), 9_000_000)} <= texts


def test_each_trouble_has_what_brings_it_out(days):
    for day in days:
        kinds = {fault.kind for fault in day.faults}
        backlogs = [each.span.start_s for each in day.traffic.bursts if each.kind.is_backlog]
        assert backlogs == [each.at_s for each in day.faults if each.kind is FaultKind.ALARM]
        assert day.setup.is_amqp or FaultKind.ALARM not in kinds
        assert day.setup.is_cluster == (FaultKind.NODE_LOSS in kinds)
        if limit_s := day.setup.idle_limit_s:
            assert day.setup.is_quiet
            assert any(each.end_s - each.start_s > limit_s for each in day.traffic.idle_spells)


def test_odd_texts_only_add_to_the_traffic(days):
    for day in days[:10]:
        usual, odd = (generate(day.seed, texts=each).traffic for each in ("usual", "odd"))
        assert set(usual.flows) < set(odd.flows)
        assert replace(odd, flows=usual.flows) == usual


def test_a_scenario_only_adds_to_a_day_without_faults(days):
    for day in days:
        usual = generate(day.seed, scenario="none")
        if day.setup.scenario == "none":
            assert day == usual
        else:
            assert (len(usual.faults), len(day.faults)) == (0, 1)
            assert set(usual.traffic.flows) <= set(day.traffic.flows)
            assert set(usual.traffic.bursts) <= set(day.traffic.bursts)


def test_no_worker_of_a_watched_alarm_attaches():
    day = generate(0, scenario="watched-alarm", broker="rabbitmq-4.2", is_attached=True)
    assert day.setup.managed_workers == 0
    assert [each.kind for each in day.faults] == [FaultKind.ALARM]


def test_tasks_run_through_a_stall_that_outlasts_the_patience_of_the_supervisor():
    day = generate(0, scenario="backend-stall", workers=2)
    (stall,) = day.faults
    ends_s = [job.at_s + job.tasks[0].run_s for job in day.traffic.jobs() if job.at_s < stall.at_s]
    assert stall.duration_s > 60
    assert sum(each > stall.at_s + stall.duration_s for each in ends_s) == 2


def test_any_seed_has_an_untroubled_day(days):
    for day in days:
        assert UNTROUBLED.items() <= asdict(generate(day.seed, **UNTROUBLED).setup).items()


def test_jobs_come_in_order_and_fit_their_set_up(days):
    for day in days[:30]:
        jobs = list(day.traffic.jobs())
        times, tasks = [job.at_s for job in jobs], [task for job in jobs for task in job.tasks]
        assert times == sorted(times)
        assert times[-1] < day.traffic.length_s
        assert len({task.id for task in tasks}) == len(tasks)
        assert {task.queue for task in tasks} <= set(day.setup.queue_names)
        assert {task.priority for task in tasks} <= set(range(day.setup.priorities))
        work_s = sum(task.run_s for job in jobs if job.at_s >= 0 for task in job.tasks)
        stall_s = sum(each.duration_s for each in day.faults if day.setup.scenario != "none")
        assert work_s < day.setup.all_slots * (day.traffic.length_s + stall_s)


def test_an_override_changes_nothing_that_does_not_depend_on_it(days):
    for day in days[:30]:
        assert generate(day.seed, acks_late=True) == replace(
            day, setup=replace(day.setup, acks_late=True)
        )


def test_another_flow_leaves_the_jobs_of_the_others_alone(days):
    traffic, new = days[0].traffic, TaskKind(name="new")
    more = replace(traffic, flows=(Flow(new, 5), *traffic.flows))
    assert [job for job in more.jobs() if job.tasks[0].kind != new] == list(traffic.jobs())


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"colour": "red"}, "has no colour"),
        ({"broker": "pigeon"}, "must be one of"),
        ({"workers": 0}, "at least 1"),
        ({"pool": "solo", "slots": 4}, "needs slots=1"),
        ({"broker": "valkey-9", "is_cluster": True}, "needs is_cluster=False"),
        ({"permissions": "no-events", "is_quiet": False}, "needs is_quiet=True"),
        ({"broker": "valkey-9", "scenario": "watched-alarm"}, "needs scenario=none"),
        ({"length_s": 0}, "above 0"),
    ],
)
def test_an_impossible_day_is_refused(arguments, message):
    with pytest.raises(ValueError, match=message):
        generate(1, **arguments)


def test_a_day_of_millions_yields_its_first_jobs_at_once():
    day = generate(3, 86_400, rate_per_s=200, workers=50)
    assert len(day.faults) > 100
    assert list(islice(day.traffic.jobs(), 4000))[-1].at_s < 25


def test_a_flow_keeps_its_rate_outside_idle_spells_and_has_a_long_tail():
    flow = Flow(TaskKind(name="a", median_s=1, longest_s=15), 50)
    jobs = list(Traffic(seed=1, length_s=100, flows=(flow,), idle_spells=(Span(20, 60),)).jobs())
    durations = [job.tasks[0].run_s for job in jobs]
    assert len(jobs) == pytest.approx(3000, rel=0.06)
    assert (median(durations), max(durations)) == (pytest.approx(1, rel=0.1), 15)


def test_a_retry_succeeds_once_the_outage_is_over():
    away = ErrorKind("ConnectionError", "call")
    flow = Flow(TaskKind(name="a", max_retries=1, retry_delay_s=1), 50)
    traffic = Traffic(
        seed=1, length_s=4, flows=(flow,), outages=(Outage(("a",), away, Span(1, 3)),)
    )
    by_second = {(int(job.at_s), job.tasks[0].attempts) for job in traffic.jobs()}
    assert by_second == {(0, (None,)), (1, (away, away)), (2, (away, None)), (3, (None,))}
