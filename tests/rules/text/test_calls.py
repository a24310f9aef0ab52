"""A recorded argument is read back only if it is certainly the one that was sent."""

from datetime import date

import pytest
from celery.utils.saferepr import saferepr

from cyme.base.text.calls import keywords_in, positional_in
from cyme.base.text.urls import MASK


def test_plain_values_are_read_back():
    values = [4711, -1.5, True, None, "it's", "Grüße", [1, {"sku": "tea"}]]
    assert positional_in(saferepr(tuple(values))) == values
    assert keywords_in(saferepr({"items": values[:6]})) == {"items": values[:6]}
    assert (positional_in("()"), keywords_in("{}")) == ([], {})


@pytest.mark.parametrize(
    "value", [date(2030, 1, 1), b"x", {1}, {1: 2}, float("inf"), "C:\\new", [[[[[1]]]]], "x" * 99]
)
def test_a_value_that_its_text_does_not_carry_is_masked(value):
    assert positional_in(saferepr((7, value), maxlen=60)) in ([7, MASK], None)


@pytest.mark.parametrize("text", [None, "", "<secret>", "(1, ...)", "{'a': 1, ...}", "{**x}"])
def test_a_text_without_the_whole_list_is_not_read(text):
    assert (positional_in(text), keywords_in(text)) == (None, None)


@pytest.mark.parametrize(
    "value", ["**** **** 0077", "•••• 0077", "<hidden>", {"a": ["[REDACTED]"]}]
)
def test_a_placeholder_of_the_sender_is_masked(value):
    assert keywords_in(repr({"card": value, "note": "**bold**"})) == {
        "card": MASK,
        "note": "**bold**",
    }
