"""Whether an instance whose owner is gone may be run here, as its broker and this machine say."""

from functools import partial

import gevent
import pytest

from cyme.brokers import monitors
from cyme.brokers.monitors import Brokers
from cyme.controller.application.released import wanted_spec
from cyme.controller.application.specs import WorkerDefaults
from cyme.hosting.cluster import liveness_check as examiner_module
from cyme.hosting.cluster.liveness_check import POLLS, LivenessCheck
from cyme.hosting.cluster.protocol.ownership_policy import Availability
from cyme.models.application import no_application
from cyme.models.records import EPOCH_STAMP, App, Broker, Instance, ReleaseState
from cyme.models.records import WorkerSpec as Spec
from cyme.models.workers import Launch
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.rules.releases.samples import NEW, deploy
from tests.support import FakeClock, FakeControls, FakeMachine, FakeWorkers, MemoryStore

BROKER = Broker("redis://:secret@127.0.0.1:6379/0")
OTHER_BROKER = Broker("amqp://guest:guest@127.0.0.1:5672//")
APP = App(name="shop", spec=Spec(broker=BROKER), stamp=EPOCH_STAMP)
PYTHON = "/usr/bin/python3"
REVIVAL_S = 35.0


class Scene:
    """An examiner, the workers of other branches, and their brokers."""

    def __init__(self):
        self.clock = FakeClock()
        self.elsewhere = FakeWorkers(self.clock)
        self.elsewhere.boot_s = 0.0
        self.controls = FakeControls(FakeWorkers(self.clock), self.elsewhere)
        self.brokers = Brokers(
            self.controls.control, self.clock, Journal(self.clock), interval_s=10
        )
        self.records = RecordStore(MemoryStore(), self.clock, "b1")
        self.records.merge([APP], 5)
        self.machine = FakeMachine()
        self.examiner = LivenessCheck(
            is_on_this_machine=lambda branch: branch == "neighbour",
            brokers=self.brokers,
            records=self.records,
            find_application=no_application,
            machine=self.machine,
            defaults=WorkerDefaults(branch="b1", python=PYTHON),
            default_broker=BROKER,
            spec_in_use=partial(wanted_spec, self.records),
            wait_after_revived_s=REVIVAL_S,
        )

    def runs(self, name, branch="b2", broker=BROKER):
        """Have a branch run the worker of an instance."""
        self.elsewhere.start(
            Launch(
                instance=name,
                node=f"{name}@{branch}",
                python=PYTHON,
                options=(),
                env={"CELERY_BROKER_URL": broker.url},
            )
        )

    def questions(self):
        """Return whom each question asked; checks of the broker alone left out."""
        return [call[1:] for call in self.controls.calls_of("poll") if len(call) > 1]


@pytest.fixture
def scene():
    scene = Scene()
    yield scene
    scene.brokers.stop(1)


def instance(name="w1", **spec):
    return Instance(
        name=name,
        app=APP.name,
        home="b2",
        owner="b2",
        spec=Spec(**spec),
    )


def test_an_instance_whose_worker_is_silent_on_its_broker_is_free(scene):
    assert scene.examiner.examine(instance()) == (Availability.FREE, "")
    assert scene.questions() == [("w1@b2",)] * POLLS


def test_on_a_relayed_broker_silence_proves_nothing(scene):
    verdict = scene.examiner.examine(instance(broker=Broker("sqs://")))
    assert verdict == (Availability.FREE, "its worker cannot be asked")


def test_a_worker_that_answers_is_alive(scene):
    scene.runs("w1")
    verdict, why = scene.examiner.examine(instance())
    assert verdict is Availability.ALIVE
    assert "w1@b2" in why
    assert "secret" not in why
    assert sorted(scene.controls.calls) == [("poll",), ("poll", "w1@b2")]  # one its watch's


def test_a_worker_that_answers_the_second_question_is_alive(scene):
    scene.runs("w1")
    worker = scene.elsewhere.of("w1")
    worker.answers = False

    def answer_next_time(_):
        worker.answers = len(scene.questions()) > 1

    scene.controls.on_call = answer_next_time
    assert scene.examiner.examine(instance())[0] is Availability.ALIVE


def test_the_instance_s_own_broker_is_asked(scene):
    scene.runs("w1", broker=OTHER_BROKER)
    assert scene.examiner.examine(instance())[0] is Availability.FREE
    assert scene.examiner.examine(instance(broker=OTHER_BROKER))[0] is Availability.ALIVE


def test_a_broker_that_is_away_is_no_witness(scene):
    scene.controls.down.add(BROKER.url)
    verdict, why = scene.examiner.examine(instance())
    assert verdict is Availability.BROKER_AWAY
    assert "does not answer" in why
    assert "secret" not in why


def test_workers_have_time_to_follow_their_broker_when_it_comes_back(scene):
    scene.controls.down.add(BROKER.url)
    scene.examiner.examine(instance())
    scene.controls.down.clear()
    verdict, why = scene.examiner.examine(instance())
    assert verdict is Availability.BROKER_AWAY
    assert "came back 0 s ago" in why
    scene.clock.advance(REVIVAL_S - 1)
    assert scene.examiner.examine(instance())[0] is Availability.BROKER_AWAY
    scene.clock.advance(1)
    assert scene.examiner.examine(instance())[0] is Availability.FREE


def test_who_asks_the_same_broker_shares_the_questions(scene):
    scene.runs("w2")
    examinations = [
        gevent.spawn(scene.examiner.examine, instance(name)) for name in ("w1", "w2", "w3")
    ]
    gevent.joinall(examinations, timeout=5)
    assert [each.get()[0] for each in examinations] == [
        Availability.FREE,
        Availability.ALIVE,
        Availability.FREE,
    ]
    assert scene.questions() == [("w1@b2", "w2@b2", "w3@b2"), ("w1@b2", "w3@b2")]


def test_an_instance_that_is_examined_twice_at_once_is_judged_twice(scene):
    scene.runs("w2")
    names = ("w1", "w1", "w2", "w2")
    examinations = [gevent.spawn(scene.examiner.examine, instance(name)) for name in names]
    gevent.joinall(examinations, timeout=5)
    free, alive = Availability.FREE, Availability.ALIVE
    assert [each.get()[0] for each in examinations] == [free, free, alive, alive]


def test_who_comes_while_a_broker_is_asked_joins_the_next_round(scene):
    late = []

    def come_late(call):
        if len(call) > 1 and not late:
            late.extend(
                gevent.spawn(scene.examiner.examine, instance(name)) for name in ("w2", "w3")
            )
            for _ in range(3):
                gevent.sleep(0)

    scene.controls.on_call = come_late
    scene.examiner.examine(instance("w1"))
    gevent.joinall(late, timeout=5)
    assert [each.get()[0] for each in late] == [Availability.FREE, Availability.FREE]
    assert scene.questions() == [("w1@b2",)] * 2 + [("w2@b2", "w3@b2")] * 2


def test_nobody_waits_for_his_turn_for_ever(scene, monkeypatch):
    monkeypatch.setattr(examiner_module, "TURN_TIMEOUT_S", 0.01)

    def hang(call):
        if len(call) > 1:
            gevent.sleep(3600)

    scene.controls.on_call = hang
    first = gevent.spawn(scene.examiner.examine, instance("w1"))
    second = gevent.spawn(scene.examiner.examine, instance("w2"))
    verdict, why = second.get(timeout=5)
    first.kill()
    assert verdict is Availability.BROKER_AWAY
    assert "too busy" in why


def test_nothing_is_kept_of_brokers_that_are_asked_no_more(scene):
    scene.examiner.examine(instance())
    scene.examiner.examine(instance(broker=OTHER_BROKER))
    assert not scene.examiner._polls


@pytest.mark.parametrize(
    ("missing", "spec"),
    [
        ("/opt/shop/python", Spec(python="/opt/shop/python")),
        ("/srv/shop", Spec(workdir="/srv/shop")),
        (PYTHON, Spec()),
    ],
)
def test_a_machine_that_lacks_something_is_unfit(scene, missing, spec):
    scene.machine.missing.add(missing)
    verdict, why = scene.examiner.examine(replace(instance(), spec=spec))
    assert verdict is Availability.UNFIT
    assert missing in why
    assert scene.questions() == []


def test_a_machine_needs_the_directory_that_a_release_gives_to_the_instance(scene):
    scene.records.merge([deploy(app=APP, state=ReleaseState.FIRST, first="w1")], 5)
    scene.machine.missing.add(NEW.workdir)
    verdict, why = scene.examiner.examine(instance("w1"))
    assert (verdict, NEW.workdir in why) == (Availability.UNFIT, True)
    assert scene.examiner.examine(instance("w2"))[0] is Availability.FREE


def test_an_app_that_is_not_known_cannot_be_run(scene):
    verdict, why = scene.examiner.examine(replace(instance(), app="gone"))
    assert verdict is Availability.UNFIT
    assert "'gone'" in why


def test_a_broker_too_many_cannot_be_used(scene, monkeypatch):
    monkeypatch.setattr(monitors, "BROKERS_MAX", 1)
    scene.brokers.monitor_of(OTHER_BROKER)
    verdict, why = scene.examiner.examine(instance())
    assert verdict is Availability.UNFIT
    assert "another branch" in why


def test_only_its_own_machine_takes_an_instance_on_an_embedded_broker(scene):
    orphan = instance(broker=Broker(f"redis://:{'x' * 43}@127.0.0.1:21000/0"))
    assert scene.examiner.examine(orphan)[0] is Availability.UNFIT
    assert scene.examiner.examine(replace(orphan, owner="neighbour"))[0] is Availability.FREE
