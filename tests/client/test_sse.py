import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cyme.client import BadReply, sse
from cyme.client.sse import Frame, FrameParser


def frames(*parts):
    parser = FrameParser()
    return [frame for part in parts for frame in parser.feed(part)]


def test_passes_over_comments_and_what_is_not_known():
    sent = b": hello\n\nfoo: bar\nretry: x\nnothing\nevent: row\ndata: a\ndata:b\n\ndata: c\n\n"
    assert frames(sent) == [Frame("row", "a\nb", ""), Frame("message", "c", "")]


def test_remembers_the_last_id_and_when_to_come_back_and_nothing_that_was_not_complete():
    parser = FrameParser("41")
    assert not list(parser.feed(b"retry: 2500\n\nretry: 99999999999999\n\nid: 42\n\ndata: half"))
    assert (parser.last_id, parser.retry_s) == ("42", 2.5)
    parser.start()
    assert list(parser.feed(b"data: whole\n\n")) == [Frame("message", "whole", "42")]


def test_a_line_or_a_frame_without_end_is_refused(monkeypatch):
    monkeypatch.setattr(sse, "LINE_CHARS_MAX", 100)
    monkeypatch.setattr(sse, "DATA_CHARS_MAX", 200)
    with pytest.raises(BadReply, match="line"):
        frames(b"data: " + b"x" * 101)
    with pytest.raises(BadReply, match="frame"):
        frames(b"data: 12345678\n" * 30)


TEXT = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\r\n\0"))


@settings(max_examples=50)
@given(
    st.lists(st.tuples(TEXT, TEXT), max_size=5),
    st.sampled_from(["\n", "\r\n"]),
    st.data(),
)
def test_finds_the_same_frames_however_the_bytes_come(sent, ending, data):
    text = "".join(
        ending.join([f"id: {number}", f"data: {first}", f"data: {second}", "", ""])
        for number, (first, second) in enumerate(sent)
    )
    whole = text.encode()
    cuts = sorted(data.draw(st.lists(st.integers(0, len(whole)), max_size=12)))
    parts = [whole[start:end] for start, end in zip([0, *cuts], [*cuts, len(whole)], strict=True)]
    expected = [
        Frame("message", f"{first}\n{second}", str(number))
        for number, (first, second) in enumerate(sent)
    ]
    assert frames(*parts) == expected
