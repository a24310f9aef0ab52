"""A branch with its real use cases and loops, whose ports lead to a scene."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any, NoReturn

import gevent
from msgspec import structs

from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.hosting.service import HostingService
from cyme.api.service.parts import Parts
from cyme.api.service.service import Service
from cyme.base.greenlets.part import Part
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.branch.hosting_binding import LateReports
from cyme.branch.loops import Loops, make_loops
from cyme.controller.application.known import KnownApplications
from cyme.errors import BrokerRefused
from cyme.hosting.adoption.file import AdoptionFile
from cyme.models.access import Caller, Role
from cyme.models.branches import BranchInfo
from cyme.models.records import Instance, Record, Release
from cyme.models.releases import OPEN, RolloutOptions, Verdict, labelled, revision_for
from cyme.models.status import InstanceStatus
from cyme.peers.peers import Peers
from cyme.store.journal.event import Event
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.watching.alerts.targets import AlertTargets
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.history.writer import DAY_S, HistoryWriter
from cyme.watching.mutes.shared import SharedMutes
from cyme.watching.queues.monitor import QueueMonitor, QueuePollers
from cyme.watching.releases.attached.loop import NOTICE_PERIOD_S_MAX
from cyme.watching.schedules.unsent import UnsentRuns
from cyme.watching.tokens.shared import SharedTokens
from tests.support.cluster import FakeMembers
from tests.support.inspections import FakeStacks
from tests.support.playing.ports import SceneBroker, SceneCode, SceneSupervisor
from tests.support.playing.scene import APP, BRANCH, KILLED, Scene, label_of, workdir_of
from tests.support.playing.surveys import SceneSurveys
from tests.support.store import MemoryStore
from tests.support.surveys import FakeBrowser, FakeEventSwitch, FakeSurveys
from tests.support.tasks import FakeTaskGateway
from tests.support.tokens import FakeTokenKeeping
from tests.support.worker_logs import FakeWorkerLogs
from tests.support.workers import FakeMachine

AT_A_TIME = RolloutOptions().at_a_time
REQUEST_S = 10.0
#: A release that is still open after so many seconds is stuck.
RELEASE_S_MAX = 1200.0

_AS_ADMIN: dict[str, Any] = {"caller": Caller(Role.ADMIN, "anna"), "timeout_s": REQUEST_S}


class Branch:
    """Manages the app of a scene, or watches it. ``events`` has its whole journal."""

    def __init__(self, scene: Scene, directory: Path) -> None:
        self._scene = scene
        self._records = RecordStore(MemoryStore(), scene.clock, BRANCH)
        self._records.load()
        parts = self._parts(directory)
        self.service = Service(parts, self._start_hosting)
        self.loops = self._loops(parts, directory)
        self.events: list[Event] = []
        parts.journal.subscribe(self.events.append)
        if scene.setup.is_attached:
            self.service.watching.keep_app()
        else:
            self._manage()

    def _start_hosting(self) -> None:
        absent: Any = None
        own = HostingParts(
            adoption_file=AdoptionFile(),
            interpreter=absent,
            foreign_workers=absent,
            identify_namespaces=absent,
        )
        self.service.attach(HostingService(self.service.parts, own, self.service.areas))

    def _manage(self) -> None:
        scene = self._scene
        journal = self.service.parts.journal
        self._records.listen(self._on_records)
        scene.on_failure.append(
            lambda name: journal.record("instance.failed", KILLED, app=APP, instance=name)
        )
        spec = {"celery_app": APP, "workdir": workdir_of(0), "pool": scene.setup.pool}
        self.service.apps.put(APP, spec, **_AS_ADMIN)
        for instance in scene.wanted:
            self.service.instances.put(APP, instance, {}, **_AS_ADMIN)

    def deploy(self, workdir: str, *waived: str, timeout_s: float = RELEASE_S_MAX) -> Release:
        """Deploy with the defaults of ``cyme deploy``, and return the release when it has ended.

        A platform rolls attached workers out instead, and takes them back after a failed verdict.
        """
        if self._scene.setup.is_attached:
            return self._roll_out(workdir, timeout_s)
        releases = self.service.hosting.releases
        clock = self._scene.clock
        watch_s = releases.default_watch_s(APP)
        options = RolloutOptions(at_a_time=AT_A_TIME, watch_s=watch_s, waived=waived)
        release = releases.deploy(APP, {"workdir": workdir}, options, **_AS_ADMIN)
        while release.state in OPEN and clock.wall() < release.created_at + timeout_s:
            gevent.sleep(0.25)
            release = self._records.release(APP) or release
        return release

    def _roll_out(self, workdir: str, timeout_s: float) -> Release:
        scene = self._scene
        label = label_of(workdir)
        before = dict(scene.wanted)
        scene.want(dict.fromkeys(before, workdir))
        judgement = self.service.verdicts.wait(APP, label, is_strict=False, wait_s=timeout_s)
        release = labelled(self._records.releases_of(APP), label)
        if release is None:
            raise LookupError(f"{label} has no record: {judgement.reason}")
        if release.state in OPEN:  # the record gets the verdict at the branch's next step
            gevent.sleep(NOTICE_PERIOD_S_MAX)
            release = labelled(self._records.releases_of(APP), label) or release
        if judgement.verdict is Verdict.FAILED:
            scene.want(before)
        return release

    def alerts(self) -> list[Event]:
        return [each for each in self.events if each.kind == "alert.firing"]

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for release in (each for each in records if isinstance(each, Release)):
            specs = {name: revision_for(release, name).spec for name in self._scene.wanted}
            self._scene.want({name: str(spec.workdir) for name, spec in specs.items()})

    def _parts(self, directory: Path) -> Parts:
        scene = self._scene
        records = self._records
        clock = self._scene.clock
        supervisor = SceneSupervisor(scene)
        gateway = FakeTaskGateway()
        pollers = QueuePollers()
        broker: Any = SceneBroker(scene)
        members = _Alone(supervisor)
        peers = Peers(members, BRANCH)
        known = KnownApplications(SceneCode(scene), "/python", clock, records)
        known.follow_records()
        gateway.late.update(scene.names if scene.setup.acks_late else ())
        common: dict[str, Any] = {
            "records": records,
            "namespace_of": str,
            "clock": clock,
            "inspections": broker,
        }
        given: dict[str, Any] = common | {
            "find_application": known,
            "default_broker": scene.address,
            "watched_app": APP if scene.setup.is_attached else None,
            "journal": Journal(clock, BRANCH),
            "members": members,
            "peers": peers,
            "cluster_tokens": SharedTokens(
                None, own=FakeTokenKeeping(), members=members, peers=peers, clock=clock
            ),
            "default_result_backend": None,
            "is_embedded_wanted": False,
            "supervisor": supervisor,
            "known_applications": known,
            "machine": FakeMachine(),
            "log_files": FakeWorkerLogs(),
            "read_stacks": FakeStacks().read,
            "load": float,
            "hub_lag_s": float,
            "memory_bytes": int,
            "brokers": broker,
            "gateway": gateway,
            "event_listeners": scene.listeners.listener,
            "new_queue_monitor": partial(
                QueueMonitor, pollers=pollers, probe_of=broker.control, **common
            ),
            "polled_queues": pollers.known,
            "surveys": SceneSurveys(scene, broker) if scene.setup.is_attached else FakeSurveys(),
            "event_switch": FakeEventSwitch(),
            "open_rules": _no_rules,
            "browser": FakeBrowser(),
            "cancelled": CancelledTasks(None, clock),
            "alert_targets": AlertTargets(None, peers=peers, cluster=APP, clock=clock),
            "mutes": SharedMutes(None, records=records, peers=peers, clock=clock),
            "task_history": HistoryWriter(directory / "tasks", kept_s=7 * DAY_S, bytes_max=2**30),
            "alerts": lambda: self.loops.alerts.firing(),  # noqa: PLW0108 - they are built later
            "lasting_findings": lambda: self.loops.alerts.lasting_findings(),  # noqa: PLW0108
        }
        needed = [each.name for each in structs.fields(Parts) if each.required]
        needed.append("watched_app")
        # The use of any other part must crash. A refusal would pass for a diagnosis with a gap.
        chosen: dict[str, Any] = {name: given.get(name) for name in needed}
        return Parts(**chosen)

    def _loops(self, parts: Any, directory: Path) -> Loops:
        """Build the loops with the wiring of a real branch."""
        having: Any = SimpleNamespace
        base = having(
            records=parts.records,
            clock=parts.clock,
            journal=parts.journal,
            branch_id=BRANCH,
            directory=directory / "absent",  # The real disk is no part of the day.
            default=having(broker=self._scene.address),
            settings=having(cluster=APP, alert_depths=(), external_url=None, watched_app=None),
            outside_store=None,
        )
        return make_loops(
            base,
            self.service,
            broker_parts=having(brokers=parts.brokers, lease_of=None),
            supervisor=parts.supervisor,
            unsent_runs=UnsentRuns(parts.journal, parts.clock),
            hosting=LateReports(),
        )


def _no_rules(*_: object, **__: object) -> NoReturn:
    raise BrokerRefused("The broker of a scene stores no limits.")


def _watching(service: Service) -> Iterator[Part]:
    watching = service.watching
    releases = service.attached_releases
    yield PeriodicTask(watching.step, period_s=watching.pause_s, what="watching workers")
    yield PeriodicTask(releases.step, period_s=releases.pause_s, what="judging releases")


class _Alone(FakeMembers):
    def __init__(self, supervisor: SceneSupervisor) -> None:
        super().__init__(BranchInfo(id=BRANCH, instances_max=1000))
        self._supervisor = supervisor

    def status(self, instance: Instance) -> tuple[InstanceStatus, float]:
        return self._supervisor.status(instance.name), 0.0


@contextmanager
def running(scene: Scene) -> Iterator[Branch]:
    """Start a branch, and then the scene. Call this in the scene's virtual time."""
    with TemporaryDirectory(prefix="cyme-play-") as directory, ExitStack() as stack:
        branch = Branch(scene, Path(directory))
        service = branch.service
        loops = branch.loops
        stack.callback(service.stop, REQUEST_S)
        parts: Sequence[Part] = (
            *(service.telemetry, service.settling),
            *(service.queue_monitor, loops.diagnoses, loops.alerts),
            *(_watching(service) if scene.setup.is_attached else [service.hosting.release_driver]),
        )
        for part in parts:
            part.start()
            stack.callback(part.stop, REQUEST_S)
        gevent.sleep(0)
        scene.start()
        yield branch
