"""Features need no change for workers from a source that they have never heard of."""

from uuid import uuid4

import gevent
import pytest

from cyme.models.branches import BranchInfo
from cyme.models.releases import Verdict
from cyme.models.running_workers import Life, Presence, RunningWorker
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause
from tests.api.branch import client_of
from tests.api.routing import quick_app
from tests.controller.house import BROKER, House

STEP_S = 5.0


class Platform:
    """A ``WorkerSource`` whose workers answer no survey, and send no heartbeat."""

    def __init__(self):
        self.workers = {}

    def ask(self, *, timeout_s):
        return self.listed(BROKER)

    def listed(self, broker, *, is_fresh=False):
        return [each.in_brief() for each in self.recent(broker, None) if each.runs]

    def recent(self, broker, since):
        return list(self.workers.values()) if broker == BROKER else []

    def expire(self, broker):
        pass


class Scene(House):
    def __init__(self):
        self.platform = Platform()
        info = BranchInfo(id="b1", instances_max=9)
        super().__init__(info, watched_app="shop", worker_sources=[self.platform])
        self.service.watching.keep_app()
        self.service.telemetry.collecting.judge()
        self.ends = {}

    def start(self, release, end=TaskEventKind.SUCCEEDED):
        node = f"{release}@platform"
        now = self.clock.wall()
        self.ends[node] = end
        self.platform.workers[node] = RunningWorker(
            id=node,
            node=node,
            broker=BROKER.masked_url,
            state=Presence.RUNNING,
            app="shop",
            group="orders",
            release=release,
            queues=("orders",),
            lasting_queues=("orders",),
            slots=4,
            is_watched=True,
            is_heard=True,
            began_at=now,
            seen_at=now,
            asked_at=now,
        )

    def run(self, seconds):
        for _ in range(int(seconds / STEP_S)):
            self.clock.advance(STEP_S)
            for worker in self.platform.workers.values():
                for _ in range(3 * worker.runs):
                    self._run_task(worker.node)
            self.service.watching.step()
            self.service.attached_releases.step()
            gevent.idle()  # a diagnosis runs beside the steps

    def _run_task(self, node):
        uuid = str(uuid4())
        about = {"name": "pay", "queue": "orders", "runtime_s": 0.1}
        for kind in (TaskEventKind.RECEIVED, TaskEventKind.STARTED, self.ends[node]):
            error = "KeyError()" if kind is TaskEventKind.FAILED else ""
            event = TaskEvent(kind, uuid, node, self.clock.wall(), exception=error, **about)
            self.listeners.deliver(BROKER, event)


@pytest.fixture
def scene():
    scene = Scene()
    scene.start("v1")
    scene.run(60)
    yield scene
    scene.stop()


@pytest.mark.parametrize(
    ("end", "verdict"),
    [(TaskEventKind.SUCCEEDED, Verdict.GOOD), (TaskEventKind.FAILED, Verdict.FAILED)],
)
def test_their_releases_get_verdicts(scene, end, verdict):
    scene.start("v2", end)
    scene.run(140)
    assert scene.service.verdicts.wait("shop", "v2", is_strict=False, wait_s=0).verdict is verdict


def get(scene, path):
    return client_of(
        quick_app(scene.service, authenticate=lambda _: None, open_access=True)
    ).simulate_get(path)


def test_one_that_keeps_dying_is_a_finding(scene):
    now = scene.clock.wall()
    deaths = tuple(Life(now - ago_s, now - ago_s + 10) for ago_s in (55, 40, 25))
    (worker,) = scene.platform.workers.values()
    scene.platform.workers[worker.node] = replace(worker, deaths=deaths, began_at=now - 5)
    (finding,) = scene.service.diagnoses.why().findings
    assert (finding.cause, finding.instances) == (Cause.WORKER_RESTARTS, ("v1@platform",))


def test_they_count_for_the_wanted_workers(scene):
    reply = get(scene, "/shop/wanted/?wait_under=10s").json
    assert [(each["name"], each["workers"]) for each in reply["groups"]] == [("orders", 1)]


def test_they_are_up_in_the_metrics_before_their_first_task(scene):
    scene.start("v2")
    assert 'celery_worker_up{hostname="v2@platform"} 1' in get(scene, "/metrics").text


def test_they_describe_their_app(scene):
    settings = {each["name"]: each for each in get(scene, "/shop/application/").json["settings"]}
    concurrency = settings["worker_concurrency"]
    assert (concurrency["value"], concurrency["origin"]) == ("4", "workers")
