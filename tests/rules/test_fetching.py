"""The fetcher's decisions give a free slot its task at once, and let idle workers take turns."""

import pytest

from cyme.inside.worker.fetching import rules
from cyme.inside.worker.fetching.rules import (
    Capacity,
    EndTurn,
    Planner,
    Pop,
    Probe,
    Take,
    Unblock,
    Wait,
)
from tests.rules.fetching_model import Model

KEYS = "abcdef"
IDLE = Capacity(room=4, free_slots=1, connections=3)
BUSY = IDLE._replace(free_slots=0)


def waiting_planner(*, can_block=False):
    """Return a planner that has found all lists empty, and waits on the first."""
    planner = Planner(batch=16, can_block=can_block)
    planner.on_consuming(KEYS)
    planner.decide(IDLE, 0)
    planner.on_taken([], KEYS, 0)
    assert planner.decide(IDLE, 0) == [Wait("a", 0, ends_turn=True)]
    return planner


def lose_race(planner, key, now):
    planner.on_changed([key])
    planner.decide(IDLE, now)
    planner.on_taken([], [key], now)
    return planner.decide(IDLE, now)


def play(seed):
    model = Model(seed, KEYS[: 1 + seed % 6], allows_unblock=seed % 5 > 0, reorders=seed % 7 < 3)
    chance, sent = model.chance, 0
    for _ in range(chance.randint(1, 4)):
        slots = chance.choice([1, 2, 4, 20])
        model.add_worker(
            slots=slots,
            prefetch=slots * chance.choice([1, 4]),
            connections=chance.randint(0, 3),
            can_block=chance.random() < 0.3,
        )
    for _ in range(60):
        worker, key = chance.choice(model.workers), chance.choice(list(model.lists))
        model.has_plain_worker = seed % 4 == 1
        model.now += chance.choice([0] * 30 + [rules.POPPING_S])
        model.refuses_waits = chance.random() < 0.01
        for _ in range(chance.choice([0, 1, 1, 1, 1, 2, 12])):
            model.push(key)
            sent += 1
        worker.finish(chance.choice([0, 1, 2, 80]))
        if chance.random() < 0.2:
            model.end_wait(worker, key)
        if chance.random() < 0.05:
            worker.planner.on_consuming(list(model.lists))
            worker.decide()
        for _ in range(chance.randrange(12)):
            model.step()
        if chance.random() < 0.2:
            model.settle()
            left = sum(model.lists.values())
            assert not left or all(each.tasks >= each.prefetch for each in model.workers), seed
            assert left + sum(each.received for each in model.workers) == sent, seed


def test_no_message_waits_beside_room_and_no_worker_exceeds_its_prefetch_count():
    for seed in range(200):
        play(seed)


@pytest.mark.parametrize("keys", ["aaaa", "ffff", "abcd", "cdef"])
def test_four_idle_workers_get_one_of_four_tasks_each(keys):
    for seed in range(50):
        model = Model(seed, KEYS)
        workers = [model.add_worker() for _ in range(4)]
        for _ in range(3):
            model.settle()
            model.now += 1
            for key in keys:
                model.push(key)
            model.settle()
            assert [each.tasks for each in workers] == [1, 1, 1, 1], seed
            for each in workers:
                each.finish()


def test_a_lone_worker_with_free_slots_never_delays_a_take():
    model = Model(0, KEYS)
    worker = model.add_worker(slots=12, prefetch=12)
    for key in 2 * KEYS:
        model.push(key)
        model.settle()
    assert (worker.tasks, model.now) == (12, 0)


def test_takes_grow_with_a_backlog_and_are_single_again_after_it():
    model = Model(0, "ab")
    worker = model.add_worker(slots=1000, prefetch=1000)
    for count in (500, 3):
        model.change("b", count)
        model.serve("b")
        model.settle()
    assert (worker.takes[:9], max(worker.takes)) == ([1] * 8 + [2], 16)
    assert worker.takes[-2:] == [1, 1]


def test_a_busy_worker_leaves_a_message_to_others_until_it_has_a_free_slot():
    planner = waiting_planner()
    planner.on_changed("b")
    assert (planner.decide(BUSY, 1), planner.due_at) == ([], 1 + rules.BUSY_DELAY_S)
    assert planner.decide(IDLE, 1) == [Take(frozenset("b"), 1, 0, ends_turn=True)]


def test_a_worker_joins_the_lines_where_others_were_faster_until_those_are_unused():
    planner = waiting_planner()
    assert lose_race(planner, "e", 0) == [Unblock("a"), Wait("e", 0, ends_turn=True)]
    planner.on_wait_ended("a", 0)
    assert planner.decide(IDLE, 0.5) == [Take(frozenset("a"), 1, 0, ends_turn=True)]
    planner.on_taken([], "a", 0.5)
    assert lose_race(planner, "b", 1) == [Wait("b", 0, ends_turn=True)]
    assert lose_race(planner, "c", 2) == [Wait("c", 0, ends_turn=True)]
    assert lose_race(planner, "d", 3) == [Probe()]
    planner.on_wait_ended("e", 4)
    assert planner.decide(IDLE, 4)[0] == Wait("d", 0, ends_turn=True)
    assert planner.wanted_connections == rules.WAITS_MAX
    planner.decide(IDLE, 4 + rules.UNUSED_LIST_S)
    assert planner.wanted_connections == 1


def test_a_worker_leaves_its_line_without_room_or_without_that_queue():
    assert waiting_planner().decide(Capacity(0, 0, 3), 1) == [EndTurn(0), Unblock("a")]
    planner = waiting_planner()
    planner.on_consuming([])
    assert planner.decide(IDLE, 1) == [EndTurn(0), Unblock("a")]
    planner.on_wait_ended("a", 1)
    assert planner.decide(IDLE, 1) == []


def test_after_a_blocking_task_a_take_finds_the_most_urgent_message():
    planner = waiting_planner(can_block=True)
    planner.on_wait_ended("a", 1, has_message=True)
    planner.on_changed("b")
    assert planner.decide(IDLE, 9) == [Take(frozenset("ab"), 1, 1, ends_turn=True)]


def test_a_refused_wait_is_tried_again_after_a_pause():
    planner = waiting_planner()
    planner.on_wait_refused("a", 0)
    assert planner.decide(IDLE, 0) == [Take(frozenset("a"), 1, 0, ends_turn=True)]
    planner.on_taken([], "a", 0)
    assert planner.decide(IDLE, 1) == []
    assert planner.decide(IDLE, rules.REFUSED_WAIT_PAUSE_S) == [Wait("a", 0, ends_turn=True)]


def test_a_worker_pops_for_a_while_beside_a_plain_one():
    planner = waiting_planner()
    planner.on_plain_worker(0)
    assert planner.decide(IDLE, 0) == [EndTurn(0), Unblock("a")]
    planner.on_wait_ended("a", 0)
    assert planner.decide(IDLE, 0) == [Pop(frozenset(KEYS))]
    assert planner.decide(IDLE, 0) == []
    planner.on_pop_ended()
    assert planner.decide(IDLE, rules.POPPING_S) == [Take(frozenset("a"), 1, 1, ends_turn=True)]


def test_a_busy_worker_stays_in_line_only_while_all_lists_in_use_have_one():
    planner, roomy = waiting_planner(), Capacity(room=40, free_slots=10, connections=1)
    planner.on_wait_ended("a", 1, has_message=True)
    assert planner.decide(BUSY, 1) == [Wait("a", 1, ends_turn=True)]
    planner.on_changed("b")
    planner.decide(roomy, 2)
    planner.on_taken("b", "b", 2)
    assert planner.decide(BUSY, 2) == [EndTurn(1), Unblock("a")]


def test_a_worker_probes_only_now_and_then():
    planner, keys = Planner(batch=1, can_block=False), [f"x{n}" for n in range(100)]
    planner.on_consuming(["a", *keys])
    planner.decide(IDLE, 0)
    planner.on_taken([], ["a", *keys], 0)
    races = [lose_race(planner, key, number / 10) for number, key in enumerate(keys)]
    assert sum(Probe() in each for each in races) == rules.PROBES_MAX


def test_a_busy_worker_takes_at_once_what_the_line_has_left():
    planner = waiting_planner()
    planner.on_wait_ended("a", 1, has_message=True, has_more=True)
    assert planner.decide(BUSY, 1) == [Take(frozenset("a"), 1, 1, ends_turn=True)]


@pytest.mark.parametrize("pops_until", [0, 100])
def test_after_a_reconnect_a_worker_first_takes_only_what_it_can_start(pops_until):
    idle, busy = (Planner(batch=16, can_block=False, pops_until=pops_until) for _ in range(2))
    for planner in (idle, busy):
        planner.on_reconnected(0)
        planner.on_consuming(KEYS)
    assert idle.decide(IDLE, 0)
    assert busy.decide(BUSY, 0) == busy.decide(BUSY, 2 * rules.BUSY_DELAY_S) == []
    assert busy.due_at == rules.RECONNECTED_S
    assert busy.decide(BUSY, busy.due_at) or busy.decide(BUSY, busy.due_at)
