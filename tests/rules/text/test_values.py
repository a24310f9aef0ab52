import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.base.text.values import changed, groups_in, read, values_under


@given(st.text("ab ,:=&'\"\\(){}[]<>."))
def test_any_text_is_read_into_nodes_that_follow_each_other(text):
    for parts, _ in groups_in(read(text)):
        places = [place for each in parts for place in (each.start, each.end)]
        assert places == sorted(places)
        assert all(0 <= place <= len(text) for place in places)


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("({'data': {'Order': 4711, 'n': 1}},)", ["4711"]),
        ("{'order': 'A 1', 'preorder': 2}", ["A 1"]),
        ("{'order': [1, 2]}", ["1", "2"]),
        ("{'order': {'id': 1}}", []),
        ("(Sale(order=UUID('ab')),)", ["ab"]),
        ("""('{"order": 7}',)""", ["7"]),
        ("{'order': 47", ["47"]),
    ],
)
def test_the_values_under_a_key_are_found_at_any_depth(text, found):
    assert list(values_under("order", text)) == found


def test_a_change_inside_another_extends_it():
    assert changed("abcdef", [(2, 5, "Y"), (1, 3, "X")]) == "aXf"
