import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.errors import InvalidRequest
from cyme.models.declarations import OPTIONS, OPTIONS_CHARS_MAX, checked_declaration
from tests.rules import records


def _check(**declaration):
    """Return the options as they are kept."""
    return checked_declaration(records.queue(**declaration)).options


@pytest.mark.parametrize(
    "kind", [None, "direct", "fanout", "headers", "topic", "x-delayed-message"]
)
def test_a_declaration_may_leave_out_much(kind):
    assert _check(exchange_type=kind) is None
    assert _check(exchange="e", routing_key="a.#", options="{}") is None


@pytest.mark.parametrize(
    "options",
    [
        {"queue_arguments": {"a": 1, "b": "text", "c": [True, 2.5, {"d": None}]}},
        {"message_ttl": 1.5, "durable": False, "queue_arguments": {"x-queue-type": "quorum"}},
        {"max_priority": 10, "delivery_mode": 2, "binding_key": "a.*"},
        {"delivery_mode": "transient", "no_ack": True, "exclusive": False},
        {"expires": 10, "max_length": 5, "max_length_bytes": 100, "auto_delete": True},
        {"exchange_arguments": {}, "binding_arguments": {}, "consumer_arguments": {"x": 1}},
    ],
)
def test_takes_the_options_of_kombu_and_keeps_them_in_one_spelling(options):
    kept = _check(options=json.dumps(options))
    assert kept == _check(options=json.dumps(options, indent=3))
    assert json.loads(kept) == options


@pytest.mark.parametrize(
    ("parameter", "value", "expected"),
    [
        ("exchange", "", "empty"),
        ("exchange", "a\nb", "control character"),
        ("exchange", "ä" * 128, "255 bytes"),
        ("exchange", "amq.topic", "belong to the broker"),
        ("routing_key", "", "empty"),
        ("exchange_type", "topics", "one of direct"),
        ("exchange_type", "x-\n", "one of direct"),
        ("options", "{", "is not JSON"),
        ("options", "[" * 100_000, "at most"),
        ("options", "[" * (OPTIONS_CHARS_MAX - 1), "is not JSON"),
        ("options", '{"expires": NaN}', "is not JSON"),
        ("options", '{"expires": 1e999}', "is not JSON"),
        ("options", "[1]", "JSON map"),
        ("options", '{"exchange": "x"}', "separate parameter"),
        ("options", '{"durabel": true}', "did you mean durable?"),
        ("options", '{"durable": 1}', "true or false"),
        ("options", '{"expires": -1}', "a number"),
        ("options", '{"expires": true}', "a number"),
        ("options", '{"queue_arguments": []}', "must be a map"),
        ("options", '{"binding_key": 3}', "binding_key must be a text"),
        ("options", '{"delivery_mode": 3}', "delivery_mode must be"),
        ("options", '{"delivery_mode": true}', "delivery_mode must be"),
        ("options", '{"delivery_mode": []}', "delivery_mode must be"),
        ("options", '{"expires": 1e308}', "0 to 4294967"),
        ("options", '{"message_ttl": ' + "9" * 4000 + "}", "0 to 4294967"),
        ("options", '{"max_length": 9223372036854775808}', "0 to 9223372036854775807"),
        ("options", '{"max_length_bytes": 1.5}', "whole number"),
        ("options", '{"queue_arguments": {"x": [9223372036854775808]}}', "64 bits"),
        ("options", '{"queue_arguments": {"' + "k" * 256 + '": 1}}', "too long"),
        ("options", '{"queue_arguments": {"x": ' + "[" * 20 + "]" * 20 + "}}", "nested"),
        ("options", '{"max_priority": 256}', "0 to 255"),
        ("options", '{"max_priority": 1.5}', "0 to 255"),
    ],
)
def test_refuses_what_would_harm_a_worker(parameter, value, expected):
    with pytest.raises(InvalidRequest) as caught:
        _check(**{parameter: value})
    (fault,) = caught.value.faults
    assert fault.parameter == parameter
    assert expected in fault.detail


def test_reports_all_faults_at_once():
    with pytest.raises(InvalidRequest) as caught:
        _check(exchange="", exchange_type="no", routing_key="", options="no")
    assert [fault.parameter for fault in caught.value.faults] == [
        "exchange",
        "routing_key",
        "exchange_type",
        "options",
    ]


_json = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner),
    max_leaves=5,
)


@given(
    st.none() | st.text(max_size=20),
    st.none() | st.text(max_size=20),
    st.text(max_size=20)
    | st.dictionaries(st.sampled_from(sorted(OPTIONS)), _json, max_size=3).map(json.dumps),
)
def test_refuses_or_accepts_anything(exchange, exchange_type, options):
    try:
        kept = _check(
            exchange=exchange, exchange_type=exchange_type, routing_key=exchange, options=options
        )
    except InvalidRequest:
        return
    assert kept == _check(options=kept)
