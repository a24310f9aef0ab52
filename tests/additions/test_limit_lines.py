"""Which messages a worker parks, and which waiting tasks it calls first."""

import random
from contextlib import nullcontext

import pytest
from kombu import Message, Queue

from cyme.inside.worker.limits import lines as module
from cyme.inside.worker.limits.lines import BATCH, ROOM_POLL_S, ROUND_S, SURVEY_S, Lines
from cyme.inside.worker.limits.permits import NoSession, Permits
from cyme.inside.worker.limits.turns import BACK_S, TURN_S
from cyme.worker_protocol.limits.definitions import Limit
from cyme.worker_protocol.limits.session import (
    UNDER_WAY_S_MAX,
    Call,
    NotParked,
    Outcome,
    Session,
    Waiter,
)
from tests.doubles import double, recorder, stub

PAY, MAIL = Limit("shop", "pay", at_once=1), Limit("shop", "mail", at_once=1)
CHANNEL = object()
QUEUES = ["high", "low"]


def by_name(*limits):
    return {each.name: each for each in limits}


def waiter(queue="high", key="anna", *, channel=CHANNEL, is_first=False):
    return Waiter(
        PAY, Queue(queue), key, double(Message, channel=channel, delivery_info={}), is_first
    )


def fate(waiter):
    return [name for name, *_ in waiter.message.method_calls]


@pytest.fixture
def session():
    session = double(Session)
    session.store.side_effect = lambda waiters: [True] * len(waiters)
    session.survey.return_value = []
    session.must_yield = lambda _waiter, is_full: is_full
    return session


@pytest.fixture
def permits(session):
    return double(Permits, session=lambda: nullcontext(session), may_grant=True)


@pytest.fixture
def lines(permits, clock, monkeypatch):
    monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(module, "random", double(random, uniform=max))
    return Lines(permits)


@pytest.fixture
def find(lines, session):
    """Let a survey find the tasks of some queues."""

    def survey(*queues, limit=PAY):
        session.survey.return_value = queues
        lines.survey(by_name(limit), QUEUES)

    return survey


@pytest.fixture
def call(lines, session):
    """Call tasks; return the queues that the broker is asked about, each with its share."""

    def call(outcome, *, called=0, most=5, limit=PAY, in_order=False):
        stub(session, "call", return_value=(called, outcome))
        lines.call(by_name(limit), QUEUES, most, in_order=in_order)
        return [each.args[1:3] for each in session.call.call_args_list]

    return call


def park(lines, *waiters, limits=(PAY,)):
    for each in waiters:
        lines.refuse(each)
    return lines.park(by_name(*limits), CHANNEL)


# --- parking -------------------------------------------------------------------------------------


def test_only_a_stored_message_is_acknowledged(lines, session):
    session.store.side_effect = [[False, True, False]]
    waiters = [waiter(), waiter(), waiter(), waiter(channel="closed"), waiter(queue="")]
    assert park(lines, *waiters) is False
    assert list(map(fate, waiters)) == [[], ["ack"], [], [], ["requeue"]]
    assert list(lines.refused) == [waiters[0], waiters[2]]


def test_the_original_of_an_interrupted_move_is_not_parked_again(lines, session):
    session.has_copy.return_value = True
    original, new = waiter(), waiter()
    original.message.delivery_info["redelivered"] = True
    park(lines, original, new)
    assert (fate(original), session.store.call_args.args[0]) == (["ack"], [new])


def test_messages_stay_until_there_is_a_session(lines, permits, clock, monkeypatch):
    waiters, began = [waiter(), waiter()], clock.now
    with monkeypatch.context() as patch:
        patch.setattr(permits, "session", recorder(permits.session, side_effect=NoSession))
        for each in waiters:
            park(lines, each)
            clock.sleep(1)
    assert (list(lines.refused), lines.stuck_since) == (waiters, began)
    park(lines)
    assert (list(map(fate, waiters)), lines.stuck_since) == ([["ack"], ["ack"]], None)


@pytest.mark.parametrize("limits", [[], [PAY._replace(at_once=None)]])
def test_a_stuck_message_returns_to_its_queue_when_its_limit_goes(lines, session, limits):
    session.store.side_effect = NotParked
    park(lines, stuck := waiter(), limits=limits)
    assert fate(stuck) == []
    park(lines, limits=limits)
    assert (fate(stuck), lines.is_busy) == (["requeue"], False)


def test_a_slow_broker_gets_the_rest_in_the_next_round(lines, session, clock):
    session.store.side_effect = lambda waiters: clock.sleep(2 * ROUND_S) or [True] * len(waiters)
    assert park(lines, *(waiter() for _ in range(BATCH + 1))) is True
    assert (len(lines.refused), lines.must_yield(waiter())) == (1, True)
    assert (park(lines), lines.must_yield(waiter())) == (False, False)


def test_a_lasting_refusal_is_logged_now_and_then(lines, session, clock, caplog):
    session.store.side_effect, counts = NotParked("OOM"), []
    for _ in range(4):
        park(lines, waiter())
        counts.append(caplog.text.count("OOM"))
        clock.sleep(module.WARNING_S / 2)
    assert counts == [1, 1, 2, 2]


def test_a_new_task_stays_behind_an_unparked_one_of_its_value(lines):
    assert lines.must_yield(waiter()) is False
    lines.refuse(waiter())
    later = [waiter(), waiter(key="bert"), waiter(is_first=True)]
    assert list(map(lines.must_yield, later)) == [True, False, False]


# --- calling -------------------------------------------------------------------------------------


def test_the_queues_share_the_free_slots(find, call):
    find("low", "high", "of another worker")
    assert call(Outcome.MORE, called=2) == [("low", 5), ("high", 3)]


def test_a_queue_that_was_served_comes_last(lines, session, find, call):
    find("high", "low")
    session.call.side_effect = [(1, Outcome.MORE), (0, Outcome.MORE)]
    lines.call(by_name(PAY), QUEUES, 1, in_order=False)
    assert call(Outcome.EMPTY) == [("low", 5), ("high", 5)]
    assert not lines.is_busy


@pytest.mark.parametrize(
    ("outcome", "per", "asked"),
    [
        (Outcome.FULL, None, ["high"]),
        (Outcome.FULL, "user", ["high"]),
        (Outcome.MORE, None, ["high"]),
        (Outcome.MORE, "user", QUEUES),
        (Outcome.BLOCKED, "user", QUEUES),
        (Outcome.EMPTY, None, QUEUES),
    ],
)
def test_the_room_belongs_to_the_first_queue_that_can_use_it(
    lines, find, call, outcome, per, asked
):
    find("low", "high")
    assert list(dict(call(outcome, limit=PAY._replace(per=per), in_order=True))) == asked
    assert lines.must_yield(waiter("low")) is (outcome is Outcome.FULL)


def test_a_full_limit_is_asked_at_intervals(lines, find, call, clock):
    find("high")
    asked = []
    for _ in range(5):
        asked.append(len(call(Outcome.FULL)))
        clock.sleep(0.6 * ROOM_POLL_S)
    assert (asked, lines.wants_round) == ([1, 0, 1, 0, 1], False)


def test_a_full_limit_is_asked_at_once_when_a_task_has_ended(lines, session, find, call):
    find("high")
    call(Outcome.FULL)
    lines.note_end(PAY, "anna")
    assert lines.wants_round
    call(Outcome.FULL)
    session.call.assert_called_once_with(PAY, "high", 5, {"anna"})


def test_a_task_that_lacks_only_a_slot_is_called_as_soon_as_one_is_free(lines, find, call):
    find("high")
    call(Outcome.MORE, most=0)
    assert lines.wants_round
    assert (call(Outcome.MORE, most=0), call(Outcome.MORE, most=1)) == ([], [("high", 1)])


def test_a_session_that_grants_nothing_yet_calls_nothing(lines, permits, find, call):
    permits.may_grant = False
    find("high")
    assert (call(Outcome.EMPTY), lines.is_busy) == ([], True)


def test_a_refused_call_leaves_all_slots_to_the_next_queue(lines, session, find):
    find("high", "low")
    session.call.side_effect = [NotParked, (0, Outcome.EMPTY)]
    lines.call(by_name(PAY), QUEUES, 5, in_order=False)
    session.call.assert_called_with(PAY, "low", 5, ())


@pytest.mark.parametrize(("limit", "queues"), [(MAIL, QUEUES), (PAY, ["low"])])
def test_a_line_is_left_alone_once_its_limit_or_queue_is_gone(lines, session, find, limit, queues):
    find("high")
    lines.call(by_name(limit), queues, 5, in_order=False)
    assert (session.call.called, lines.is_busy) == (False, False)


@pytest.mark.parametrize(("limit", "other"), [(PAY, MAIL), (MAIL, PAY)])
def test_each_limit_has_its_own_lines(lines, find, limit, other):
    find("high", limit=limit)
    assert (lines.has_waiting(limit), lines.has_waiting(other)) == (True, False)


@pytest.mark.parametrize(("after_s", "ends"), [(UNDER_WAY_S_MAX, 1), (UNDER_WAY_S_MAX + 1, 0)])
def test_a_call_is_ended_once_unless_it_has_expired(lines, session, call, clock, after_s, ends):
    lines.note_call("t1", PAY, Call("anna"))
    for _ in range(2):
        clock.sleep(after_s / 2)
        call(Outcome.EMPTY)
    lines.end_call("t1")
    lines.end_call("t1")
    assert (session.end_call.call_count, lines.wants_round) == (ends, False)


@pytest.mark.parametrize(
    ("outcome", "called", "is_short"),
    [(Outcome.FULL, 0, True), (Outcome.FULL, 1, False), (Outcome.BLOCKED, 0, False)],
)
def test_the_next_turn_is_short_only_if_others_have_taken_the_room(
    lines, find, call, clock, outcome, called, is_short
):
    find("high", "of another worker")
    assert (lines.ends_turn(PAY), lines.must_yield(waiter()), call(outcome)) == (True, True, [])
    clock.sleep(BACK_S)
    call(outcome, called=called)
    clock.sleep(TURN_S)
    assert lines.ends_turn(PAY) is is_short


# --- surveys -------------------------------------------------------------------------------------


def surveys_within(seconds, lines, session, clock):
    session.survey.reset_mock()
    end = clock.now + seconds
    while clock.now < end:
        lines.survey(by_name(PAY), QUEUES)
        clock.sleep(0.25)
    return session.survey.call_count


@pytest.mark.parametrize(
    ("found", "period_s"), [([], module.IDLE_SURVEY_PERIOD_S), (["high"], SURVEY_S)]
)
def test_an_unused_limit_is_surveyed_less_often(lines, session, clock, found, period_s):
    session.survey.return_value = found
    assert surveys_within(6, lines, session, clock) == 6 / SURVEY_S
    surveys_within(module.IDLE_AFTER_S, lines, session, clock)
    assert surveys_within(30, lines, session, clock) == 30 / period_s


def test_surveys_of_many_lines_take_a_small_share_of_the_time(lines, session, clock):
    session.survey.side_effect = lambda *_: clock.sleep(0.25) or ["high"]
    assert 0.25 * surveys_within(40, lines, session, clock) == 40 * module.SURVEY_SHARE


def test_a_new_limit_is_surveyed_at_once(lines, session):
    lines.survey(by_name(PAY), QUEUES)
    lines.survey(by_name(PAY, MAIL), QUEUES)
    assert [each.args[0] for each in session.survey.call_args_list] == [PAY, MAIL]


def test_a_message_of_an_earlier_connection_is_not_parked(lines, session):
    gone = waiter(channel="closed")
    park(lines, gone)
    assert (fate(gone), list(lines.refused)) == ([], [])


def test_a_worker_without_waiting_tasks_does_not_wait_for_its_session(lines, permits):
    lend = stub(permits, "session", side_effect=NoSession)
    assert not lines.must_yield(waiter())
    lend.assert_not_called()


def test_a_message_that_can_be_parked_is_not_started_past_its_line(lines, session):
    session.free.return_value = 1
    lines.refuse(waiter())
    assert lines.take_startable(by_name(PAY), 5) == []


@pytest.mark.parametrize(("limits", "queues"), [([MAIL], QUEUES), ([PAY], ["low"])])
def test_a_line_is_no_longer_served_without_its_limit_or_its_queue(
    lines, session, find, limits, queues
):
    find("high")
    lines.serve(by_name(*limits), queues)
    session.serve.assert_called_once_with(set())


def test_tasks_of_other_queues_do_not_make_a_worker_busy(lines, find):
    find("elsewhere")
    assert not lines.is_busy


def test_a_worker_does_not_stand_back_for_its_own_queues(lines, find, clock):
    for _ in range(10):
        find("high")
        assert not lines.ends_turn(PAY)
        clock.sleep(max(TURN_S / 2, SURVEY_S))
