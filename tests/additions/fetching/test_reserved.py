"""A reserved task returns within the visibility timeout, and its worker does not run it too."""

from collections import deque
from types import SimpleNamespace

import pytest
from celery.worker import state

from cyme.inside.worker.fetching import reserved
from cyme.inside.worker.gate import GatedPool
from cyme.worker_protocol.sessions import scripts
from tests.additions.fetching.scene import TEXT, request_with
from tests.doubles import double

TIMEOUT_S = 3600


@pytest.fixture
def full(scene, clock, monkeypatch):
    """Two tasks run, and the worker has reserved two more."""
    monkeypatch.setattr(reserved, "time", clock)
    scene.requests = []
    scene.consumer.pool._pool = SimpleNamespace(outbound_buffer=deque())
    scene.answer(scripts.TAKE, [[[1, TEXT]] * 4, []])
    for number, message in enumerate(scene.delivered):
        message.cyme_delivered_at += number / 1000
        request = request_with(message)
        request.id = f"t{number}"
        scene.requests.append(request)
        state.task_reserved(request)
    for request in scene.requests[:2]:
        assert scene.gate.admit(request)
        state.task_accepted(request)

    def wait(seconds):
        period_s, check, arguments = scene.consumer.timer.call_repeatedly.call_args.args
        for _ in range(int(seconds / period_s)):
            clock.sleep(period_s)
            check(*arguments)
        return [each.args[0] for each in scene.store.put_back.call_args_list]

    scene.returned_after = wait
    return scene


def tags_of(requests):
    return [each.message.delivery_tag for each in requests]


def test_reserved_tasks_return_in_their_order_by_the_timeout_and_not_long_before(full):
    assert full.returned_after(TIMEOUT_S - 20) == []
    assert full.returned_after(20) == tags_of(full.requests[:1:-1])
    assert [full.gate.admit(each) for each in full.requests[2:]] == [False, False]
    assert set(state.reserved_requests) == set(full.requests[:2])
    assert len(full.returned_after(TIMEOUT_S)) == 2


def test_the_worker_takes_nothing_from_before_the_return_until_a_slot_is_free(full):
    qos = full.channel.qos
    full.returned_after(TIMEOUT_S - 30)
    assert qos.can_consume()
    assert (full.returned_after(20), qos.can_consume()) == ([], False)
    assert (len(full.returned_after(TIMEOUT_S)), qos.can_consume()) == (2, False)
    state.task_ready(full.requests[0])
    assert qos.can_consume()


def test_a_task_that_has_passed_the_gate_stays(full):
    assert full.gate.admit(full.requests[2])
    assert full.returned_after(TIMEOUT_S) == tags_of(full.requests[3:])


def test_a_task_that_waits_for_a_process_of_the_pool_returns_too(full):
    request = full.requests[2]
    assert full.gate.admit(request)
    full.consumer.pool._pool.outbound_buffer.append(request._apply_result())
    assert full.returned_after(TIMEOUT_S) == tags_of(full.requests[:1:-1])
    assert not full.consumer.pool._pool.outbound_buffer


def test_a_countdown_stays_until_it_is_due_and_finds_no_slot(full):
    later = full.requests[3]
    state.reserved_requests.discard(later)
    assert full.returned_after(2 * TIMEOUT_S) == tags_of(full.requests[2:3])
    state.task_reserved(later)
    assert len(full.returned_after(10)) == 1
    assert full.returned_after(10) == tags_of(full.requests[2:])


def test_celery_passes_a_returned_task_over(full):
    full.returned_after(TIMEOUT_S)
    pool = double(GatedPool)
    full.requests[2].execute_using_pool(pool)
    assert [name for name, *_ in pool.method_calls] == ["offer_process"]


def test_the_keeper_repeats_a_return_that_has_failed(full):
    full.store.put_back.side_effect = ConnectionError
    with pytest.raises(ConnectionError):
        full.returned_after(TIMEOUT_S)
    full.messages.keep(full.store)
    full.store.settle.assert_called_once_with(full.requests[3].message.delivery_tag, requeue=True)


def test_a_process_that_runs_anew_has_new_sessions_and_closes_those_of_its_earlier_run(
    scene, clock
):
    earlier = scene.store.renew.call_args.args[0]
    scene.store.earlier_sessions.return_value = [earlier]
    clock.sleep(1)
    scene.start()
    assert scene.store.renew.call_args.args[0].id != earlier.id
    scene.store.close_own.assert_called_once_with(earlier, set())


@pytest.mark.parametrize(("server", "writes"), [("", 1), ("redis://other", 0)])
def test_lost_records_are_written_again_only_at_the_server_that_had_them(scene, server, writes):
    scene.take()
    scene.store.record_all_again.reset_mock()
    scene.life.server = server
    scene.connect()
    assert scene.store.record_all_again.call_count == writes
