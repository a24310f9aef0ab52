"""The requests that a worker sends to Redis, and what it concludes from their answers."""

from unittest.mock import call, create_autospec

import pytest
from celery.worker import state
from celery.worker.request import Request
from kombu import Queue

from cyme.inside.worker.fetching import fetcher, rules
from cyme.inside.worker.fetching.replies import Push, Refused
from cyme.worker_protocol.sessions import scripts
from tests.additions.fetching.scene import KEYS, TEXT
from tests.doubles import double, recorder, stub

ALL_EMPTY = [[], [1, 2]]


def idle(scene):
    """Let the worker wait on ``celery``, and track ``mail``."""
    scene.answer(scripts.TAKE, ALL_EMPTY)
    return scene.asked()


def reserve(count):
    """Return tasks that use slots for as long as the caller keeps them."""
    state.reserved_requests.update(requests := [double(Request) for _ in range(count)])
    return requests


def read_main_link(scene):
    loop, link = scene.fetching.fetcher.loop, scene.links[-2]
    (read,) = (each.args[1] for each in loop.add.mock_calls if each.args[0] is link.fd)
    read()


def test_a_take_names_each_list_with_its_rank_and_its_queue(scene):
    send = stub(scene.links[0], "send")
    scene.fetching.fetcher.ask()
    assert send.mock_calls[0].args[0] == [
        *("EVAL", scripts.TAKE, len(KEYS) + 2, *KEYS, "celery", "mail"),
        *(0, 0, scene.store.record_time(), scene.messages.prefix, 0, 1),
        *(0, '"celery"', 0, '"mail"'),
    ]


@pytest.mark.parametrize(
    ("can_block", "is_prefetch_disabled", "most"),
    [(False, False, 2), (True, False, 1), (False, True, 1)],
)
def test_only_a_worker_that_prefetches_takes_a_backlog_in_batches(
    scene, can_block, is_prefetch_disabled, most
):
    scene.consumer.app.conf.worker_disable_prefetch = is_prefetch_disabled
    scene.channel.qos.prefetch_count = 0
    scene.start(can_block=can_block)
    for _ in range(rules.BACKLOG_MESSAGES):
        scene.take()
    assert scene.answer(scripts.TAKE, [[[2, TEXT]] * most, []])[-5] == most
    assert scene.delivered[-1]._raw.queue == "mail"
    assert scene.take() == f"{scene.messages.prefix}{rules.BACKLOG_MESSAGES + most}"


@pytest.mark.parametrize(
    ("is_solo", "limit", "reserved", "free_slots"),
    [(False, 5, 2, 3), (False, 2, 3, 0), (False, None, 1, 6), (True, 5, 0, 1)],
)
def test_the_rules_learn_the_room_and_the_free_slots(
    scene, monkeypatch, is_solo, limit, reserved, free_slots
):
    monkeypatch.setattr(
        rules.Planner, "decide", decide := create_autospec(rules.Planner.decide, return_value=[])
    )
    scene.consumer.controller.max_concurrency = limit
    scene.consumer.controller.concurrency = 7
    scene.consumer.pool.is_green = False
    scene.start(can_block=is_solo)
    _tasks = reserve(reserved)
    scene.asked()
    assert decide.call_args.args[1] == rules.Capacity(8, free_slots, 1)


@pytest.mark.parametrize(("restarts", "takes"), [(0, True), (1, False)])
def test_a_busy_worker_reserves_nothing_just_after_a_reconnect(scene, clock, restarts, takes):
    scene.consumer.restart_count, _tasks = restarts, reserve(2)
    scene.connect()
    scene.asked()
    clock.sleep(2 * rules.BUSY_DELAY_S)
    assert (scripts.TAKE in scene.asked()) is takes


@pytest.mark.parametrize(("can_block", "is_green"), [(True, False), (True, True), (False, False)])
def test_only_a_solo_worker_reads_all_answers_before_it_asks(scene, can_block, is_green):
    scene.consumer.pool.is_green = is_green
    scene.start(can_block=can_block)
    scene.links[-2].is_readable.return_value = True
    assert bool(scene.asked()) is (is_green or not can_block)


def test_acknowledgements_wait_for_the_open_take_and_go_together(scene):
    tags = [scene.take(), scene.take()]
    scene.asked()
    for tag in tags:
        scene.acknowledge(tag)
    assert scene.asked() == {}
    scene.take()
    assert scene.asked()[scripts.ACKNOWLEDGE] == tags


def test_a_take_after_the_end_of_its_turn_brings_nothing(scene):
    scene.answer(scripts.TAKE, None)
    assert (scene.delivered, scene.asked()) == ([], {})


def test_a_worker_that_will_block_leaves_its_lines(scene):
    idle(scene)
    scene.links[0].flush.side_effect = ConnectionError  # its reader reports that
    scene.fetching.fetcher.leave_lines()
    assert [each[:2] for each in scene.sent[-2:]] == [
        (scripts.END_TURN, [0]),
        ("CLIENT", ["UNBLOCK", scene.links[1].id]),
    ]


@pytest.mark.parametrize(
    ("can_block", "reserved", "timeout_s"),
    [
        (True, 1, fetcher.SHORT_WAIT_TIMEOUT_S),
        (True, 0, fetcher.WAIT_TIMEOUT_S),
        (False, 1, fetcher.WAIT_TIMEOUT_S),
    ],
)
def test_a_wait_is_short_while_a_task_may_block_the_worker(scene, can_block, reserved, timeout_s):
    scene.start(can_block=can_block)
    _tasks = reserve(reserved)
    assert idle(scene)["BRPOPLPUSH"][-1] == timeout_s


def test_redis_learns_of_an_inbox_before_the_first_wait_and_then_seldom(scene, clock):
    assert list(idle(scene)) == [scripts.NOTE_INBOX, "BRPOPLPUSH", scripts.CLAIM]
    for is_named in (False, True, False):
        scene.answer("BRPOPLPUSH", None)
        scene.answer(scripts.CLAIM, None)
        clock.sleep(0.6 * fetcher.INBOX_NOTICE_PERIOD_S)
        assert (scripts.NOTE_INBOX in scene.asked()) is is_named


@pytest.mark.parametrize(
    ("has_more", "following"), [(0, "BRPOPLPUSH"), (1, scripts.TAKE)], ids=["wait", "take"]
)
def test_after_a_wait_the_worker_takes_only_if_the_list_has_more(scene, has_more, following):
    scene.wait(TEXT, has_more)
    assert next(iter(scene.asked())) == following


def test_a_wait_that_fills_the_worker_ends_the_turn(scene):
    scene.consumer.controller.max_concurrency = 1
    scene.wait(TEXT, 0)
    _list, _inbox, turn, ends_turn, _time, tag, _queue = scene.asked()[scripts.CLAIM]
    assert (turn, ends_turn, tag) == (1, 1, f"{scene.messages.prefix}2")


@pytest.mark.parametrize("reply", [1, 0, Refused("NOPERM")])
def test_a_worker_pops_only_after_a_probe_has_found_a_plain_one(scene, clock, monkeypatch, reply):
    monkeypatch.setattr(rules.Planner, "decide", lambda *_: [rules.Probe()])
    scene.consumer.task_consumer.queues = [Queue("mail", routing_key="post")]
    assert scene.answer(scripts.PROBE, reply)[-2:] == ["mail", "post"]
    assert (scene.fetching.fetcher.pops_until > clock.now) is (reply == 1)


def test_the_answer_of_an_open_pop_is_read_before_its_link_closes(scene):
    scene.fetching.fetcher._on_probed(1)
    scene.answer("BRPOP", None)
    assert scene.asked() == {"BRPOP": ["celery", "mail", fetcher.SHORT_WAIT_TIMEOUT_S]}
    scene.fetching.stop()
    assert scene.links[1].method_calls[-2:] == [call.drain(fetcher.LAST_ANSWER_S), call.close()]


@pytest.mark.parametrize("existing", [0, 1])
def test_a_regular_look_makes_up_for_a_lost_notification(scene, clock, existing):
    idle(scene)
    clock.sleep(fetcher.LOOK_PERIOD_S)
    assert scene.asked() == {"EXISTS": [KEYS.closed, "mail"]}
    scene.answer("EXISTS", existing)
    assert list(scene.asked()) == [scripts.TAKE] * existing


def test_a_link_that_owes_an_answer_gets_no_look(scene, clock):
    scene.links[0].silent_since = clock.now - 1
    assert list(scene.asked()) == [scripts.TAKE]


@pytest.mark.parametrize("kind", ["attribute", "tracking-redir-broken"])
def test_another_kind_of_push_is_ignored(scene, kind):
    idle(scene)
    scene.links[0]._on_push(Push([kind, None]))
    assert scene.asked() == {}


def test_a_link_that_redis_closed_during_a_long_task_opens_again(scene):
    scene.start(can_block=True)
    scene.acknowledge(tag := scene.take())
    idle(scene)
    scene.links[-2].receive.side_effect = ConnectionError
    read_main_link(scene)
    scene.store.settle.assert_called_once_with(tag, requeue=False)
    assert list(scene.asked()) == [scripts.TAKE], "a notification may be lost"


@pytest.mark.parametrize("case", ["cannot block", "takes", "refused"])
def test_any_other_closed_link_makes_the_worker_reconnect(scene, monkeypatch, case):
    scene.start(can_block=case != "cannot block")
    if case == "takes":
        scene.asked()
    elif case == "refused":
        monkeypatch.setattr(fetcher, "Link", recorder(fetcher.Link, side_effect=Refused("NOPERM")))
    scene.links[-2].receive.side_effect = ConnectionError
    with pytest.raises(ConnectionError):
        read_main_link(scene)


def test_nothing_is_asked_after_a_refusal(scene):
    scene.store.refusal = scene.channel.ResponseError("NOPERM")
    with pytest.raises(ConnectionError, match="Redis refuses a command of Cyme"):
        scene.asked()


def test_the_requests_of_a_pass_leave_before_the_loop_waits(scene):
    (main,) = (each for each in scene.links if each._on_push)
    main.flush.reset_mock()
    assert scripts.TAKE in scene.asked()
    main.flush.assert_called_once_with()


def test_a_message_that_is_put_back_is_not_settled_a_second_time(scene):
    tag = scene.take()
    assert scene.messages.release(tag, is_back_from_pool=False)
    scene.messages.put_back(tag)
    scene.messages.flush(scene.store)
    scene.store.settle.assert_not_called()
