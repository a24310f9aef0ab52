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

``cyme.testing.simulation`` runs whole clusters in virtual time, and ``python -m cyme.testing``
replays the run of a seed. ``cyme.testing.days`` generates the traffic and faults of ordinary days.
"""

from cyme.testing.brokers import FakeControl, FakeControls
from cyme.testing.clock import WALL_S, FakeClock
from cyme.testing.cluster import FakeMembers, FakeSupervisor, FakeWatching
from cyme.testing.events import FakeEventListener, FakeEventListeners
from cyme.testing.inspections import FakeInspections, FakeStacks
from cyme.testing.lookups import FakeFindApplication, FakeNamespaceOf
from cyme.testing.store import MemoryStore
from cyme.testing.tasks import FakeTaskGateway, Sent
from cyme.testing.tokens import FakeTokenKeeping
from cyme.testing.worker_logs import FakeWorkerLogs
from cyme.testing.workers import FakeMachine, FakeWorker, FakeWorkers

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
