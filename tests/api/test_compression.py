"""The page's lists are compressed, unless they may contain secrets."""

import gzip
import json

import pytest

PAGE = {"Accept-Encoding": "gzip, br", "X-CSRF-Token": ""}


@pytest.fixture(autouse=True)
def _instances(client):
    for number in range(8):
        assert client.put(f"/shop/instances/w{number}/").status_code == 201


def test_a_list_of_the_page_is_compressed(client):
    reply = client.get("/instances/?details=1", headers=PAGE)
    assert reply.headers["content-encoding"] == "gzip"
    assert len(json.loads(gzip.decompress(reply.content))) == 8


@pytest.mark.parametrize("headers", [{"Accept-Encoding": "gzip"}, {"X-CSRF-Token": ""}])
def test_other_clients_get_plain_replies(client, headers):
    assert len(client.get("/instances/?details=1", headers=headers).json) == 8


@pytest.mark.parametrize(
    ("role", "path", "encoding"),
    [
        ("viewer", "/instances/?details=1", "gzip"),
        ("operator", "/instances/?details=1", None),
        ("admin", "/instances/?details=1", None),
        ("admin", "/events/?follow=0", "gzip"),
        ("viewer", "/shop/instances/w1/", None),
    ],
)
def test_only_replies_without_secrets_are_compressed(client, role, path, encoding):
    reply = client.get(path, headers=PAGE | {"Authorization": f"Bearer cyme_{role[0]}_{role}"})
    assert (reply.status_code, reply.headers.get("content-encoding")) == (200, encoding)
