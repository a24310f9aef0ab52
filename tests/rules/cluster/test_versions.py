"""Which version a branch runs."""

import pytest

from cyme.models.branches import is_before


@pytest.mark.parametrize(
    ("text", "is_earlier"),
    [("0.6.9", True), ("0.7.0+g1a2b3c4d", False), ("0.10.0", False), ("", False)],
)
def test_versions_compare_by_their_numbers_and_an_unknown_one_is_not_earlier(text, is_earlier):
    assert is_before(text, (0, 7)) is is_earlier
