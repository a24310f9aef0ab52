import random

import pytest

from cyme.watching.queues.queue_history import AGE_DOUBT_S, LOOKS_MAX, QueueHistory


def history(*looks):
    """A history of looks: when, how deep, and how many were taken since the one before."""
    it = QueueHistory()
    for at, depth, *taken in looks:
        it.note(float(at), depth, taken[0] if taken else None)
    return it


def unconsumed(*looks):
    return history(*((*look, 0) for look in looks))


# --- rates ------------------------------------------------------------------------------------

UNKNOWN = (None, None)

RATES = {
    "nobody has looked": (history(), UNKNOWN),
    "one look tells no rate": (history((0, 5, 0)), UNKNOWN),
    "neither do two close ones": (history((0, 5, 0), (0.5, 6, 0)), UNKNOWN),
    "what came is what was taken and what it grew by": (
        history((0, 5, 0), (10, 25, 30)),
        (5.0, 3.0),
    ),
    "they are those of the last minute": (
        history((0, 0, 0), (30, 900, 0), (60, 901, 0), (90, 960, 0), (100, 1001, 0)),
        (2.5, 0.0),
    ),
    "where nobody consumes nothing goes": (unconsumed((0, 5), (10, 25)), (2.0, 0.0)),
    "what is purged goes": (unconsumed((0, 600), (10, 0)), (0.0, 60.0)),
    "nothing happens for a day": (unconsumed(*((at, 7) for at in range(0, 100_000, 30))), (0, 0)),
    "it is not known what was taken": (history((0, 5), (10, 25)), UNKNOWN),
    "nor what was taken in between": (history((0, 5, 0), (10, 25), (20, 25, 9)), UNKNOWN),
    "nor for a minute of looks that are alike": (history((0, 0), (30, 0)), UNKNOWN),
    "nor for longer": (history(*((at, 0) for at in range(0, 90, 30))), UNKNOWN),
    "nor for hours": (history(*((at, 0) for at in range(0, 10_000, 30))), UNKNOWN),
    "it was not known for a while": (
        history((0, 5), (20, 5), (65, 5, 9), (75, 5, 10), (85, 5, 10)),
        (1.0, 1.0),
    ),
}


@pytest.mark.parametrize("name", RATES)
def test_rates_follow_from_depths_and_from_what_was_taken(name):
    it, rates = RATES[name]
    assert it.rates() == rates


# --- age --------------------------------------------------------------------------------------

#: Looks, now, the age at least and at most, and the one that is told.
AGES = {
    "nobody has looked": (history(), 5, (0.0, None), None),
    "it is empty": (history((0, 5), (10, 0, 5)), 12, (0.0, 0.0), 0.0),
    "what came to an empty queue came since it was empty": (
        unconsumed((0, 0), (5, 3), (10, 8), (15, 20)), 16, (11.0, 16.0), 16.0,
    ),
    "it moves up as messages are taken: of those at 10 all were by 30, as 5 + 10 <= 19": (
        history((0, 10), (10, 10, 5), (20, 10, 5), (30, 10, 9)), 30, (10.0, 20.0), 20.0,
    ),
    "what was there at the first look is as old as that at least": (
        unconsumed((0, 500), (600, 500)), 601, (601.0, None), 601.0,
    ),
    "what the depth fell by was taken, whoever took it": (
        history((0, 100), (10, 0), (20, 4)), 20, (0.0, 10.0), 10.0,
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", AGES)
def test_the_age_of_the_oldest_message_lies_between_two_looks(name):
    it, now, bounds, age_s = AGES[name]
    assert (it.age_bounds(now), it.age_s(now)) == (bounds, age_s)


def test_an_age_that_may_be_anything_is_not_shown():
    it = history(*((at, 100 + at % 7) for at in range(1000)))
    least, most = it.age_bounds(1000)
    assert least == pytest.approx(1.0)
    assert most > AGE_DOUBT_S
    assert it.age_s(1000) is None


def test_the_truth_lies_between_the_bounds():
    """A queue is played through, and its oldest message compared with what the looks tell."""
    for seed in range(200):
        chance = random.Random(seed)
        it, waiting, taken, reported = QueueHistory(), [], 0, 0
        knows, idle = chance.random() < 0.5, chance.random() < 0.2
        for second in range(chance.randrange(10, 400)):
            waiting += [float(second)] * chance.randrange(0, 5)
            gone = 0 if idle else min(len(waiting), chance.randrange(0, 6))
            taken += gone
            del waiting[:gone]
            if second % 5 == 0:
                at = second + 0.5
                it.note(at, len(waiting), taken if knows or idle else None)
                taken = 0
                least, most = it.age_bounds(at)
                age_s = at - waiting[0] if waiting else 0.0
                assert least <= age_s, seed
                assert most is None or age_s <= most, seed
                reported += most is not None
                if knows and most is not None:
                    assert most - least <= 5.0 or second < 5, seed
        assert reported or idle or len(waiting) > 0, seed


# --- bounds -----------------------------------------------------------------------------------


def test_looks_are_thinned_out_and_still_bound_the_truth():
    it = unconsumed((0, 0))
    for number in range(1, 50 * LOOKS_MAX):
        it.note(5.0 * number, number, 0)
        assert len(it._looks) <= LOOKS_MAX
    least, most = it.age_bounds(250.0 * LOOKS_MAX)
    assert most == 250.0 * LOOKS_MAX
    assert least >= 0.8 * most
    assert it.rates()[0] == pytest.approx(0.2)


def test_what_is_not_known_stays_so_when_looks_are_thinned_out():
    it = QueueHistory()
    for number in range(30 * LOOKS_MAX):
        it.note(float(number), 10 + number, None if number in {40, 41} else 0)
    end = 30.0 * LOOKS_MAX

    # Nobody knows what was taken around the look at 40, so no message before that is certain.
    assert not any(each.at in (40, 41) for each in it._looks)
    assert end - 40 >= it.age_bounds(end)[0] >= 0.8 * end


def test_looks_that_are_alike_are_kept_once():
    assert len(unconsumed(*((at, 0) for at in range(10_000)))._looks) == 2


@pytest.mark.parametrize(
    ("depths", "is_growing"),
    [
        ([], False),
        ([0, 0, 50, 90], False),
        ([0, 50, 90, 99], True),
        ([0, 9, 900, 850], False),
        ([0, 500, 510, 520, 530], False),
        ([500, 510, 520, 530], True),
    ],
)
def test_a_queue_grows_when_it_rose_three_times_in_a_row(depths, is_growing):
    history = QueueHistory()
    for number, depth in enumerate(depths):
        history.note(10.0 * number, depth, None)
        history.note(10.0 * number + 0.7, depth + 1, None)
    assert history.is_growing() is is_growing
