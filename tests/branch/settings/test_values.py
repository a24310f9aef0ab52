import contextlib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.branch.settings import TABLE, Address, Settings, kinds
from cyme.branch.settings.kinds import CLUSTER_PORT


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        (
            kinds.address,
            {
                ":8001": Address("127.0.0.1", 8001),
                "8001": Address("127.0.0.1", 8001),
                "0.0.0.0:80": Address("0.0.0.0", 80),
                "[::1]:8000": Address("::1", 8000),
                "host.example:1": Address("host.example", 1),
                ":0": Address("127.0.0.1", 0),
            },
        ),
        (
            kinds.peer,
            {
                "other": Address("other", CLUSTER_PORT),
                "other:7": Address("other", 7),
                "192.0.2.1": Address("192.0.2.1", CLUSTER_PORT),
                "[2001:db8::1]": Address("2001:db8::1", CLUSTER_PORT),
                "[::1]:0": Address("::1", 0),
            },
        ),
        (
            kinds.webhook_target,
            {
                "10.0.0.0/8": "10.0.0.0/8",
                "10.1.2.3": "10.1.2.3/32",
                "fd00::/8": "fd00::/8",
                "Private": "private",
                "Intern.Example": "intern.example",
            },
        ),
        (kinds.seconds(0.0, 100.0), {"2.5": 2.5}),
        (kinds.seconds_or_off, {"30": 30.0, "0": 0.0, "off": None}),
        (kinds.switch, {"1": True, "Yes": True, "off": False}),
        (kinds.level, {"Debug": "DEBUG"}),
        (kinds.umask, {"027": 0o27, "77": 0o77, "0": 0}),
        (kinds.user, {"root": 0, "12345": 12345}),
        (kinds.group, {"root": 0, "12345": 12345}),
        (kinds.path, {"~/x": Path.home() / "x"}),
        (kinds.name, {"branch1": "branch1"}),
        (kinds.label, {"zone=a-1": ("zone", "a-1")}),
        (kinds.size, {"0": 0, "1000": 1000, "512K": 524_288, "10m": 10_485_760, "1GiB": 2**30}),
        (kinds.target, {"https://host/path?x=1,2": "https://host/path?x=1,2"}),
        (kinds.target, {"http://u:p@127.0.0.1:9/": "http://u:p@127.0.0.1:9/"}),
        (kinds.depth, {"0": (None, 0), "tasks=5": ("tasks", 5), "a=b=10000": ("a=b", 10_000)}),
    ],
)
def test_a_text_is_read_as_its_kind_defines(kind, values):
    assert {text: kind.parse(text) for text in values} == values


@pytest.mark.parametrize(
    ("kind", "complaint", "texts"),
    [
        (kinds.address, "not an address", ("", "host", "host:", ":80a", ":-1", ":٣")),
        (kinds.address, "highest is 65535", (":65536",)),
        (kinds.address, "needs brackets", ("::1:8000", "http://host:80")),
        (kinds.address, "not an IPv6 address", ("[::g]:8000",)),
        (kinds.address, "not an IP address", ("999.1.1.1:80",)),
        (kinds.address, "not a host name", ("a b:80",)),
        (kinds.peer, "write it as", ("", "a b", "host:x", "::1", "http://host", "-x")),
        (kinds.webhook_target, "not a", ("10.0.0.1/8", "http://host", "host:80", "a b")),
        (kinds.host, "not a", ("host:80", "https://host", "", "-a.example", "1.2.3.4.5")),
        (
            kinds.seconds(1.0, 100.0),
            "number of seconds from 1 to 100",
            ("nan", "inf", "-1", "0", "99999", "1s", "", "1e9"),
        ),
        (kinds.seconds_or_off, "off", ("soon", "-1", "nan", "100000")),
        (kinds.count(1, 100), "whole number from 1 to 100", ("0", "2.5", "x", "101")),
        (kinds.switch, "neither yes nor no", ("maybe",)),
        (kinds.level, "debug, info, warning", ("loud", "\u0131nfo")),
        (kinds.umask, "octal", ("8", "1777", "-1", "rwx")),
        (kinds.user, "no user 'nobody-here'", ("nobody-here",)),
        (kinds.group, "no group 'nobody-here'", ("nobody-here",)),
        (kinds.path, "empty", ("",)),
        (kinds.path, "NUL", ("a\0b",)),
        (kinds.path, "no such home", ("~nobody-here/x",)),
        (kinds.name, "is not a name", ("", "..", "-x", "a/b", "x" * 129)),
        (kinds.label, "zone=a", ("zone", "=a", "zone=", "zo ne=a", "zone=a=b", "-z=a")),
        (kinds.size, "is not a size", ("", "-1", "1.5M", "10T", "many", "1 0")),
        (kinds.depth, "is not a number of messages", ("", "-1", "many", "tasks=", "=5", "1" * 20)),
        (
            kinds.database,
            "not the URL of a database",
            ("cyme.sqlite", "oracle://host/x", "sqlite:"),
        ),
        (kinds.broker, "must be a URL", ("localhost", "amqp://user:hush@host:hush/")),
        (kinds.broker, "percent-encode", ("sqs://key:hush/hush@",)),
        (kinds.target, "write it as", ("host", "ftp://host/", "http://", "http://[")),
        (kinds.target, "write it as", ("http://me:hush@a:b/", "http://a b/", "http://a/\0")),
    ],
)
def test_what_a_kind_does_not_take_is_refused_and_no_password_repeated(kind, complaint, texts):
    for text in texts:
        with pytest.raises(ValueError, match=complaint) as caught:
            kind.parse(text)
        assert "hush" not in str(caught.value)


@given(st.ip_addresses(), st.integers(0, 65535))
def test_an_address_reads_what_it_writes(host, port):
    address = Address(str(host), port)
    assert kinds.address.parse(str(address)) == address


@given(st.text())
def test_no_text_makes_an_address_fail_in_another_way(text):
    with contextlib.suppress(ValueError):
        kinds.address.parse(text)


def test_every_setting_has_names_and_a_help_of_its_own():
    for names in (
        [row.field for row in TABLE],
        [row.key for row in TABLE],
        [row.env for row in TABLE],
        [row.flag for row in TABLE],
        [row.short for row in TABLE if row.short],
        [row.help for row in TABLE],
    ):
        assert len(set(names)) == len(names)
    assert all(row.help.endswith(".") for row in TABLE)


def test_settings_are_printed_without_what_may_hold_a_password():
    url = "amqp://me:hush@host"
    settings = Settings(database=url, broker=url, result_backend=url, alert_urls=(url,))
    assert "hush" not in repr(settings)
