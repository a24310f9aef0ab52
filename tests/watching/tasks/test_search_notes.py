"""A search of tasks names what it cannot reach, and nothing else."""

import pytest

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.tasks.reach import note_on_gaps, note_on_waiting
from tests.watching.shop import row

QUEUES = [row("mail", 1), row("empty"), row("stray", 1, app=""), row("posts", 1, app="blog")]


def test_only_tasks_with_gaps_get_a_note():
    assert note_on_gaps([]) is None
    assert note_on_gaps([TaskSnapshot(uuid="a", name="pay")]).endswith("only in part: pay.")


@pytest.mark.parametrize(
    ("wanted", "names"),
    [({}, "mail, posts"), ({"apps": ("shop",)}, "mail"), ({"queues": ("posts",)}, "posts")],
)
def test_the_filled_queues_that_a_filter_covers_are_named(wanted, names):
    assert note_on_waiting(TaskFilter(**wanted), QUEUES).endswith(f"wait in queues: {names}.")


def test_empty_queues_get_no_note():
    assert note_on_waiting(TaskFilter(queues=("empty",)), QUEUES) is None
