"""A search costs what it returns, and a hint leaves out no task that its caller keeps."""

import random
import sqlite3
from contextlib import closing
from uuid import UUID

import pytest

from cyme.values import replace
from cyme.watching.history import connections, hints, search
from cyme.watching.listing.filters import TaskCount, TaskFilter
from cyme.watching.listing.hints import Hint
from tests.watching.history.tasks import NOW, task, writer

FAILED = TaskFilter(states=("FAILURE",))


@pytest.fixture
def steps(monkeypatch):
    """Return a function that returns about how many steps SQLite makes for some work."""
    taken = []
    monkeypatch.setattr(search, "NEWEST_ROWS", 5)

    def count_steps(db, _deadline):
        db.set_progress_handler(lambda: taken.append(1), 10)

    monkeypatch.setattr(connections, "limit_time", count_steps)
    monkeypatch.setattr(search, "limit_time", count_steps)

    def count(work, *arguments):
        taken.clear()
        work(*arguments)
        return 10 * len(taken)

    return count


def written(folder, tasks):
    folder.mkdir(exist_ok=True)
    with closing(writer(folder)) as history:
        history.write(tasks, NOW + 5_000)
    return history.path


def found(path, wanted, limit=1_000):
    return [each.uuid for each in search.search(path, wanted, limit, 60.0).tasks]


def test_the_labels_of_successes_cost_a_search_for_failures_nothing(tmp_path, steps):
    def cost(names):
        failures = [task(number, state="FAILURE") for number in range(5)]
        successes = [task(5 + number, name=f"job{number}") for number in range(names)]
        return steps(found, written(tmp_path / str(names), failures + successes), FAILED, 10)

    assert cost(1_000) < 2 * cost(10)


def test_a_word_that_all_tasks_have_finds_failures_without_reading_the_successes(tmp_path, steps):
    failures = [task(number, state="FAILURE", args="('parcel',)") for number in range(5)]
    successes = [task(5 + number, args="('parcel',)") for number in range(2_000)]
    path = written(tmp_path, failures + successes)
    wanted = TaskFilter(states=("FAILURE",), text="parcel", in_arguments=True)
    assert found(path, wanted) == [each.uuid for each in reversed(failures)]
    reads_each_row = replace(wanted, names=("shop.add",))
    assert steps(found, path, wanted) < 0.55 * steps(found, path, reads_each_row)


@pytest.mark.parametrize(("count", "start"), [(2, NOW + 1), (3, NOW), (4, 0.0)])
def test_the_newest_tasks_have_a_start_only_if_there_are_enough(tmp_path, count, start):
    path = written(tmp_path, [task(number) for number in range(3)])
    assert search.start_of_newest(path, TaskFilter(), count, 60.0) == start


def test_a_page_costs_no_more_if_many_older_tasks_match(tmp_path, steps):
    def cost(count):
        failures = [task(n, name=f"job{n % 3}", state="FAILURE") for n in range(count)]
        successes = [task(count + number) for number in range(20)]
        return steps(found, written(tmp_path / str(count), failures + successes), FAILED, 10)

    assert cost(1_000) < 2 * cost(50)


def test_a_page_of_failures_costs_no_more_if_they_have_many_names(tmp_path, steps):
    def cost(count):
        failures = [task(2 * n, name=f"job{n}", state="FAILURE") for n in range(count)]
        successes = [task(2 * number + 1) for number in range(count)]
        return steps(found, written(tmp_path / str(count), failures + successes), FAILED, 5)

    assert cost(500) < 2 * cost(20)


def test_the_failures_that_an_earlier_cyme_has_written_are_found(tmp_path):
    tasks = [task(0, state="FAILURE"), task(1), task(2, state="FAILURE")]
    path = written(tmp_path, tasks)
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("UPDATE tasks SET is_success = NULL")
    assert found(path, FAILED) == [tasks[2].uuid, tasks[0].uuid]


def test_a_count_by_a_text_stops_at_its_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(search, "TEXTS_COUNTED_MAX", 2)
    path = written(tmp_path, [task(number) for number in range(3)])
    counts = search.counts(path, [TaskFilter(text="shop"), TaskFilter()], (), 60.0)
    assert counts == [TaskCount(2, is_exact=False), TaskCount(3)]


def test_a_count_that_runs_out_of_time_spares_the_others(tmp_path, monkeypatch):
    path = written(tmp_path, [task(0), task(1, state="FAILURE")])
    began = []

    def limit_time(db, _deadline):
        db.set_trace_callback(began.append)
        db.set_progress_handler(lambda: sum("count(*)" in each for each in began) > 1, 1)

    monkeypatch.setattr(search, "limit_time", limit_time)
    counts = search.counts(path, [TaskFilter(states=("SUCCESS",)), FAILED], (), 60.0)
    assert counts == [TaskCount(0, is_exact=False), TaskCount(1)]


def test_a_common_text_is_counted_among_the_tasks_of_a_rare_state(tmp_path, steps):
    wanted = TaskFilter(states=("FAILURE",), text="köln", in_arguments=True, is_wide=True)

    def cost(count):
        cities = ("'Köln'", "'KÖLN'", "'Bonn'")
        failures = [task(n, state="FAILURE", args=city) for n, city in enumerate(cities)]
        successes = [task(3 + number, args="'Köln'") for number in range(count)]
        path = written(tmp_path / str(count), failures + successes)
        assert search.counts(path, [wanted], (), 60.0) == [TaskCount(2)]
        return steps(search.counts, path, [wanted], (), 60.0)

    assert cost(1_000) < 2 * cost(10)


def test_a_brief_task_lacks_only_its_values(tmp_path):
    path = written(tmp_path, [task(1, args="(1,)", kwargs="{}", result="2", group="g")])
    (brief,) = search.search(path, TaskFilter(is_brief=True), 1, 60.0).tasks
    assert brief == task(1, group="g")


def test_a_pattern_finds_each_text_that_has_a_part_in_any_case():
    chance = random.Random(1)
    letters = "asSkKfit%_ß\u017f\u212a\ufb01\ufb03\ufb06\u0130\u1e9aöÖ\u03a3\u03c2東7"
    with closing(sqlite3.connect(":memory:")) as db:
        for _ in range(300):
            whole = "".join(chance.choices(letters, k=5))
            start = chance.randrange(3)
            pattern = hints.like_folded(whole.casefold()[start : start + chance.randint(1, 4)])
            assert db.execute("SELECT ? LIKE ?", (whole, pattern)).fetchone() == (1,), whole


@pytest.mark.parametrize("states", [None, ("FAILURE",)])
@pytest.mark.parametrize("text", ["strasse 7", "shop.bill", "00-4000-8000-000000000002", "der-9"])
def test_a_hint_leaves_out_the_tasks_without_its_texts(tmp_path, states, text):
    tasks = {
        "strasse 7": task(0, state="FAILURE", kwargs="{'at': 'Straße 7'}"),
        "shop.bill": task(1, state="FAILURE", name="shop.Bill"),
        "00-4000-8000-000000000002": task(2, state="FAILURE"),
        "der-9": task(3, state="FAILURE", uuid="ORDER-9"),
    }
    path = written(tmp_path, list(tasks.values()))
    wanted = TaskFilter(states=states, hint=Hint(texts=("nowhere", text)))
    assert found(path, wanted) == [tasks[text].uuid]


@pytest.mark.parametrize("sign", ["", "-"])
@pytest.mark.parametrize("field", ["name", "state", "received", "started"])
def test_a_hint_leaves_only_the_first_tasks_of_its_order(tmp_path, field, sign):
    chance = random.Random(2)
    tasks = [
        task(
            number,
            uuid=chance.choice([str(UUID(int=chance.getrandbits(128))), f"b-{number}"]),
            name=chance.choice(["a", "B", "Ä", "ä", "ßa", "ssb", ""]),
            state=chance.choice(["SUCCESS", "FAILURE", "STARTED"]),
            own_state=chance.choice([None, "ALMOST"]),
            received_at=chance.choice([None, NOW - 1, NOW + number - 2]),
            started_at=chance.choice([None, NOW + number - 1]),
        )
        for number in range(60)
    ]
    value_of = {
        "name": lambda it: it.name.casefold(),
        "state": lambda it: (it.state == "STARTED" and it.own_state) or it.state,
        "received": lambda it: it.received_at or 0,
        "started": lambda it: it.started_at or 0,
    }[field]
    in_order = sorted(tasks[10:], key=lambda it: (value_of(it), it.uuid), reverse=bool(sign))
    wanted = TaskFilter(since=NOW + 10, hint=Hint(sort_by=sign + field, count=9))
    assert set(found(written(tmp_path, tasks), wanted)) == {each.uuid for each in in_order[:9]}
