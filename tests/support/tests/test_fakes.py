"""The doubles refuse what the real things refuse, and answer only what they were asked."""

import pytest

from cyme.base.text.arguments import Unmasked
from cyme.errors import BrokerRefused, BrokerUnavailable, Conflict, DeadlineExceeded, NotSupported
from cyme.models.access import Caller, Role
from cyme.models.inspection import StrayQueue, StraySearch, WorkerSettings
from cyme.models.open_tasks import Holdings, OpenTask
from cyme.models.records import EPOCH_STAMP, Broker, Queue
from cyme.models.releases.outlines import HeldCall, Outline
from cyme.models.task_events import Statement, TaskEvent, TaskEventKind, WorkerEvent
from cyme.models.workers import Launch, ProcessState, ProcessStatus
from tests.support import (
    FakeClock,
    FakeControls,
    FakeEventListeners,
    FakeInspections,
    FakeStacks,
    FakeSupervisor,
    FakeTokenKeeping,
    FakeWatching,
    FakeWorkers,
    MemoryStore,
)
from tests.support.surveys import FakeBrowser, FakeSurveys

BROKER = Broker("redis://127.0.0.1:7000/0")
QUEUE = Queue(app="shop", name="mail", stamp=EPOCH_STAMP)


def launch(name):
    return Launch(instance=name, node=f"{name}@b1", python="python", options=())


@pytest.fixture
def workers():
    """The workers ``w1`` and ``w2``, which answer."""
    workers = FakeWorkers(FakeClock())
    workers.boot_s = 0.0
    workers.start(launch("w1"))
    workers.start(launch("w2"))
    return workers


def test_a_worker_does_not_consume_from_a_refused_queue(workers):
    controls = FakeControls(workers)
    controls.refused["mail"] = "it has another type"
    with pytest.raises(BrokerRefused, match="it has another type"):
        controls.control(BROKER).add_consumer("w1@b1", QUEUE, timeout_s=1)
    assert workers.of("w1").queues == set()


def test_a_worker_without_an_autoscaler_refuses_limits(workers):
    with pytest.raises(BrokerRefused, match="Autoscale not enabled"):
        FakeControls(workers).control(BROKER).autoscale("w1@b1", 1, 2, timeout_s=1)


def test_only_the_workers_that_are_asked_answer_a_command(workers):
    controls = FakeControls(workers)
    controls.answers["ping"] = {"w1@b1": "one", "w2@b1": "two"}
    assert controls.control(BROKER).ask(["w1@b1"], "ping", {}, timeout_s=1) == {"w1@b1": "one"}


def test_an_orphan_is_a_living_worker_that_is_not_listed(workers):
    workers.start(launch("w3"))
    workers.kill("w3")
    assert workers.orphans(["w1"]) == ["w2"]


def test_a_dead_worker_has_only_an_exit_status_and_gets_no_signal(workers):
    process = workers.of("w1").process
    workers.kill("w1", 3)
    workers.signal("w1", process, "KILL")
    assert workers.observe(process) == ProcessStatus(state=ProcessState.GONE, exit_status=3)
    assert workers.signalled == []


def test_a_worker_that_has_finished_is_no_longer_leaving(workers):
    process = workers.of("w1").process
    workers.leave("w1", process)
    assert workers.leaving("w1") == [process]
    workers.finish(process)
    assert workers.leaving("w1") == []


def test_each_worker_has_its_own_memory(workers):
    workers.of("w1").proportional_bytes = 7
    pid = workers.of("w1").process.pid
    assert workers.proportional_memory([pid]) == {pid: 7}


def test_a_supervisor_does_not_wait_for_workers_that_stay():
    supervisor = FakeSupervisor()
    supervisor.left = ["w1", "w2"]
    assert supervisor.wait_left(1, staying=["w1"]) == ["w2"]


def test_an_instance_without_workers_holds_no_tasks():
    supervisor = FakeSupervisor()
    supervisor.running_s["w1"] = 5.0
    assert list(supervisor.task_holders(["w1", "w2"])) == ["w1"]


@pytest.mark.parametrize(
    "use",
    [
        lambda watching: watching.purge(BROKER, "mail", count_max=5, timeout_s=1),
        lambda watching: watching.waiting(BROKER, "mail", count=1, timeout_s=1),
    ],
    ids=["purge", "waiting"],
)
def test_the_queues_of_an_absent_broker_cannot_be_used(use):
    watching = FakeWatching()
    watching.failure = BrokerUnavailable("It is away.")
    with pytest.raises(BrokerUnavailable, match="It is away"):
        use(watching)


def test_the_arguments_of_a_waiting_task_are_still_to_be_masked():
    watching = FakeWatching()
    watching.depths["mail"] = 1
    [task] = watching.waiting(BROKER, "mail", count=1, timeout_s=1)
    assert isinstance(task.unmasked, Unmasked)


class Sink:
    def __init__(self):
        self.apps = []
        self.events = []
        self.take = self.events.extend

    def on_connected(self):
        pass

    def note_app(self, _worker, app):
        self.apps.append(app)


@pytest.fixture
def heard():
    """Deliver each event as a message of its own, and return the sink."""

    def deliver(*events):
        listeners = FakeEventListeners()
        sink = Sink()
        listeners.listener(BROKER, sink).start()
        for each in events:
            listeners.deliver(BROKER, each)
        return sink

    return deliver


def test_only_a_worker_that_states_an_app_is_noted(heard):
    plain = WorkerEvent("w1@b1", 1.0, online=True)
    attached = WorkerEvent("w2@b1", 1.0, online=True, statement=Statement("2", "shop"))
    assert heard(plain, attached).apps == ["shop"]


def test_an_event_without_texts_arrives_unchanged(heard):
    event = TaskEvent(TaskEventKind.STARTED, "u1", "w1@b1", 1.0)
    assert heard(event).events == [event]


def test_a_worker_without_settings_gives_no_answer():
    inspections = FakeInspections()
    inspections.set_ups["w1"] = WorkerSettings()
    assert list(inspections.settings(BROKER, ["w1", "w2"], timeout_s=1)) == ["w1"]


def test_a_queue_in_another_database_is_found_only_by_its_name():
    inspections = FakeInspections()
    inspections.stray_queues = [StrayQueue(name=it, depth=1, location="1") for it in "ab"]
    strays = inspections.strays(BROKER, StraySearch(queues=("a",)), timeout_s=1)
    assert [each.name for each in strays] == ["a"]


def test_stacks_that_cannot_be_read_are_refused():
    stacks = FakeStacks()
    stacks.failure = NotSupported("There is no reader.")
    with pytest.raises(NotSupported, match="There is no reader"):
        stacks.read(7, 1)


def test_a_write_without_time_stores_nothing():
    store = MemoryStore()
    with pytest.raises(DeadlineExceeded, match="The store had no time"):
        store.write([QUEUE], timeout_s=0)
    assert store.load() == []


def test_the_first_look_at_queues_cannot_tell_whether_messages_pass():
    surveys = FakeSurveys()
    assert surveys.passed(BROKER, {"mail"}) is None
    assert surveys.passed(BROKER, {"mail"}) == set()


def test_a_survey_has_only_the_workers_that_answer_and_the_tasks_that_it_names():
    surveys = FakeSurveys()
    pay = HeldCall("u1", "pay", None)
    surveys.outlined["w1"] = Outline()
    surveys.held["w1"] = Holdings()
    surveys.calls["w1"] = [pay, HeldCall("u2", "mail", None)]
    nodes = ["w1", "w2"]
    assert surveys.outlines(BROKER, nodes, timeout_s=1) == surveys.outlined
    assert surveys.holdings(BROKER, nodes, timeout_s=1) == surveys.held
    assert surveys.held_calls(BROKER, nodes, {"pay"}, timeout_s=1) == {"w1": [pay]}


def test_a_peek_shows_each_task_in_its_own_queue():
    browser = FakeBrowser()
    browser.tasks = [OpenTask("u1", "pay", "a"), OpenTask("u2", "pay", "b")]
    tasks = browser.peek(BROKER, ["a", "b"], 5, timeout_s=1).tasks
    assert {queue: [it.uuid for it in tasks[queue]] for queue in tasks} == {
        "a": ["u1"],
        "b": ["u2"],
    }


@pytest.mark.parametrize("secret", ["other", None])
def test_another_token_with_the_same_name_is_refused(secret):
    keeping = FakeTokenKeeping()
    keeping.put("ci", Role.ADMIN, None)
    with pytest.raises(Conflict, match="There is a token named 'ci' already"):
        keeping.put("ci", Role.ADMIN, secret)


def test_only_the_right_secret_authenticates():
    keeping = FakeTokenKeeping()
    keeping.put("ci", Role.ADMIN, "right")
    assert keeping.authenticate("right") == Caller(Role.ADMIN, "ci")
    assert keeping.authenticate("wrong") is None
