"""What all routes have in common: health, errors, and the description."""

from urllib.parse import quote

import pytest

from cyme import errors
from cyme.api.http.problems import Refusal, StillWaiting, problem_of
from cyme.errors import StorageUnavailable
from cyme.models.application import Application, Declaration
from cyme.models.status import InstanceState
from tests.api.branch import ADMIN


def test_health_is_shown_to_anybody_and_minds_no_stale_token(branch):
    stale = {"Authorization": "Bearer stale"}
    for verb in ("GET", "PUT", "POST"):
        assert branch.closed.request(verb, "/ping/", headers=stale).json == {"ok": "pong"}
    for path in ("/ping", "/healthz", "/readyz/"):
        assert branch.closed.get(path, headers=stale).status_code == 200


def test_is_ready_unless_it_cannot_work(branch):
    ready = {"ready": True, "reasons": [], "fenced": False}
    assert branch.client.get("/readyz").json == ready
    branch.members.fenced = True
    reply = branch.client.get("/readyz")
    assert (reply.status_code, reply.json) == (200, ready | {"fenced": True})
    branch.store.failure = StorageUnavailable("The disk is gone.")
    branch.client.put("/foo/")
    reply = branch.client.get("/readyz/")
    assert (reply.status_code, reply.headers["retry-after"]) == (503, "5")
    assert "The disk is gone." in reply.json["reasons"][0]
    assert branch.client.get("/healthz").status_code == 200


@pytest.mark.filterwarnings("ignore:Unknown REQUEST_METHOD")
def test_what_is_not_there_is_a_problem(client):
    for verb, path, statuses in (
        ("GET", "/foo/nothing/", {404}),
        ("GET", "/a/b/c/d/e", {404}),
        ("GET", "/foo//instances/", {404}),
        ("LOCK", "/foo/", {405, 501}),
        ("PATCH", "/foo/", {405}),
        ("GET", "/foo/instances/i1/restart/", {405}),
    ):
        reply = client.request(verb, path)
        assert reply.status_code in statuses, path
        assert reply.headers["content-type"] == "application/problem+json"
    allowed = client.patch("/foo/").headers["allow"]
    assert set(allowed.split(", ")) == {"DELETE", "GET", "HEAD", "OPTIONS", "POST", "PUT"}
    assert "PUT" in client.options("/foo/instances/").headers["allow"]


def test_an_asynchronous_path_offers_what_works_there(client):
    for path, verbs in (
        ("/!/foo/", {"PUT", "POST", "DELETE"}),
        ("/foo/instances/!/w1/", {"PUT", "POST", "DELETE"}),
        ("/foo/instance/!/", {"PUT", "POST"}),
        ("/foo/queues/!/q/", {"PUT", "POST", "DELETE"}),
    ):
        reply = client.options(path)
        assert (reply.status_code, reply.content) == (200, b"")
        assert set(reply.headers["allow"].split(", ")) == verbs
        refused = client.get(path)
        assert (refused.status_code, "Leave it out" in refused.json["detail"]) == (501, True)
        for verb in verbs:
            assert client.request(verb, path).status_code not in {405, 501}, (verb, path)


def test_head_answers_as_get_without_a_body(client):
    for path in ("/", "/instances/", "/healthz", "/openapi.json"):
        get, head = client.get(path), client.head(path)
        assert (head.status_code, head.text) == (get.status_code, "")
        assert head.headers["content-length"] == get.headers["content-length"]


def test_a_detailed_list_shows_each_as_it_is_shown_alone(client):
    for name in ("w1", "w2"):
        client.put(f"/of-{name}/instances/{name}/?max_concurrency=2")
    volatile = dict.fromkeys(("as_of", "heard_s", "load", "hub_lag_s"))
    for path, key in (("/", "name"), ("/instances/", "name"), ("/branches/", "id")):
        rows = client.get(f"{path}?details=1").json
        assert [row[key] for row in rows] == client.get(path).json
        for row in rows:
            assert row | volatile == client.get(f"{path}{row[key]}/").json | volatile


def test_a_body_that_is_too_long_is_refused_unread(client):
    reply = client.put("/foo/", body="a=" + "b" * 1024 * 1024)
    assert (reply.status_code, reply.json["type"]) == (413, "urn:cyme:problem:too-large")


def every_error(error):
    """Return the errors that a branch can meet; the client and the command have their own."""
    elsewhere = ("cyme.cli.", "cyme.client.", "cyme.cli.importing.")
    deeper = [each for sub in error.__subclasses__() for each in every_error(sub)]
    return [each for each in (error, *deeper) if not each.__module__.startswith(elsewhere)]


@pytest.mark.parametrize("error", every_error(errors.CymeError), ids=lambda error: error.__name__)
def test_every_error_has_a_problem(error):
    arguments = {
        errors.NotOwner: ("b2", 7),
        Refusal: (418, "No coffee."),
        StillWaiting: ("id", "PENDING", 1.0),
    }
    problem, headers = problem_of(error(*arguments.get(error, ("Success.",))))
    assert 400 <= problem.status <= 507
    assert problem.detail
    assert problem.title
    assert problem.type.startswith("urn:cyme:problem:")
    assert problem_of(errors.StorageFull("", 29.5))[1] == {"Retry-After": "30"}
    if issubclass(error, errors.Unavailable):
        assert headers["Retry-After"].isdigit()
        assert problem.status in {503, 507}


def test_the_description_is_made_of_the_types_that_serve(client):
    document = client.get("/openapi.json").json
    paths, components = document["paths"], document["components"]
    assert components["schemas"]["InstanceState"]["enum"] == sorted(InstanceState)
    put = paths["/{app}/instances/{name}/"]["put"]
    assert {"app", "name", "If-Match"} <= {each.get("name") for each in put["parameters"]}
    assert {"$ref": "#/components/parameters/InstanceParameters.queues"} in put["parameters"]
    assert components["parameters"]["InstanceParameters.queues"]["in"] == "query"
    body = put["requestBody"]["content"]["application/json"]["schema"]
    assert body == {"$ref": "#/components/schemas/InstanceParameters"}
    assert set(put["responses"]) == {"200", "201", "202", "default"}
    assert set(paths["/{app}/instances/!/{name}/"]) == {"put", "post", "delete"}
    assert paths["/ping/"]["get"]["security"] == []
    log = paths["/{app}/instances/{name}/log/"]["get"]["responses"]["200"]
    assert list(log["content"]) == ["text/plain; charset=utf-8"]
    assert set(paths["/{app}/queue/{queue}/{url}"]) == {
        "get", "post", "put", "delete", "options", "patch", "trace"
    }  # fmt: skip


@pytest.mark.parametrize("name", ["a/b", "a:b", "a b?#%&", "100%2F", "ä/ö", "a/", "http://x/y"])
def test_what_an_application_names_as_it_likes_is_reached_by_that(branch, name):
    branch.closed.put("/foo/", json={"celery_app": "foo"}, headers=ADMIN)
    own = Declaration(name=name, exchange="post", exchange_type="direct", routing_key="m")
    branch.find_application.answer_with(lambda *_: Application(queues=(own,), tasks=(name,)))
    client, quoted = branch.client, quote(name, safe="")
    client.put("/foo/instances/w1/")
    for verb, path, status in (
        ("GET", f"/foo/queues/{quoted}/", 200),
        ("GET", f"/foo/queues/{quoted}/stats", 200),
        ("POST", f"/foo/queues/{quoted}/pause/", 200),
        ("PUT", f"/foo/instances/w1/queues/{quoted}/", 201),
        ("PUT", f"/foo/instances/w1/queues/!/{quoted}/", 202),
        ("GET", f"/foo/queue/{quoted}/http://host/a%2Fb?c=%2F", 202),
    ):
        reply = client.request(verb, path)
        assert reply.status_code == status, reply.text
    assert (reply.json["queue"], reply.json["url"]) == (name, "http://host/a%2Fb?c=%2F")
    assert client.get("/foo/instances/w1/queues/").json == [name]
    assert client.delete(f"/foo/instances/w1/queues/{quoted}").status_code == 200
    limits = client.put(f"/foo/tasks/{quoted}/?rate_limit=1/s")
    assert "There is nothing at" not in limits.text


def test_the_time_limit_of_a_stop_keeps_the_name_that_was_released(client):
    document = client.get("/openapi.json").json
    stop = document["paths"]["/{app}/instances/{name}/stop/"]["put"]
    assert {"$ref": "#/components/parameters/StopParameters.stop_timeout"} in stop["parameters"]
    assert "StopParameters.stop_timeout" in document["components"]["parameters"]


@pytest.mark.parametrize("path", ["/", "/instances/", "/{app}/instances/"])
def test_the_details_of_a_list_keep_the_name_that_was_released(client, path):
    listing = client.get("/openapi.json").json["paths"][path]["get"]
    assert {"$ref": "#/components/parameters/ListParameters.details"} in listing["parameters"]


def test_the_counts_of_states_keep_the_released_names_of_their_filters(client):
    counts = client.get("/openapi.json").json["paths"]["/cluster/tasks/states/"]["get"]
    assert {"$ref": "#/components/parameters/TaskFilterParameters.app"} in counts["parameters"]
