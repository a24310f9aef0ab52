import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from cyme.errors import InvalidRequest
from cyme.models.names import (
    NAME_CHARS_MAX,
    as_name,
    check_name,
    direct_queue,
    is_stand_in,
    node_name,
    stand_in_name,
)


@given(st.text() | st.from_regex(r"[A-Za-z0-9_.-]+"))
@example("A" * NAME_CHARS_MAX)
@example("A" * (NAME_CHARS_MAX + 1))
@example("a\n")
@example("..")
def test_a_name_is_one_that_can_be_a_directory_a_node_and_a_routing_key(name):
    if re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}", name, re.ASCII):
        assert check_name("instance", name) == name
    else:
        with pytest.raises(InvalidRequest) as caught:
            check_name("instance", name)
        assert caught.value.faults[0].parameter == "name"


def test_some_names_are_kept_for_the_api_and_for_instances():
    assert check_name("instance", "ping") == "ping"
    assert (direct_queue("w1"), node_name("w1", "b1")) == ("dq.w1", "w1@b1")
    for kind, name, why in (
        ("app", "ping", "reserved"),
        ("queue", "dq.w1", "direct queues"),
        ("schedule", "take-over", "reserved"),
    ):
        with pytest.raises(InvalidRequest, match=why):
            check_name(kind, name)


def test_a_stand_in_has_a_valid_name_and_only_its_direct_queue():
    name = stand_in_name("w" * NAME_CHARS_MAX)
    assert check_name("instance", name).endswith("-trial")
    assert is_stand_in(name, (f"dq.{name}",))
    assert not is_stand_in(name, ())


def test_different_texts_become_different_valid_names():
    texts = ["w1", "w1@pod", "w1 pod", "", "-", "käse", "w" * 200, "w" * 201]
    made = [check_name("branch", as_name(each)) for each in texts]
    assert (made[0], len(set(made))) == ("w1", len(texts))
