"""The tokens of a branch and of the cluster over HTTP."""

from functools import partial
from types import SimpleNamespace
from unittest.mock import ANY

import pytest

from cyme.api.streaming import broadcaster
from cyme.models.access import Role
from cyme.store.token_secrets import new_secret
from cyme.values import replace
from tests.api import branch as fake
from tests.api.branch import ADMIN, client_of
from tests.api.routing import quick_app
from tests.api.streams import serving
from tests.api.test_sessions import SESSION, log_in
from tests.controller.house import service_of

TOKENS = "/branches/branch1/tokens/"
OF_CLUSTER = "/cluster/tokens/"


@pytest.fixture(name="authenticate")
def of_the_cluster(branch):
    return partial(branch.service.cluster_tokens.authenticate, fake.TOKENS.get)


@pytest.fixture(name="closed")
def closed_client(branch, authenticate):
    return client_of(quick_app(branch.service, authenticate=authenticate, open_access=False))


def made_for_a_day(client):
    parameters = {"role": "operator", "expires": "1d"}
    return client.put(f"{OF_CLUSTER}ci/", params=parameters, headers=ADMIN)


def end(branch, how):
    if how == "expired":
        branch.clock.advance(86_400)
    else:
        assert branch.client.delete(f"{OF_CLUSTER}ci/", headers=ADMIN).json == {"unconfirmed": []}


def test_an_administrator_makes_lists_and_revokes_tokens(branch):
    client = branch.client
    made = client.put(f"{TOKENS}ci/", params={"role": "operator"}, headers=ADMIN)
    assert (made.status_code, made.headers["location"]) == (201, f"{TOKENS}ci/")
    assert made.json == {"name": "ci", "role": "operator", "token": ANY}
    assert client.put(f"{TOKENS}tv/", headers=ADMIN).json["role"] == "viewer"
    created_at = {"created_at": ANY}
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
    secret = new_secret(Role.ADMIN)
    for status in (201, 200):
        answer = client.post(path, json={"role": "admin", "secret": secret}, headers=ADMIN)
        assert (answer.status_code, answer.json["token"]) == (status, secret)
    refused = client.put(path, params={"secret": "a secret"}, headers=ADMIN)
    assert refused.status_code == 400
    assert "must be in the body" in refused.json["detail"]
    assert client.put(path, headers=ADMIN).status_code == 409


def test_a_token_of_the_cluster_is_listed_apart_from_those_of_the_branch(closed):
    made = made_for_a_day(closed)
    assert (made.status_code, made.headers["location"]) == (201, f"{OF_CLUSTER}ci/")
    (listed,) = closed.get(OF_CLUSTER, headers=ADMIN).json
    assert listed.pop("created_at") < listed.pop("expires_at") == made.json["expires_at"]
    assert (listed.pop("app"), listed.pop("made_by")) == (None, ["anna"])
    assert listed == {"name": "ci", "role": "operator", "purpose": "access", "state": "valid"}
    assert closed.get(TOKENS, headers=ADMIN).json == []
    assert closed.delete(f"{TOKENS}ci/", headers=ADMIN).status_code == 404
    assert made_for_a_day(closed).status_code == 409
    for expires in ("0", "-1", "soon", "4000d", "nan"):
        refused = closed.put(f"{OF_CLUSTER}tv/", params={"expires": expires}, headers=ADMIN)
        assert (refused.status_code, "ten years" in refused.json["detail"]) == (400, True)


@pytest.mark.parametrize("how", ["revoked", "expired"])
def test_requests_and_sessions_end_with_the_token(branch, closed, how):
    token = made_for_a_day(closed).json["token"]
    bearer, cookie = {"Authorization": f"Bearer {token}"}, log_in(closed, token)[0]
    assert [closed.get(SESSION, headers=it).json["name"] for it in (bearer, cookie)] == ["ci"] * 2
    end(branch, how)
    refused = closed.get("/", headers=bearer)
    assert (refused.status_code, how in refused.json["detail"]) == (401, True)
    assert closed.get("/", headers=cookie).status_code == 401
    assert closed.delete(SESSION, headers=cookie).status_code == 200
    assert closed.post(SESSION, json={"token": token}).status_code == 401


@pytest.mark.parametrize("how", ["revoked", "expired"])
def test_a_stream_ends_with_the_token(branch, authenticate, monkeypatch, how):
    monkeypatch.setattr(broadcaster, "STREAM_HEARTBEAT_PERIOD_S", 0.05)
    bearer = f"Authorization: Bearer {made_for_a_day(branch.client).json['token']}"
    with (
        serving(branch, authenticate=authenticate) as served,
        served.follow("/events/?instance=w9", bearer) as follower,
    ):
        assert follower.frame().event == "hello"
        assert follower.client.read_until(b"\n\n") == b":"
        end(branch, how)
        assert follower.client.is_closed()


def test_a_branch_that_is_behind_answers_503_and_keeps_the_sessions(branch, closed):
    cookie = log_in(closed, made_for_a_day(closed).json["token"])[0]
    branch.members.of_last_life.add("branch2")
    branch.members.paused_at += 1
    refused = closed.get("/", headers=cookie)
    assert (refused.status_code, refused.headers["retry-after"]) == (503, "5")
    probe = closed.get("/readyz")
    assert (probe.status_code, "branch2 may know" in probe.text) == (503, True)
    (finding,) = closed.get("/cluster/why/", headers=ADMIN).json["findings"]
    assert finding["cause"] == "tokens-refused"
    assert closed.delete("/branches/branch2/", headers=ADMIN).status_code == 202
    assert closed.get("/", headers=cookie).status_code == 200
    assert closed.get("/readyz").status_code == 200


def test_the_diagnosis_warns_before_a_token_in_use_expires(closed):
    bearer = {"Authorization": f"Bearer {made_for_a_day(closed).json['token']}"}
    verdicts = [closed.get("/cluster/why/", headers=it).json["verdict"] for it in (ADMIN, bearer)]
    assert ["the token ci" in each for each in verdicts] == [False, True]


def test_a_revocation_acts_and_says_that_the_store_lacks_it(branch):
    store = SimpleNamespace(has_tokens=bool)
    service = service_of(replace(branch.service.parts, outside_store=store))
    client = client_of(quick_app(service, authenticate=fake.TOKENS.get, open_access=False))
    for path in (f"{OF_CLUSTER}ci/", f"{TOKENS}tv/"):
        client.put(path, headers=ADMIN)
    assert client.delete(f"{OF_CLUSTER}ci/", headers=ADMIN).json == {"unconfirmed": ["the store"]}
    refusal = client.delete(f"{TOKENS}tv/", headers=ADMIN)
    assert (refusal.status_code, "store lacks" in refusal.json["detail"]) == (503, True)
    assert client.get(TOKENS, headers=ADMIN).json == []
