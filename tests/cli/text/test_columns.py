"""Rows are sorted by fields of any type."""

from cyme.cli.text.columns import sorted_by


def test_missing_values_come_before_numbers_and_numbers_before_texts():
    assert sorted_by(lambda it: it, ["1", 10, None, 9], reverse=False) == [None, 9, 10, "1"]
