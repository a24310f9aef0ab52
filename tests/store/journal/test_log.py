import pytest

from cyme.store.journal import log as limits
from cyme.store.journal.event import Cursor, Event, EventFilter
from cyme.store.journal.log import EVENTS_MAX, EVENTS_PER_INSTANCE_MAX, Journal
from tests.support import WALL_S, FakeClock


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def journal(clock):
    return Journal(clock, "b1")


def seqs(events):
    return [event.seq for event in events]


def test_numbers_and_dates_events(journal, clock):
    journal.record("broker.lost", "it is away")
    clock.advance(5.0)
    event = journal.record("instance.started", "x" * 9999, app="a", instance="w1", pid=7)
    assert event == Event(
        seq=2,
        at=WALL_S + 5.0,
        kind="instance.started",
        reason="x" * limits.REASON_CHARS_MAX,
        app="a",
        instance="w1",
        branch="b1",
        life=int(WALL_S * 1000),
        data={"pid": 7},
    )


def test_finds_the_latest_of_what_is_wanted(journal):
    for number in range(6):
        journal.record("a.b" if number % 2 else "a.c", "because", instance=f"w{number % 3}")
    assert seqs(journal.of_instance("w0")) == [1, 4]
    assert [seqs(journal.recent(limit)) for limit in (0, 2)] == [[], [5, 6]]
    for wanted, limit, found in (
        ({"kinds": ("a.b",)}, 2, [4, 6]),
        ({"instances": ("w0",)}, 9, [1, 4]),
        ({"instances": ("w9",)}, 9, []),
        ({"instances": ("w0", "w1"), "kinds": ("a.c",)}, 9, [1, 5]),
    ):
        assert seqs(journal.find(EventFilter(**wanted), limit)) == found


def test_one_noisy_instance_pushes_out_its_own_past_only(journal):
    journal.record("instance.started", "it answers", instance="quiet")
    for _ in range(EVENTS_PER_INSTANCE_MAX + 50):
        journal.record("instance.failed", "again", instance="noisy")
    noisy = journal.of_instance("noisy")
    assert (len(noisy), noisy[-1].seq) == (EVENTS_PER_INSTANCE_MAX, EVENTS_PER_INSTANCE_MAX + 51)
    assert len(journal.of_instance("quiet")) == 1
    assert len(journal.recent(EVENTS_MAX)) == EVENTS_PER_INSTANCE_MAX + 1


def test_keeps_so_many_in_all(journal):
    for instance in ("once", None, "twice"):
        journal.record("instance.started", "it answers", instance=instance)
    for number in range(EVENTS_MAX):
        journal.record("instance.started", "it answers", instance=f"w{number % 100}")
        if number == EVENTS_MAX - 2:
            journal.record("instance.started", "again", instance="twice")
    kept = journal.recent(2 * EVENTS_MAX)
    assert (len(kept), kept[0].seq) == (EVENTS_MAX, 5)
    assert journal.of_instance("once") == []
    assert [event.reason for event in journal.of_instance("twice")] == ["again"]


def test_subscribers_hear_every_event_in_order_until_they_leave(journal):
    heard = []

    def once(event):
        heard.append(event.seq)
        leave()

    leave = journal.subscribe(once)
    journal.subscribe(lambda event: heard.append(event.seq))
    journal.record("a.b", "because")
    journal.record("a.b", "because")
    assert heard == [1, 1, 2]


def test_pages_follow_each_other_without_a_gap_and_are_bounded(journal):
    for number in range(3_000):
        journal.record("a.b", "x" * (number % 500))
    seen, pages = [], []
    while (page := journal.after(pages[-1].cursor if pages else Cursor())).events:
        seen += seqs(page.events)
        pages.append(page)
    assert seen == list(range(1, 3_001))
    assert pages[-1].cursor == journal.cursor
    sizes = [sum(200 + len(event.reason) for event in page.events) for page in pages]
    assert limits.PAGE_CHARS_MAX / 2 < min(sizes[:-1]) < max(sizes) <= limits.PAGE_CHARS_MAX


def test_one_event_is_a_page_whatever_its_size(journal):
    journal.record("a.b", "because", names="x" * 2 * limits.PAGE_CHARS_MAX)
    journal.record("a.b", "because")
    page = journal.after(Cursor())
    assert [seqs(page.events), seqs(journal.after(page.cursor).events)] == [[1], [2]]


def test_finds_the_position_of_a_moment(journal, clock):
    assert journal.before(0.0) == journal.cursor
    for number in range(3):
        clock.advance(10.0)
        journal.record("a.b", f"{number}")
    for ago_s, count in ((20.0, 3), (19.9, 2), (-1.0, 0)):
        assert len(journal.after(journal.before(clock.wall() - ago_s)).events) == count
