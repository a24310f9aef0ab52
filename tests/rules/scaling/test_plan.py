"""The scaler's rules on simulated workers, and on single looks."""

import random

import pytest

from cyme.models.scaling import Bounds, WorkerLoad
from cyme.values import replace
from cyme.watching.scaling.rules.inputs import GroupLoad, Phase, ScalingAction, Worker
from cyme.watching.scaling.rules.plan import LEAVE_QUEUES_TIMEOUT_S, plan, retirements
from tests.rules.scaling.plant import START_S, Plant

BOUNDS = Bounds(wait_under_s=30, min=1, max=12)
SHORT_CALM = replace(BOUNDS, calm_s=60)
QUEUES = ("tasks",)


def flooded(bounds=BOUNDS, count=3000, runtime_s=1.0, **options):
    plant = Plant(bounds, **options)
    plant.send(count, runtime_s)
    return plant


def looked_at(*workers, depth=0, bounds=BOUNDS, seconds=(0, 20), **group):
    """Return the last plan after some looks at a group that does not change."""
    memory = {}
    for now in seconds:
        groups = [GroupLoad(queues=QUEUES, workers=workers, depth=depth, **group)]
        planned = plan(bounds, groups, memory, now)
        memory = planned.memory
    return planned


def worker(name="w1", *, active=0, reserved=0, scheduled=None, **fields):
    load = WorkerLoad(queues=QUEUES, active=active, reserved=reserved, scheduled=scheduled)
    return Worker(**{"name": name, "load": load, **fields})


def actions(planned):
    return [(step.action, step.instance) for step in planned.steps]


# --- growing -------------------------------------------------------------------------------------


def test_a_flood_raises_the_pool_then_adds_workers_and_is_gone_after_ten_calm_minutes():
    plant = flooded(count=10_000, runtime_s=0.2, prefetch=3)
    plant.run(60, lambda: plant.send(1, 0.2))
    assert plant.times(ScalingAction.RAISE_POOL)[0] < plant.times(ScalingAction.ADD)[0] < 15
    assert plant.size() == 12
    plant.run(550)
    assert max(wait_s for sent_at, wait_s in plant.waits if sent_at > 40) < 30
    assert not plant.times(ScalingAction.RETIRE)
    plant.run(120)
    assert [(each.is_added, each.is_raised) for each in plant.workers] == [(False, False)]


def test_a_backlog_that_the_pool_can_serve_adds_no_worker():
    plant = flooded(count=40)
    plant.run(60)
    assert [step.action for _, step in plant.steps] == [ScalingAction.RAISE_POOL]


def test_a_backlog_within_the_bound_changes_nothing():
    plant = flooded(count=10)
    plant.run(60)
    assert plant.steps == []


def test_a_step_waits_for_the_workers_of_the_step_before():
    plant = flooded()
    plant.run(30)
    first, second = sorted(set(plant.times(ScalingAction.ADD)))
    assert [plant.times(ScalingAction.ADD).count(at) for at in (first, second)] == [3, 8]
    assert second - first >= START_S


def test_long_tasks_get_a_slot_each_and_no_more():
    plant = flooded(count=8, runtime_s=3600)
    plant.run(200)
    assert plant.active == 8
    assert plant.size() <= 3


def test_the_minimum_is_reached_at_once():
    planned = looked_at(worker(), bounds=replace(BOUNDS, min=8), seconds=[0])
    assert [step.reason for step in planned.steps] == ["the minimum is 8"] * 7


def test_a_silent_worker_counts_as_busy_and_a_failing_one_is_replaced():
    assert (ScalingAction.ADD, "") in actions(looked_at(worker(load=None), depth=100))
    assert actions(looked_at(worker(load=None, phase=Phase.FAILING))) == [(ScalingAction.ADD, "")]


def test_quick_tasks_add_workers_although_slots_are_idle_and_keep_them():
    memory, seen = {}, []
    for now, depth, count in [
        (0, 50_000, 1),
        (2, 50_000, 1),
        *((t, 0, 4) for t in range(4, 400, 2)),
    ]:
        load = WorkerLoad(queues=QUEUES, begun=now * (200 if count == 1 else 150))
        workers = [Worker(name=f"w{n}", slots_min=8, slots_max=8, load=load) for n in range(count)]
        group = GroupLoad(queues=QUEUES, workers=tuple(replace(w, is_added=True) for w in workers))
        planned = plan(
            replace(BOUNDS, calm_s=120), [replace(group, depth=depth, new_slots=8)], memory, now
        )
        memory = planned.memory
        seen += [step.action for step in planned.steps]
    assert seen == [ScalingAction.ADD] * 3


def test_a_worker_that_restarts_counts_from_zero_again():
    memory = {}
    for now, begun in ((0, 1000), (60, 60)):
        group = GroupLoad(queues=QUEUES, workers=(Worker(name="w", load=WorkerLoad(begun=begun)),))
        planned = plan(BOUNDS, [group], memory, now)
        memory = planned.memory
    assert planned.reports[0].arrival_rate == 1.0


# --- what it cannot hold -------------------------------------------------------------------------


def test_it_shows_how_many_workers_the_bound_would_take():
    plant = flooded(replace(BOUNDS, max=2))
    plant.run(30)
    (report,) = plant.reports
    assert (report.wanted, report.workers) == (2, 2)
    assert f"that takes {report.needed} workers, and the app may have 2" in report.obstacle
    assert report.wait_s == pytest.approx(report.waiting / 8, rel=0.25)


@pytest.mark.parametrize(
    ("workers", "depth", "words"),
    [
        ([worker(slots_min=4, slots_max=4)], 500, "slots are free"),
        ([worker(active=1, reserved=3)], 0, "worker_prefetch_multiplier=1"),
        (
            [worker(active=1), worker("a", is_added=True, phase=Phase.FAILING, load=None)],
            9,
            "a does",
        ),
        (
            [worker(active=1), worker("a", is_added=True, phase=Phase.STOPPED, load=None)],
            9,
            "a was",
        ),
    ],
)
def test_no_worker_is_added_where_it_would_not_help(workers, depth, words):
    planned = looked_at(*workers, depth=depth)
    assert planned.steps == ()
    assert words in planned.reports[0].obstacle


@pytest.mark.parametrize("is_throttled", [True, False])
def test_a_slow_worker_with_free_slots_gets_help_unless_a_rate_limit_slows_it(is_throttled):
    memory = {}
    for now in (0, 10):
        load = WorkerLoad(begun=now, is_throttled=is_throttled)
        workers = (Worker(name="w", slots_min=4, slots_max=4, load=load),)
        planned = plan(BOUNDS, [GroupLoad(queues=QUEUES, workers=workers, depth=90)], memory, now)
        memory = planned.memory
    assert (not planned.steps, planned.reports[0].wait_s) == (is_throttled, 90)


@pytest.mark.parametrize(("connections", "size", "is_raised"), [(20, 4, True), (2, 1, False)])
def test_it_returns_to_the_last_size_without_failures(connections, size, is_raised):
    plant = flooded(count=20_000, runtime_s=0.2)
    plant.fails = lambda: plant.active >= connections
    plant.run(200)
    assert (plant.size(), plant.workers[0].is_raised) == (size, is_raised)
    assert "failures rose from 0%" in plant.reports[0].obstacle
    assert len(plant.times(ScalingAction.ADD)) <= 11


def test_tasks_that_fail_at_any_size_do_not_stop_the_growth():
    chance, plant = random.Random(1), flooded(count=20_000, runtime_s=0.5)
    plant.fails = lambda: chance.random() < 0.3
    plant.run(40)
    assert plant.size() == 12


def test_it_grows_again_when_failures_stay_at_the_smaller_size():
    plant = flooded(count=20_000)
    plant.fails = lambda: plant.now > 12
    plant.run(30)
    assert plant.size() < 8
    plant.run(90)
    assert plant.size() == 12


# --- shrinking -----------------------------------------------------------------------------------


def test_idle_workers_go_first_and_a_busy_one_stays_until_it_has_finished():
    plant = flooded(replace(SHORT_CALM, max=4), count=600)
    plant.run(60)
    for each in plant.workers[1:3]:
        each.running.append((2000.0, 0.0, False))
    plant.bounds = replace(plant.bounds, max=2)
    plant.run(10)
    assert [(bool(each.running), each.is_retiring) for each in plant.workers] == [
        (False, False), (True, False), (True, True),
    ]  # fmt: skip
    plant.run(1900)
    assert plant.size() == 3
    plant.run(200)
    assert plant.size() == 1


def test_a_retiring_worker_returns_before_a_new_one_starts():
    retiring = worker("a", is_added=True, is_retiring=True, active=1)
    planned = looked_at(worker(active=1), retiring, depth=99, bounds=replace(BOUNDS, max=3))
    assert actions(planned) == [(ScalingAction.RECALL, "a"), (ScalingAction.ADD, "")]


def test_no_worker_retires_during_a_release():
    plant = flooded(SHORT_CALM, count=600)
    plant.is_releasing = True
    plant.run(300)
    assert plant.size() > 1
    plant.is_releasing = False
    plant.run(6)
    assert plant.size() == 1


def test_a_branch_that_takes_over_waits_for_the_calm_time():
    workers = [worker(name, is_added=True) for name in "ab"]
    assert looked_at(*workers, seconds=range(0, 600, 50)).steps == ()
    assert actions(looked_at(*workers, seconds=range(0, 650, 50))) == [(ScalingAction.RETIRE, "b")]
    assert looked_at(*workers, seconds=(0, 1000)).steps == ()


def test_an_app_goes_to_zero_and_comes_back_for_one_message():
    plant = flooded(replace(SHORT_CALM, min=0), count=1, by_hand=())
    plant.run(200)
    assert (len(plant.waits), plant.size()) == (1, 0)
    plant.send(1, 1.0)
    plant.run(10)
    assert len(plant.waits) == 2


def test_the_last_worker_stays_for_eta_tasks_and_one_starts_for_a_run():
    bounds, looks = replace(BOUNDS, min=0), range(0, 1000, 50)
    assert looked_at(worker(is_added=True, scheduled=1), bounds=bounds, seconds=looks).steps == ()
    assert looked_at(worker(is_added=True, scheduled=0), bounds=bounds, seconds=looks).steps != ()
    assert "scheduled tasks" in looked_at(bounds=bounds, stays_awake=True).steps[0].reason


@pytest.mark.parametrize(
    ("retiring", "is_deleted"),
    [
        (Worker(name="a", load=WorkerLoad()), True),
        (Worker(name="a", load=WorkerLoad(), direct_depth=1), False),
        (Worker(name="a", load=WorkerLoad(reserved=1)), False),
        (worker("a"), False),
        (worker("a", retiring_s=LEAVE_QUEUES_TIMEOUT_S + 1), True),
        (Worker(name="a"), False),
        (Worker(name="a", phase=Phase.STOPPED), True),
    ],
)
def test_a_retiring_worker_is_deleted_only_when_it_has_shown_that_it_is_done(retiring, is_deleted):
    group = GroupLoad(queues=QUEUES, workers=(replace(retiring, is_retiring=True),))
    assert [step.action for step in retirements([group])] == [ScalingAction.DELETE] * is_deleted


def test_an_expired_instance_retires_and_never_returns():
    assert (ScalingAction.RETIRE, "t") in actions(
        looked_at(worker(), worker("t", has_expired=True))
    )
    expired = worker("t", has_expired=True, is_retiring=True, active=1)
    assert (ScalingAction.RECALL, "t") not in actions(
        looked_at(worker(active=1), expired, depth=99)
    )


# --- several groups ------------------------------------------------------------------------------


def test_groups_grow_apart_and_share_the_maximum():
    plant = Plant(BOUNDS, by_hand=("mails", "reports"))
    plant.send(20_000, 1.0, "mails")
    plant.run(60)
    assert (plant.size("mails"), plant.size("reports")) == (11, 1)
    plant.send(20_000, 1.0, "reports")
    sizes = []
    plant.run(60, lambda: sizes.append(plant.size()))
    assert (plant.size("mails"), plant.size("reports"), max(sizes)) == (6, 6, 12)


# --- single looks --------------------------------------------------------------------------------


def test_an_instance_that_has_a_step_gets_no_second_one():
    group = GroupLoad(queues=QUEUES, workers=(worker("t", has_expired=True),))
    assert list(retirements([group], but=["t"])) == []


def test_a_busy_added_worker_retires_before_the_idle_one_of_a_person():
    added = worker("a", is_added=True, active=1)
    planned = looked_at(worker(), added, bounds=replace(BOUNDS, max=1))
    assert actions(planned) == [(ScalingAction.RETIRE, "a")]


def test_a_pause_is_no_obstacle_while_nothing_waits():
    assert looked_at(worker(), bounds=Bounds(min=0, max=0)).reports[0].obstacle == ""


def test_a_backlog_that_new_workers_can_take_has_no_obstacle():
    planned = looked_at(worker(active=1), depth=3)
    assert (ScalingAction.ADD, "") in actions(planned)
    assert planned.reports[0].obstacle == ""


def test_the_memory_of_a_steady_group_does_not_grow():
    assert len(looked_at(worker(), seconds=range(0, 100, 2)).memory["tasks"].peaks) <= 2


def test_the_retiring_worker_of_another_group_counts_towards_the_maximum():
    retiring = worker("a", is_added=True, is_retiring=True, active=1)
    groups = [
        GroupLoad(queues=QUEUES, depth=99),
        GroupLoad(queues=("mails",), workers=(retiring,)),
    ]
    assert plan(replace(BOUNDS, max=1), groups, {}, 0.0).steps == ()
