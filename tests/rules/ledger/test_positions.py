import random

from cyme.watching.listing.positions import POSITION_MAX, first_position, moment_at, position_of


def test_positions_grow_with_the_moment():
    moments = [0.0, 1.0, 1.001, 1_780_000_000.0, 1_780_000_000.0015, 4_000_000_000.0]
    positions = [position_of(at, "u") for at in moments]
    assert positions == sorted(set(positions))
    assert positions[-1] < POSITION_MAX == first_position(1e300)
    assert first_position(-5.0) == 0


def test_a_position_leads_to_a_moment_and_back():
    chance = random.Random(1)
    for _ in range(2_000):
        position = position_of(chance.uniform(1.7e9, 2e9), "u")
        assert position_of(moment_at(position), "u") == position


def test_tasks_of_one_moment_have_positions_of_their_own():
    positions = {position_of(1.0, f"u{number}") for number in range(100)}
    assert len(positions) == 100
    assert first_position(1.0) <= min(positions)
    assert max(positions) < first_position(1.001)
