"""An action looks again before each step, because much may have changed while it waited."""

from contextlib import contextmanager

from cyme.errors import WorkerStartFailed
from cyme.hosting.supervisor.actions import ActionRunner
from cyme.hosting.supervisor.desired_state import concerned
from cyme.hosting.supervisor.predecessors import Predecessors
from cyme.hosting.supervisor.rules.state import Autoscale, KillLeftovers, Signal
from cyme.hosting.supervisor.substitutes import Substitutes
from cyme.models.application import Application
from cyme.models.status import InstanceState
from cyme.values import replace
from tests.doubles import double, stub
from tests.hosting.supervisor.world import BRANCH, BROKER, OTHER, POLICY, World, running


def fence_at(world, name):
    """Fence the branch when it makes a call to its broker."""

    def on_call(call):
        world.is_unfenced &= call[0] != name

    world.controls.on_call = on_call


def during_the_first_preload(world, happen):
    happenings = [happen]

    @contextmanager
    def preloaded(*_):
        while happenings:
            happenings.pop()()
        yield ""

    world.workers.preloaded = preloaded


def perform(world, action):
    """Perform one action on w1, and return whether the loop had to leave the instance alone."""
    managed = world.instances.by_name["w1"]
    runner = ActionRunner(world.instances, world.brokers, world, world.builds, POLICY)
    runner.perform(managed, [action], managed.memory)
    was_busy = managed.is_busy
    runner.stop(60.0)
    return was_busy


# --- stops ---------------------------------------------------------------------------------------


def test_a_branch_that_is_fenced_while_it_counts_the_tasks_sends_no_signal(world):
    running(world, "w1")
    fence_at(world, "running_tasks")
    world.put("w1", is_enabled=False)
    world.pass_time(5)
    assert (world.workers.signalled, world.kinds("w1")[-1]) == ([], "instance.withheld")


def test_a_worker_is_not_asked_for_its_tasks_over_a_broker_that_is_down(world):
    running(world, "w1")
    world.controls.down.add(BROKER.url)
    world.pass_time(20)
    world.put("w1", is_enabled=False)
    world.pass_time(1)
    assert world.workers.signalled == [("w1", "TERM")]
    assert world.controls.calls_of("running_tasks") == []


def test_a_signal_for_a_worker_that_is_gone_asks_nobody(world):
    world.put("w1", is_enabled=False)
    world.pass_time(5)
    perform(world, Signal("TERM"))
    assert world.controls.calls_of("running_tasks") == []


def test_only_an_action_on_the_process_holds_the_loop_and_only_a_command_voids_answers(world):
    running(world, "w1")
    managed = world.instances.by_name["w1"]
    before = managed.memory.commanded_at
    assert perform(world, KillLeftovers())
    assert managed.memory.commanded_at == before
    assert not perform(world, Autoscale(1, 1))
    assert managed.memory.commanded_at > before


def test_a_held_worker_is_stopped_when_its_instance_is_deleted(world):
    running(world, "w1")
    world.kept.add("w1")
    world.hand_to("w1", OTHER)
    world.pass_time(2)
    assert world.workers.signalled == []
    world.arrive(replace(world.record("w1"), deleted=True, stamp=world.records.next_stamp()))
    world.pass_time(2)
    assert world.workers.signalled == [("w1", "TERM")]


def test_a_worker_whose_record_has_vanished_is_stopped_with_that_reason(world):
    running(world, "w1")
    stub(world.records, "instance_or_tombstone", return_value=None)
    world.instances.outdate("w1")
    world.pass_time(2)
    assert world.workers.signalled == [("w1", "TERM")]
    assert any("its record no longer exists" in each for each in world.events_of("w1"))


# --- starts --------------------------------------------------------------------------------------


def test_a_branch_that_is_fenced_while_it_tries_the_queues_kills_nothing(world):
    fence_at(world, "check_queue")
    world.put("w1")
    world.pass_time(5)
    assert (world.workers.leftovers_killed, world.workers.launches) == ([], [])


def test_a_branch_that_is_fenced_during_a_preload_starts_no_worker(world):
    during_the_first_preload(world, lambda: setattr(world, "is_unfenced", False))
    world.put("w1", preload=True)
    world.pass_time(5)
    assert (world.is_unfenced, world.workers.launches) == (False, [])


def test_a_branch_that_is_fenced_during_a_load_declares_no_queue(world):
    application = Application()

    def load(_source):
        world.is_unfenced = False
        world.find_application.answer_with(lambda *_: application)
        return application

    world.load = load
    world.put("w1", celery_app="shop")
    world.pass_time(5)
    assert (world.is_unfenced, world.controls.calls_of("check_queue")) == (False, [])


def test_a_worker_is_not_forked_from_a_load_with_earlier_settings(world):
    def change():
        world.put("w1", pool="threads")
        world.supervisor.reconcile()

    during_the_first_preload(world, change)
    running(world, "w1", preload=True)
    (withheld,) = (each for each in world.events_of("w1") if "withheld" in each)
    assert withheld.endswith("its settings changed while its application was loaded")


def test_a_worker_starts_cold_after_a_start_that_failed(world):
    world.workers.refuses["w1"] = "It cannot be forked."
    stub(world.workers, "log", side_effect=lambda *_: world.workers.refuses.clear())
    running(world, "w1", preload=True)
    assert len(world.workers.preloads) == 1
    assert world.workers.of("w1").why_cold == "the worker before it failed to start"


def test_an_application_that_does_not_load_is_the_reason_of_the_failed_start(world):
    def load(source):
        raise WorkerStartFailed(f"No module named {source.celery_app!r}")

    world.load = load
    world.put("w1", celery_app="shop")
    world.pass_time(2)
    assert set(world.workers.added_lines["w1"]) == {
        "The worker was not started: No module named 'shop'"
    }


def test_no_worker_starts_on_the_wrong_machine(world):
    world.misplaced = "Its broker is on branch2."
    world.put("w1")
    world.pass_time(2)
    assert "Its broker is on branch2" in world.status("w1").reason
    assert world.workers.launches == []


def test_no_worker_starts_on_a_broker_that_is_not_cleared(world):
    world.why_wait = "the earlier cluster seems to run"
    world.put("w1")
    world.pass_time(5)
    assert world.status("w1").reason == "waiting: the earlier cluster seems to run"
    world.why_wait = ""
    running(world, "w1")


def test_a_worker_waits_for_its_substitute_on_a_branch_that_cannot_be_reached():
    world = World(substitutes=double(Substitutes, branch_of=lambda _: OTHER))
    world.put("w1")
    world.pass_time(5)
    assert "on branch 'branch2' to end (that branch cannot be reached)" in world.status("w1").reason


def test_an_exclusive_worker_waits_for_its_predecessor_on_the_earlier_owner():
    predecessors = double(Predecessors, **{"branch_of.return_value": OTHER})
    world = World(predecessors=predecessors)
    world.foreign("w1", restart_order="stop-first")
    world.hand_to("w1", BRANCH)
    world.pass_time(5)
    assert "on branch 'branch2' to end (stop-first)" in world.status("w1").reason
    predecessors.branch_of.return_value = ""
    world.pass_time(5)
    assert world.state("w1") is InstanceState.RUNNING


# --- who is concerned ----------------------------------------------------------------------------


def test_a_queue_concerns_only_the_instances_that_consume_from_it(world):
    running(world, "w2")
    world.declare("mail")
    running(world, "w1", queues=["mail"])
    assert concerned([world.records.queue("foo", "mail")], world.records) == {"w1"}


def test_the_load_of_one_application_leaves_the_progress_of_other_workers_known(world):
    running(world, "w1")
    world.put("w2", celery_app="shop", is_enabled=False)
    world.pass_time(2)
    world.instances.learnt(world.instances.by_name["w2"])
    assert world.supervisor.progress("w1").is_current
