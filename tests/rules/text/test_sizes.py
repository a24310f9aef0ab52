"""Sizes are read as people write them, and written so that they are read back exactly."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.base.text.sizes import SIZE_BYTES_MAX, bytes_in, size_form, size_text

M = 1024**2


@pytest.mark.parametrize(
    ("texts", "count", "written"),
    [
        (("1.5G", "1.5 gb", "1536M", " 1.50GiB\r\n", "1610612736"), 1536 * M, "1.5G"),
        (("512M", "512MiB", "512Mi", "512m", ".5G", "512\u00a0MB"), 512 * M, "512M"),
        (("1.1G",), 1181116006, "1.1G"),
        (("1048577", "1048577 B"), M + 1, "1048577"),
        (("0", "0K"), 0, "0"),
    ],
)
def test_every_unit_is_a_power_of_1024(texts, count, written):
    assert {bytes_in(text) for text in texts} == {count}
    assert size_text(count) == written


@pytest.mark.parametrize("text", ["", "G", "1.5", "1,5G", "-1G", "1e9", "1GG", "50%", "9" * 5000])
def test_other_texts_are_not_sizes(text):
    assert bytes_in(text) is None


@given(st.integers(0, SIZE_BYTES_MAX))
def test_a_written_size_is_read_back_exactly(count):
    assert bytes_in(size_text(count)) == count


def test_the_form_names_the_limits():
    assert "from 1M to 1024T" in size_form(M, SIZE_BYTES_MAX)
