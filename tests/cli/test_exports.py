"""An export has all rows, or says how many it lacks and exits with 8."""

import json

import pytest

from cyme.cli.commands import get
from cyme.cli.exits import Exit
from cyme.client import Client, task_methods
from cyme.client.errors import Unavailable
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.peers.late_branches import late_branches
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.merging import Matches
from tests.client.cluster import transport
from tests.support import WALL_S

IDS = [f"t{number}" for number in reversed(range(6))]


@pytest.fixture(autouse=True)
def history(branch, url, monkeypatch):
    """Six running tasks, in pages of two."""
    monkeypatch.setattr(task_methods, "TASKS_IN_A_PAGE_MAX", 2)
    monkeypatch.setattr("cyme.watching.tasks.use_cases.FOUND_AT_A_TIME", 2)
    branch.client.put("/foo/instances/w1/?branch=branch1")
    for age_s, uuid in enumerate(IDS, start=1):
        hear(branch, TaskEventKind.STARTED, uuid, WALL_S - age_s)


def hear(branch, kind, uuid, at):
    branch.send_task_events("foo", TaskEvent(kind, uuid, "w1@branch1", at, name="shop.add"))


@pytest.fixture
def slow_pages(branch, monkeypatch):
    """Return a function that makes the history too slow for some requests of later pages."""
    known = branch.service.telemetry.known
    search = known.search

    def slow_down(times):
        left = iter(range(times))

        def slowly(wanted, limit, *, timeout_s):
            if wanted.cursor is not None and next(left, None) is not None:
                return Matches([], is_late=True)
            return search(wanted, limit, timeout_s=timeout_s)

        monkeypatch.setattr(known, "search", slowly)

    return slow_down


def ids_in(ran):
    return [json.loads(line)["uuid"] for line in ran.out.splitlines()]


def test_a_slow_page_is_asked_for_again(cli, slow_pages):
    slow_pages(2)
    ran = cli("get tasks -o jsonl")
    assert ids_in(ran) == IDS
    assert "did not answer" not in ran.err


def test_a_page_that_stays_slow_makes_the_export_a_part(cli, slow_pages):
    slow_pages(99)
    ran = cli("get tasks -o jsonl", code=Exit.PARTLY)
    assert ids_in(ran) == IDS[:2]
    assert "The export lacks 4 tasks." in ran.err
    cli("get tasks --limit 6 -o json", code=Exit.PARTLY)


def test_a_program_gets_no_part_of_a_list_unless_it_asks_for_that(branch, slow_pages):
    slow_pages(99)
    with pytest.raises(Unavailable, match="branch1 did not answer"):
        Client(transport=transport(branch)).all_tasks(limit=6)
    lacking = []
    tasks = Client(transport=transport(branch), on_partial=lacking.extend).all_tasks(limit=6)
    assert (len(tasks), lacking) == (2, ["branch1"])


def test_an_export_beyond_its_bound_counts_the_rest(cli, monkeypatch):
    monkeypatch.setattr(get, "_EXPORTED_MAX", 4)
    assert "The export lacks 2 tasks." in cli("get tasks -o csv", code=Exit.PARTLY).err
    assert ids_in(cli("get tasks -o jsonl --limit 4")) == IDS[:4]


def test_a_task_that_ends_between_two_pages_is_exported_once(cli, branch, monkeypatch):
    known = branch.service.telemetry.known
    search = known.search

    def after_an_end(wanted, limit, *, timeout_s):
        if wanted.cursor is not None:
            hear(branch, TaskEventKind.SUCCEEDED, "t0", WALL_S)
        return search(wanted, limit, timeout_s=timeout_s)

    monkeypatch.setattr(known, "search", after_an_end)
    assert ids_in(cli("get tasks -o jsonl")) == ["t0", *IDS[:-1]]


@pytest.mark.parametrize(("times", "count", "lacks"), [(1, 6, set()), (99, 2, {"branch1"})])
def test_an_action_asks_again_for_a_slow_page_too(branch, slow_pages, times, count, lacks):
    slow_pages(times)
    with late_branches() as late:
        tasks = list(branch.service.task_reports.matching(TaskFilter(limit=9)))
    assert (len(tasks), late) == (count, lacks)
