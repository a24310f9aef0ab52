"""What a list finds, and what a cancel or a retry takes."""

import pytest

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import NOWHERE, TaskFilter, matcher

ACTION, LIST = "action", "list"
ALL = {ACTION, LIST}
UUID = "5d0e8b3a-62cf-4711-a0b8-3f9c2e7d5a60"


def finders(text, **fields):
    task = TaskSnapshot(**{"uuid": "id"} | fields)
    filters = {
        ACTION: TaskFilter(text=text, in_arguments=True),
        LIST: TaskFilter(text=text, in_arguments=True, is_wide=True),
    }
    return {name for name, each in filters.items() if matcher(each, lambda _: NOWHERE)(task)}


@pytest.mark.parametrize(
    "value", [UUID, UUID.replace("-", ""), "c4711e0d" + UUID[8:], 4711.5, 0.4711]
)
@pytest.mark.parametrize("field", ["args", "result", "exception", "uuid", "release"])
def test_digits_inside_a_uuid_or_a_decimal_are_not_that_number(field, value):
    assert finders("4711", **{field: repr((value,))}) == set()


@pytest.mark.parametrize(
    ("text", "fields", "expected"),
    [
        ("4711", {"args": f"(4711, '{UUID}')"}, ALL),
        ("4711", {"args": "('invoice-4711.pdf',)"}, ALL),
        ("4711", {"args": "('1.2.4711',)"}, ALL),
        ("4711.5", {"args": "(4711.5,)"}, ALL),
        ("62cf-4711", {"args": repr((UUID,))}, ALL),
        ("4711", {"args": "({'a': {'b': Decimal(4711)}},)"}, ALL),
        ("4711", {"args": "({'a': {'b': {'order': 4711}}},)"}, ALL),
        ("4711", {"args": repr(("word " * 100, 4711))}, ALL),
        ("512", {"kwargs": "{'max_tokens': 512}"}, ALL),
        ("order=4711", {"kwargs": "{'order': 4711}"}, ALL),
        ("user=O'Neil", {"result": "{'user': 'o\\'neil'}"}, ALL),
        ("order=4711", {"kwargs": "{'order': 1, 'amount': 4711}"}, set()),
        ("order=4711", {"args": "('/pay?order=4711',)"}, ALL),
        ("HTTP 5", {"exception": "OSError('HTTP 503')"}, {LIST}),
        ("42", {"worker": "w42@host"}, {LIST}),
        ("ann@example.com", {"args": "('joann@example.com',)"}, set()),
        ("12345678", {"uuid": "12345678" + UUID[8:]}, ALL),
        ("5d0e8b3a\N{HORIZONTAL ELLIPSIS}", {"uuid": UUID}, ALL),
        ("order-47\N{HORIZONTAL ELLIPSIS}", {"uuid": "order-4711"}, {LIST}),
        ("order-471", {"uuid": "order-4711"}, {LIST}),
        ("order-4711", {"uuid": "order-4711"}, ALL),
        ("20270108", {"uuid": "202701089"}, {LIST}),
    ],
)
def test_an_action_takes_no_more_than_it_is_asked_to(text, fields, expected):
    assert finders(text, **fields) == expected


def test_a_filter_finds_the_tasks_whose_arguments_have_gaps():
    matches = matcher(TaskFilter(has_gap=True), lambda _: NOWHERE)
    assert matches(TaskSnapshot(uuid="id", args="({'a': {...}},)"))
    assert not matches(TaskSnapshot(uuid="id", args="(1,)"))
