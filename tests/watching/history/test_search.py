import random
from uuid import UUID

import pytest

from cyme.values import replace
from cyme.watching.history import search
from cyme.watching.listing.filters import (
    NOWHERE,
    TaskCount,
    TaskFilter,
    WorkerLocation,
    by_state,
    matcher,
)
from cyme.watching.listing.positions import position_of
from tests.watching.history.tasks import NOW, task, writer

LOCATIONS = {
    f"w{n}@b1": WorkerLocation(instance=f"w{n}", app="shop", branch="b1") for n in range(4)
}


def found(path, limit=50, **wanted):
    return search.search(path / "tasks.sqlite", TaskFilter(**wanted), limit, 5.0).tasks


def test_a_task_is_found_as_it_was_written(tmp_path):
    failed = task(
        1,
        state="FAILURE",
        runtime_s=None,
        exception="ValueError('x')",
        traceback='  File "a.py", line 1, in f',
        retries=2,
        sent_at=NOW - 3.5,
        root="00000000-0000-4000-8000-0000000000ff",
        parent="not a uuid",
        args="(1,)",
        kwargs="{}",
        is_broadcast=True,
    )
    writer(tmp_path).write([failed, task(2, uuid="ABC", queue=None, app=None, instance=None)], NOW)
    known = search.find(tmp_path / "tasks.sqlite", [failed.uuid, "ABC", "abc"], 5.0)
    known.sort(key=lambda each: each.at)
    assert (known[0], known[1].queue, len(known)) == (replace(failed, place="a.py:1 in f"), None, 2)
    (listed,) = found(tmp_path, states=("FAILURE",))
    assert (listed.exception, listed.args, listed.traceback) == ("ValueError('x')", "(1,)", None)


@pytest.mark.parametrize("newest", [5_000, 7])
def test_any_filter_finds_what_the_same_filter_finds_in_memory(tmp_path, monkeypatch, newest):
    monkeypatch.setattr(search, "NEWEST_ROWS", newest)
    monkeypatch.setattr(search, "NEWEST_READ", newest)
    chance = random.Random(newest)
    tasks = [
        task(
            number,
            name=chance.choice(["shop.add", "shop.Mail", "shop.rare%"]),
            queue=chance.choice(["orders", "mail", None]),
            worker=(node := chance.choice(list(LOCATIONS))),
            instance=LOCATIONS[node].instance,
            state=chance.choice(["SUCCESS", "SUCCESS", "FAILURE"]),
            release=chance.choice([None, "1.4", "abc7"]),
            exception=chance.choice([None, "KeyError('abc')", "OSError(1)", "mail_box"]),
            url=chance.choice([None, "http://host/abc"]),
            group=chance.choice([None, "g1", "g2"]),
            root=chance.choice([None, task(0).uuid]),
        )
        for number in range(200)
    ]
    chance.shuffle(tasks)
    writer(tmp_path).write(tasks, NOW + 200)
    values = {
        "names": [("shop.add",), ("shop.rare%", "shop.Mail"), ("none",)],
        "queues": [("orders",), ("mail", "orders")],
        "states": [("FAILURE",), ("SUCCESS", "FAILURE"), ("RETRY",)],
        "workers": [("w1@b1",)],
        "instances": [("w2", "w3")],
        "apps": [("shop",), ("other",)],
        "releases": [("1.4",), ("abc7", "none")],
        "text": ["ABC", "mail", "%", "mail_box", "Keyerror", tasks[0].uuid, "nowhere"],
        "group": ["g1"],
        "root": [task(0).uuid],
        "since": [NOW + 50],
        "until": [NOW + 150.5],
        "cursor": [position_of(tasks[1].at, tasks[1].uuid)],
    }
    for _ in range(60):
        names = chance.sample(list(values), chance.randint(0, 4))
        wanted = {name: chance.choice(values[name]) for name in names}
        limit = chance.choice([1, 5, 1000])
        matches = matcher(TaskFilter(**wanted), lambda node: LOCATIONS.get(node, NOWHERE))
        expected = sorted(filter(matches, tasks), key=lambda each: -each.at)
        assert [each.uuid for each in found(tmp_path, limit, **wanted)] == [
            each.uuid for each in expected[:limit]
        ], wanted
        counted = search.counts(tmp_path / "tasks.sqlite", [TaskFilter(**wanted)], (), 5.0)[0]
        assert counted.count == len(expected), wanted


def test_a_workflow_is_found_by_its_root(tmp_path):
    root = task(1)
    others = [task(number, root=root.uuid, parent=root.uuid) for number in (2, 3)]
    writer(tmp_path).write([root, *others, task(4)], NOW)
    assert found(tmp_path, root=root.uuid) == [*others[::-1], root]


def test_the_members_of_a_group_are_found(tmp_path):
    ids = str(UUID(int=1, version=4)), "of-my-own"
    tasks = [task(number, group=ids[number % 2] if number < 6 else None) for number in range(9)]
    writer(tmp_path).write(tasks, NOW)
    for number, group in enumerate(ids):
        assert found(tmp_path, 9, group=group) == tasks[number:6:2][::-1]


def orders(path):
    tasks = [task(number, args=f"({4_700 + number},)") for number in range(600)]
    tasks += [
        task(
            700,
            name="shop.mail",
            kwargs="{'order': 'A-4711', 'to': 'J\N{LATIN SMALL LETTER O WITH DIAERESIS}rg'}",
        ),
        task(701, args="(14711, 47110)"),
        task(702, state="FAILURE", exception="KeyError(4711)", args="(4711,)"),
    ]
    writer(path).write(tasks, NOW)


def test_a_task_is_found_by_an_argument_only_on_request(tmp_path):
    orders(tmp_path)

    def numbers(text, limit=50, **wanted):
        return [each.at - NOW for each in found(tmp_path, limit, text=text, **wanted)]

    assert numbers("4711") == [702]
    assert numbers("4711", in_arguments=True) == [702, 700, 11]
    assert numbers("4711", 2, in_arguments=True) == [702, 700]
    assert numbers("4711", in_arguments=True, names=("shop.add",), until=NOW + 702) == [11]
    assert numbers("J\N{LATIN CAPITAL LETTER O WITH DIAERESIS}RG", in_arguments=True) == [700]
    assert numbers("47%", in_arguments=True) == []
    assert numbers("4711", in_arguments=True, root=task(11).uuid) == [11]


def test_tasks_are_counted_up_to_a_limit(tmp_path, monkeypatch):
    orders(tmp_path)

    def count(left_out=(), **wanted):
        return search.counts(tmp_path / "tasks.sqlite", [TaskFilter(**wanted)], left_out, 5.0)[0]

    assert count() == TaskCount(603)
    assert count(text="4711", in_arguments=True) == TaskCount(3)
    assert count([task(1).uuid, task(702).uuid, "other"], states=("SUCCESS",)) == TaskCount(601)
    monkeypatch.setattr(search, "COUNTED_MAX", 100)
    assert count() == TaskCount(100, is_exact=False)


def test_a_task_is_scheduled_until_its_eta(tmp_path):
    history, waiting = writer(tmp_path), {"state": "RECEIVED", "started_at": None, "ended_at": None}
    tasks = [task(1, due_at=NOW + 60, **waiting), task(2, due_at=NOW + 9, **waiting)]
    history.write([*tasks, task(3, **waiting), task(4, due_at=NOW + 60, state="REVOKED")], NOW)
    filters = by_state(TaskFilter(), NOW + 10)
    counts = search.counts(history.path, list(filters.values()), [task(3).uuid], 5.0)
    found = {state: it.count for state, it in zip(filters, counts, strict=True) if it.count}
    assert found == {"RECEIVED": 2, "SCHEDULED": 1, "REVOKED": 1}
    assert search.search(history.path, filters["SCHEDULED"], 10, 5.0).tasks == tasks[:1]


@pytest.mark.parametrize(
    ("wanted", "numbers"),
    [
        ({"names": ("shop.add",)}, [2, 1]),
        ({"names": ("add for ann",)}, [1]),
        ({"names": ("add for ann", "shop.mail")}, [3, 1]),
        ({"names": ("add for ann",), "states": ("FAILURE",)}, []),
        ({"text": "for Ann"}, [1]),
        ({"text": "for Ann", "in_arguments": True}, [1]),
    ],
)
def test_a_task_is_found_by_its_shadow_name_too(tmp_path, wanted, numbers):
    tasks = [task(1, shadow="add for ann"), task(2), task(3, name="shop.mail")]
    writer(tmp_path).write(tasks, NOW)
    assert found(tmp_path, **wanted) == [tasks[number - 1] for number in numbers]
    counts = search.counts(tmp_path / "tasks.sqlite", [TaskFilter(**wanted)], [], 5.0)
    assert counts == [TaskCount(len(numbers))]
