"""The routes of the hosting half, also on a branch that has not started it."""

import pytest

from cyme.api.service.service import Service
from cyme.branch.offline.stand_ins import unsupported
from cyme.errors import Conflict
from cyme.models.requests.bundles import Choices
from tests.api.branch import ADMIN, TOKENS, client_of
from tests.api.routing import quick_app
from tests.doubles import stub

DIGEST = "0123456789abcdef" * 4


@pytest.fixture
def watching(branch):
    service = Service(branch.service.parts, unsupported("starts its hosting half"))
    return client_of(quick_app(service, authenticate=TOKENS.get, open_access=True))


def test_a_read_does_not_start_the_hosting_half(watching):
    assert watching.get("/cluster/adoptions/").json == []
    assert watching.get("/cluster/urls/").json["urls"] == []
    assert watching.get("/cluster/address/").json["address"] is None


def test_a_caller_without_a_token_does_not_start_the_hosting_half(watching):
    reply = watching.get("/cluster/authority/")
    assert reply.status_code == 409
    assert reply.json["detail"].startswith("The branch branch1 serves no TLS")


def test_the_variables_of_an_adoption_are_refused_in_the_query(client):
    reply = client.post("/cluster/adoptions/", params={"env": '{"A": "1"}'}, headers=ADMIN)
    assert reply.status_code == 400
    assert "must be in the body" in reply.json["detail"]


def test_an_upload_needs_a_size(client):
    reply = client.put(f"/cluster/archives/{DIGEST}/", headers=ADMIN)
    assert reply.status_code == 400
    assert "the request has no Content-Length" in reply.json["detail"]


def test_an_empty_choice_of_a_bundle_is_cleared_and_an_absent_one_is_kept(branch):
    made = stub(branch.service.hosting.bundles, "make", side_effect=Conflict("Not now."))
    branch.client.post("/shop/bundles/", json={"archive": DIGEST, "extras": ""}, headers=ADMIN)
    assert made.call_args.args[3] == Choices(extras=())
