"""The players report what real workers and brokers would, and their ports refuse the same."""

import gevent
import msgpack
import msgspec
import pytest

from cyme.errors import BrokerUnavailable
from cyme.models.running_workers import RollCall
from cyme.models.status import UNSEEN
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from tests.support.days import (
    Burst,
    ErrorKind,
    Fault,
    FaultKind,
    Job,
    Span,
    Task,
    TaskKind,
    Traffic,
    generate,
)
from tests.support.days.setups import UNTROUBLED
from tests.support.playing.branch import running
from tests.support.playing.code import TaskCode, fate_of
from tests.support.playing.deliveries import WRONG_ARGUMENTS, Stage, exception_of, traceback_of
from tests.support.playing.player import Player
from tests.support.playing.ports import SceneBroker, SceneSupervisor
from tests.support.playing.replay import Began, Heard, Polled, Recording, Replay, Started
from tests.support.playing.scene import Message, Worker, workdir_of
from tests.support.playing.surveys import SceneSurveys
from tests.support.playing.virtual_time import virtual_time

ERROR = ErrorKind("KeyError", "prepare")
KIND = TaskKind(name="shop.pay", queues=("q0",))
REDIS = "valkey-9"
RABBITMQ = "rabbitmq-4.2"
USUAL = {**UNTROUBLED, "broker": REDIS, "pool": "prefork", "slots": 1, "workers": 2, "queues": 1}


@pytest.fixture
def clock():
    with virtual_time() as clock:
        yield clock


def day_with(*faults, bursts=(), **setup):
    day = generate(0, **USUAL | {"is_attached": False} | setup)
    return replace(day, traffic=Traffic(seed=0, bursts=bursts), faults=faults)


def started(clock, *faults, **options):
    player = Player(day_with(*faults, **options), clock)
    player.start()
    return player


def task_with(*attempts):
    return Task(id="t1", kind=KIND, queue="q0", priority=0, run_s=1.0, attempts=attempts)


def message(uuid):
    return {uuid: Message(uuid, KIND.name, "q0")}


@pytest.mark.parametrize(
    ("attempts", "retries", "added", "error"),
    [((ERROR, None), 0, 0, ERROR), ((ERROR,), 1, 0, ERROR), ((ERROR,), 1, 1, None)],
    ids=["planned", "beyond the plan", "an added retry"],
)
def test_a_run_ends_as_planned_unless_the_code_has_added_it(attempts, retries, added, error):
    job = Job(at_s=0.0, countdown_s=0.0, stages=((task_with(*attempts),),))
    [delivery] = Stage(job).deliveries()
    delivery.retries = retries
    assert fate_of(delivery, TaskCode(added_retries=added), None).error == error


def test_wrong_arguments_fail_before_the_first_line_of_a_task():
    assert "missing 1 required positional" in exception_of(WRONG_ARGUMENTS, task_with())
    assert "shop.py" not in traceback_of(WRONG_ARGUMENTS, "/srv", is_retry=False)


def test_the_traceback_of_a_failure_ends_where_it_was_raised():
    assert traceback_of(ERROR, "/srv", is_retry=False).endswith("in prepare\n    raise error")
    assert traceback_of(ERROR, "/srv", is_retry=True).endswith("in retry\n    raise ret")


@pytest.mark.parametrize(("pool", "kept_bytes"), [("prefork", 0), ("threads", None)])
def test_only_a_task_with_its_own_process_reports_its_memory(clock, monkeypatch, pool, kept_bytes):
    events = []
    player = Player(day_with(bursts=(Burst(KIND, 1, Span(0, 0)),), pool=pool), clock)
    monkeypatch.setattr(player.listeners, "deliver", lambda _, *heard: events.extend(heard))
    player.start()
    gevent.sleep(1)
    [usage] = [each.usage for each in events if isinstance(each, TaskEvent) and each.usage]
    assert usage.kept_bytes == kept_bytes


@pytest.mark.parametrize(("is_attached", "replaced"), [(False, 2), (True, 1)])
def test_only_a_platform_limits_the_workers_that_restart_together(clock, is_attached, replaced):
    player = started(clock, is_attached=is_attached)
    player.want(dict.fromkeys(player.wanted, workdir_of(1)))
    gevent.sleep(0.2)
    assert sum(each.workdir == workdir_of(1) for each in player.workers.values()) == replaced


def test_an_eviction_empties_some_queues_and_leaves_others(clock):
    queues = [f"q{number}" for number in range(20)]
    bursts = tuple(
        Burst(replace(KIND, queues=(it,), median_s=99, sigma=0), 3, Span(0, 0)) for it in queues
    )
    eviction = Fault(kind=FaultKind.EVICTION, at_s=1.0)
    player = started(clock, eviction, bursts=bursts, queues=20, workers=1, prefetch_multiplier=1)
    gevent.sleep(2)
    assert 3 < sum(player.depth(each) > 0 for each in queues) < 17


def test_a_rollout_that_no_watch_has_seen_is_reported(clock):
    with (
        running(Player(day_with(is_attached=True), clock)) as branch,
        pytest.raises(LookupError, match="shop-1 has no record"),
    ):
        branch.deploy(workdir_of(1), timeout_s=0.01)


def test_the_supervisor_knows_only_the_instances_of_the_scene(clock):
    supervisor = SceneSupervisor(started(clock))
    assert supervisor.status("w9") == UNSEEN
    assert supervisor.uptimes(["w0", "w9"]) == {"w0": 0.0}


def test_an_earlier_worker_belongs_only_to_its_own_instance(clock):
    player = started(clock)
    player.earlier.append(Worker(instance="w0", pid=7, workdir="/srv", started_at=0.0))
    supervisor = SceneSupervisor(player)
    assert [7 in supervisor.status(name).pids for name in ("w0", "w1")] == [True, False]


@pytest.mark.parametrize(("broker", "consumers"), [(REDIS, None), (RABBITMQ, 2)])
def test_only_rabbitmq_counts_consumers(clock, broker, consumers):
    statuses = SceneBroker(started(clock, broker=broker)).poll(["q0"], timeout_s=1)
    assert statuses["q0"].consumers == consumers


def test_a_worker_answers_only_if_it_is_asked_and_up_and_not_blocked(clock):
    player = started(clock, workers=4, pool="solo")
    free, stopped, blocked, _ = player.workers.values()
    stopped.stopped_at = clock.wall()
    blocked.active = message("u1")
    assert SceneBroker(player).answering([free.node, stopped.node, blocked.node], 1) == [free]


def test_a_paused_broker_fails_a_request_at_its_deadline(clock):
    player = started(clock, Fault(kind=FaultKind.PAUSE, at_s=0.0, duration_s=9.0))
    gevent.sleep(1)
    with pytest.raises(BrokerUnavailable, match="does not answer"):
        SceneBroker(player).poll(["q0"], timeout_s=1)


def surveyed(clock, broker):
    """Return a scene whose attached workers have the hosts ``twin``, ``twin`` and ``single``."""
    player = started(clock, broker=broker, workers=3, is_attached=True)
    for worker, host in zip(player.workers.values(), ("twin", "twin", "single"), strict=True):
        worker.host = host
    return player, SceneSurveys(player, SceneBroker(player))


@pytest.mark.parametrize(("broker", "shared"), [(REDIS, {"celery@twin"}), (RABBITMQ, set())])
def test_only_redis_shows_that_a_name_answers_twice(clock, broker, shared):
    player, surveys = surveyed(clock, broker)
    roll_call = surveys.roll_call(player.address, enables_events=True, wait_s=1)
    assert roll_call == RollCall(frozenset({"celery@twin", "celery@single"}), frozenset(shared))


def test_rabbitmq_names_the_workers_that_are_connected(clock):
    player, surveys = surveyed(clock, RABBITMQ)
    player.workers["w2"].stopped_at = clock.wall()
    nodes = ["celery@single", "celery@twin"]
    assert surveys.connected(player.address, nodes, others=0) == {"celery@twin"}


def test_the_namesakes_of_a_node_are_the_workers_with_its_name(clock):
    player, surveys = surveyed(clock, REDIS)
    found = surveys.namesakes(player.address, ["celery@twin", "celery@single"], timeout_s=1)
    assert [len(each[0]) for each in found.values()] == [2, 1]


def test_a_reserved_task_is_not_shown_as_running(clock):
    player, surveys = surveyed(clock, REDIS)
    worker = player.workers["w2"]
    worker.active = message("u1")
    worker.reserved = message("u2")
    profile = surveys.profiles(player.address, [worker.node], timeout_s=1)[worker.node]
    assert [each.uuid for each in profile.running] == ["u1"]


def written(path, *entries):
    path.write_bytes(b"".join(msgpack.packb(msgspec.to_builtins(each)) for each in entries))
    return path


def test_a_recording_needs_a_day_at_any_place(tmp_path):
    polled = Polled(2.0, {})
    began = Began(1.0, day_with())
    assert Recording.read(written(tmp_path / "whole", polled, began)).began == began
    with pytest.raises(ValueError, match="has no day"):
        Recording.read(written(tmp_path / "part", polled))


def test_a_replay_keeps_a_replaced_worker_until_its_tasks_have_ended(clock):
    now = clock.wall()

    def heard(after_s, pid, *kinds):
        events = (TaskEvent(kind, "u1", "w0@one", now, pid=pid) for kind in kinds)
        return Heard(now + after_s, tuple(events), ())

    entries = [
        Started(now, "w0", 1, "/srv"),
        heard(0, 1, TaskEventKind.RECEIVED, TaskEventKind.STARTED),
        Started(now, "w0", 2, "/srv"),
        heard(0, 99, TaskEventKind.SUCCEEDED),  # of a worker that the recording does not have
        heard(1, 1, TaskEventKind.SUCCEEDED),
    ]
    replay = Replay(Recording(Began(now, day_with()), entries), clock)
    replay.start()
    assert [each.pid for each in replay.earlier] == [1]
    gevent.sleep(2)
    assert replay.earlier == []
