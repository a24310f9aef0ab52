"""The memory of each process is measured, and shared pages count once."""

import os

from cyme.hosting.supervisor.celery_multi.processes import Processes
from tests.doubles import stub
from tests.hosting.supervisor.world import running

M = 1024**2


def test_vitals_list_each_process_of_the_present_worker(world):
    running(world, "w1")
    worker = world.workers.of("w1")
    pid = worker.process.pid
    worker.children, worker.proportional_bytes = (pid + 1,), 20 * M
    world.pass_time(5)
    (vitals,) = world.supervisor.vitals()
    assert vitals.proportional_bytes == 40 * M
    assert [(each.pid, each.proportional_bytes) for each in vitals.by_process] == [
        (pid, 20 * M),
        (pid + 1, 20 * M),
    ]


def test_growth_is_reported_until_the_worker_is_replaced(world):
    running(world, "w1")
    world.workers.of("w1").kept_bytes = {"shop.mail": M, "shop.export": 690 * M}
    for _ in range(7):
        world.workers.of("w1").proportional_bytes += 100 * M
        world.clock.advance(300)
        world.pass_time(1)
    assert "(1.18G an hour); the task shop.export has kept 690M" in world.supervisor.memory_growth(
        "w1"
    )
    world.supervisor.restart("w1")
    world.pass_time(10)
    assert not world.supervisor.memory_growth("w1")


def test_the_proportional_size_of_a_real_process_is_below_its_resident_size():
    processes, pid = Processes(), os.getpid()
    found = processes.proportional_memory([pid, 2**22 + 1])
    assert list(found) == [pid]
    assert 10 * M < found[pid] < processes.sample(processes.identify(pid)).memory_bytes + M


def test_a_measurement_that_misses_the_main_process_is_dropped(world):
    stub(world.workers, "proportional_memory", return_value={7: M})
    running(world, "w1")
    (vitals,) = world.supervisor.vitals()
    assert (vitals.proportional_bytes, world.supervisor.memory_growth("w1")) == (None, "")
