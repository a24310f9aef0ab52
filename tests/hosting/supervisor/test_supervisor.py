"""The supervisor over fakes: what the passes, the polls and the actions make of each other."""

import gevent
import pytest
from gevent.event import Event
from gevent.monkey import get_original

from cyme.brokers import monitors
from cyme.errors import WorkerStartFailed
from cyme.hosting.supervisor import start_slots, supervisor
from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.state import Decision
from cyme.models.application import Application, Declaration
from cyme.models.records import (
    EPOCH_STAMP,
    Broker,
    Instance,
    InstanceName,
    Queue,
    QueueName,
    WorkerSpec,
)
from cyme.models.status import InstanceState
from cyme.values import replace
from tests.hosting.supervisor.world import ADMIN, APP, BRANCH, BROKER, OTHER_BROKER, POLICY, running
from tests.launches import by_spec
from tests.support.brokers import FakeControl
from tests.waiting import eventually


def test_starts_no_more_at_once_than_it_may(world):
    starting = []

    def count(worker):
        starting.append(sum(world.state(f"w{n}") is InstanceState.STARTING for n in range(6)))

    world.workers.on_start = count
    running(world, *(f"w{n}" for n in range(6)))
    assert max(starting) <= 2


def test_restarts_a_killed_worker_and_kills_what_it_left(world):
    running(world, "w1")
    world.workers.of("w1").children = (77,)
    world.workers.kill("w1")
    world.pass_time(4)
    assert world.state("w1") is InstanceState.RUNNING
    assert world.status("w1").restarts == 1
    assert set(world.workers.leftovers_killed) == {"w1"}
    assert {"instance.failed", "instance.swept", "instance.restarting"} <= set(world.kinds("w1"))


def test_a_killed_worker_does_not_wait_for_others_that_take_long_to_start(world):
    running(world, "w1", "w2", "w3", "w4")
    world.workers.boot_s = 1000
    slow = ("slow1", "slow2", "slow3")
    for name in slow:
        world.put(name)
    world.pass_time(3)
    assert sum("waiting for its turn" in world.status(name).reason for name in slow) == 1
    world.workers.boot_s = 1
    world.workers.kill("w1")
    world.pass_time(4)
    assert world.state("w1") is InstanceState.RUNNING
    world.workers.boot_s = 1000  # but those that fall together start in turns
    fallen = ("w2", "w3", "w4")
    for name in fallen:
        world.workers.kill(name)
    world.pass_time(4)
    assert sum(world.state(name) is InstanceState.PENDING for name in fallen) == 1


def test_gives_up_with_the_reason_until_a_restart_is_asked_for(world):
    world.workers.refuses["w1"] = "there is no /opt/python on this machine"
    world.put("w1")
    world.pass_time(60)
    assert world.state("w1") is InstanceState.DISABLED
    assert "/opt/python" in world.status("w1").reason
    assert "/opt/python" in world.workers.added_lines["w1"][0]
    world.workers.refuses.clear()
    world.supervisor.restart("w1")
    world.pass_time(5)
    assert world.state("w1") is InstanceState.RUNNING


def test_the_tasks_of_a_deleted_instance_have_the_time_that_was_set_for_it(world):
    world.put("w1", stop_timeout=5)
    world.pass_time(30)
    world.workers.of("w1").ignores = {"TERM"}
    world.delete("w1")
    world.pass_time(3)
    assert [signal for _, signal in world.workers.signalled] == ["TERM"]
    world.pass_time(5)
    assert [signal for _, signal in world.workers.signalled] == ["TERM", "QUIT"]


def test_a_deleted_instance_can_be_created_again_while_its_files_are_removed(world, monkeypatch):
    running(world, "w1")
    discard = world.workers.discard

    def discard_late(name, *, keep_log):
        monkeypatch.setattr(world.workers, "discard", discard)
        world.put("w1")
        world.supervisor.reconcile()
        discard(name, keep_log=keep_log)

    monkeypatch.setattr(world.workers, "discard", discard_late)
    world.delete("w1")
    world.pass_time(20)
    assert world.state("w1") is InstanceState.RUNNING


def test_adds_and_cancels_consumers_at_once(world):
    running(world, "w1")
    world.declare("tasks")
    world.service.consumers.add("foo", "w1", "tasks", caller=ADMIN, timeout_s=5)
    world.pass_time(1)
    assert world.workers.of("w1").queues == {"dq.w1", "tasks"}
    world.service.consumers.cancel("foo", "w1", "tasks", caller=ADMIN, timeout_s=5)
    world.pass_time(1)
    assert world.workers.of("w1").queues == {"dq.w1"}


def test_a_consumer_that_is_added_while_a_worker_is_given_another_follows_at_once(
    world, monkeypatch
):
    running(world, "w1")
    world.stretch = 12.0  # so the next poll is no help
    world.pass_time(6)
    add, answers = FakeControl.add_consumer, Event()

    def add_slowly(control, node, queue, *, timeout_s):
        answers.wait(5)
        add(control, node, queue, timeout_s=timeout_s)

    monkeypatch.setattr(FakeControl, "add_consumer", add_slowly)
    for queue in ("first", "second"):
        world.declare(queue)
        world.service.consumers.add("foo", "w1", queue, caller=ADMIN, timeout_s=5)
        world.pass_time(0.5)
    answers.set()
    world.pass_time(1)
    assert world.workers.of("w1").queues == {"dq.w1", "first", "second"}


def test_no_worker_consumes_from_a_queue_that_is_paused(world):
    running(world, "w1")
    world.declare("tasks")
    queues = world.service.queues
    world.service.consumers.add("foo", "w1", "tasks", caller=ADMIN, timeout_s=5)
    world.pass_time(2)
    queues.pause("foo", "tasks", caller=ADMIN, timeout_s=5)
    world.pass_time(2)
    assert "tasks" not in world.workers.of("w1").queues
    world.workers.kill("w1")
    world.pass_time(4)
    assert "tasks" not in world.workers.of("w1").queues
    queues.resume("foo", "tasks", caller=ADMIN, timeout_s=5)
    world.pass_time(2)
    assert "tasks" in world.workers.of("w1").queues


def test_a_queue_that_the_broker_refuses_never_reaches_a_worker(world):
    running(world, "w1")
    world.declare("bad")
    world.controls.refused["bad"] = "inequivalent arg 'durable'"
    world.service.consumers.add("foo", "w1", "bad", caller=ADMIN, timeout_s=5)
    world.pass_time(1)
    assert "'bad' was refused" in world.status("w1").reason
    world.pass_time(10)
    assert world.controls.calls_of("add_consumer") == []
    assert "instance.queue-refused" in world.kinds("w1")
    assert world.state("w1") is InstanceState.RUNNING


@pytest.mark.parametrize(("exit_status", "tried"), [(-9, 0), (1, 1)])
def test_queues_are_tried_out_again_unless_the_worker_was_killed(world, exit_status, tried):
    running(world, "w1")
    world.controls.calls.clear()
    world.workers.kill("w1", exit_status)
    world.pass_time(4)
    assert world.status("w1").restarts == 1
    assert len(world.controls.calls_of("check_queue")) == tried


def test_a_worker_runs_on_and_reports_it_where_its_new_application_cannot_be_loaded(world):
    running(world, "w1")

    def fail(source):
        raise WorkerStartFailed(f"there is no module {source.celery_app}")

    world.load = fail
    world.put("w1", celery_app="shpo")
    world.pass_time(3)
    status = world.status("w1")
    assert (status.state, status.restarts) == (InstanceState.RUNNING, 0)
    assert status.reason.endswith("cannot be taken up: there is no module shpo")
    world.put("w1", celery_app=None)
    world.pass_time(3)
    assert "cannot" not in world.status("w1").reason


@pytest.fixture
def hanging(world):
    """Let the application 'hangs' load until it is told to go on, and return what tells it."""
    goes_on, load = Event(), world.load
    applications = {"shop": Application()}
    world.find_application.answer_with(by_spec(lambda spec: applications.get(spec.celery_app)))

    def load_slowly(source):
        if source.celery_app == "hangs":
            goes_on.wait()
        return load(source)

    world.load = load_slowly
    return goes_on


def test_an_application_that_hangs_while_it_is_loaded_holds_up_no_other(world, hanging):
    stuck = [f"w{n}" for n in range(5)]
    for name in stuck:
        world.put(name, celery_app="hangs")
    world.pass_time(8)
    assert {world.status(name).reason for name in stuck} == {decide.LOADS}
    assert decide.LOADS in {status.reason for _, status in world.statuses}
    running(world, "well")


def test_only_preload_begins_to_load_a_worker_before_the_settings_are_known(world, hanging):
    world.put("cold", celery_app="hangs", env={"ITS": "own"})
    world.put("warm", celery_app="hangs", preload=True)
    world.pass_time(1)
    ((guess, _),) = eventually(lambda: world.workers.head_starts)
    assert (guess.instance, guess.config) == ("warm", ())
    assert {*guess.env} == {"CYME_RESULT_BACKEND", "CYME_LOG_NO_RESULTS", "CYME_INSTANCE_APP"}


def test_a_first_worker_has_twice_as_long_to_start_as_its_application_took_to_load(world):
    slow = Application(load_took_s=2 * POLICY.start_timeout_s)
    world.find_application.answer_with(by_spec(lambda _: slow))
    world.load = lambda _: slow
    world.workers.boot_s = 3 * POLICY.start_timeout_s
    world.put("w1", celery_app="shop")
    world.pass_time(world.workers.boot_s + 10)
    assert (world.state("w1"), len(world.workers.launches)) == (InstanceState.RUNNING, 1)


def test_few_applications_that_hang_are_loaded_at_a_time(world, hanging, monkeypatch):
    monkeypatch.setattr(start_slots, "LOADING_MAX", 2)
    names = [f"w{n}" for n in range(9)]
    for name in names:
        world.put(name, celery_app="hangs", env={"ITS": name})
    world.pass_time(60)
    assert [world.state(name) for name in names].count(InstanceState.STARTING) == 2


@pytest.mark.parametrize(
    ("change", "broken_off", "state"),
    [
        (lambda world: world.put("w1", celery_app="shop"), [], InstanceState.RUNNING),
        (lambda world: world.put("w1", is_enabled=False), [], InstanceState.STOPPED),
        (lambda world: world.supervisor.restart("w1"), ["hangs"], InstanceState.STARTING),
        (lambda world: world.delete("w1"), [], InstanceState.PENDING),
    ],
)
def test_a_start_that_waits_for_its_application_can_be_changed(
    world, hanging, change, broken_off, state
):
    world.put("w1", celery_app="hangs")
    world.pass_time(1)
    change(world)
    world.pass_time(4)
    assert (world.state("w1"), world.broken_off) == (state, broken_off)


def test_a_worker_follows_its_application_to_another_broker_whoever_had_that_loaded(world):
    queue = Declaration(
        name="<queue>", exchange="<queue>", exchange_type="direct", routing_key="<queue>"
    )
    applications = {"shop": Application(broker_url=BROKER.url, missing_queue=queue)}
    world.find_application.answer_with(by_spec(lambda spec: applications.get(spec.celery_app)))
    world.load = lambda source: applications[source.celery_app]
    running(world, "w1", celery_app="shop")
    applications["shop"] = replace(applications["shop"], broker_url=OTHER_BROKER.url)
    world.pass_time(10)
    assert world.status("w1").restarts == 1
    assert world.supervisor._managed["w1"].broker.url == OTHER_BROKER.url


def test_the_broker_that_a_worker_has_left_does_not_report_it_as_silent(world):
    running(world, "w1")
    world.put("w1", broker=OTHER_BROKER)
    world.pass_time(10)
    assert (world.state("w1"), world.status("w1").restarts) == (InstanceState.RUNNING, 1)
    world.controls.calls.clear()
    for _ in range(4):
        world.brokers.poll_soon(BROKER)
        world.pass_time(0.5)
        assert world.supervisor._managed["w1"].memory.missed == 0
    assert ("poll",) in world.controls.calls, "the broker itself is still checked"


def test_a_worker_restarts_once_for_a_queue_that_it_cannot_have(world):
    running(world, "w1")
    world.declare("bad", options='{"queue_arguments": {"x-queue-type": "quorum"}}')
    world.controls.refused["bad"] = "inequivalent arg 'x-queue-type'"
    world.put("w1", queues=["bad"])
    world.pass_time(60)
    assert world.status("w1").restarts == 1
    assert "'bad' was refused" in world.status("w1").reason
    assert world.workers.of("w1").queues == {"dq.w1"}


def test_a_queue_that_ended_its_worker_is_not_replayed(world):
    running(world, "w1")
    world.declare("bad")
    world.controls.deadly.add("bad")
    world.service.consumers.add("foo", "w1", "bad", caller=ADMIN, timeout_s=5)
    world.pass_time(30)
    assert world.state("w1") is InstanceState.RUNNING
    assert world.status("w1").restarts == 1
    assert len(world.controls.calls_of("add_consumer")) == 1


def test_an_outage_restarts_nothing_and_concerns_nobody_else(world):
    running(world, "near")
    running(world, "far", broker=OTHER_BROKER)
    world.controls.down.add(OTHER_BROKER.url)
    world.pass_time(300)
    assert world.state("far") is InstanceState.UNKNOWN
    assert world.state("near") is InstanceState.RUNNING
    world.controls.down.clear()
    world.pass_time(30)
    assert world.state("far") is InstanceState.RUNNING
    assert world.status("far").restarts == 0
    kinds = [event.kind for event in world.journal.recent(1000)]
    assert kinds.count("broker.lost") == 1
    assert kinds.count("broker.revived") == 1


def test_a_broker_too_many_concerns_its_own_instances_only(world, monkeypatch):
    monkeypatch.setattr(monitors, "BROKERS_MAX", 1)
    running(world, "near")
    world.put("far", broker=OTHER_BROKER)
    world.pass_time(5)
    assert world.state("far") is InstanceState.PENDING
    assert "waiting for its broker" in world.status("far").reason
    world.workers.kill("near")
    world.pass_time(5)
    assert world.state("near") is InstanceState.RUNNING
    assert world.status("near").restarts == 1


def test_a_fault_in_a_start_is_reported_and_tried_again(world):
    faults = [OSError("too many open files")]

    def fail_once(worker):
        if faults:
            world.workers.kill("w1")
            raise faults.pop()

    world.workers.on_start = fail_once
    world.put("w1")
    world.pass_time(1)
    assert "instance.failed" in world.kinds("w1")
    world.pass_time(10)
    assert world.state("w1") is InstanceState.RUNNING


def test_waits_for_an_instance_to_run(world):
    world.put("w1")
    waiting = gevent.spawn(world.supervisor.wait_for, "w1", {InstanceState.RUNNING}, timeout_s=1000)
    world.pass_time(5)
    assert waiting.get(timeout=5).state is InstanceState.RUNNING


def test_stops_all_workers_when_asked_to(world):
    running(world, "w1", "w2")
    stopping = gevent.spawn(world.supervisor.stop_workers, 1000)
    gevent.sleep(0)
    world.pass_time(10)
    assert stopping.get(timeout=5) is True
    assert world.workers.alive() == []
    assert world.state("w1") is InstanceState.STOPPED


def test_many_instances_let_timers_run(world, monkeypatch):
    for number in range(40):
        world.put(f"w{number}")
    monkeypatch.setattr(supervisor, "YIELD_EVERY", 2)
    stop_hub = get_original("time", "sleep")
    monkeypatch.setattr(decide, "decide", lambda _, memory: stop_hub(0.003) or Decision(memory))
    world.supervisor.stop(1)  # its own passes would give turns as well
    rounds = []

    def count_rounds():
        while True:
            gevent.sleep(0.001)
            rounds.append(1)

    counting = gevent.spawn(count_rounds)
    world.supervisor.reconcile()
    counting.kill()
    assert len(rounds) >= 10


def test_reconciles_by_itself(world):
    world.put("w1")
    eventually(lambda: world.workers.alive() == ["w1"])


def test_the_events_of_an_instance_report_every_state_that_it_was_in(world):
    running(world, "w1")
    world.controls.down.add(BROKER.url)
    world.pass_time(10)
    world.controls.down.clear()
    world.pass_time(30)
    world.workers.kill("w1")
    world.pass_time(5)
    world.put("w1", is_enabled=False)
    world.pass_time(5)
    story = [event.data for event in world.journal.of_instance("w1") if "was" in event.data]
    assert [each["was"] for each in story] == ["pending", *(each["state"] for each in story[:-1])]
    assert [each["state"] for each in story] == [
        "starting",
        "running",
        "unknown",
        "running",
        "pending",
        "starting",
        "running",
        "stopping",
        "stopped",
    ]


# --- what comes at a bad moment, or makes no sense -----------------------------------------------


def ours(name, **fields):
    """An instance of this branch, as another one would send it."""
    values = {"spec": WorkerSpec(), **fields}
    return Instance(name=InstanceName(name), app=APP.name, home=BRANCH, owner=BRANCH, **values)


def test_an_instance_that_cannot_be_understood_costs_no_other_its_worker(world, caplog):
    senseless = WorkerSpec(broker=Broker("http://["))
    good = [f"w{number}" for number in range(8)]
    bad = [f"bad{number}" for number in range(3)]
    world.arrive(APP, *map(ours, good), *(ours(name, spec=senseless) for name in bad))
    world.pass_time(60)
    assert {world.state(name) for name in good} == {InstanceState.RUNNING}
    assert all(f"reconciling instance {name} failed" in caplog.text for name in bad)


def test_a_queue_that_cannot_be_read_keeps_its_consumer_from_running(world):
    queue = Queue(app=APP.name, name=QueueName("q"), options="{", stamp=EPOCH_STAMP)
    world.arrive(APP, queue, ours("w1", queues=(queue.name,)))
    world.pass_time(10)
    assert world.state("w1") is InstanceState.STOPPED
    assert "queue 'q'" in world.status("w1").reason
