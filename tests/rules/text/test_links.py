"""The templates of links, and the URLs that they give."""

from urllib.parse import parse_qsl, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.models.parameters import check_changes
from cyme.models.parameters.links import LINKS_MAX, expanded, period_values
from cyme.models.parameters.roles import role_needed

NO_ORIGIN = "must begin with http:// or https://"


@pytest.mark.parametrize(
    ("links", "fault"),
    [
        ({"a": "javascript:alert(1)//https://x"}, NO_ORIGIN),
        ({"a": "//logs/{id}"}, NO_ORIGIN),
        ({"a": "https://{host}/"}, NO_ORIGIN),
        ({"a": "https://logs{id}"}, NO_ORIGIN),
        ({"a": "https://ann:hush@logs/"}, NO_ORIGIN),
        ({"a": "https://logs/{uuid}"}, "has {uuid}; the placeholders are id, name"),
        ({"a": "https://logs/\n"}, "line break"),
        ({"a": "https://logs/" + "x" * 2048}, "more than 2048"),
        ({"a b": "https://logs/"}, "the name of a link"),
        ({f"a{each}": "http://logs" for each in range(LINKS_MAX + 1)}, "at most 8"),
        ({"a": 1}, "must be a map"),
    ],
)
def test_a_bad_link_is_refused(links, fault):
    with pytest.raises(InvalidRequest) as raised:
        check_changes({"links": links})
    assert fault in raised.value.detail
    assert "hush" not in raised.value.detail


def test_only_an_admin_sets_links():
    changes = {"links": {"a": 'HTTP://[::1]:3000?q={"id":"{id}"}', "b-2": "https://logs"}}
    check_changes(changes)
    assert role_needed(changes)[0] is Role.ADMIN


@given(st.text(min_size=1))
def test_a_value_stays_within_its_place(value):
    (url,) = expanded({"a": "https://logs/?q={id}&n={name}"}, {"id": value, "name": "n"}).values()
    assert parse_qsl(urlsplit(url).query) == [("q", value), ("n", "n")]


def test_a_url_has_only_the_characters_of_urls():
    urls = expanded({"a": 'https://logs/?q={"ü": "%22{id}"}'}, {"id": "{name}'\ud800"})
    assert urls == {"a": "https://logs/?q=%7B%22%C3%BC%22:%20%22%22%7Bname%7D%27%3F%22%7D"}


def test_a_link_that_needs_an_unknown_value_is_left_out():
    templates = {each: f"https://logs/{{{each}}}" for each in ("id", "release", "worker", "from")}
    assert list(expanded(templates, {"id": "1", "release": None, "worker": ""})) == ["id"]


def test_a_period_has_a_margin_and_whole_minutes():
    assert period_values(3630.0, 3661.5) == {
        "from": "1970-01-01T00:59:00Z",
        "to": "1970-01-01T01:03:00Z",
        "from_ms": "3540000",
        "to_ms": "3780000",
    }
    assert period_values(0.0, 1e300) == {}
