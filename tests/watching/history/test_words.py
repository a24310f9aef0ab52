"""The index of words changes no result of a search, whoever wrote the file."""

import random
import sqlite3
from contextlib import closing

import pytest
from celery.utils.saferepr import saferepr
from hypothesis import given
from hypothesis import strategies as st

from cyme.values import replace
from cyme.watching.history import search, words
from cyme.watching.listing.filters import NOWHERE, TaskCount, TaskFilter, matcher
from cyme.watching.listing.positions import position_of
from cyme.watching.values.matching import folded
from tests.watching.history.tasks import NOW, task, writer

VALUES = [
    *("4711", "471", "A4711", "47110", "ann", "joanna", "ann@example.com", "a*b", "[x]", "100%"),
    *('say "OR"', "near", "J\xf6rg", "\u039f\u0394\u039f\u03a3", "\u5c71\u7530\u4e2d\u6751", "a_b"),
]
VALUES += ["joann@example.com", "ann@example.com.au", "o'neil"]
VALUES += [4711.5, "5d0e8b3a-62cf-4711-a0b8-3f9c2e7d5a60", "HTTP 503", {"order": 4711}, [[[471]]]]
SEARCHED = [
    *(each for each in VALUES if isinstance(each, str)),
    *("order=4711", "order=471", "HTTP 5", "4711.5", "42"),
    "'ann'",
    "nn@exam",
    "J\xd6RG",
    "\u7530\u4e2d",
    "\u03a3",
    "%",
    "*",
    '"',
    "1', '",
]
FILTERS = [
    {},
    {"states": ("FAILURE",), "until": NOW + 200},
    {"in_arguments": False},
    {"in_arguments": False, "is_wide": True},
    {"is_wide": True},
]


def order(number, **more):
    return task(number, args=f"({470_000 + number}, 'customer-{number % 7}')", **more)


def found(history, text, limit=50, **more):
    wanted = TaskFilter(text=text, in_arguments=True, **more)
    return search.search(history.path, wanted, limit, 30.0).tasks


def rows(history, query):
    with closing(sqlite3.connect(history.path)) as db, db:
        return db.execute(query).fetchall()


def unindexed(history):
    return rows(history, f"SELECT count(*) FROM tasks WHERE {words.UNINDEXED}")[0][0]


def any_task(chance, number):
    def text():
        return chance.choice([None, saferepr(tuple(chance.sample(VALUES, 2)), maxlevels=9)])

    state = chance.choice(["SUCCESS", "FAILURE"])
    texts = {name: text() for name in ("args", "kwargs", "result", "exception")}
    return task(number, state=state, **texts)


@pytest.mark.parametrize("has_fts5", [True, False])
def test_the_file_finds_what_memory_finds(tmp_path, monkeypatch, has_fts5):
    monkeypatch.setattr(words, "has_fts5", lambda: has_fts5)
    monkeypatch.setattr(words, "LONGER_WORDS_MAX", 2)
    monkeypatch.setattr(search, "SCANNED_AT_ONCE", 40)
    chance, history, latest = random.Random(1), writer(tmp_path, kept_s=3_000), {}
    for _ in range(12):  # out of order, and rows that replace others
        tasks = [any_task(chance, number) for number in chance.sample(range(300), 40)]
        history.write(tasks, NOW)
        latest |= {each.uuid: each for each in tasks}
    assert (len(rows(history, "SELECT * FROM word_parts")) > 1) is has_fts5
    for text in SEARCHED:
        for more in FILTERS:
            wanted = replace(TaskFilter(text=text, in_arguments=True), **more)
            matches = matcher(wanted, lambda _: NOWHERE)
            # Only memory finds a task by a part of its id.
            expected = [it for it in latest.values() if matches(replace(it, uuid="x"))]
            expected = [it.uuid for it in sorted(expected, key=lambda it: -it.at)]
            for limit in (3, 500):
                listed = search.search(history.path, wanted, limit, 30.0).tasks
                assert [it.uuid for it in listed] == expected[:limit], wanted
            assert search.counts(history.path, [wanted], (), 30.0) == [TaskCount(len(expected))]
    assert rows(history, "PRAGMA integrity_check") == [("ok",)]


def test_a_list_without_arguments_finds_any_part_of_an_exception(tmp_path):
    history = writer(tmp_path)
    history.write([task(1, exception="HTTPError(503)"), task(2, args="(50,)")], NOW)
    listed = search.search(history.path, TaskFilter(text="50", is_wide=True), 10, 30.0).tasks
    assert [each.exception for each in listed] == ["HTTPError(503)"]


@pytest.mark.parametrize("in_arguments", [False, True])
@pytest.mark.parametrize(
    "field", ["exception", "url", "name", "shadow", "queue", "worker", "release", "uuid"]
)
def test_an_action_takes_a_number_only_if_it_is_whole(tmp_path, field, in_arguments):
    whole = replace(task(1), **{field: "order-470"})
    longer = replace(task(2), **{field: "order-4701"})
    history = writer(tmp_path)
    history.write([whole, longer], NOW)
    by_number = [] if field in {"worker", "release", "uuid"} else [whole.uuid]
    for text, expected in (("470", by_number), ("order-470", [whole.uuid])):
        wanted = TaskFilter(text=text, in_arguments=in_arguments)
        in_memory = filter(matcher(wanted, lambda _: NOWHERE), [whole, longer])
        in_file = search.search(history.path, wanted, 10, 30.0).tasks
        assert [it.uuid for it in in_memory] == [it.uuid for it in in_file] == expected


def test_a_number_is_not_found_in_a_longer_one_or_by_chance(tmp_path):
    own = task(1, args="(42,)")
    others = [
        task(2, exception="KeyError(1042)"),
        task(3, worker="w42@b1", release="ab42f"),
        task(0x42),
    ]
    history = writer(tmp_path)
    history.write([own, *others], NOW)
    assert found(history, "42") == [own]
    matches = matcher(TaskFilter(text="42", in_arguments=True), lambda _: NOWHERE)
    assert list(filter(matches, [own, *others])) == [own]


@pytest.mark.parametrize("newest", [400, 2])
@pytest.mark.parametrize(
    ("text", "more", "numbers"),
    [
        ("5D0E8B3A", {}, [2, 1]),
        ("5d0e8b3a\N{HORIZONTAL ELLIPSIS}", {"is_wide": True}, [2, 1]),
        ("5d0e8b3a-62c", {}, [1]),
        ("5d0e8b3a", {"in_arguments": False}, []),
        ("5d0e8b3a", {"in_arguments": False, "is_wide": True}, [2, 1]),
        ("5d0e8b3", {"is_wide": True}, []),
        ("order-47", {"is_wide": True}, [3]),
        ("order-47", {}, []),
    ],
)
def test_a_short_id_finds_its_tasks(tmp_path, monkeypatch, newest, text, more, numbers):
    monkeypatch.setattr(search, "NEWEST_READ", newest)
    ids = {
        1: "5d0e8b3a-62cf-4711-a0b8-3f9c2e7d5a60",
        2: "5d0e8b3a-ffff-4711-a0b8-3f9c2e7d5a60",
        3: "order-4711",
        4: "5d0e8b3b-0000-4711-a0b8-3f9c2e7d5a60",
    }
    history = writer(tmp_path)
    history.write([*(task(n, uuid=ids[n]) for n in ids), *map(task, range(5, 12))], NOW)
    wanted = replace(TaskFilter(text=text, in_arguments=True), **more)
    listed = search.search(history.path, wanted, 10, 30.0).tasks
    assert [each.uuid for each in listed] == [ids[each] for each in numbers]


def test_the_tasks_whose_arguments_have_gaps_are_found_by_an_index(tmp_path):
    cut = task(1, kwargs="{'a': [...]}")
    history = writer(tmp_path)
    history.write([cut, order(2), task(3, result="'...'")], NOW)
    assert search.search(history.path, TaskFilter(has_gap=True), 10, 30.0).tasks == [cut]
    query = f"SELECT position FROM tasks WHERE {words.WITH_GAP} AND position < 9 ORDER BY 1 DESC"
    assert "with_gap" in str(rows(history, f"EXPLAIN QUERY PLAN {query}"))


def test_pages_reach_every_match_although_each_has_its_own_exception(tmp_path):
    history = writer(tmp_path, bytes_max=4_000_000)
    tasks = [task(n, state="FAILURE", exception=f"NoStock({n})") for n in range(3_000)]
    history.write(tasks, NOW)
    listed, cursor = [], None
    while page := found(history, "nostock", 250, cursor=cursor):
        listed += page
        cursor = position_of(page[-1].at, page[-1].uuid)
    assert listed == tasks[::-1]


def as_earlier_release(history):
    history.close()
    with closing(sqlite3.connect(history.path)) as db:
        for part in words.parts(db):
            db.execute(f"DROP TABLE {part.table}")
        db.executescript(
            "DROP INDEX unindexed; DROP TABLE word_parts; DROP TABLE vocabulary;"
            "ALTER TABLE tasks DROP COLUMN result; ALTER TABLE tasks DROP COLUMN is_indexed;"
        )


def test_an_earlier_history_is_indexed_in_steps_and_searched_whole_meanwhile(tmp_path, monkeypatch):
    history = writer(tmp_path)
    history.write([order(number) for number in range(100)], NOW)
    as_earlier_release(history)
    monkeypatch.setattr(words, "CAUGHT_UP_MAX", 30)
    monkeypatch.setattr(words, "TASKS_AT_ONCE", 10)
    left = []
    while not left or history.is_behind:
        history.write([], NOW)
        left.append(unindexed(history))
        assert found(history, "470000") == [order(0)]
        assert len(found(history, "customer-3")) == 14
    assert left == [70, 40, 10, 0]


def test_a_row_that_an_earlier_release_adds_later_is_found(tmp_path):
    history = writer(tmp_path)
    history.write([order(1), order(3)], NOW)
    position = position_of(NOW + 2, "old")
    columns = "position, uuid, labels, args"
    rows(history, f"INSERT INTO tasks ({columns}) VALUES ({position}, 'old', 1, '(99,)')")
    assert [each.uuid for each in found(history, "99")] == ["old"]
    history.write([], NOW)
    assert (unindexed(history), [each.uuid for each in found(history, "99")]) == (0, ["old"])


def test_a_file_with_an_index_works_in_an_sqlite_without_fts5(tmp_path, monkeypatch):
    history = writer(tmp_path, kept_s=100)
    history.write([order(1)], NOW)
    history.close()
    with closing(sqlite3.connect(history.path)) as db, db:
        db.execute("PRAGMA writable_schema = ON")
        db.execute("UPDATE sqlite_master SET sql = replace(sql, 'USING fts5', 'USING absent')")
    monkeypatch.setattr(words, "has_fts5", lambda: False)
    history.write([order(90)], NOW + 90)
    assert found(history, "customer") == [order(90), order(1)]
    history.write([], NOW + 150)
    assert found(history, "customer") == [order(90)]
    assert rows(history, "SELECT * FROM words_1_data") == []


def test_the_words_of_expired_tasks_go(tmp_path):
    history = writer(tmp_path, kept_s=100)
    history.write([task(1, args="('ann',)")], NOW)
    history.write([task(90, args="('bob',)")], NOW + 90)
    history.write([], NOW + 150)
    assert rows(history, "SELECT word FROM vocabulary") == [("bob",)]
    assert rows(history, "SELECT name FROM sqlite_master WHERE name GLOB 'words_?'") == [
        ("words_2",)
    ]


def test_a_search_that_runs_out_of_time_keeps_its_finds(tmp_path, monkeypatch):
    monkeypatch.setattr(words, "has_fts5", lambda: False)
    history = writer(tmp_path)
    history.write([order(number) for number in range(2_000)], NOW)
    monkeypatch.setattr(search, "_TEXTS_PART", 0.0)
    monkeypatch.setattr(search, "SCANNED_AT_ONCE", 10)
    assert 0 < len(found(history, "customer-3", 500)) < 200


@given(
    st.lists(st.text(st.sampled_from("aZ09_ .\n-\xd6\u03a3\u03c2\u0130\u212a\u3001\u5c71\u0663")))
)
def test_the_terms_of_texts_are_those_that_a_search_looks_for(texts):
    terms, vocabulary = words.terms_of(texts)
    expected = [set(words._TERM.findall(folded(each))) for each in texts]
    assert [set(each.split()) for each in terms] == expected
    assert vocabulary == {it for each in expected for it in each if not words._is_number(it)}
