"""URLs as people paste them: each is read as it is meant, or refused; no password is shown."""

import string

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.base.text.urls import (
    MASK,
    check,
    has_one_password,
    is_address,
    masked,
    masked_in,
    normal,
    parts_of,
    password_in,
    restored,
    secrets_in,
    urls_in,
    with_password,
)

AZURE = "azureblockblob://Protocol=https;AccountName=me;AccountKey={};EndpointSuffix=net"


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("amqp://me:hush@h:1//", f"amqp://me:{MASK}@h:1//"),
        ("redis://:hush@h/0", f"redis://:{MASK}@h/0"),
        ("amqp://me@h//", "amqp://me@h//"),
        ("amqp://h//", "amqp://h//"),
        ("/not/a/url", "/not/a/url"),
        ("redis://h/0?db=1&Password=hush&x=2", f"redis://h/0?db=1&Password={MASK}&x=2"),
        ("redis://h/0#token=hush", f"redis://h/0#token={MASK}"),
        ("amqp://me:hush@[h", f"amqp://me:{MASK}@[h"),
        ("amqp://me:12/hush@h:1//", f"amqp://me:{MASK}@h:1//"),
        ("amqp://me:12?hush#x@h:1//", f"amqp://me:{MASK}@h:1//"),
        ("amqp://AD/me:hush@h//", f"amqp://AD/me:{MASK}@h//"),
        ("amqp://me:hu@sh/hush@h//", f"amqp://me:{MASK}@h//"),
        ("amqp://a:hush@h;amqp://b:hush@i//", f"amqp://a:{MASK}@h;amqp://b:{MASK}@i//"),
        ("redis+socket://:hush@/run/redis.sock", f"redis+socket://:{MASK}@/run/redis.sock"),
        ("http://h:80/users/me@example.org", "http://h:80/users/me@example.org"),
        ("mongodb://h/db?user=me@h", "mongodb://h/db?user=me@h"),
        (AZURE.format("hu/sh+hush=="), AZURE.format(MASK)),
        (AZURE.format(MASK), AZURE.format(MASK)),
    ],
)
def test_no_password_is_shown(url, shown):
    assert masked(url) == shown


@pytest.mark.parametrize(
    "url",
    [
        "amqp://guest:guest@127.0.0.1:5672/reports",
        "amqp://u:p%2Fq%25%23@h//",
        "amqp://u:p@ss@h//",
        "amqp://u:%C3%A9@h//",
        "redis://:p@[::1]:6379/0",
        "redis+socket:///run/redis.sock?virtual_host=1",
        "sentinel://a:26379;sentinel://b:26379/1",
        "amqps://u:p@h//?ssl_ca_certs=/etc/ca.pem",
        "mongodb://u:p@a:27017,b:27018/results",
        "postgresql://h/db?user=me@server",
        "cache+memcached://127.0.0.1:11211;127.0.0.2:11211/",
        AZURE.format("a/b+c=="),
    ],
)
def test_accepts_what_celery_reads_as_it_is_meant(url):
    check(url)


@pytest.mark.parametrize(
    "url",
    [
        "amqp://u:12#34x@127.0.0.1:5672/reports",
        "amqp://u:12/34x@127.0.0.1:5672/reports",
        "amqp://u:12?34x@127.0.0.1:5672/reports",
        "amqp://u:12;34x@127.0.0.1:5672/reports",
        "amqp://u:a[b]cx@127.0.0.1:5672/reports",
        "amqp://u:12@34/56@127.0.0.1:5672/reports",
        "amqp://AD/u:p@h//",
        "amqp://u:50%off@h//",
        "amqp://u:ab%41cd@h//",
        "amqp://u:ab%34cd@h//",
        "amqp://u:ab%E9cd@h//",
        "amqp://u:p@h;amqp://u:p/q@i",
        "amqp://u:p@h/a#b",
        "amqp://h:0",
        "amqp://h:65536",
        "amqp://h:port",
        "amqp://[h",
        "h:5672",
        "",
    ],
)
def test_refuses_what_would_be_read_otherwise_and_explains_how_to_write_it(url):
    with pytest.raises(ValueError, match="percent-encode") as caught:
        check(url, example="x://")
    with pytest.raises(ValueError, match="percent-encode") as empty:
        check("", example="x://")
    assert str(caught.value) == str(empty.value), "nothing of the URL is told"


@given(st.text(string.ascii_letters + string.digits + string.punctuation, min_size=1))
def test_any_password_is_taken_as_meant_or_refused_and_never_shown(password):
    url = f"amqp://me:{password}@127.0.0.1:5672/reports"
    shown = masked(url)
    assert shown == f"amqp://me:{MASK}@127.0.0.1:5672/reports"
    try:
        check(url)
    except ValueError:
        return
    if "%" not in password:  # what is encoded well is decoded
        assert password_in(url) == password
    assert parts_of(url).hostname == "127.0.0.1"


def test_masks_passwords_wherever_urls_stand_in_a_text():
    text = "--x redis://:a/b@h/1 {'y': 'amqp://u:b@h//?token=c'} z=1"
    assert masked_in(text) == (
        f"--x redis://:{MASK}@h/1 {{'y': 'amqp://u:{MASK}@h//?token={MASK}'}} z=1"
    )


def test_lists_what_errors_must_hide():
    found = secrets_in("amqp://u:a%2Fb@h;redis://h/0?password=c")
    assert found == {"a%2Fb", "a/b", "c"}
    assert secrets_in(AZURE.format("k")) == {"k"}
    assert secrets_in("redis://h") == secrets_in(masked("redis://:p@h")) == set()


def test_a_failover_list_is_several_urls():
    assert urls_in("amqp://a;amqp://b") == ["amqp://a", "amqp://b"]
    assert urls_in(AZURE) == [AZURE]
    assert has_one_password("amqp://u:p@a;amqp://b;amqp://u:p@c")
    assert not has_one_password("amqp://u:p@a;amqp://u:q@b")
    assert parts_of("amqp://[h").hostname is None


@pytest.mark.parametrize(
    ("text", "after"),
    [
        ("amqp://a:5672;amqp://b:5673;amqp://c", "amqp://a:5672/;amqp://b:5673/;amqp://c"),
        ("sentinel://a:26379/1;sentinel://b?x=1", "sentinel://a:26379/1;sentinel://b?x=1"),
        ("redis://a:1", "redis://a:1"),
    ],
)
def test_a_list_is_written_so_that_any_parser_finds_the_first_port(text, after):
    assert normal(text) == after


@pytest.mark.parametrize(
    ("url", "after"),
    [
        ("amqp://u:p@h//", "amqp://u:X@h//"),
        ("redis://h/0", "redis://:X@h/0"),
        ("amqp://u@h", "amqp://u:X@h"),
        (
            "amqp://u:p@a;amqp://v@b;amqp://c;amqp://w:q@d",
            "amqp://u:X@a;amqp://v@b;amqp://c;amqp://w:X@d",
        ),
        ("redis+socket:///run/redis.sock", "redis+socket://:X@/run/redis.sock"),
    ],
)
def test_another_password_changes_nothing_else(url, after):
    assert with_password(url, "X") == after


KNOWN = "rediss://u:p@ss@h/0?ssl_keyfile=/key"


@pytest.mark.parametrize(
    ("text", "known", "password", "after"),
    [
        (masked(KNOWN), KNOWN, None, KNOWN),
        (masked(KNOWN), KNOWN, MASK, KNOWN),
        (masked(KNOWN), KNOWN, "p@ss", KNOWN),
        (masked(KNOWN), KNOWN, "new/", "rediss://u:new%2F@h/0?ssl_keyfile=/key"),
        (masked(KNOWN), None, "new", None),
        (masked(KNOWN), "rediss://u:p@elsewhere/0", None, None),
        (f"redis://:{MASK}@h/0", None, "new", "redis://:new@h/0"),
        (f"redis://:{MASK}@h/0", None, None, None),
        ("redis://:other@h/0", "redis://:p@h/0", None, "redis://:other@h/0"),
        ("redis://h/0", None, "new", "redis://:new@h/0"),
    ],
)
def test_what_was_masked_is_as_before_or_unknown(text, known, password, after):
    assert restored(text, known, password) == after


def test_an_address_is_no_host_name():
    assert [is_address(each) for each in ("10.0.0.1", "::1", "mq", "10.0.0")] == [1, 1, 0, 0]
