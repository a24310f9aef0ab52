"""No request and no acknowledgement stays in the worker, whatever happens to its session."""

import pytest
from kombu.transport import virtual
from redis import ResponseError

from cyme.inside.worker.fetching import kombu_scripts
from cyme.inside.worker.fetching.replies import Refused
from cyme.inside.worker.fetching.rules import Capacity, Planner
from cyme.worker_protocol.sessions import scripts


@pytest.mark.parametrize("step", ["ask", "leave_lines", "finish"])
def test_requests_leave_before_the_worker_waits(scene, step):
    getattr(scene.fetching.fetcher, step)()
    scene.links[0].flush.assert_called_once_with()


def test_a_wait_leaves_at_once(scene):
    scene.answer(scripts.TAKE, [[], [1, 2]])
    assert "BRPOPLPUSH" in scene.asked()
    scene.links[1].flush.assert_called_once_with()


@pytest.mark.parametrize(
    "end",
    [
        lambda messages: messages.finish(),
        lambda messages: messages.abandon(messages.store, bool),
    ],
    ids=["stop", "refusal"],
)
def test_an_acknowledgement_reaches_redis_once_before_the_session_ends(scene, end):
    scene.acknowledge(tag := scene.take())
    for _ in range(2):
        end(scene.messages)
    scene.store.settle.assert_called_once_with(tag, requeue=False)


def test_a_message_returns_to_its_queue_once(scene):
    scene.messages.settle(tag := scene.take(), requeue=True)
    scene.connect()
    scene.store.settle.assert_called_once_with(tag, requeue=True)


def test_a_running_task_of_an_earlier_session_gets_no_second_record(scene):
    scene.admit(scene.take())
    scene.connect()
    current = scene.take()
    scene.messages.finish()
    assert scene.store.unrecorded.call_args.args[1] == [current]


def test_a_worker_that_counts_as_dead_takes_nothing_more(scene):
    scene.store.renew.return_value = (False, None)
    scene.messages.keep(scene.store)
    with pytest.raises(ConnectionError, match=scripts.CLOSED_ERROR):
        scene.asked()


def test_a_refused_take_says_whose_command_it_was(scene):
    with pytest.raises(ConnectionError, match="refuses a command of Cyme"):
        scene.answer(scripts.TAKE, Refused("NOPERM"))


def test_a_worker_that_kombu_serves_also_reconnects_after_a_refusal(scene):
    scene.channel.queue_order_strategy = "shop:Order"
    scene.connect()
    scene.store.refusal = Refused("NOPERM")
    with pytest.raises(ConnectionError, match="refuses a command of Cyme"):
        scene.deliver({}, "mail")


@pytest.mark.parametrize(
    "call",
    [
        lambda original, channel: kombu_scripts._restore_visible(original, channel.qos),
        lambda original, channel: kombu_scripts._bind(original, channel, "mail"),
    ],
    ids=["restore", "bind"],
)
def test_only_a_forbidden_script_is_kept_from_kombu(scene, call):
    scene.channel.state = virtual.BrokerState()
    errors = [ResponseError("NOPERM no permissions to run the 'evalsha' command")]

    def fail_once(*_):
        if errors:
            raise errors.pop()

    call(fail_once, scene.channel)
    errors.append(ResponseError("WRONGTYPE"))
    with pytest.raises(ResponseError, match="WRONGTYPE"):
        call(fail_once, scene.channel)


def test_a_refusal_that_another_thread_has_met_ends_the_taking(scene):
    scene.store.refusal = Refused("NOPERM")
    with pytest.raises(ConnectionError, match="refuses a command of Cyme"):
        scene.asked()


def test_the_keeper_repeats_an_acknowledgement_that_redis_has_not_confirmed(scene):
    scene.acknowledge(tag := scene.take())
    scene.messages.keep(scene.store)
    scene.store.settle.assert_called_once_with(tag, requeue=False)


def test_a_turn_ends_once(scene):
    scene.answer(scripts.TAKE, [[], [1, 2]])
    scene.asked()
    for _ in range(2):
        scene.fetching.fetcher.leave_lines()
    assert [turn for name, turn, _ in scene.sent if name == scripts.END_TURN] == [[0]]


def test_no_wait_overtakes_a_message_that_a_busy_worker_leaves_to_others():
    planner = Planner(batch=1, can_block=False)
    planner.on_consuming(["celery", "mail"])
    planner.decide(Capacity(room=8, free_slots=1, connections=1), 0.0)
    planner.on_taken([], ["celery", "mail"], 0.0)
    planner.on_changed(["mail"])
    assert planner.decide(Capacity(room=8, free_slots=0, connections=1), 0.0) == []
