"""Fakes for tests: a clock, a store, workers, their brokers, tasks and a supervisor.

They implement the protocols in each package's ``interfaces.py``, and behave like the real objects
where it matters. A fake worker consumes from the queues on its command line, and answers while it
is alive and its broker is up. A test can kill, pause, slow down or refuse it. Nothing here sleeps
or waits for real time; a test moves the clock.

A supervisor's test, in short::

    clock = FakeClock()
    workers = FakeWorkers(clock)
    controls = FakeControls(workers)
    process = workers.start(launch)
    workers.kill("w1")                # as if by SIGKILL
    controls.down.add(broker.url)     # as if its broker were away

``tests.support.simulation`` runs whole clusters in virtual time, and ``python -m tests.support``
replays the run of a seed. ``tests.support.days`` generates the traffic and faults of ordinary days.
"""

from tests.support.brokers import FakeControl, FakeControls
from tests.support.clock import WALL_S, FakeClock
from tests.support.cluster import FakeMembers, FakeSupervisor, FakeWatching
from tests.support.events import FakeEventListener, FakeEventListeners
from tests.support.inspections import FakeInspections, FakeStacks
from tests.support.lookups import FakeFindApplication, FakeNamespaceOf
from tests.support.store import MemoryStore
from tests.support.tasks import FakeTaskGateway, Sent
from tests.support.tokens import FakeTokenKeeping
from tests.support.worker_logs import FakeWorkerLogs
from tests.support.workers import FakeMachine, FakeWorker, FakeWorkers

__all__ = [
    "WALL_S",
    "FakeClock",
    "FakeControl",
    "FakeControls",
    "FakeEventListener",
    "FakeEventListeners",
    "FakeFindApplication",
    "FakeInspections",
    "FakeMachine",
    "FakeMembers",
    "FakeNamespaceOf",
    "FakeStacks",
    "FakeSupervisor",
    "FakeTaskGateway",
    "FakeTokenKeeping",
    "FakeWatching",
    "FakeWorker",
    "FakeWorkerLogs",
    "FakeWorkers",
    "MemoryStore",
    "Sent",
]
