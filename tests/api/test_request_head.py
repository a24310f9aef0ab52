import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.api.http.problems import Refusal
from cyme.api.http.request_head import (
    FIELDS_MAX,
    HEAD_BYTES_MAX,
    REQUEST_LINE_BYTES_MAX,
    find_head_end,
    parse_head,
)


def head(line, *fields):
    return "\r\n".join([line, *fields, "", ""]).encode("latin-1")


def test_reads_an_ordinary_request():
    found = parse_head(head("GET /foo/?a=1 HTTP/1.1", "Host: localhost:8001", "Accept:  */* "))
    assert (found.method, found.target, found.version) == ("GET", "/foo/?a=1", "HTTP/1.1")
    assert found.fields == {"HTTP_HOST": "localhost:8001", "HTTP_ACCEPT": "*/*"}
    assert (found.content_length, found.keeps_alive) == (0, True)


@pytest.mark.parametrize(
    ("line", "target", "host"),
    [
        *(
            (f"GET {each} HTTP/1.1", each, "evil.example")
            for each in ("/", "/foo/queue/q/http://m/%41%2f%2F?x=%20&y=a+b&&;")
        ),
        ("GET http://localhost:8001/foo/?a=1 HTTP/1.1", "/foo/?a=1", "localhost:8001"),
        ("OPTIONS * HTTP/1.1", "/", "evil.example"),
    ],
)
def test_leaves_the_target_as_it_came_but_for_its_host(line, target, host):
    found = parse_head(head(line, "Host: evil.example"))
    assert (found.target, found.fields["HTTP_HOST"]) == (target, host)


@pytest.mark.parametrize(
    "fields",
    [
        ("Host: x", "Content-Length: 3", "Transfer-Encoding: chunked"),
        ("Host: x", "Content-Length: 3", "Content-Length: 3"),
        *(
            ("Host: x", f"Content-Length:{each}")
            for each in (" +3", " 3, 3", " \xb2", " " + "9" * 30, "")
        ),
        ("Host: x", "Host: y"),
        (),
        ("Host : x",),
        *(
            ("Host: x", each)
            for each in (
                *(" folded", "no colon", ": nameless", "A: b\rC: d", "A: b\nC: d"),
                *("A: \0", "A: a\x01b", "A: a\x7fb"),
            )
        ),
        ("Host: x", "Referer: http://x/", "Referer: http://y/"),
    ],
)
def test_refuses_fields_that_could_be_read_in_two_ways(fields):
    with pytest.raises(Refusal) as caught:
        parse_head(head("GET / HTTP/1.1", *fields))
    assert caught.value.status == 400


@pytest.mark.parametrize(
    ("line", "field", "status"),
    [
        ("GET  / HTTP/1.1", "", 400),
        ("GET /", "", 400),
        ("GET / FTP/1.1", "", 400),
        ("GET /#top HTTP/1.1", "", 400),
        ("GET /\x01 HTTP/1.1", "", 400),
        ("GET foo HTTP/1.1", "", 400),
        ("GET http:///foo HTTP/1.1", "", 400),
        ("CONNECT m:80 HTTP/1.1", "", 400),
        ("G(T / HTTP/1.1", "", 400),
        ("GET / HTTP/1.0", "Transfer-Encoding: chunked", 400),
        ("GET / HTTP/1.1", "Transfer-Encoding: gzip, chunked", 501),
        ("GET / HTTP/2.0", "", 505),
        ("GET /" + "a" * REQUEST_LINE_BYTES_MAX + " HTTP/1.1", "", 414),
        ("GET / HTTP/1.1", "\r\n".join(f"A{n}: b" for n in range(FIELDS_MAX)), 431),
    ],
)
def test_refuses_a_request_line_with_a_status_that_fits(line, field, status):
    with pytest.raises(Refusal) as caught:
        parse_head(head(line, "Host: x", field or "A: b"))
    assert caught.value.status == status


def test_drops_fields_that_pass_for_others_in_wsgi_and_joins_those_that_repeat():
    fields = ("Host: x", "Content_Length: 9", "X_Y: z", "Prefer: a", "Prefer: b")
    found = parse_head(head("GET / HTTP/1.1", *fields))
    assert found.fields == {"HTTP_HOST": "x", "HTTP_PREFER": "a, b"}
    assert found.content_length == 0


@pytest.mark.parametrize(
    ("version", "connection", "keeps"),
    [
        ("1.1", "close", False),
        ("1.1", "TE, Close", False),
        ("1.1", "keep-alive", True),
        ("1.0", "keep-alive", True),
        ("1.0", "", False),
    ],
)
def test_knows_whether_another_request_follows(version, connection, keeps):
    found = parse_head(head(f"GET / HTTP/{version}", "Host: x", f"Connection: {connection}"))
    assert found.keeps_alive is keeps


@given(st.binary(max_size=300))
def test_never_fails_otherwise_than_by_refusing(block):
    for candidate in (block, b"GET / HTTP/1.1\r\nHost: x\r\n" + block):
        try:
            parse_head(candidate + b"\r\n\r\n")
        except Refusal as refusal:
            assert 400 <= refusal.status < 600  # noqa: PT017 - either outcome is right


@given(st.binary(max_size=200), st.integers(1, 40))
def test_finds_the_end_wherever_the_pieces_are_cut(rest, step):
    block = head("GET / HTTP/1.1", "Host: x")
    whole, buffer, end = block + rest, bytearray(), -1
    for start in range(0, len(whole), step):
        searched = len(buffer)
        buffer += whole[start : start + step]
        end = find_head_end(buffer, searched)
        if end >= 0:
            break
    assert end == len(block)


@pytest.mark.parametrize(
    ("piece", "status"),
    [
        (b"\x16\x03\x01", 400),
        (b"GET / HTTP/1.0\n\n", 400),
        (b"G" * (REQUEST_LINE_BYTES_MAX + 1), 414),
        (b"GET / HTTP/1.1\r\nA: " + b"b" * HEAD_BYTES_MAX, 431),
    ],
)
def test_gives_up_early_on_what_can_become_no_head(piece, status):
    with pytest.raises(Refusal) as caught:
        find_head_end(bytearray(piece), 0)
    assert caught.value.status == status


def test_a_folded_field_is_refused_with_advice():
    with pytest.raises(Refusal, match="folded over two lines; put it on one"):
        parse_head(head("GET / HTTP/1.1", "Host: x", "Accept: a,", " b"))
