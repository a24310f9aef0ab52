"""What follows from the supervisor's state of one instance: its status, its polls and its loads."""

import pytest

from cyme.brokers.interfaces import BrokerView
from cyme.hosting.supervisor.managed_instance import (
    ADOPTION_S,
    ManagedAs,
    ManagedInstance,
    polled_nodes,
)
from cyme.hosting.supervisor.release_progress import held_change
from cyme.hosting.supervisor.rules.state import Memory
from cyme.models.application import Application, ApplicationSource, Declaration
from cyme.models.broker import BrokerOptions
from cyme.models.records import ReleaseState, WorkerSpec
from cyme.models.status import ChangeState, InstanceState
from cyme.values import replace
from tests.hosting.supervisor.world import BROKER
from tests.launches import launch
from tests.rules.records import instance
from tests.rules.releases.samples import OLD, change
from tests.rules.supervisor.walk import ALIVE, CHANGED, DESIRED, FAILED, PROCESS
from tests.support import FakeClock, FakeWorkers

SECRET = "hush-hush-hush"
WELL = Memory(state=InstanceState.RUNNING, process=PROCESS, answered_since=0.0, queues=frozenset())
STARTING = Memory(state=InstanceState.STARTING, process=PROCESS)
STOPPING = Memory(state=InstanceState.STOPPING, process=PROCESS)
ADOPTED = Memory(state=InstanceState.RUNNING, process=PROCESS)


def managed(**changes):
    usual = {"record": instance(), "desired": DESIRED, "memory": WELL, "process_status": ALIVE}
    return ManagedInstance(
        node="w1@b1", managed_as=ManagedAs.OURS, broker=BROKER, since_wall=0.0, **usual | changes
    )


@pytest.mark.parametrize(
    ("changes", "is_needed"),
    [({}, True), ({"waits_for": "w2"}, False), ({"memory": STOPPING}, False)],
)
def test_an_application_is_loaded_for_a_restart_only_when_that_is_next(changes, is_needed):
    source = ApplicationSource(celery_app="shop", python="/python")
    changed = managed(desired=CHANGED, source=source, application=Application(), **changes)
    assert changed.needs_load(0.0) is is_needed


def test_the_cause_of_a_failed_start_shows_no_secret():
    failed = managed(
        memory=STARTING, process_status=FAILED, launch=launch("memory://", env={"TOKEN": SECRET})
    )
    workers = FakeWorkers(FakeClock())
    workers.logs[failed.name] = ["Traceback (most recent call last):", f"KeyError: {SECRET} is bad"]
    cause = failed.observed(workers, BrokerView(True, 0.0), 1.0).cause.text
    assert (cause.startswith("KeyError: "), SECRET in cause) == (True, False)


@pytest.mark.parametrize(
    ("changes", "state", "end"),
    [
        ({"waits_for_code": True}, ChangeState.DELAYED, "its application is being loaded"),
        ({"waits_for_broker": True}, ChangeState.DELAYED, "it restarts when its broker answers"),
        ({"waits_for_broker": True, "memory": STOPPING}, ChangeState.NONE, STOPPING.reason),
    ],
)
def test_the_status_names_what_a_restart_waits_for_until_it_has_begun(changes, state, end):
    status = managed(**changes).status()
    assert (status.change, status.reason.endswith(end)) == (state, True)


@pytest.mark.parametrize(
    ("memory", "now", "is_doubted", "is_urgent"),
    [
        (WELL, 1.0, False, False),
        (replace(WELL, silent_since=0.0), 1.0, True, False),
        (STARTING, 1.0, False, True),
        (STOPPING, 1.0, False, False),
        (ADOPTED, 1.0, True, True),
        (ADOPTED, ADOPTION_S, True, False),
    ],
)
def test_a_worker_is_polled_often_only_while_its_answer_matters(memory, now, is_doubted, is_urgent):
    polled = polled_nodes([managed(memory=memory)], now)[BROKER]
    assert (bool(polled.doubted), bool(polled.urgent)) == (is_doubted, is_urgent)


@pytest.mark.parametrize(
    ("state", "own", "held"),
    [
        (ReleaseState.CHECKING, WorkerSpec(), ChangeState.QUEUED),
        (ReleaseState.FAILED, WorkerSpec(), ChangeState.BLOCKED),
        (ReleaseState.FAILED, WorkerSpec(workdir="/srv/own"), ChangeState.NONE),
    ],
)
def test_a_release_holds_a_change_only_from_a_worker_that_it_affects(state, own, held):
    _, release = change(replace(OLD, workdir="/srv/43"), state=state)
    assert held_change(managed(record=replace(instance(), spec=own)), release)[0] is held


def test_a_broadcast_has_no_rank_among_the_queues(world):
    kinds = {"news": "fanout", "mail": "direct"}
    application = Application(
        broker_url=BROKER.url,
        broker_options=BrokerOptions(transport="{'queue_order_strategy': 'priority'}"),
        queues=tuple(
            Declaration(name=name, exchange=name, exchange_type=kind, routing_key=name)
            for name, kind in kinds.items()
        ),
        consumed=tuple(kinds),
    )
    world.find_application.answer_with(lambda *_: application)
    world.put("w1", celery_app="shop", is_enabled=False)
    world.pass_time(1)
    assert world.instances.by_name["w1"].desired.order == ("dq.w1", "mail")
