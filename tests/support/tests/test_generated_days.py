"""A generated day has only traffic that plain workers of its set-up can keep up with."""

import math

import pytest

from tests.support.days import (
    Burst,
    ErrorKind,
    Fault,
    FaultKind,
    Span,
    TaskKind,
    Traffic,
    generate,
    habits,
)
from tests.support.days.chance import stream
from tests.support.days.faults import draw_faults
from tests.support.days.setups import UNTROUBLED
from tests.support.days.traffic import Outage
from tests.support.days.weeks import WORKLOADS, generate_week

ERROR = ErrorKind("KeyError", "prepare")
PERIOD = Span(0.0, 25.0)
USUAL = {**UNTROUBLED, "broker": "valkey-9", "pool": "prefork", "slots": 2, "workers": 1}


def setup_with(**overrides):
    return generate(0, **USUAL | overrides).setup


def parts_of(habit, *faults, **overrides):
    scale = habits.Scale(
        setup=setup_with(**overrides), periods=(PERIOD,), faults=faults, rate_per_s=1.0
    )
    return list(habit(scale, stream(0, "test")))


def test_about_half_of_the_periods_have_a_fault():
    assert 30 < len(list(draw_faults(0, setup_with(), [PERIOD] * 100))) < 70


@pytest.mark.parametrize(("broker", "intake"), [("rabbitmq-4.2", 8), ("valkey-9", math.inf)])
def test_the_prefetch_window_limits_a_green_pool_on_rabbitmq(broker, intake):
    setup = setup_with(broker=broker, pool="gevent", prefetch_multiplier=4, round_trip_s=0.0)
    assert habits.intake_per_s(setup) == intake


@pytest.mark.parametrize(
    ("kind", "slots", "tasks"),
    [(FaultKind.PAUSE, 2, 1), (FaultKind.PAUSE, 1, 0), (FaultKind.ALARM, 2, 0)],
)
def test_a_long_task_runs_through_a_fault_only_if_a_slot_is_spare(kind, slots, tasks):
    assert len(parts_of(habits.long_tasks, Fault(kind=kind, at_s=10.0), slots=slots)) == tasks


@pytest.mark.parametrize(("celery", "bursts"), [("5.6", 1), ("5.7", 0)])
def test_far_countdowns_are_left_out_where_they_would_block_a_worker(celery, bursts):
    assert len(parts_of(habits.far_countdowns, broker="rabbitmq-4.2", celery=celery)) == bursts


def test_an_outage_fails_only_its_own_tasks():
    bursts = tuple(Burst(TaskKind(name=name), 1, PERIOD) for name in ("pay", "mail"))
    traffic = Traffic(seed=0, bursts=bursts, outages=(Outage(("pay",), ERROR, PERIOD),))
    attempts = {task.kind.name: task.attempts for job in traffic.jobs() for task in job.tasks}
    assert attempts == {"pay": (ERROR,), "mail": (None,)}


def test_a_task_fails_about_as_often_as_its_kind_states():
    kind = TaskKind(name="pay", errors=((ERROR, 0.2),))
    jobs = Traffic(seed=0, bursts=(Burst(kind, 200, PERIOD),)).jobs()
    assert 20 < sum(job.tasks[0].attempts == (ERROR,) for job in jobs) < 60


def test_the_tasks_of_busy_solo_workers_arrive_evenly():
    [solo] = [each for each in WORKLOADS if each.pool == "solo"]
    jobs = generate_week(0, length_s=60).day_of(solo).traffic.jobs()
    assert [each.at_s for each in jobs] == [0, 15, 30, 45]
