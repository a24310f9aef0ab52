from itertools import chain

import pytest

from cyme.watching.history import history as keeping
from cyme.watching.listing import merging
from cyme.watching.listing.filters import CURED, TaskFilter
from cyme.watching.listing.hints import Hint
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.tasks.failure_groups import failure_id
from tests.controller.house import BROKER
from tests.controller.town import Town
from tests.doubles import spy
from tests.support import WALL_S
from tests.watching.collecting.collecting import collector, judged, leave, task_event
from tests.watching.history.tasks import task, writer


@pytest.fixture
def town(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 60.0)  # a test writes itself

    def history(branch):
        (tmp_path / branch).mkdir()
        return writer(tmp_path / branch)

    town = Town(3, history)
    town["b1"].declare("q")
    for house in town.houses.values():
        house.service.telemetry.history.start()
    with judged(town):
        yield town


def hear(town, *numbers, **more):
    """Have whoever collects hear of tasks, and write them down."""
    listening, _ = collector(town)
    for number in numbers:
        listening.listeners.deliver(
            BROKER,
            task_event("received", f"u{number}", number, name="add", queue="q"),
            task_event("succeeded", f"u{number}", number + 0.5, runtime_s=0.5, **more),
        )
    listening.service.telemetry.history.write()
    return listening


def hand_over(town):
    """Let another branch collect, and forget what the one before remembered in memory."""
    first, _ = collector(town)
    leave(town, first)
    first.service.telemetry.collecting._collected.clear()
    for house in town.houses.values():
        house.service.telemetry.collecting._seen_collecting.clear()
    return first


def pages(house, **wanted):
    """Return the ids on each page of a list."""
    found, cursor = [], None
    while not found or cursor is not None:
        page = house.service.task_reports.page(TaskFilter(cursor=cursor, **wanted))
        found.append([task.uuid for task in page.tasks])
        cursor = page.cursor
    return found


def test_what_several_collectors_wrote_is_one_list_page_by_page(town):
    hear(town, 0, 2, 4, 6)
    hand_over(town)
    hear(town, 1, 3, 5)
    for house in town.houses.values():
        assert pages(house, limit=3) == [["u6", "u5", "u4"], ["u3", "u2", "u1"], ["u0"]]
        assert pages(house, since=WALL_S + 2, until=WALL_S + 5) == [["u4", "u3", "u2"]]
        assert house.service.task_reports.find("u0").name == "add"


def test_a_task_that_ended_after_another_branch_took_over_runs_no_more(town):
    listening, _ = collector(town)
    listening.listeners.deliver(
        BROKER, *(task_event("started", uuid, name="add") for uuid in ("u1", "u2"))
    )
    listening.service.telemetry.history.write(whole=True)
    hand_over(town)
    listening, _ = collector(town)
    listening.listeners.deliver(BROKER, task_event("succeeded", "u1", 1))
    for house in town.houses.values():
        assert pages(house, states=("STARTED",)) == [["u2"]]
        assert pages(house, names=("add",)) == [["u1", "u2"]]
        assert list(chain(*pages(house, limit=1))) == ["u1", "u2"]


def test_all_that_is_wanted_can_be_selected(town, monkeypatch):
    monkeypatch.setattr("cyme.watching.tasks.use_cases.FOUND_AT_A_TIME", 4)
    hear(town, *range(10))

    def selected(wanted):
        return (each.uuid for each in town["b2"].service.task_reports.matching(wanted))

    latest = [f"u{number}" for number in range(9, -1, -1)]
    assert list(selected(TaskFilter(names=("add",), limit=50))) == latest
    assert list(selected(TaskFilter(limit=6))) == latest[:6]
    assert list(selected(TaskFilter(names=("other",)))) == []


def test_tasks_that_are_too_many_for_one_answer_come_in_several(town, monkeypatch):
    monkeypatch.setattr(merging, "BYTES_MAX", 1_000)
    hear(town, *range(20))
    found = pages(town["b2"], limit=15)
    assert list(chain(*found)) == [f"u{number}" for number in range(19, -1, -1)]
    assert len(found) > 2


def test_what_was_heard_since_it_was_written_counts(town):
    listening = hear(town, *range(9))
    for number in range(3, 9):
        event = task_event("received", f"u{number}", 20 + number, retries=1)
        listening.listeners.deliver(BROKER, event)
    for house in town.houses.values():
        assert list(chain(*pages(house, limit=2, states=("SUCCESS",)))) == ["u2", "u1", "u0"]
        latest = house.service.task_reports.recent(TaskFilter(limit=1))
        assert [(task.uuid, task.state, task.retries) for task in latest] == [("u8", "RECEIVED", 1)]


def test_a_search_through_much_that_is_out_of_date_ends_in_time(town, monkeypatch):
    listening = hear(town, *range(9))
    listening.listeners.deliver(
        BROKER, *(task_event("received", f"u{each}", 20) for each in range(9))
    )
    telemetry, asked = listening.service.telemetry, []
    search = telemetry.queries.search

    def search_slowly(wanted, limit, *, timeout_s):
        asked.append(timeout_s)
        listening.clock.advance(1.0)
        return search(wanted, limit, timeout_s=timeout_s)

    monkeypatch.setattr(telemetry.queries, "search", search_slowly)
    assert telemetry.known.search(TaskFilter(states=("SUCCESS",)), 1, timeout_s=3.0).is_late
    assert asked == [3.0, 2.0, 1.0]


@pytest.mark.parametrize("is_written", [True, False], ids=["written", "not yet written"])
def test_a_failed_task_that_is_sent_again_waits_until_a_worker_takes_it(town, is_written):
    listening, other = collector(town)
    reports, history = other.service.task_reports, listening.service.telemetry.history
    listening.listeners.deliver(
        BROKER, task_event("received", "a", 100), task_event("failed", "a", 200.0)
    )
    if is_written:
        history.write()

    def set_resent(at):
        for ledger in listening.service.telemetry.collecting.ledgers().values():
            ledger.recents.set_resent("a", at)

    def states():
        listed = (pages(other, states=(each,)) for each in ("FAILURE", "PENDING"))
        return reports.find("a").state, *listed

    assert states() == ("FAILURE", [["a"]], [[]])
    set_resent(WALL_S + 300.0)
    assert states() == ("PENDING", [[]], [["a"]])
    assert pages(other, since=WALL_S + 250.0) == [["a"]]
    assert pages(other, until=WALL_S + 250.0) == [[]]
    history.write()
    set_resent(None)  # no queue has taken it
    assert states() == ("FAILURE", [["a"]], [[]])


def test_a_task_is_shown_with_those_around_it(town):
    listening, other = collector(town)
    for uuid, more in {"r": {}, "a": {"parent": "r"}, "b": {"parent": "r"}}.items():
        root = "r" if more else ""
        event = task_event("received", uuid, ord(uuid), name="add", root=root, **more)
        listening.listeners.deliver(BROKER, event)
    failed = task_event("failed", "a", 200.0004, exception="E()", traceback="  in f")
    listening.listeners.deliver(BROKER, failed)
    listening.service.telemetry.history.write()
    reports = other.service.task_reports
    assert reports.find("a").traceback == "  in f"
    relatives = other.service.workflows.relatives(reports.find("r"))
    assert [task.uuid for task in relatives.children] == ["a", "b"]
    siblings = other.service.workflows.relatives(reports.find("b")).siblings
    assert (siblings.total, siblings.failed) == (2, 1)


def test_every_branch_finds_and_counts_a_cured_task_with_its_error(town):
    listening = hear(town, 1)
    listening.listeners.deliver(
        BROKER,
        task_event("received", "c", 2, name="add", queue="q"),
        task_event("retried", "c", 3, exception="DoesNotExist()"),
        task_event("received", "c", 4, name="add", queue="q", retries=1),
        task_event("succeeded", "c", 5, runtime_s=0.5),
    )
    listening.service.telemetry.history.write()
    wanted = TaskFilter(states=(CURED,), text="DoesNot")
    for house in town:
        reports = house.service.task_reports
        (task,) = reports.recent(wanted)
        assert (task.uuid, task.state, task.exception) == ("c", "SUCCESS", "DoesNotExist()")
        assert reports.count(wanted).count == 1


def test_a_sort_and_a_hidden_name_cover_the_tasks_of_all_collectors(town):
    def ran(uuid, seconds, name="add"):
        listening, _ = collector(town)
        received = task_event("received", uuid, name=name)
        listening.listeners.deliver(
            BROKER, received, task_event("succeeded", uuid, 1, runtime_s=seconds)
        )
        return listening.service.telemetry.history

    ran("slowest", 9.0, "noisy")
    ran("slow", 5.0).write()
    hand_over(town)
    ran("quick", 1.0).write()
    ran("unwritten", 7.0)
    slowest = TaskOrder(by_runtime=True, is_descending=True, now=WALL_S)
    for house in town.houses.values():
        wanted = TaskFilter(limit=2, hidden=("noisy",))
        found = house.service.task_sorting.first(wanted, slowest)
        assert [each.uuid for each in found] == ["unwritten", "slow"]
        assert house.service.task_reports.count(wanted).count == 3


def test_only_the_members_of_a_group_of_failures_are_read_with_their_values(town):
    listening, _ = collector(town)
    failures = [task(n, state="FAILURE", exception=f"E{n}()", args=f"({n},)") for n in range(3)]
    listening.service.telemetry.history.writer.write(failures, WALL_S)
    reports = listening.service.task_reports
    page = spy(reports, "page")
    assert list(reports.matching(TaskFilter(failure=failure_id(failures[1])))) == [failures[1]]
    assert all(call.args[0].is_brief for call in page.call_args_list)


def test_a_long_selection_takes_few_searches(town, monkeypatch):
    monkeypatch.setattr("cyme.watching.tasks.use_cases.FOUND_AT_A_TIME", 2)
    hear(town, *range(40))
    reports = town["b2"].service.task_reports
    page = spy(reports, "page")
    assert len(list(reports.matching(TaskFilter(limit=100)))) == 40
    assert page.call_count <= 4


def test_an_outdated_row_takes_no_place_among_the_first_of_a_hint(town):
    listening, _ = collector(town)
    listening.listeners.deliver(BROKER, task_event("received", "u0", name="add"))
    listening.listeners.deliver(BROKER, task_event("started", "u1", name="add"))
    listening.service.telemetry.history.write(whole=True)
    listening.listeners.deliver(BROKER, task_event("succeeded", "u0", 1))
    wanted = TaskFilter(hint=Hint(sort_by="state", count=1))
    assert "u1" in [each.uuid for each in listening.service.task_reports.matching(wanted)]
