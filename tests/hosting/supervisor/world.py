"""A branch's supervisor over fakes, with a clock that the test moves."""

import sys

import gevent

from cyme.brokers.monitors import Brokers
from cyme.controller.application.builds import Builds
from cyme.controller.application.specs import WorkerDefaults
from cyme.hosting.supervisor.managed_instances import ManagedInstances
from cyme.hosting.supervisor.memory_monitor import MemoryMonitor
from cyme.hosting.supervisor.rules.state import RestartPolicy, Timeouts
from cyme.hosting.supervisor.supervisor import Supervisor
from cyme.hosting.supervisor.turns import RestartTurns
from cyme.models.access import Caller, Role
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    AppName,
    BranchId,
    Broker,
    Instance,
    InstanceName,
    WorkerSpec,
)
from cyme.models.status import InstanceState
from cyme.peers.peers import Peers
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.controller.house import idle_parts, service_of
from tests.support import (
    FakeClock,
    FakeControls,
    FakeEventListeners,
    FakeFindApplication,
    FakeMembers,
    FakeTaskGateway,
    FakeWatching,
    FakeWorkers,
    MemoryStore,
)

BROKER = Broker("redis://:secret@127.0.0.1:6379/0")
OTHER_BROKER = Broker("amqp://guest:guest@127.0.0.1:5672//")
ADMIN = Caller(Role.ADMIN, "tests")
BRANCH = BranchId("branch1")
OTHER = BranchId("branch2")
APP = App(name=AppName("foo"), spec=WorkerSpec(broker=BROKER), stamp=EPOCH_STAMP)

POLICY = Timeouts(
    start_timeout_s=30,
    stop_timeout_s=20,
    kill_timeout_s=5,
    unresponsive_after_s=30,
    wait_after_broker_revived_s=10,
    restarts=RestartPolicy(failures_max=2, delay_s_first=5, jitter=0),
)

#: Time passes in steps of this, in seconds.
STEP_S = 0.5

#: Seconds between two polls.
INTERVAL_S = 5.0


class World:
    """Everything that a supervisor needs, and the hand that moves its clock.

    Args:
        store: What an earlier run wrote.
        workers: What an earlier run left running.
        clock: The clock of those.
        is_unfenced: Whether the branch may act at first.
        **asking: How ``ManagedInstances`` finds the workers of other branches.

    Attributes:
        is_unfenced: Whether the branch may act.
        kept: Instances that the branch is about to own again.
        prepared: What was told of preparations: the instance, whether it runs, why.
        statuses: The instances whose status was told, and that.
        broken_off: The applications whose loading was given up.
        misplaced: Why no worker may run on this machine.
        why_wait: Why no worker may start on its broker yet.
        stretch: By how much full polls are rarer.
    """

    opened: list["World"] = []  # noqa: RUF012 - all of them, for whoever closes them

    def __init__(self, store=None, workers=None, clock=None, *, is_unfenced=True, **asking):
        self.is_unfenced = is_unfenced
        self.kept = set()
        self.prepared = []
        self.statuses = []
        self.broken_off = []
        self.misplaced = ""
        self.why_wait = ""
        self.stretch = 1.0
        self.builds = Builds()
        self.clock = clock if clock is not None else FakeClock()
        self.store = store if store is not None else MemoryStore()
        self.workers = workers if workers is not None else FakeWorkers(self.clock)
        self.controls = FakeControls(self.workers)
        self.journal = Journal(self.clock)
        self.records = RecordStore(self.store, self.clock, BRANCH)
        self.records.load()
        self.find_application = FakeFindApplication()
        self.brokers = Brokers(
            self.controls.control,
            self.clock,
            self.journal,
            interval_s=INTERVAL_S,
            stretch=lambda: self.stretch,
        )
        members = FakeMembers(BranchInfo(id=BRANCH))
        instances = self.instances = ManagedInstances(
            why_misplaced=lambda _instance: self.misplaced,
            why_wait=lambda _broker: self.why_wait,
            records=self.records,
            find_application=self.find_application,
            workers=self.workers,
            journal=self.journal,
            clock=self.clock,
            defaults=WorkerDefaults(branch=BRANCH, python=sys.executable),
            default_broker=BROKER,
            is_unfenced=lambda: self.is_unfenced,
            keeps=self.kept.__contains__,
            on_standby=lambda instance, running, why: self.prepared.append(
                (instance.name, running, why)
            ),
            **asking,
        )
        peers = Peers(members, BRANCH)
        self.supervisor = Supervisor(
            instances,
            brokers=self.brokers,
            turns=RestartTurns(peers, self.clock),
            applications=self,
            builds=self.builds,
            policy=POLICY,
            parallel_starts=2,
            on_status=lambda name, status: self.statuses.append((name, status)),
        )
        self.memory_monitor = MemoryMonitor(instances)
        parts = idle_parts(
            records=self.records,
            find_application=self.find_application,
            supervisor=self.supervisor,
            brokers=self.brokers,
            gateway=FakeTaskGateway(),
            event_listeners=FakeEventListeners().listener,
            journal=self.journal,
            members=members,
            peers=peers,
            clock=self.clock,
            default_broker=BROKER,
            new_queue_monitor=lambda **_: FakeWatching(),
            polled_queues=tuple,
        )
        self.service = service_of(parts)
        self.supervisor.start()
        self.opened.append(self)

    def restarted(self, *, is_unfenced=True):
        """End this run and begin the next on what it left."""
        self.close()
        return World(self.store, self.workers, self.clock, is_unfenced=is_unfenced)

    def close(self):
        self.supervisor.stop(1)
        self.brokers.stop(1)

    def pass_time(self, seconds=5.0):
        """Let time pass in small steps, with a pass of the supervisor after each."""
        for _ in range(max(1, int(seconds / STEP_S))):
            self.clock.advance(STEP_S)
            for broker, _ in self.brokers.views():
                self.brokers.monitor_of(broker).wake()
            self._let_greenlets_run()
            self.supervisor.reconcile()
            self.memory_monitor.measure()
            self._let_greenlets_run()

    def _let_greenlets_run(self):
        for _ in range(10):
            gevent.sleep(0)

    def load(self, source):
        return Application()

    def break_off(self, source):
        self.broken_off.append(source.celery_app)

    def put(self, name, **changes):
        self.service.instances.put("foo", name, changes, caller=ADMIN, timeout_s=5)

    def delete(self, name):
        self.service.instances.delete(name, "foo", caller=ADMIN, timeout_s=5)

    def declare(self, name, options=None):
        self.service.queues.put(
            "foo",
            name,
            exchange=None,
            exchange_type=None,
            routing_key=None,
            options=options,
            caller=ADMIN,
            timeout_s=5,
        )

    def record(self, name):
        return self.records.instance_or_tombstone(name)

    def arrive(self, *records):
        """Take in records as another branch would send them."""
        self.records.merge(records, 5)

    def hand_to(self, name, owner, *, home=None):
        """Have word arrive that a branch owns an instance from now on."""
        record = self.record(name)
        home = home if home is not None else record.home
        self.arrive(replace(record, owner=owner, home=home, epoch=record.epoch + 1))

    def foreign(self, name, **spec):
        """Have an instance of another branch arrive, and its app; return its record."""
        self.arrive(APP)
        self.arrive(
            Instance(
                name=InstanceName(name),
                app=APP.name,
                home=OTHER,
                owner=OTHER,
                spec=WorkerSpec(**spec),
            )
        )
        return self.record(name)

    def events_of(self, name):
        """Return why, for every event of an instance."""
        return [f"{event.kind}: {event.reason}" for event in self.journal.of_instance(name)]

    def status(self, name):
        return self.supervisor.status(name)

    def state(self, name):
        return self.status(name).state

    def kinds(self, name):
        return [event.kind for event in self.journal.of_instance(name)]


def running(world, *names, **changes):
    """Put instances, and let time pass until their workers run."""
    for name in names:
        world.put(name, **changes)
    world.pass_time(10)
    for name in names:
        assert world.state(name) is InstanceState.RUNNING, world.status(name)


def prepared(world, name="w1", **spec):
    """Prepare an instance that another branch owns, and let it come to run."""
    world.supervisor.prepare(world.foreign(name, **spec))
    world.pass_time(5)
