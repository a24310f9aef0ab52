"""Files of variables, as people and Windows save them."""

import pytest

from cyme.cli.exits import BadUsage
from cyme.cli.files import read_variables


@pytest.mark.parametrize(
    ("text", "variables"),
    [
        ("PW=x\nNOTE=abc#def\n", {"PW": "x", "NOTE": "abc#def"}),
        ("A=b # isn't read\n#C='\nD=", {"A": "b", "D": ""}),
        ("export A='it'\\''s'\r\nB=\"a \\\"b\\\" #\"\r\n", {"A": "it's", "B": 'a "b" #'}),
        ("A='two\nlines' B=1", {"A": "two\nlines", "B": "1"}),
        ("# saved on a Mac\rA=1 # one\rB='2\r'\r", {"A": "1", "B": "2\r"}),
        ("A=a=b&c", {"A": "a=b&c"}),
        ("", {}),
    ],
)
def test_a_value_is_what_a_shell_would_make_of_it(tmp_path, text, variables):
    (tmp_path / "x.env").write_bytes(text.encode("utf-16"))
    assert read_variables(str(tmp_path / "x.env")) == variables


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("A=1\nPW=it's s3cret\n", "line 2: a quote is not closed"),
        ("A=1\n\nPW=two s3cret words", "line 3: it must be NAME='value'"),
        ("A=1\r\nB=2\rPW=it's s3cret\r", "line 3: a quote is not closed"),
        ("PW = s3cret", "line 1: it must be NAME='value'"),
        ("1A=s3cret", "line 1"),
    ],
)
def test_reports_the_line_that_is_wrong_and_no_value(tmp_path, text, expected):
    (tmp_path / "x.env").write_text(text)
    with pytest.raises(BadUsage) as caught:
        read_variables(str(tmp_path / "x.env"))
    assert expected in str(caught.value)
    assert "s3cret" not in str(caught.value)
