"""The tokens of a branch over HTTP."""

from tests.api.branch import ADMIN

TOKENS = "/branches/branch1/tokens/"


def test_an_administrator_makes_lists_and_revokes_tokens(branch):
    client = branch.client
    made = client.put(f"{TOKENS}ci/", params={"role": "operator"}, headers=ADMIN)
    assert (made.status_code, made.headers["location"]) == (201, f"{TOKENS}ci/")
    assert made.json == {"name": "ci", "role": "operator", "token": "secret of ci"}
    assert client.put(f"{TOKENS}tv/", headers=ADMIN).json["role"] == "viewer"
    created_at = {"created_at": "1970-01-01T00:00:00Z"}
    assert client.get(TOKENS, headers=ADMIN).json == [
        {"name": "ci", "role": "operator", **created_at},
        {"name": "tv", "role": "viewer", **created_at},
    ]
    assert client.delete(f"{TOKENS}tv/", headers=ADMIN).status_code == 200
    assert client.delete(f"{TOKENS}tv/", headers=ADMIN).status_code == 404
    client.put(f"{TOKENS}anna/", headers=ADMIN)  # as the one that the request shows
    assert client.delete(f"{TOKENS}anna/", headers=ADMIN).status_code == 409
    assert client.delete(f"{TOKENS}anna/?force=1", headers=ADMIN).status_code == 200


def test_a_token_that_was_made_elsewhere_stands_in_the_body(branch):
    client, path = branch.client, f"{TOKENS}ci/"
    for status in (201, 200):
        answer = client.post(path, json={"role": "admin", "secret": "a secret"}, headers=ADMIN)
        assert (answer.status_code, answer.json["token"]) == (status, "a secret")
    refused = client.put(path, params={"secret": "a secret"}, headers=ADMIN)
    assert refused.status_code == 400
    assert "must be in the body" in refused.json["detail"]
    assert client.put(path, headers=ADMIN).status_code == 409
