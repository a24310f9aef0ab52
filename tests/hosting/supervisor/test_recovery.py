"""The tasks of dead workers are returned only where the broker does not do so itself."""

import pytest

from cyme.brokers.interfaces import OwnWorkers
from cyme.hosting.supervisor.recovery import TaskRecovery
from tests.doubles import double, spy
from tests.hosting.supervisor.world import BROKER, OTHER_BROKER, running


@pytest.mark.parametrize(
    ("broker", "is_up", "is_asked"),
    [(BROKER, True, True), (BROKER, False, False), (OTHER_BROKER, True, False)],
)
def test_only_a_redis_that_answers_is_asked_for_sessions(world, broker, is_up, is_asked):
    running(world, "w1", broker=broker)
    if not is_up:
        world.controls.down.add(broker.url)
        world.pass_time(20)
    return_tasks = spy(world.brokers.monitor_of(broker), "return_tasks")
    own = double(OwnWorkers)
    recovery = TaskRecovery(
        records=world.records, brokers=world.brokers, own=own, journal=world.journal
    )
    recovery.observe()
    assert return_tasks.called is is_asked
