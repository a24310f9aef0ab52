"""The page's lists are compressed, unless they may contain secrets."""

import gzip
import json

import pytest

from tests.api.branch import ADMIN, VIEWER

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
        ("admin", "/instances/?details=1&masked=0", None),
        ("admin", "/instances/?details=1&masked=1", "gzip"),
        ("admin", "/?details=1", None),
        ("admin", "/?details=1&masked=1", "gzip"),
        ("admin", "/events/?follow=0", "gzip"),
        ("viewer", "/shop/instances/w1/", None),
    ],
)
def test_only_replies_without_secrets_are_compressed(client, role, path, encoding):
    reply = client.get(path, headers=PAGE | {"Authorization": f"Bearer cyme_{role[0]}_{role}"})
    assert (reply.status_code, reply.headers.get("content-encoding")) == (200, encoding)


@pytest.mark.parametrize("path", ["/", "/instances/", "/shop/instances/"])
def test_a_masked_list_is_that_of_a_viewer(client, path):
    secrets = {"env": {"KEY": "hush"}, "arguments": "--include=state?key=hush"}
    assert client.put("/shop/", json=secrets, headers=ADMIN).status_code == 200
    assert "hush" in client.get(f"{path}?details=1", headers=ADMIN).text
    masked = client.get(f"{path}?details=1&masked=1", headers=ADMIN)
    assert "hush" not in masked.text
    seen = client.get(f"{path}?details=1", headers=VIEWER).json
    assert [row | {"as_of": 0} for row in masked.json] == [row | {"as_of": 0} for row in seen]


@pytest.mark.parametrize("caller", [{}, ADMIN], ids=["without a token", "admin"])
def test_schedules_are_compressed_only_without_their_arguments(client, caller):
    client.put("/shop/queues/q/")
    for number in range(8):
        schedule = {"task": "shop.report", "every": 60, "queue": "q", "args": ["hush"]}
        assert client.put(f"/shop/schedules/s{number}/", json=schedule).status_code == 201
    assert b"hush" in client.get("/cluster/schedules/", headers=PAGE | caller).content
    masked = client.get("/cluster/schedules/?masked=1", headers=PAGE | caller)
    assert [row["args"] for row in json.loads(gzip.decompress(masked.content))] == [None] * 8
