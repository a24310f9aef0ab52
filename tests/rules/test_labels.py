import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.errors import InvalidRequest
from cyme.models.labels import LABELS_MAX, TEXT_CHARS_MAX, labels_text, read_labels

_words = st.from_regex(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,62}", fullmatch=True)
_labels = st.dictionaries(_words, _words, max_size=LABELS_MAX)


@pytest.mark.parametrize(
    "value",
    [
        "zone=a,disk=ssd",
        " zone = a , disk=ssd, ",
        "disk=ssd,zone=a,disk=ssd",
        '{"zone": "a", "disk": "ssd"}',
        ' {"disk": "ssd", "zone": "a"} ',
        {"zone": "a", "disk": "ssd"},
        [("zone", "a"), ("disk", "ssd")],
        (("disk", "ssd"), ("zone", "a")),
    ],
)
def test_equal_labels_are_kept_alike(value):
    assert read_labels(value) == (("disk", "ssd"), ("zone", "a"))


@pytest.mark.parametrize("value", [{}, (), "{}", ","])
def test_there_may_be_none(value):
    assert read_labels(value) == ()


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ("zone", "must be labels such as zone=a,disk=ssd"),
        (5, "must be labels"),
        (None, "must be labels"),
        ({"zone": 1}, "must be labels"),
        ({1: "a"}, "must be labels"),
        (["zone=a"], "must be labels"),
        ("{", "must be labels"),
        ('{"zone": {"a": 1}}', "must be labels"),
        ('{"zone": ' + "[" * 4000, "must be labels"),
        ("=a", "'' is not a valid label"),
        ("zone=", "'' is not a valid label"),
        ("zone=a=b", "'a=b' is not a valid label"),
        ("zone=-a", "and do not begin with"),
        ("zo ne=a", "'zo ne' is not a valid label"),
        ({"zone": "a\n"}, "is not a valid label"),
        ({"zoné": "a"}, "is not a valid label"),
        ({"z" * 64: "a"}, "1 to 63 letters"),
        ("zone=a,zone=b", "'zone' is given twice with different values"),
        ('{"zone": "a", "zone": "b"}', "'zone' is given twice"),
        ({f"k{n}": "v" for n in range(LABELS_MAX + 1)}, "has 17 labels; at most 16"),
        ("a" * (TEXT_CHARS_MAX + 1), "has 4097 characters"),
    ],
)
def test_explains_what_is_wrong(value, why):
    with pytest.raises(InvalidRequest, match=why) as caught:
        read_labels(value)
    assert [fault.parameter for fault in caught.value.faults] == ["labels"]


@given(_labels)
def test_what_is_reported_can_be_read_again(labels):
    kept = read_labels(labels)
    assert dict(kept) == labels
    assert list(kept) == sorted(kept)
    assert read_labels(labels_text(kept)) == kept
    assert read_labels(json.dumps(labels)) == kept


@given(st.text() | st.dictionaries(st.text(), st.text()))
def test_whatever_comes_is_read_or_refused(value):
    with suppress(InvalidRequest):
        read_labels(value)
