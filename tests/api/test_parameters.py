import io
from typing import Annotated, Literal

import msgspec
import pytest
from falcon import testing
from hypothesis import given
from hypothesis import strategies as st

from cyme.api.inputs import InstanceParameters
from cyme.api.parameters import PARAMETERS_MAX, Parameters, parse_json, read_body
from cyme.api.queues import NewQueueParameters
from cyme.api.tasks import WaitParameters
from cyme.api.workers import worker_changes
from cyme.errors import InvalidRequest
from cyme.models.records import Broker, WorkerSpec
from tests.api.branch import OPERATOR

INSTANCE, WAIT = Parameters(InstanceParameters), Parameters(WaitParameters)
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
JSON = {"Content-Type": "application/json"}


def faults_of(parameters, *given):
    with pytest.raises(InvalidRequest) as caught:
        parameters.accept(given)
    return {fault.parameter: fault.detail for fault in caught.value.faults}


@pytest.mark.parametrize(
    ("name", "values", "expected"),
    [
        ("max_concurrency", ["3", 3, " 3\r"], 3),
        ("max_concurrency", ["100000"], 100_000),  # as greenlets may be
        ("is_enabled", ["false", False, "false\r"], False),
        ("queues", ["a, b,,", ["a", "b"], '["a", "b"]'], ["a", "b"]),
        ("env", ['{"A": "b"}', {"A": "b"}], {"A": "b"}),
        ("labels", ["zone=a,disk=ssd"], "zone=a,disk=ssd"),
        ("labels", [{"zone": "a"}], {"zone": "a"}),
        ("labels", ["", None], None),
        ("pool", ["", None], None),
        ("pool", ["solo", "solo\r"], "solo"),
    ],
)
def test_converts_texts_and_json_alike(name, values, expected):
    for value in values:
        assert INSTANCE.accept([(name, value)]) == {name: expected}


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("max_concurrency", ["0", "three", "1.5", " ", True]),
        ("is_enabled", ["perhaps"]),
        ("pool", ["pool"]),
        ("workdir", ["relative"]),
        ("env", ['{"A": 1}', "A=b", '{"A": "\\ud800"}']),
        ("queues", [[1]]),
        ("labels", [5, ["zone=a"], {"zone": 1}, "a" * 4097]),
        ("hostname", ["amqp://host", 5]),
        ("arguments", ["a\0b"]),
        ("port", ["65536"]),
    ],
)
def test_names_what_is_wrong(name, values):
    for value in values:
        assert list(faults_of(INSTANCE, (name, value))) == [name]


def test_reports_all_faults_at_once():
    found = faults_of(INSTANCE, ("prot", "1"), ("pool", "x"), ("max_concurrency", "x"))
    assert list(found) == ["prot", "pool", "max_concurrency"]
    assert found["prot"] == "is not known; did you mean port?"
    assert found["pool"] == "must be one of prefork, threads, gevent, eventlet, solo, custom"
    (detail,) = faults_of(INSTANCE, ("z" * 1_000_000, "1")).values()
    assert "use one of arguments, branch" in detail


def test_refuses_a_parameter_given_twice_with_different_values():
    assert list(faults_of(INSTANCE, ("port", "1"), ("port", "2"))) == ["port"]
    assert list(faults_of(INSTANCE, ("vhost", "a"), ("virtual_host", "b"))) == ["virtual_host"]
    assert INSTANCE.accept([("port", "1"), ("port", 1)]) == {"port": 1}


def test_asks_for_what_is_missing_and_adds_defaults():
    assert "is missing" in faults_of(Parameters(NewQueueParameters))["name"]
    assert "is empty" in faults_of(Parameters(NewQueueParameters), ("name", ""))["name"]
    assert WAIT.accept([]) == {"timeout": 60.0}


@pytest.mark.parametrize("value", ["nan", "inf", "-1", "601", "1e999"])
def test_takes_no_number_that_is_none(value):
    assert list(faults_of(WAIT, ("timeout", value))) == ["timeout"]


@given(st.dictionaries(st.text(max_size=12), st.text(max_size=30), max_size=4))
def test_accepts_or_refuses_whatever_comes(values):
    try:
        INSTANCE.accept(values.items())
    except InvalidRequest as exc:
        assert exc.faults  # noqa: PT017 - either outcome is right


@pytest.mark.parametrize(
    "text",
    ["{", '{"a": 1, "a": 2}', "NaN", b"\xff", "[" * 100_000, "1" * 5000, '{"a": {"b":1,"b":2}}'],
)
def test_refuses_json_that_is_none(text):
    with pytest.raises(InvalidRequest):
        parse_json(text)


def broker_of(**given):
    return worker_changes(INSTANCE.accept(given.items())).get("broker", "unchanged")


def test_makes_a_broker_of_what_is_given(client):
    fields = broker_of(hostname="w1", userid="me", password="p@:/", vhost="/x")
    assert fields == Broker("amqp://me:p%40%3A%2F@w1:5672/%2Fx")
    assert broker_of(port="1", userid="me", password="x") == "unchanged"
    assert broker_of(broker="") is broker_of(hostname=None) is None
    before = WorkerSpec(broker=Broker("amqps://u:old@h:5/v?heartbeat=9"))
    changed = worker_changes({"password": "n#w/"}, before)
    assert changed == {"broker": Broker("amqps://u:n%23w%2F@h:5/v?heartbeat=9")}
    for url in ("redis://:pw@h:1/2", "amqp://me:p%40x@w1:5672/%2F"):
        printed = client.put("/foo/", params={"broker": url}, headers=OPERATOR).json["broker"]
        assert broker_of(broker=printed) == broker_of(broker=url) == Broker(url)


@pytest.mark.parametrize(
    "given_broker",
    [
        {"broker": "amqp://h/", "hostname": "h"},
        {"broker": "amqp://u:********@h/"},
        {"broker": "host"},
        {"broker": {"port": 1}},
        {"broker": {"hostname": "h", "port": "x"}},
        {"hostname": "h:5672"},
    ],
)
def test_refuses_a_broker_that_is_none(given_broker):
    with pytest.raises(InvalidRequest):
        broker_of(**given_broker)


def test_options_with_masked_passwords_stay_as_they_are():
    before = WorkerSpec(arguments="--x redis://:s3cret@h/0", extra_config="a=b")
    shown = {"arguments": "--x redis://:********@h/0", "extra_config": "c=********"}
    assert worker_changes(shown, before) == shown | {"arguments": before.arguments}
    with pytest.raises(InvalidRequest, match="masked"):
        worker_changes(shown)


def test_parameters_come_by_query_form_and_json(client):
    client.put("/foo/")
    for number, (query, body, headers) in enumerate((
        ("exchange=e&routing_key=r", "", {}),
        ("", "exchange=e&routing_key=r", FORM),
        ("", '{"exchange": "e", "routing_key": "r"}', {"Content-Type": "application/json; x=y"}),
        ("", '\ufeff{"exchange": "e", "routing_key": "r"}', {}),
        ("routing_key=r", "\ufeffexchange=e\r\n", FORM),
        ("routing_key=r", '{"exchange": "e", "routing_key": "r"}', JSON),
    )):  # fmt: skip
        for verb in ("PUT", "POST"):
            path = f"/foo/queues/{verb}{number}/"
            reply = client.request(verb, path, query_string=query, body=body, headers=headers)
            assert (reply.json["exchange"], reply.json["routing_key"]) == ("e", "r")


def test_refuses_parameters_that_cannot_be_read(client):
    client.put("/foo/")
    for query, body, headers, status, expected in (
        ("exchange=a", "exchange=b", FORM, 400, "exchange: is given twice"),
        ("exchange=a&exchange=b", "", {}, 400, "exchange: is given twice"),
        ("", '{"exchange": "a"}', FORM, 400, "Content-Type: application/json"),
        ("", "{", JSON, 400, "not valid at line 1"),
        ("", "[]", JSON, 400, "must be an object"),
        ("", "<a/>", {"Content-Type": "text/xml"}, 415, "text/xml"),
        ("a=%ff", "", {}, 400, "UTF-8"),
        ("&".join(f"a{n}=1" for n in range(300)), "", {}, 400, "200 parameters"),
        *(
            ("", '{"options": {"x": ' + "[" * levels + "]" * levels + "}}", JSON, 400, "nested")
            for levels in (40, 500, 950)
        ),
    ):
        reply = client.put("/foo/queues/q/", query_string=query, body=body, headers=headers)
        assert (reply.status_code, expected in reply.json["detail"]) == (status, True), reply.text
    assert client.get("/foo/queues/").json == []


class Part(msgspec.Struct):
    text: str


class Order(msgspec.Struct):
    size: Literal["small", "large"] = "small"
    count: bool | Annotated[int, msgspec.Meta(description="a number")] = 0
    part: Part | None = None


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("size", "huge", "must be one of small, large"),
        ("count", "many", "must be a number"),
        ("part", {"text": "a\0"}, "contains a zero byte"),
        ("zzz", "1", "is not known; use one of count, part, size"),
    ],
)
def test_a_fault_says_what_this_request_takes(name, value, reason):
    with pytest.raises(InvalidRequest) as raised:
        Parameters(Order).accept([(name, value)])
    assert [(each.parameter, each.detail) for each in raised.value.faults] == [(name, reason)]


def test_a_pool_may_have_its_former_name(client):
    assert client.put("/shop/?pool=processes").json["pool"] == "prefork"


def test_a_request_that_announces_no_body_is_not_waited_for():
    request = testing.create_req(method="POST")
    request.env.pop("CONTENT_LENGTH", None)
    request.env["wsgi.input"] = io.BytesIO(b"the next request")
    assert read_body(request, 100) == b""


def test_a_request_has_a_bounded_number_of_parameters(branch):
    reply = branch.client.put("/shop/", json={f"p{each}": 1 for each in range(PARAMETERS_MAX + 1)})
    assert reply.json["detail"] == f"There are more than {PARAMETERS_MAX} parameters."
