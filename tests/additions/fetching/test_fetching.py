"""The reliable fetch between Kombu's channel and Redis. The test gives each answer of Redis."""

from unittest.mock import call

import pytest
from redis import ResponseError

from cyme.inside.worker.fetching import fetcher
from cyme.inside.worker.fetching.replies import Push, Refused
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.returns import RETURNED
from tests.additions.fetching.scene import KEYS, TEXT


def test_each_message_has_its_queue_and_the_tag_that_redis_has_recorded(scene):
    tags = [scene.take() for _ in range(3)]
    tags.append(scene.wait(TEXT, 0))
    assert tags == [f"{scene.messages.prefix}{number}" for number in (0, 1, 2, 4)]
    assert [each.delivery_tag for each in scene.delivered] == tags
    assert [each._raw.queue for each in scene.delivered] == ["celery", "mail", "celery", "celery"]
    assert scene.kombu.method_calls == scene.store.settle.mock_calls == []


def test_a_redis_that_tracks_nothing_leaves_the_taking_to_kombu(scene, monkeypatch, caplog):
    link = scene.new_link(None)
    link.is_notified.return_value = False
    monkeypatch.setattr(fetcher, "Link", lambda *_: link)
    scene.connect()
    assert (scene.fetching.fetcher, scene.fetching.has_session) == (None, True)
    assert (link.close.called, "no notification arrives" in caplog.text) == (True, True)


def test_a_full_worker_takes_nothing(scene):
    scene.channel.qos.prefetch_count = 1
    scene.take()
    scene.sent.clear()
    scene.fetching.fetcher.ask()
    assert scene.sent == []


@pytest.mark.parametrize("keys", [["mail"], None])
def test_a_notification_leads_to_a_take(scene, keys):
    scene.answer(scripts.TAKE, [[], [1, 2]])
    scene.fetching.fetcher.ask()
    scene.links[0]._on_push(Push(["invalidate", keys]))
    scene.take()
    assert scene.delivered[0]._raw.queue == "mail"


@pytest.mark.parametrize("answers", [(None, None), (Refused("OOM"), 0), (TEXT, scripts.PASSED_ON)])
def test_a_wait_without_a_message_of_its_own_delivers_nothing(scene, answers):
    scene.wait(*answers)
    assert scene.delivered == []


def test_a_message_whose_inbox_is_lost_runs_only_with_a_new_record(scene):
    tag = scene.wait(TEXT, None)
    scene.store.record_again.assert_called_once_with(tag, "celery", "celery", TEXT)
    scene.connect()
    scene.store.record_again.return_value = False
    with pytest.raises(ConnectionError):
        scene.wait(TEXT, None)
    assert len(scene.delivered) == 1


def test_a_message_of_a_cancelled_consumer_goes_back(scene):
    scene.channel._active_queues = ["mail"]
    scene.answer(scripts.TAKE, [[[1, TEXT]], []])
    scene.store.put_back.assert_called_once_with(f"{scene.messages.prefix}0")
    assert scene.delivered == []


@pytest.mark.parametrize("can_block", [False, True])
def test_an_acknowledgement_is_repeated_unless_redis_has_confirmed_it(scene, can_block):
    scene.start(can_block=can_block)
    confirmed, lost = scene.take(), scene.take()
    scene.acknowledge(confirmed)
    assert (scene.sent[-1][0] == scripts.ACKNOWLEDGE) is can_block
    assert scene.answer(scripts.ACKNOWLEDGE, 1) == [confirmed]
    scene.acknowledge(lost)
    scene.connect()
    assert scene.store.settle.mock_calls == [call(lost, requeue=False)]


def test_a_reconnect_keeps_the_running_task_and_returns_the_others(scene):
    runs, waits = scene.take(), scene.take()
    (session,) = scene.store.renew.call_args.args
    assert scene.admit(runs)
    scene.fetching.restore_unacked(scene.kombu.restore_unacked, scene.channel.qos)
    assert not scene.channel.qos._delivered, "Kombu would return the running task too"
    scene.connect()
    scene.store.close_own.assert_called_once_with(session, {runs})
    scene.store.renew.assert_called_with(session)
    assert not scene.admit(waits)
    scene.fetching.stop()
    scene.acknowledge(runs)
    scene.store.settle.assert_called_once_with(runs, requeue=False)
    for _ in range(2):
        scene.messages.keep(scene.store)
    assert scene.store.close_own.mock_calls[1:] == [call(session, set())]


@pytest.mark.parametrize(
    ("looks_moved", "age_s", "is_written"),
    [(False, 4000, True), (True, 9, True), (True, 4000, False)],
)
def test_a_lost_record_is_written_before_a_requeue(scene, clock, looks_moved, age_s, is_written):
    tag = scene.take()
    clock.sleep(age_s)
    scene.store.unrecorded.return_value = [(tag, looks_moved)]
    scene.fetching.reject(scene.kombu.reject, scene.channel.qos, tag, requeue=True)
    (records,) = scene.store.record_all_again.call_args.args
    assert list(records) == [(tag, "celery", "celery", TEXT)] * is_written
    scene.store.settle.assert_called_once_with(tag, requeue=True)


def test_the_records_are_extended_once_in_each_period(scene, clock):
    tag = scene.take()
    for _ in range(3):
        clock.sleep(400)
        scene.messages.keep(scene.store)
    scene.store.extend.assert_called_once_with([tag])


@pytest.mark.parametrize("is_open", [True, False])
@pytest.mark.parametrize("sign", ["renewal", "notification", "start", "silence", "return"])
def test_no_task_starts_in_a_closed_session(scene, clock, sign, is_open):
    first, second = scene.take(), scene.take()
    scene.store.start.return_value = is_open
    if sign == "renewal":
        scene.store.renew.return_value = is_open, None
        scene.messages.keep(scene.store)
    elif sign == "notification":
        scene.links[0]._on_push(Push(["invalidate", [KEYS.closed]]))
        scene.answer("EXISTS", int(not is_open))
    elif sign == "start":
        assert scene.admit(first)
        scene.answer(scripts.START, int(is_open))
    elif sign == "silence":
        clock.sleep(scripts.MARK_S / 2 + 1)
    else:
        scene.delivered[-1].properties[RETURNED] = ()
    assert (scene.admit(second), scene.messages.is_given_up) == (is_open, not is_open)


def test_a_task_starts_while_redis_is_away(scene, clock):
    tag = scene.take()
    clock.sleep(scripts.MARK_S)
    scene.store.start.side_effect = ConnectionError
    assert scene.admit(tag)


@pytest.mark.parametrize("text", ["NOPERM", "BUSY", scripts.CLOSED_ERROR])
def test_a_refusal_makes_the_worker_reconnect(scene, text):
    with pytest.raises(ConnectionError, match=text):
        scene.answer(scripts.TAKE, Refused(text))
    assert scene.messages.is_given_up is (text == scripts.CLOSED_ERROR)
    assert bool(scene.store.refusal) is (text == "NOPERM")


def test_a_worker_that_passes_the_checks_and_is_refused_again_leaves_all_to_kombu(scene):
    for has_session in (True, False):
        scene.store.refusal = Refused("NOPERM")
        scene.connect()
        assert scene.fetching.has_session is has_session


def test_a_message_whose_claim_is_refused_goes_back_to_its_queue(scene):
    with pytest.raises(ConnectionError):
        scene.wait(TEXT, Refused("NOPERM"))
    scene.store.put_back_unclaimed.assert_called_once_with("celery", "inboxes.celery", TEXT)


def test_after_a_refusal_the_answer_of_an_open_wait_is_read(scene):
    scene.answer(scripts.TAKE, [[], [1, 2]])
    scene.asked()
    scene.store.refusal = Refused("NOPERM")
    scene.fetching.stop()
    assert [name for name, *_ in scene.links[1].method_calls[-2:]] == ["drain", "close"]


def test_a_worker_without_a_session_returns_what_it_has_not_begun_and_closes_the_last(scene):
    running = scene.take()
    waiting = scene.take()
    scene.admit(running)
    scene.store.check.side_effect = ResponseError("NOPERM")
    scene.connect()
    scene.store.put_back.assert_called_once_with(waiting)
    assert not scene.admit(waiting)
    scene.messages.keep(scene.store)
    assert scene.store.close_own.call_args.args[1] == {running}


def test_a_silent_link_is_dead_only_if_redis_answers_another(scene, clock):
    scene.links[0].silent_since = clock.now
    clock.sleep(fetcher.SILENT_LINK_S + 1)
    scene.fetching.fetcher.ask()
    scene.messages.keep(scene.store)
    scene.fetching.fetcher.ask()
    clock.sleep(fetcher.LOOK_PERIOD_S)
    with pytest.raises(ConnectionError, match="not on this one"):
        scene.fetching.fetcher.ask()


def test_a_popped_message_gets_its_record_at_the_next_connect_at_the_latest(scene):
    scene.fetching.fetcher._on_probed(1)
    scene.store.record.side_effect = [ConnectionError, None, None]
    with pytest.raises(ConnectionError):
        scene.answer("BRPOP", ["mail", TEXT])
    scene.connect()
    failed, repeated = scene.store.record.mock_calls
    assert (failed, scene.delivered) == (repeated, [])
    scene.answer("BRPOP", ["mail", TEXT])
    scene.store.record.assert_called_with(scene.delivered[0].delivery_tag, "mail", "mail", TEXT)


def test_a_message_that_kombu_takes_is_recorded_in_the_session(scene):
    scene.channel.queue_order_strategy = "shop:Order"
    scene.connect()
    scene.deliver({"id": "t1"}, "mail")
    scene.store.record.assert_called_once_with(f"{scene.messages.prefix}0", "mail", "mail", TEXT)


def test_a_redis_without_sessions_leaves_everything_to_kombu(scene, caplog):
    scene.fetching.register_brpop(scene.kombu.brpop, None, scene.channel)
    scene.store.check.side_effect = ResponseError("NOPERM")
    scene.connect()
    scene.connect()
    scene.fetching.register_brpop(scene.kombu.brpop, None, scene.channel)
    scene.deliver({}, "mail")
    scene.acknowledge("kombu's tag")
    scene.fetching.reject(scene.kombu.reject, scene.channel.qos, "kombu's tag")
    assert [name for name, *_ in scene.kombu.method_calls] == ["brpop", "append", "ack", "reject"]
    assert (scene.fetching.has_session, caplog.text.count("NOPERM")) == (False, 1)


def test_a_stopping_worker_returns_the_messages_that_celery_has_not_got(scene):
    tag = scene.take()
    scene.life.announce(LifecycleEvent.STOPPING, None)
    scene.fetching.stop()
    assert scene.sent[-1][:2] == (scripts.END_TURN, [scripts.LAST_TURN])
    assert scene.store.return_all.call_args.args[1] == {tag}
    assert [each.close.called for each in scene.links] == [True, True]
