"""A service over fakes of everything outside, and callers of each role."""

import functools
import inspect

import pytest

from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.hosting.service import HostingService
from cyme.api.service.parts import Parts
from cyme.api.service.service import Service
from cyme.branch.offline.stand_ins import NoApplications, unsupported
from cyme.controller.application.known import KnownApplications
from cyme.errors import WorkerStartFailed
from cyme.hosting.adoption.file import AdoptionFile
from cyme.models.access import Caller, Role
from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId, Broker
from cyme.peers.peers import Peers
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import field_names, replace
from cyme.watching.alerts.targets import AlertTargets
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.mutes.shared import SharedMutes
from cyme.watching.tokens.shared import SharedTokens
from tests.support import (
    FakeClock,
    FakeControls,
    FakeEventListeners,
    FakeFindApplication,
    FakeInspections,
    FakeMachine,
    FakeMembers,
    FakeNamespaceOf,
    FakeStacks,
    FakeSupervisor,
    FakeTaskGateway,
    FakeTokenKeeping,
    FakeWatching,
    FakeWorkerLogs,
    FakeWorkers,
    MemoryStore,
)
from tests.support.scaling import FakeLoadProbe
from tests.support.surveys import FakeBrowser, FakeEventSwitch, FakeSurveys

BROKER = Broker("redis://:hush@127.0.0.1:7000/0")
RESULTS = "redis://:hush@127.0.0.1:7000/1"

VIEWER = Caller(Role.VIEWER, "vera")
OPERATOR = Caller(Role.OPERATOR, "otto")
ADMIN = Caller(Role.ADMIN, "anna")


class Acting:
    """The use cases as somebody calls them: a caller and a timeout are given where they fit."""

    def __init__(self, target, **usual):
        self._target, self._usual = target, usual

    def __getattr__(self, name):
        found = getattr(self._target, name)
        if not callable(found):
            return Acting(found, **self._usual)
        taken = inspect.signature(found).parameters
        return functools.partial(found, **{k: v for k, v in self._usual.items() if k in taken})


class Code:
    """The Celery applications that a machine has; ``application.known.LoadedApplications``."""

    def __init__(self):
        self.there = {}
        self.loaded = {}
        self.hangs = None  # or what says how loading an application ends
        self.waiting = 0  # how often somebody waited for that

    def known(self, source):
        """Return what an application said when it was loaded."""
        return self.loaded.get(source)

    def load(self, source):
        """Load an application that is there."""
        if self.hangs is not None:
            self.waiting += 1
            self.hangs.get()
        if source.celery_app not in self.there:
            raise WorkerStartFailed(f"No module named {source.celery_app!r}")
        self.loaded[source] = self.there[source.celery_app]
        return self.loaded[source]

    def check(self, source):
        """Try an application, and change no answers."""
        loaded = dict(self.loaded)
        application, self.loaded = self.load(source), loaded
        return application

    def doubt_login(self, url):
        """Do nothing: each load reads the application."""

    def break_off(self, source):
        self.hangs.set_exception(WorkerStartFailed("it is loaded anew"))
        self.hangs = None


def service_of(parts, **hosted):
    """Return the use cases of both halves. The hosting half refuses what it is not given."""
    refusing = ("interpreter", "foreign_workers", "identify_namespaces")
    idle = {name: unsupported(f"has {name}") for name in refusing}
    own = HostingParts(**idle | {"adoption_file": AdoptionFile()} | hosted)
    service = Service(parts, unsupported("starts its hosting half"))
    service.attach(HostingService(parts, own, service.areas))
    return service


def idle_parts(**given):
    """Return the parts of a branch that loads no application, and refuses what it is not given."""
    refusing = {name: unsupported(f"has {name}") for name in field_names(Parts)}
    idle = {
        "default_result_backend": None,
        "is_embedded_wanted": False,
        "namespace_of": str,
        "watched_app": None,
        "watched_parameters": None,
        "watch_links": (),
        "outside_store": None,
        "worker_sources": (),
        "starts_with_events": True,
        "workers_not_ready": str,
        "takes": lambda info: info.is_alive,
        "known_applications": NoApplications(),
        "machine": FakeMachine(),
        "task_history": None,
        "alerts": tuple,
        "lasting_findings": list,
        "clock_behind_s": lambda _branch: 0.0,
        "not_joined": str,
        "load": float,
        "hub_lag_s": float,
        "memory_bytes": int,
    }
    return Parts(**refusing | idle | given)


class House:
    """The parts of a branch ``b1`` that knows a branch ``b2``, or of one of others.

    Args:
        *infos: The branches that it knows; the first is this one.
        **options: What its ``Service`` is given in place of the fakes.
    """

    def __init__(self, *infos, **options):
        infos = infos or (
            BranchInfo(id=BranchId("b1"), instances_max=100),
            BranchInfo(id=BranchId("b2"), instances_max=0),
        )
        self.clock = FakeClock()
        self.store = MemoryStore()
        self.records = RecordStore(self.store, self.clock, infos[0].id)
        self.records.load()
        self.journal = Journal(self.clock, infos[0].id)
        self.supervisor = FakeSupervisor()
        self.workers = FakeWorkers(self.clock)
        self.controls = FakeControls(self.workers)
        self.tasks = FakeTaskGateway()
        self.listeners = FakeEventListeners()
        self.queue_monitor = FakeWatching()
        self.logs = FakeWorkerLogs()
        self.machine = FakeMachine()
        self.inspections = FakeInspections()
        self.load = FakeLoadProbe()
        self.surveys = FakeSurveys()
        self.event_switch = FakeEventSwitch()
        self.browser = FakeBrowser()
        self.stacks = FakeStacks()
        self.kept_tokens = FakeTokenKeeping()
        self.members = FakeMembers(*infos)
        self.peers = Peers(self.members, infos[0].id)
        self.load_average = 1.5
        self.alerts = ()
        self.findings = []
        self.behind_s = {}
        self.run_by_hand = []
        self.code = Code()
        self.cancelled = CancelledTasks(None, self.clock)
        self.known = KnownApplications(self.code, "/python", self.clock, self.records)
        self.known.follow_records()
        self.find_application = FakeFindApplication(self.known)
        self.namespace_of = FakeNamespaceOf()
        self.alert_targets = AlertTargets(None, peers=self.peers, cluster="test", clock=self.clock)
        self.mutes = SharedMutes(None, records=self.records, peers=self.peers, clock=self.clock)
        self.shared_tokens = SharedTokens(
            None, own=self.kept_tokens, members=self.members, peers=self.peers, clock=self.clock
        )
        parts = idle_parts(
            cluster_tokens=self.shared_tokens,
            mutes=self.mutes,
            alert_targets=self.alert_targets,
            records=self.records,
            find_application=self.find_application,
            namespace_of=self.namespace_of,
            supervisor=self.supervisor,
            brokers=self.controls,
            gateway=self.tasks,
            journal=self.journal,
            members=self.members,
            peers=self.peers,
            clock=self.clock,
            default_broker=BROKER,
            default_result_backend=RESULTS,
            load=lambda: self.load_average,
            hub_lag_s=lambda: 0.25,
            event_listeners=self.listeners.listener,
            memory_bytes=lambda: 90_000_000,
            new_queue_monitor=lambda **_: self.queue_monitor,
            polled_queues=self.queue_monitor.known,
            log_files=self.logs,
            token_store=self.kept_tokens,
            machine=self.machine,
            cancelled=self.cancelled,
            known_applications=self.known,
            inspections=self.inspections,
            load_probe_of=lambda _broker: self.load,
            surveys=self.surveys,
            event_switch=self.event_switch,
            browser=self.browser,
            read_stacks=self.stacks.read,
            alerts=lambda: self.alerts,
            lasting_findings=lambda: self.findings,
            clock_behind_s=lambda branch: self.behind_s.get(branch, 0.0),
            on_run_by_hand=self.run_by_hand.append,
        )
        hosted = {name: options.pop(name) for name in field_names(HostingParts) if name in options}
        self.service = service_of(replace(parts, **options), **hosted)
        self.peers.serve(*self.service.remote_targets())
        self.viewer, self.operator, self.admin = (
            Acting(self.service, caller=caller, timeout_s=5.0)
            for caller in (VIEWER, OPERATOR, ADMIN)
        )

    def stop(self):
        self.service.telemetry.stop(1.0)
        self.service.hosting.release_driver.stop(5.0)  # a gate would poll through all later tests
        self.service.stop(5.0)
        self.alert_targets.stop(0.1)

    def put(self, name="w1", app="shop", **changes):
        """Create or change an instance as an administrator."""
        return self.admin.instances.put(app, name, changes).record

    def declare(self, *names, app="shop"):
        """Declare queues, in an app that is created if need be."""
        self.admin.apps.put(app, {})
        for name in names:
            self.admin.queues.put(app, name)

    def give_away(self, name, owner="b2"):
        """Make another branch the owner of an instance."""
        before = self.service.find.instance(name)
        after = replace(before, owner=BranchId(owner), epoch=before.epoch + 1)
        self.records.apply([after])
        return after

    def last_event(self):
        return self.journal.recent(1)[0]

    def kinds(self):
        """Return the kinds of what happened, the latest last."""
        return [event.kind for event in self.journal.recent(99)]

    @property
    def writes(self):
        """How often the store was written."""
        return len(self.store.writes)


@pytest.fixture(name="house")
def made_house():
    """A service over fakes."""
    house = House()
    yield house
    house.stop()
