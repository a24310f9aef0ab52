"""When a worker serves its lines, and when it leaves a limit to the workers of other queues."""

import os
from contextlib import suppress
from types import SimpleNamespace

import pytest

from cyme.inside.worker.limits.rounds import Rounds, new_alarm
from cyme.inside.worker.limits.turns import BACK_S, FOUND_S, Turns
from tests.doubles import recorder


class Loop:
    """The timer and the hub of a consumer, with rounds that ask for a pause of five seconds."""

    def __init__(self, *, has_hub):
        self.now, self.timers, self.readers = 0, [], {}
        self.alarm = new_alarm()
        self.round = recorder(lambda: None, return_value=5)
        consumer = SimpleNamespace(hub=self if has_hub else None, timer=self)
        self.rounds = Rounds(consumer, self.round, self.alarm)

    def call_after(self, seconds, function):
        assert seconds >= 0
        self.timers.append((self.now + seconds, function))

    def add_reader(self, descriptor, function):
        self.readers[descriptor] = function

    def remove(self, descriptor):
        del self.readers[descriptor]

    def rounds_within(self, seconds):
        before = self.round.call_count
        self.now += seconds
        while due := [each for each in self.timers if each[0] <= self.now]:
            self.timers.remove(due[0])
            due[0][1]()
        for descriptor, function in self.readers.items():
            with suppress(BlockingIOError):
                os.write(self.alarm[1], os.read(descriptor, 99))  # a look that takes nothing
                function()
        return self.round.call_count - before


@pytest.fixture(params=["event loop", "greenlets"])
def loop(request):
    loop = Loop(has_hub=request.param == "event loop")
    assert not any(map(os.get_blocking, loop.alarm))
    loop.rounds.start()
    yield loop
    for each in loop.alarm:
        os.close(each)


def test_each_round_chooses_the_pause_before_the_next(loop):
    assert [loop.rounds_within(seconds) for seconds in (0, 4, 1, 5)] == [1, 0, 1, 1]


def test_several_wishes_for_a_round_share_one(loop):
    loop.rounds_within(0)
    for _ in range(2):
        loop.rounds.soon()
        loop.rounds.soon()
        assert (loop.rounds_within(0), loop.rounds_within(0)) == (1, 0)


@pytest.mark.parametrize("loop", ["greenlets"], indirect=True)
def test_a_round_that_is_wanted_during_another_follows_it(loop):
    def interrupted():
        loop.round.side_effect = None
        loop.rounds.soon()
        assert loop.rounds_within(0) == 0
        return 5

    loop.round.side_effect = interrupted
    assert loop.rounds_within(0) == 2


def test_a_failed_round_is_not_the_last(loop):
    loop.round.side_effect = [KeyError, 5]
    with pytest.raises(KeyError):
        loop.rounds_within(0)
    assert (loop.rounds_within(0), loop.rounds_within(1)) == (0, 1)


def test_stopped_rounds_leave_nothing_in_the_loop(loop):
    loop.rounds.stop()
    loop.rounds.soon()
    assert (loop.rounds_within(9), loop.timers, loop.readers) == (0, [], {})


def length_of_turn(turns, clock, others=("mail",)):
    """End four tasks a second until the worker stands back, and wait until that is over."""
    began = clock.now
    for _ in range(100):
        turns.note_others(others, clock.now)
        turns.note_end(clock.now)
        if turns.stands_back(clock.now):
            clock.sleep(BACK_S)
            return clock.now - BACK_S - began
        clock.sleep(0.25)
    return None


def test_turns_grow_while_nobody_uses_the_room(clock):
    turns = Turns()
    assert [length_of_turn(turns, clock) for _ in range(5)] == [0, 2, 4, 8, 8]


def test_a_turn_is_short_again_if_the_room_is_used_or_a_new_queue_waits(clock):
    turns = Turns()
    length_of_turn(turns, clock)
    turns.note_full()
    assert length_of_turn(turns, clock) == 1
    assert length_of_turn(turns, clock, ["bills"]) == 1


@pytest.mark.parametrize(("unseen_s", "turn_s"), [(FOUND_S - 1, 0), (FOUND_S + 1, None)])
def test_a_queue_counts_as_waiting_only_for_a_while_after_it_was_seen(clock, unseen_s, turn_s):
    turns = Turns()
    turns.note_others(["mail"], clock.now - unseen_s)
    assert length_of_turn(turns, clock, others=()) == turn_s
