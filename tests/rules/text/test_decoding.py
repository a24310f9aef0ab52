"""Files as Windows, editors and people save them."""

import pytest

from cyme.base.text.decoding import decoded, may_be_unstorable, storable, without_bom

TEXT = 'name = "café"\r\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_reads_what_marks_its_encoding(encoding):
    assert decoded(TEXT.encode(encoding)) == TEXT
    assert without_bom(TEXT.encode(encoding)) == TEXT.encode()


def test_reads_utf_16_of_either_byte_order():
    assert decoded(b"\xfe\xff\x00a") == decoded(b"\xff\xfea\x00") == "a"


@pytest.mark.parametrize(
    ("content", "why"), [(TEXT.encode("latin-1"), "save it as UTF-8"), (b"abc\0", "zero bytes")]
)
def test_refuses_what_is_no_such_text_and_says_why(content, why):
    with pytest.raises(ValueError, match=why):
        decoded(content)


@pytest.mark.parametrize(
    "secret", [b"plain", b"\xff\xfe\x00", b"\xe9\x00", b"\x00abc", TEXT.encode("utf-32")]
)
def test_leaves_bytes_drawn_by_chance_as_they_are(secret):
    assert without_bom(secret) == secret


def test_decoded_data_becomes_storable():
    data = {"a\0": ["\ud83d", 1, "0123456789"]}
    assert storable(data, chars_max=4) == {"a\ufffd": ["\ufffd", 1, "01\ufffd89"]}
    assert may_be_unstorable(rb'"\uDC80"')
    assert not may_be_unstorable(rb'"\u00e4"')
