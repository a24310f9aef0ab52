"""The names of the lists of priorities are those of Kombu, and can be read back."""

import json
from types import SimpleNamespace

import pytest
from kombu.transport.redis import Channel

from cyme.brokers.priorities import (
    Layout,
    PriorityList,
    binding_in,
    layout_in,
    list_named,
    was_filed_in,
)


@pytest.mark.parametrize("layout", [Layout(), Layout(":", (0, 4, 8)), Layout("|", (1, 2, 3))])
@pytest.mark.parametrize("priority", [0, 3, 5, 9])
def test_a_priority_has_the_list_that_kombu_gives_it(layout, priority):
    channel = SimpleNamespace(sep=layout.separator, priority_steps=layout.steps)
    channel.priority = lambda number: Channel.priority(channel, number)
    assert layout.list_for("mail", priority).name == Channel._q_for_pri(channel, "mail", priority)


@pytest.mark.parametrize(
    ("options", "layout"),
    [
        ({}, Layout("\x06\x16", (0, 3, 6, 9))),
        ({"sep": ":", "priority_steps": [0, 4, 8]}, Layout(":", (0, 4, 8))),
        (None, None),
        ({"sep": ""}, None),
        ({"priority_steps": "range(0, 10)"}, None),
        ({"priority_steps": []}, None),
        ({"priority_steps": [0, "3"]}, None),
    ],
)
def test_only_usable_options_state_a_layout(options, layout):
    assert layout_in(options) == layout


@pytest.mark.parametrize("separator", ["\x06\x16", ":", "::", "|", "/", "_"])
@pytest.mark.parametrize(
    ("key", "pattern", "queue"),
    [
        ("celery", "", "celery"),
        ("gpu:1", "", "gpu:1"),
        ("shop--mail", "", "shop--mail"),
        ("mail.#", "", "mail"),
        ("mail.*", r"^mail\..*?[^\.]$", "mail"),
        ("", "", "w1@pod.celery.pidbox"),
    ],
)
def test_a_binding_shows_its_queue_and_its_separator(separator, key, pattern, queue):
    assert binding_in(separator.join([key, pattern, queue])) == (queue, separator)


@pytest.mark.parametrize("text", ["", "celery", "a::" + "b" * 1000])
def test_another_text_is_no_binding(text):
    assert binding_in(text) is None


def test_the_name_of_a_list_ends_with_a_separator_and_a_step():
    assert list_named("shop:mail.eu::10") == PriorityList(10, "shop:mail.eu", "::")
    assert [list_named(each) for each in ("mail", "mail2", "mail:0", "mail:2027")] == [None] * 4


@pytest.mark.parametrize(
    ("key", "priority", "is_filed"),
    [
        ("gpu", 0, True),  # an application without the step 0
        ("gpu.#", 5, True),
        ("gpu:4", 5, False),
        ("gpu.four", 0, False),
        ("gpu.four", None, False),
    ],
)
def test_a_message_tells_a_priority_from_a_queue_of_that_name(key, priority, is_filed):
    message = {"properties": {"delivery_info": {"routing_key": key}, "priority": priority}}
    assert was_filed_in(json.dumps(message).encode(), PriorityList(4, "gpu", ":")) is is_filed


@pytest.mark.parametrize("message", [b"", b"\xff", b"[]", b'{"properties": {}}'])
def test_the_list_of_another_program_has_no_priority(message):
    assert not was_filed_in(message, PriorityList(4, "gpu", ":"))
