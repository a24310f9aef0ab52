"""What the looks at a group show of its slots, its arrivals and its restarts."""

from cyme.models.scaling import WorkerLoad
from cyme.watching.scaling.rules.demand import Demand, observed
from cyme.watching.scaling.rules.inputs import GroupLoad, Phase, Worker

STARTING = Worker(name="b", phase=Phase.STARTING)


def running(name="a", begun=0):
    return Worker(name=name, load=WorkerLoad(begun=begun))


def after(*looks):
    """Return the demand after looks at some workers, ten seconds apart."""
    demand = Demand()
    for number, workers in enumerate(looks):
        demand = observed(demand, GroupLoad(queues=("tasks",), workers=workers), 10.0 * number)
    return demand


def test_nothing_waits_in_an_empty_queue_although_no_task_has_run():
    assert after((running(),)).wait_s == 0.0


def test_a_worker_that_starts_has_no_slots_yet():
    demand = after((running(), STARTING))
    assert (demand.slots, demand.running) == (1, 1)


def test_a_first_start_and_a_worker_that_runs_are_no_restart():
    demand = after((running(begun=1), STARTING), (running(begun=2), STARTING))
    assert (demand.restarting, demand.lost_s) == (set(), 0.0)


def test_a_restart_costs_only_the_slots_of_its_worker():
    demand = after((running(), running("b")), (running(), STARTING))
    assert (demand.restarting, demand.lost_s) == ({"b"}, 10.0)


def test_a_worker_that_a_release_has_broken_counts_as_restarting():
    assert after((Worker(name="a", phase=Phase.FAILING, is_released=True),)).restarting == {"a"}


def test_the_first_answer_of_a_running_worker_shows_no_arrivals():
    assert after((Worker(name="a"),), (running(begun=1000),)).arrival_rate == 0


def test_a_worker_that_returns_to_a_group_does_not_bring_its_earlier_tasks():
    assert after((running(),), (), (running(begun=1000),)).arrival_rate == 0
