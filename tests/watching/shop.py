"""One branch with the app ``shop``, whose worker w1 consumes from orders and not from mail."""

import pytest

from cyme.brokers.surveys import LimitReader
from cyme.models.branches import BranchInfo
from cyme.models.figures.vitals import QueueVitals
from cyme.models.inspection import WorkerAnswer
from cyme.models.records import Broker, Release, ReleaseKind, ReleaseState, Revision, WorkerSpec
from cyme.models.running_workers import Presence, RunningWorker, WorkerProfile
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.diagnosis.facts import queues
from cyme.watching.diagnosis.facts.subjects import SubjectFinder
from cyme.watching.workers.roster import WorkerPast
from tests.controller.house import BROKER, House
from tests.doubles import double
from tests.rules.ledger.described import described
from tests.support.clock import WALL_S

NOW = WALL_S
RABBIT = Broker("amqp://shop:hush@127.0.0.1/shop")
IDLE = WorkerAnswer(queues=("orders", "dq.w1"), slots=1)


class Shop(House):
    def __init__(self, monkeypatch):
        self._monkeypatch = monkeypatch
        super().__init__(BranchInfo(id="b1", instances_max=9), limit_reader=double(LimitReader))
        self.declare("orders", "mail")
        self.put(queues=("orders",))
        self.supervisor.runs("w1", 7)
        self.inspections.answers["w1@b1"] = IDLE
        service, self.context = self.service, self.service.context
        service.telemetry.collecting.judge()
        [self.ledger] = service.telemetry.collecting.ledgers().values()
        self.subjects = SubjectFinder(
            self.context, service.running_tasks, service.task_reports, service.running_workers
        )

    def question(self, *names, **changes):
        """Return the question about some queues of the shop's broker, or about all."""
        whole = self.subjects.questions(None)[0]
        return replace(whole, queues=frozenset(names) or None, **changes)

    def hear(self, uuid, kinds, node="w1@b1", **more):
        """Deliver events of a task; ``kinds`` has their names, separated by spaces."""
        about = {"name": "pay", "queue": "orders", **more}
        for kind in map(TaskEventKind, kinds.split()):
            self.listeners.deliver(BROKER, TaskEvent(kind, uuid, node, self.clock.wall(), **about))

    def set_state(self, name, state, **more):
        self.supervisor.statuses[name] = InstanceStatus(
            state=InstanceState(state), reason="", **more
        )

    def has_application(self, application):
        """Have every app load an application."""
        self.find_application.answer_with(lambda *_: application)

    def mark(self, name, **changes):
        """Change the note that the scaler keeps of an instance."""
        self.service.scaling_marks.change(self.records.instance(name), changes, 5.0)

    def set_leaders(self, **methods):
        """Replace methods of the event leaders, which are a frozen value."""
        for name, method in methods.items():
            self._monkeypatch.setattr(type(self.context.leaders), name, staticmethod(method))

    def watch(self, *pasts):
        workers = self.service.running_workers
        workers.watched = lambda *_, **__: described(pasts, self.clock.wall())
        workers.watched_lately = workers.watched

    def release(self, number=1, **changes):
        """Store a release that has moved the app to another directory."""
        app = self.records.app("shop")
        done = Release(
            app="shop",
            name=str(number),
            kind=ReleaseKind.DEPLOY,
            by="anna",
            before=Revision(spec=WorkerSpec(workdir="/old")),
            after=Revision(spec=app.spec),
            app_created_at=app.created_at,
            app_stamp=app.stamp,
            stamp=app.stamp,
            state=ReleaseState.DONE,
            updated_at=self.clock.wall(),
        )
        release = replace(done, **changes)
        self.records.commit([release], 5.0)
        return release


@pytest.fixture(name="shop")
def made_shop(monkeypatch):
    monkeypatch.setattr(queues, "BETWEEN_READINGS_S", 0.0)
    shop = Shop(monkeypatch)
    yield shop
    shop.stop()


def row(name, depth=0, **more):
    usual = {"app": "shop", "broker": BROKER.masked_url, "age_s": 0.0}
    return QueueVitals(name=name, depth=depth, **usual | more)


def past(node, *names, **more):
    profile = WorkerProfile(queues=names, lasting_queues=names)
    return WorkerPast(node, node, **{"profile": profile, "asked_at": NOW, "answers": True} | more)


def stranger(node, *names, **more):
    usual = {"id": node, "broker": BROKER.masked_url, "state": Presence.RUNNING, "seen_at": NOW}
    return RunningWorker(node=node, queues=names, **usual | more)
